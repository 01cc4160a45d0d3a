//! Status, alarms and other calls for operators.

use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::enums::{AlarmAction, AlarmType};
use super::header::{ResponseHeader, responses};
use crate::json::fields::{is_default, list, scalar};

/// Reads one node's status.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct StatusRequest {}

/// The response to [`StatusRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(string, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub version: String,
    #[prost(int64, tag = "3")]
    #[serde(rename = "dbSize", with = "scalar", skip_serializing_if = "is_default")]
    pub db_size: i64,
    #[prost(uint64, tag = "4")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub leader: u64,
    #[prost(uint64, tag = "5")]
    #[serde(rename = "raftIndex", with = "scalar", skip_serializing_if = "is_default")]
    pub raft_index: u64,
    #[prost(uint64, tag = "6")]
    #[serde(rename = "raftTerm", with = "scalar", skip_serializing_if = "is_default")]
    pub raft_term: u64,
    #[prost(uint64, tag = "7")]
    #[serde(rename = "raftAppliedIndex", with = "scalar", skip_serializing_if = "is_default")]
    pub raft_applied_index: u64,
    #[prost(string, repeated, tag = "8")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub errors: Vec<String>,
    #[prost(int64, tag = "9")]
    #[serde(rename = "dbSizeInUse", with = "scalar", skip_serializing_if = "is_default")]
    pub db_size_in_use: i64,
    #[prost(bool, tag = "10")]
    #[serde(rename = "isLearner", with = "scalar", skip_serializing_if = "is_default")]
    pub is_learner: bool,
    #[prost(string, tag = "11")]
    #[serde(rename = "storageVersion", with = "scalar", skip_serializing_if = "is_default")]
    pub storage_version: String,
    #[prost(int64, tag = "12")]
    #[serde(rename = "dbSizeQuota", with = "scalar", skip_serializing_if = "is_default")]
    pub db_size_quota: i64,
    #[prost(message, optional, tag = "13")]
    #[serde(rename = "downgradeInfo", skip_serializing_if = "is_default")]
    pub downgrade_info: Option<DowngradeInfo>,
}

/// The state of a downgrade. None is ever in progress, so its fields are left out.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct DowngradeInfo {}

/// Asks to validate, begin or cancel a downgrade. All are refused, so its fields are left out.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct DowngradeRequest {}

/// Lists, raises or clears alarms.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AlarmRequest {
    #[prost(enumeration = "AlarmAction", tag = "1")]
    #[serde(with = "AlarmAction", skip_serializing_if = "is_default")]
    pub action: i32,
    #[prost(uint64, tag = "2")]
    #[serde(rename = "memberID", with = "scalar", skip_serializing_if = "is_default")]
    pub member_id: u64,
    #[prost(enumeration = "AlarmType", tag = "3")]
    #[serde(with = "AlarmType", skip_serializing_if = "is_default")]
    pub alarm: i32,
}

/// The response to [`AlarmRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AlarmResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub alarms: Vec<AlarmMember>,
}

/// An alarm of one member.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AlarmMember {
    #[prost(uint64, tag = "1")]
    #[serde(rename = "memberID", with = "scalar", skip_serializing_if = "is_default")]
    pub member_id: u64,
    #[prost(enumeration = "AlarmType", tag = "2")]
    #[serde(with = "AlarmType", skip_serializing_if = "is_default")]
    pub alarm: i32,
}

/// Asks a node to release unused disk space.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct DefragmentRequest {}

/// The response to [`DefragmentRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct DefragmentResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// Reads the hash of a node's state.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct HashRequest {}

/// The response to [`HashRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct HashResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(uint32, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub hash: u32,
}

/// Reads the hash of a node's keys at a revision.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct HashKvRequest {
    #[prost(int64, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub revision: i64,
}

/// The response to [`HashKvRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct HashKvResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(uint32, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub hash: u32,
    #[prost(int64, tag = "3")]
    #[serde(alias = "compactRevision", with = "scalar", skip_serializing_if = "is_default")]
    pub compact_revision: i64,
    #[prost(int64, tag = "4")]
    #[serde(alias = "hashRevision", with = "scalar", skip_serializing_if = "is_default")]
    pub hash_revision: i64,
}

/// Streams a copy of the store.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct SnapshotRequest {}

/// The response to [`SnapshotRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct SnapshotResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(uint64, tag = "2")]
    #[serde(alias = "remainingBytes", with = "scalar", skip_serializing_if = "is_default")]
    pub remaining_bytes: u64,
    #[prost(bytes = "bytes", tag = "3")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub blob: Bytes,
    #[prost(string, tag = "4")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub version: String,
}

/// Makes another member the leader.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct MoveLeaderRequest {
    #[prost(uint64, tag = "1")]
    #[serde(rename = "targetID", with = "scalar", skip_serializing_if = "is_default")]
    pub target_id: u64,
}

/// The response to [`MoveLeaderRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct MoveLeaderResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

responses!(
    StatusResponse,
    AlarmResponse,
    DefragmentResponse,
    HashResponse,
    HashKvResponse,
    SnapshotResponse,
    MoveLeaderResponse
);
