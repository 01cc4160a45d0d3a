//! Elections among clients.

use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::header::{ResponseHeader, responses};
use super::kv::KeyValue;
use crate::json::fields::{is_default, scalar};

/// Identifies one leadership of an election.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaderKey {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub name: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub key: Bytes,
    #[prost(int64, tag = "3")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub rev: i64,
    #[prost(int64, tag = "4")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub lease: i64,
}

/// Waits until the caller leads an election.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct CampaignRequest {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub name: Bytes,
    #[prost(int64, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub lease: i64,
    #[prost(bytes = "bytes", tag = "3")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub value: Bytes,
}

/// The response to [`CampaignRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct CampaignResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(message, optional, tag = "2")]
    #[serde(skip_serializing_if = "is_default")]
    pub leader: Option<LeaderKey>,
}

/// Changes the leader's value.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct ProclaimRequest {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub leader: Option<LeaderKey>,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub value: Bytes,
}

/// The response to [`ProclaimRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct ProclaimResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// Reads or observes an election's leader.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaderRequest {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub name: Bytes,
}

/// The response to [`LeaderRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaderResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(message, optional, tag = "2")]
    #[serde(skip_serializing_if = "is_default")]
    pub kv: Option<KeyValue>,
}

/// Gives up a leadership.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct ResignRequest {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub leader: Option<LeaderKey>,
}

/// The response to [`ResignRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct ResignResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

responses!(CampaignResponse, ProclaimResponse, LeaderResponse, ResignResponse);
