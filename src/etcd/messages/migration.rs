//! The calls of `quorate migrate`. They are Quorate's own, and exist only in gRPC.

use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};

/// The path of the call that takes a [`CopyRequest`].
pub const COPY_STEP: &str = "/quorate.Copy/Step";
/// The path of the call that returns a [`CopyReport`].
pub const COPY_REPORT: &str = "/quorate.Copy/Report";

/// One write of a copy.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub struct CopyRequest {
    /// A [`CopyOp`](quorate_state::kv::copy::CopyOp) in MessagePack.
    #[prost(bytes = "bytes", tag = "1")]
    pub op: Bytes,
}

/// A message without fields.
#[derive(Clone, Copy, PartialEq, Message, Serialize, Deserialize)]
pub struct Empty {}

/// What the sender of a copy must know of the cluster.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub struct CopyReport {
    /// An optional [`CopyState`](quorate_state::kv::copy::CopyState) in MessagePack.
    #[prost(bytes = "bytes", tag = "1")]
    pub copy: Bytes,
    #[prost(string, tag = "2")]
    pub cluster: String,
    /// The id in the headers of etcd's API.
    #[prost(uint64, tag = "3")]
    pub cluster_id: u64,
    #[prost(uint64, tag = "4")]
    pub revision: u64,
    /// The hash of all keys, while a copy is under way.
    #[prost(uint64, tag = "5")]
    pub keys_hash: u64,
    #[prost(uint64, tag = "6")]
    pub key_bytes: u64,
    #[prost(uint64, tag = "7")]
    pub value_bytes: u64,
    #[prost(uint64, tag = "8")]
    pub request_bytes: u64,
    #[prost(uint64, tag = "9")]
    pub quota_bytes: u64,
    /// Whether clients need no token.
    #[prost(bool, tag = "10")]
    pub is_open: bool,
    /// Whether the store has no key, lease or user.
    #[prost(bool, tag = "11")]
    pub is_empty: bool,
}
