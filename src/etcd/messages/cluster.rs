//! The cluster's members.

use prost::Message;
use serde::{Deserialize, Serialize};

use super::header::{ResponseHeader, responses};
use crate::json::fields::{is_default, list, scalar};

/// A node of the cluster.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    #[prost(uint64, tag = "1")]
    #[serde(rename = "ID", with = "scalar", skip_serializing_if = "is_default")]
    pub id: u64,
    #[prost(string, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub name: String,
    #[prost(string, repeated, tag = "3")]
    #[serde(rename = "peerURLs", with = "scalar", skip_serializing_if = "is_default")]
    pub peer_urls: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    #[serde(rename = "clientURLs", with = "scalar", skip_serializing_if = "is_default")]
    pub client_urls: Vec<String>,
    #[prost(bool, tag = "5")]
    #[serde(rename = "isLearner", with = "scalar", skip_serializing_if = "is_default")]
    pub is_learner: bool,
}

/// Adds a member.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberAddRequest {
    #[prost(string, repeated, tag = "1")]
    #[serde(rename = "peerURLs", with = "scalar", skip_serializing_if = "is_default")]
    pub peer_urls: Vec<String>,
    #[prost(bool, tag = "2")]
    #[serde(rename = "isLearner", with = "scalar", skip_serializing_if = "is_default")]
    pub is_learner: bool,
}

/// The response to [`MemberAddRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberAddResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(message, optional, tag = "2")]
    #[serde(skip_serializing_if = "is_default")]
    pub member: Option<Member>,
    #[prost(message, repeated, tag = "3")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub members: Vec<Member>,
}

/// Removes a member.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberRemoveRequest {
    #[prost(uint64, tag = "1")]
    #[serde(rename = "ID", with = "scalar", skip_serializing_if = "is_default")]
    pub id: u64,
}

/// The response to [`MemberRemoveRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberRemoveResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub members: Vec<Member>,
}

/// Changes a member's peer address.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberUpdateRequest {
    #[prost(uint64, tag = "1")]
    #[serde(rename = "ID", with = "scalar", skip_serializing_if = "is_default")]
    pub id: u64,
    #[prost(string, repeated, tag = "2")]
    #[serde(rename = "peerURLs", with = "scalar", skip_serializing_if = "is_default")]
    pub peer_urls: Vec<String>,
}

/// The response to [`MemberUpdateRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberUpdateResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub members: Vec<Member>,
}

/// Lists the members.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberListRequest {
    #[prost(bool, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub linearizable: bool,
}

/// The response to [`MemberListRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberListResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub members: Vec<Member>,
}

/// Gives a learner a vote.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberPromoteRequest {
    #[prost(uint64, tag = "1")]
    #[serde(rename = "ID", with = "scalar", skip_serializing_if = "is_default")]
    pub id: u64,
}

/// The response to [`MemberPromoteRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberPromoteResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub members: Vec<Member>,
}

responses!(
    MemberAddResponse,
    MemberRemoveResponse,
    MemberUpdateResponse,
    MemberListResponse,
    MemberPromoteResponse
);
