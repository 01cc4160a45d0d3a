//! The commands that version 0.2.0 can read.

use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{Expect, Keys, Relation, Target};

#[derive(Deserialize)]
pub(super) enum Command {
    #[serde(rename = "o")]
    OpenSession {
        ttl_ms: u64,
        window: u64,
        max_sessions: u64,
        #[serde(default)]
        number: u64,
    },
    #[serde(rename = "k", alias = "x")]
    KeepAliveOrClose { session: u64 },
    #[serde(rename = "t")]
    Clock {
        advance_ms: u64,
        #[serde(default)]
        renewed: Vec<u64>,
    },
    #[serde(rename = "w")]
    Write { session: u64, id: u64, acked: u64, value_bytes: u64, op: Write },
    #[serde(rename = "n", alias = "h")]
    NameStoreOrKeepHistory { number: u64 },
    #[serde(rename = "q")]
    Resolve { session: u64, id: u64 },
    #[serde(rename = "u")]
    By { token: u64, command: Box<Command> },
}

#[derive(Deserialize)]
pub(super) enum Write {
    #[serde(rename = "p")]
    Put {
        key: Bytes,
        value: Bytes,
        return_previous: bool,
        #[serde(default)]
        lease: u64,
    },
    #[serde(rename = "a")]
    Append { key: Bytes, value: Bytes },
    #[serde(rename = "d")]
    Delete { key: Bytes, return_previous: bool },
    #[serde(rename = "c")]
    CompareAndSwap { key: Bytes, expect: Expect, value: Option<Bytes> },
    #[serde(rename = "i")]
    Increment { key: Bytes, by: i64 },
    #[serde(rename = "r")]
    DeleteRange { keys: Keys, return_previous: bool },
    #[serde(rename = "t")]
    Transaction { compare: Vec<(Bytes, Relation, Target)>, success: Vec<Step>, failure: Vec<Step> },
    #[serde(rename = "g")]
    GrantLease { lease: u64, ttl_ms: u64 },
    #[serde(rename = "l", alias = "m")]
    RevokeLeaseOrCompact { number: u64 },
    #[serde(rename = "u")]
    Access(IgnoredAny),
}

#[derive(Deserialize)]
pub(super) enum Step {
    #[serde(rename = "w")]
    Write(Write),
    #[serde(rename = "g")]
    Get(Bytes),
    #[serde(rename = "s")]
    Scan { keys: Keys, limit: u64, reverse: bool, keys_only: bool, count_only: bool },
}
