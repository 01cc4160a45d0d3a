//! The commands that version 0.3.0 can read. Only the steps of a transaction are spelled out, because
//! nothing else has changed since.

use serde::Deserialize;
use serde::de::IgnoredAny;

#[derive(Deserialize)]
pub(super) enum Command {
    #[serde(rename = "o", alias = "k", alias = "x", alias = "t")]
    SessionOrClock(IgnoredAny),
    #[serde(rename = "n", alias = "h", alias = "q")]
    StoreOrResolve(IgnoredAny),
    #[serde(rename = "w")]
    Write { session: u64, id: u64, acked: u64, value_bytes: u64, op: Write },
    #[serde(rename = "u")]
    By { token: u64, command: Box<Command> },
}

#[derive(Deserialize)]
pub(super) enum Write {
    #[serde(rename = "p", alias = "a", alias = "d", alias = "c", alias = "i", alias = "k")]
    OneKey(IgnoredAny),
    #[serde(rename = "r", alias = "g", alias = "l", alias = "m", alias = "u", alias = "s")]
    Other(IgnoredAny),
    #[serde(rename = "t")]
    Transaction {
        compare: IgnoredAny,
        success: Vec<Step>,
        failure: Vec<Step>,
        #[serde(default)]
        upfront: IgnoredAny,
    },
}

#[derive(Deserialize)]
pub(super) enum Step {
    #[serde(rename = "w")]
    Write(Write),
    #[serde(rename = "g", alias = "s", alias = "a", alias = "x")]
    ReadOrAbort(IgnoredAny),
}
