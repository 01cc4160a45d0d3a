//! Checks whether a released version can read a command, by decoding it with that release's types.
//! The types in this file are those of version 0.1.0.
//!
//! This module tests [`quorate_core::feature_levels`], so it shares no code with it and must never
//! change. As in that release, an unknown name or an extra array field is an error.

#![expect(dead_code, reason = "fields are decoded to check their shape, and never used")]

use bytes::Bytes;
use quorate_protocol::wire::deserialize;
use serde::Deserialize;

mod v0_2;
mod v0_3;

/// Decodes a command as the version with this level does. The current version reads everything.
///
/// # Errors
/// The error that would stop a node of that version.
pub fn read(level: u64, command: &[u8]) -> Result<(), String> {
    let [1, body @ ..] = command else { return Err("it is not of format 1".to_owned()) };
    match level {
        0 => deserialize::from_slice::<Command>(body).map(drop),
        1 => deserialize::from_slice::<v0_2::Command>(body).map(drop),
        2 => deserialize::from_slice::<v0_3::Command>(body).map(drop),
        _ => Ok(()),
    }
}

#[derive(Deserialize)]
enum Command {
    #[serde(rename = "o")]
    OpenSession { ttl_ms: u64, window: u64, max_sessions: u64 },
    #[serde(rename = "k", alias = "x")]
    KeepAliveOrClose { session: u64 },
    #[serde(rename = "t")]
    Clock { advance_ms: u64 },
    #[serde(rename = "w")]
    Write { session: u64, id: u64, acked: u64, value_bytes: u64, op: Write },
}

#[derive(Deserialize)]
enum Write {
    #[serde(rename = "p")]
    Put { key: Bytes, value: Bytes, return_previous: bool },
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
}

#[derive(Deserialize)]
enum Step {
    #[serde(rename = "w")]
    Write(Write),
    #[serde(rename = "g")]
    Get(Bytes),
    #[serde(rename = "s")]
    Scan { keys: Keys, limit: u64, reverse: bool, keys_only: bool, count_only: bool },
}

#[derive(Deserialize)]
enum Expect {
    #[serde(rename = "a")]
    Absent,
    #[serde(rename = "v")]
    Value(Bytes),
    #[serde(rename = "m")]
    ModRevision(u64),
}

#[derive(Deserialize)]
enum Keys {
    #[serde(rename = "p")]
    Prefix(Bytes),
    #[serde(rename = "b")]
    Between { start: Bytes, end: Bytes },
}

#[derive(Deserialize)]
enum Relation {
    #[serde(rename = "=", alias = "!", alias = "<", alias = ">")]
    Known,
}

#[derive(Deserialize)]
enum Target {
    #[serde(rename = "v")]
    Value(Bytes),
    #[serde(rename = "n", alias = "c", alias = "m", alias = "l")]
    Number(u64),
}
