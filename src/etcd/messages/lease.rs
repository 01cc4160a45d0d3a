//! Leases. All times are in seconds.

use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::header::{ResponseHeader, responses};
use crate::json::fields::{is_default, list, scalar};

/// Creates a lease. With id 0 the server chooses the id.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseGrantRequest {
    #[prost(int64, tag = "1")]
    #[serde(rename = "TTL", with = "scalar", skip_serializing_if = "is_default")]
    pub ttl: i64,
    #[prost(int64, tag = "2")]
    #[serde(rename = "ID", with = "scalar", skip_serializing_if = "is_default")]
    pub id: i64,
}

/// The response to [`LeaseGrantRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseGrantResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(int64, tag = "2")]
    #[serde(rename = "ID", with = "scalar", skip_serializing_if = "is_default")]
    pub id: i64,
    #[prost(int64, tag = "3")]
    #[serde(rename = "TTL", with = "scalar", skip_serializing_if = "is_default")]
    pub ttl: i64,
    #[prost(string, tag = "4")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub error: String,
}

/// Ends a lease and deletes its keys.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseRevokeRequest {
    #[prost(int64, tag = "1")]
    #[serde(rename = "ID", with = "scalar", skip_serializing_if = "is_default")]
    pub id: i64,
}

/// The response to [`LeaseRevokeRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseRevokeResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// Renews a lease.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseKeepAliveRequest {
    #[prost(int64, tag = "1")]
    #[serde(rename = "ID", with = "scalar", skip_serializing_if = "is_default")]
    pub id: i64,
}

/// The response to [`LeaseKeepAliveRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseKeepAliveResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(int64, tag = "2")]
    #[serde(rename = "ID", with = "scalar", skip_serializing_if = "is_default")]
    pub id: i64,
    #[prost(int64, tag = "3")]
    #[serde(rename = "TTL", with = "scalar", skip_serializing_if = "is_default")]
    pub ttl: i64,
}

/// Reads a lease's remaining time, and optionally its keys.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseTimeToLiveRequest {
    #[prost(int64, tag = "1")]
    #[serde(rename = "ID", with = "scalar", skip_serializing_if = "is_default")]
    pub id: i64,
    #[prost(bool, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub keys: bool,
}

/// The response to [`LeaseTimeToLiveRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseTimeToLiveResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(int64, tag = "2")]
    #[serde(rename = "ID", with = "scalar", skip_serializing_if = "is_default")]
    pub id: i64,
    #[prost(int64, tag = "3")]
    #[serde(rename = "TTL", with = "scalar", skip_serializing_if = "is_default")]
    pub ttl: i64,
    #[prost(int64, tag = "4")]
    #[serde(rename = "grantedTTL", with = "scalar", skip_serializing_if = "is_default")]
    pub granted_ttl: i64,
    #[prost(bytes = "bytes", repeated, tag = "5")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub keys: Vec<Bytes>,
}

/// Lists all leases.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseLeasesRequest {}

/// The response to [`LeaseLeasesRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseLeasesResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub leases: Vec<LeaseStatus>,
}

/// One lease of a list.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseStatus {
    #[prost(int64, tag = "1")]
    #[serde(rename = "ID", with = "scalar", skip_serializing_if = "is_default")]
    pub id: i64,
}

responses!(
    LeaseGrantResponse,
    LeaseRevokeResponse,
    LeaseKeepAliveResponse,
    LeaseTimeToLiveResponse,
    LeaseLeasesResponse
);
