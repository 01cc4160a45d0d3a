//! Keys, ranges and transactions.

use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::enums::{CompareResult, CompareTarget, SortOrder, SortTarget};
use super::header::{ResponseHeader, responses};
use crate::json::fields::{is_default, list, scalar};

/// A key with its value and revisions.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub key: Bytes,
    #[prost(int64, tag = "2")]
    #[serde(alias = "createRevision", with = "scalar", skip_serializing_if = "is_default")]
    pub create_revision: i64,
    #[prost(int64, tag = "3")]
    #[serde(alias = "modRevision", with = "scalar", skip_serializing_if = "is_default")]
    pub mod_revision: i64,
    #[prost(int64, tag = "4")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub version: i64,
    #[prost(bytes = "bytes", tag = "5")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub value: Bytes,
    #[prost(int64, tag = "6")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub lease: i64,
}

/// Reads a key or a range.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct RangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(alias = "rangeEnd", with = "scalar", skip_serializing_if = "is_default")]
    pub range_end: Bytes,
    #[prost(int64, tag = "3")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub limit: i64,
    #[prost(int64, tag = "4")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub revision: i64,
    #[prost(enumeration = "SortOrder", tag = "5")]
    #[serde(alias = "sortOrder", with = "SortOrder", skip_serializing_if = "is_default")]
    pub sort_order: i32,
    #[prost(enumeration = "SortTarget", tag = "6")]
    #[serde(alias = "sortTarget", with = "SortTarget", skip_serializing_if = "is_default")]
    pub sort_target: i32,
    #[prost(bool, tag = "7")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub serializable: bool,
    #[prost(bool, tag = "8")]
    #[serde(alias = "keysOnly", with = "scalar", skip_serializing_if = "is_default")]
    pub keys_only: bool,
    #[prost(bool, tag = "9")]
    #[serde(alias = "countOnly", with = "scalar", skip_serializing_if = "is_default")]
    pub count_only: bool,
    #[prost(int64, tag = "10")]
    #[serde(alias = "minModRevision", with = "scalar", skip_serializing_if = "is_default")]
    pub min_mod_revision: i64,
    #[prost(int64, tag = "11")]
    #[serde(alias = "maxModRevision", with = "scalar", skip_serializing_if = "is_default")]
    pub max_mod_revision: i64,
    #[prost(int64, tag = "12")]
    #[serde(alias = "minCreateRevision", with = "scalar", skip_serializing_if = "is_default")]
    pub min_create_revision: i64,
    #[prost(int64, tag = "13")]
    #[serde(alias = "maxCreateRevision", with = "scalar", skip_serializing_if = "is_default")]
    pub max_create_revision: i64,
}

/// The response to [`RangeRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct RangeResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub kvs: Vec<KeyValue>,
    #[prost(bool, tag = "3")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub more: bool,
    #[prost(int64, tag = "4")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub count: i64,
}

/// One part of the response to a [`RangeRequest`]. Only the last has a header, `more` and `count`.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct RangeStreamResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(alias = "rangeResponse", skip_serializing_if = "is_default")]
    pub range_response: Option<RangeResponse>,
}

/// Sets a key.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub value: Bytes,
    #[prost(int64, tag = "3")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub lease: i64,
    #[prost(bool, tag = "4")]
    #[serde(alias = "prevKv", with = "scalar", skip_serializing_if = "is_default")]
    pub prev_kv: bool,
    #[prost(bool, tag = "5")]
    #[serde(alias = "ignoreValue", with = "scalar", skip_serializing_if = "is_default")]
    pub ignore_value: bool,
    #[prost(bool, tag = "6")]
    #[serde(alias = "ignoreLease", with = "scalar", skip_serializing_if = "is_default")]
    pub ignore_lease: bool,
}

/// The response to [`PutRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct PutResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(message, optional, tag = "2")]
    #[serde(alias = "prevKv", skip_serializing_if = "is_default")]
    pub prev_kv: Option<KeyValue>,
}

/// Deletes a key or a range.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct DeleteRangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(alias = "rangeEnd", with = "scalar", skip_serializing_if = "is_default")]
    pub range_end: Bytes,
    #[prost(bool, tag = "3")]
    #[serde(alias = "prevKv", with = "scalar", skip_serializing_if = "is_default")]
    pub prev_kv: bool,
}

/// The response to [`DeleteRangeRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct DeleteRangeResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(int64, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub deleted: i64,
    #[prost(message, repeated, tag = "3")]
    #[serde(alias = "prevKvs", deserialize_with = "list", skip_serializing_if = "is_default")]
    pub prev_kvs: Vec<KeyValue>,
}

/// Checks comparisons and runs one of two branches, atomically.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct TxnRequest {
    #[prost(message, repeated, tag = "1")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub compare: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub success: Vec<RequestOp>,
    #[prost(message, repeated, tag = "3")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub failure: Vec<RequestOp>,
}

/// The response to [`TxnRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct TxnResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(bool, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub succeeded: bool,
    #[prost(message, repeated, tag = "3")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub responses: Vec<ResponseOp>,
}

/// A condition on a key, or on every key of a range. `target` selects the operand.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct Compare {
    #[prost(enumeration = "CompareResult", tag = "1")]
    #[serde(with = "CompareResult", skip_serializing_if = "is_default")]
    pub result: i32,
    #[prost(enumeration = "CompareTarget", tag = "2")]
    #[serde(with = "CompareTarget", skip_serializing_if = "is_default")]
    pub target: i32,
    #[prost(bytes = "bytes", tag = "3")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub key: Bytes,
    #[prost(int64, optional, tag = "4")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub version: Option<i64>,
    #[prost(int64, optional, tag = "5")]
    #[serde(alias = "createRevision", with = "scalar", skip_serializing_if = "is_default")]
    pub create_revision: Option<i64>,
    #[prost(int64, optional, tag = "6")]
    #[serde(alias = "modRevision", with = "scalar", skip_serializing_if = "is_default")]
    pub mod_revision: Option<i64>,
    #[prost(bytes = "bytes", optional, tag = "7")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub value: Option<Bytes>,
    #[prost(int64, optional, tag = "8")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub lease: Option<i64>,
    #[prost(bytes = "bytes", tag = "64")]
    #[serde(alias = "rangeEnd", with = "scalar", skip_serializing_if = "is_default")]
    pub range_end: Bytes,
}

/// One operation of a transaction. Exactly one field is set.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestOp {
    #[prost(message, optional, tag = "1")]
    #[serde(alias = "requestRange", skip_serializing_if = "is_default")]
    pub request_range: Option<RangeRequest>,
    #[prost(message, optional, tag = "2")]
    #[serde(alias = "requestPut", skip_serializing_if = "is_default")]
    pub request_put: Option<PutRequest>,
    #[prost(message, optional, tag = "3")]
    #[serde(alias = "requestDeleteRange", skip_serializing_if = "is_default")]
    pub request_delete_range: Option<DeleteRangeRequest>,
    #[prost(message, optional, tag = "4")]
    #[serde(alias = "requestTxn", skip_serializing_if = "is_default")]
    pub request_txn: Option<TxnRequest>,
}

/// The result of a [`RequestOp`]. Exactly one field is set.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct ResponseOp {
    #[prost(message, optional, tag = "1")]
    #[serde(alias = "responseRange", skip_serializing_if = "is_default")]
    pub response_range: Option<RangeResponse>,
    #[prost(message, optional, tag = "2")]
    #[serde(alias = "responsePut", skip_serializing_if = "is_default")]
    pub response_put: Option<PutResponse>,
    #[prost(message, optional, tag = "3")]
    #[serde(alias = "responseDeleteRange", skip_serializing_if = "is_default")]
    pub response_delete_range: Option<DeleteRangeResponse>,
    #[prost(message, optional, tag = "4")]
    #[serde(alias = "responseTxn", skip_serializing_if = "is_default")]
    pub response_txn: Option<TxnResponse>,
}

/// Discards the history before a revision.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct CompactionRequest {
    #[prost(int64, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub revision: i64,
    #[prost(bool, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub physical: bool,
}

/// The response to [`CompactionRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct CompactionResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

responses!(RangeResponse, PutResponse, DeleteRangeResponse, TxnResponse, CompactionResponse);
