//! Locks.

use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::header::{ResponseHeader, responses};
use crate::json::fields::{is_default, scalar};

/// Waits for a lock, which is then held as long as the lease lasts.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LockRequest {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub name: Bytes,
    #[prost(int64, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub lease: i64,
}

/// The response to [`LockRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LockResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub key: Bytes,
}

/// Releases a lock.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct UnlockRequest {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub key: Bytes,
}

/// The response to [`UnlockRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct UnlockResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

responses!(LockResponse, UnlockResponse);
