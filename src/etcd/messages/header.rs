//! The header that every response starts with.

use prost::Message;
use serde::{Deserialize, Serialize};

use crate::json::fields::{is_default, scalar};

/// Names the node that answers, and the revision of its answer.
#[derive(Clone, Copy, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct ResponseHeader {
    #[prost(uint64, tag = "1")]
    #[serde(alias = "clusterId", with = "scalar", skip_serializing_if = "is_default")]
    pub cluster_id: u64,
    #[prost(uint64, tag = "2")]
    #[serde(alias = "memberId", with = "scalar", skip_serializing_if = "is_default")]
    pub member_id: u64,
    #[prost(int64, tag = "3")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub revision: i64,
    #[prost(uint64, tag = "4")]
    #[serde(alias = "raftTerm", with = "scalar", skip_serializing_if = "is_default")]
    pub raft_term: u64,
}

impl ResponseHeader {
    /// A header with only a revision.
    #[must_use]
    pub fn at(revision: u64) -> Self {
        Self { revision: revision.cast_signed(), ..Self::default() }
    }
}

/// A message with a [`ResponseHeader`].
pub trait Response {
    /// The header. An empty one is added if there is none.
    fn header_mut(&mut self) -> &mut ResponseHeader;
}

/// Implements [`Response`] for each message.
macro_rules! responses {
    ($($message:ty),*) => {
        $(impl super::header::Response for $message {
            fn header_mut(&mut self) -> &mut ResponseHeader {
                self.header.get_or_insert_default()
            }
        })*
    };
}
pub(super) use responses;
