//! Plain operations of the native protocol.

use quorate_protocol::wire::client::{Get, Op, Put};

/// A put without options.
#[must_use]
pub fn put(key: &str, value: &str) -> Op {
    Op::Put(Put { key: key.to_owned().into(), value: value.to_owned().into(), ..Put::default() })
}

/// A put of a value that has this length.
#[must_use]
pub fn put_bytes(key: impl Into<String>, bytes: usize) -> Op {
    Op::Put(Put { key: key.into().into(), value: vec![b'v'; bytes].into(), ..Put::default() })
}

/// A linearizable read.
#[must_use]
pub fn get(key: impl Into<String>) -> Op {
    Op::Get(Get { key: key.into().into(), ..Get::default() })
}
