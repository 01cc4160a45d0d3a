//! Watch streams.

use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::enums::{EventType, FilterType, filters};
use super::header::{ResponseHeader, responses};
use super::kv::KeyValue;
use crate::json::fields::{is_default, list, scalar};

/// A client's message on a watch stream. At most one field is set.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    #[serde(alias = "createRequest", skip_serializing_if = "is_default")]
    pub create_request: Option<WatchCreateRequest>,
    #[prost(message, optional, tag = "2")]
    #[serde(alias = "cancelRequest", skip_serializing_if = "is_default")]
    pub cancel_request: Option<WatchCancelRequest>,
    #[prost(message, optional, tag = "3")]
    #[serde(alias = "progressRequest", skip_serializing_if = "is_default")]
    pub progress_request: Option<WatchProgressRequest>,
}

/// The response to [`WatchRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(int64, tag = "2")]
    #[serde(alias = "watchId", with = "scalar", skip_serializing_if = "is_default")]
    pub watch_id: i64,
    #[prost(bool, tag = "3")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub created: bool,
    #[prost(bool, tag = "4")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub canceled: bool,
    #[prost(int64, tag = "5")]
    #[serde(alias = "compactRevision", with = "scalar", skip_serializing_if = "is_default")]
    pub compact_revision: i64,
    #[prost(string, tag = "6")]
    #[serde(alias = "cancelReason", with = "scalar", skip_serializing_if = "is_default")]
    pub cancel_reason: String,
    #[prost(bool, tag = "7")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub fragment: bool,
    #[prost(message, repeated, tag = "11")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub events: Vec<Event>,
}

/// Adds a watch to the stream.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchCreateRequest {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(alias = "rangeEnd", with = "scalar", skip_serializing_if = "is_default")]
    pub range_end: Bytes,
    #[prost(int64, tag = "3")]
    #[serde(alias = "startRevision", with = "scalar", skip_serializing_if = "is_default")]
    pub start_revision: i64,
    #[prost(bool, tag = "4")]
    #[serde(alias = "progressNotify", with = "scalar", skip_serializing_if = "is_default")]
    pub progress_notify: bool,
    #[prost(enumeration = "FilterType", repeated, tag = "5")]
    #[serde(with = "filters", skip_serializing_if = "is_default")]
    pub filters: Vec<i32>,
    #[prost(bool, tag = "6")]
    #[serde(alias = "prevKv", with = "scalar", skip_serializing_if = "is_default")]
    pub prev_kv: bool,
    #[prost(int64, tag = "7")]
    #[serde(alias = "watchId", with = "scalar", skip_serializing_if = "is_default")]
    pub watch_id: i64,
    #[prost(bool, tag = "8")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub fragment: bool,
}

/// Ends one watch of the stream.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchCancelRequest {
    #[prost(int64, tag = "1")]
    #[serde(alias = "watchId", with = "scalar", skip_serializing_if = "is_default")]
    pub watch_id: i64,
}

/// Asks for the revision that all watches of the stream have reached.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchProgressRequest {}

/// One change to a key.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct Event {
    #[prost(enumeration = "EventType", tag = "1")]
    #[serde(with = "EventType", skip_serializing_if = "is_default")]
    pub r#type: i32,
    #[prost(message, optional, tag = "2")]
    #[serde(skip_serializing_if = "is_default")]
    pub kv: Option<KeyValue>,
    #[prost(message, optional, tag = "3")]
    #[serde(alias = "prevKv", skip_serializing_if = "is_default")]
    pub prev_kv: Option<KeyValue>,
}

responses!(WatchResponse);
