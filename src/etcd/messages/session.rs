//! The messages of `quorate.Session`. They are Quorate's own, and exist only in gRPC.

use prost::Message;
use serde::{Deserialize, Serialize};

/// A session that has been opened.
#[derive(Clone, Copy, PartialEq, Message, Serialize, Deserialize)]
pub struct Session {
    /// The first part of an `Idempotency-Key`.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// How long the session lasts after its last write or renewal.
    #[prost(uint64, tag = "2")]
    pub ttl_ms: u64,
    /// How many replies the session keeps: those of the writes with the highest ids.
    #[prost(uint64, tag = "3")]
    pub window: u64,
}

/// The session to renew or to close.
#[derive(Clone, Copy, PartialEq, Message, Serialize, Deserialize)]
pub struct SessionRequest {
    #[prost(uint64, tag = "1")]
    pub id: u64,
}
