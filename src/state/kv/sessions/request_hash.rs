//! Distinguishes the repeat of a write from a different write that uses the same id.
//!
//! A session keeps a hash of each write beside its reply. A repeat with a different hash is
//! refused. Stored data needs the hash to be optional: one replica's checkpoint may have replies without
//! it. That replica stays equal to the others, because neither a repeat nor its refusal changes the
//! data. For the same reason the hashes must stay out of the state hash.

use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::{ErrorCode, Failure};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::kv::command::is_drawn;
use crate::kv::command::write::{Step, Transaction, WriteOp};

/// The suffix of the message of a refused write. It is part of the peer protocol.
const REUSED: &str =
    "was already used for a different request: this one was not executed, and needs a new id";

/// The bits of a [drawn](crate::kv::drawn) lease number that do not count in the hash of a put. Stored
/// logs need this: in them, each attempt at a put with a time to live has a lease of its own.
const ATTEMPT_BITS: u64 = 0xfff << 40;

fn without_attempt(lease: u64) -> u64 {
    if is_drawn(lease) { lease & !ATTEMPT_BITS } else { lease }
}

/// The hash of what a client asked for. It is stored, so the way to compute it must never change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::kv) struct RequestHash(pub(in crate::kv) u64);

impl RequestHash {
    /// The value that is stored with a reply whose request is not known.
    pub(in crate::kv) const UNKNOWN: Self = Self(0);

    pub(in crate::kv) fn of(op: &WriteOp) -> Self {
        let hash = if let WriteOp::Put { key, value, return_previous, lease } = op {
            // The most frequent write is hashed without a copy.
            let key = xxh3_64_with_seed(key, without_attempt(*lease));
            xxh3_64_with_seed(value, key ^ u64::from(*return_previous))
        } else {
            xxh3_64(&crate::kv::record::encode_with_room(&as_asked(op.clone()), op.payload_bytes()))
        };
        Self(hash.max(1))
    }

    /// Whether `repeat` may be the hash of the same request as this hash.
    pub(in crate::kv) fn admits(self, repeat: Self) -> bool {
        self == Self::UNKNOWN || self == repeat
    }
}

/// Removes what a node adds to a request, because that may differ from one attempt to the next.
fn as_asked(op: WriteOp) -> WriteOp {
    if let WriteOp::GrantLease { lease, ttl_ms } = op {
        return WriteOp::GrantLease { lease: if is_drawn(lease) { 0 } else { lease }, ttl_ms };
    }
    if let WriteOp::Put { key, value, return_previous, lease } = op {
        return WriteOp::Put { key, value, return_previous, lease: without_attempt(lease) };
    }
    if let WriteOp::Queue { op, unix_ms: _ } = op {
        return WriteOp::Queue { op, unix_ms: 0 };
    }
    let WriteOp::Transaction(transaction) = op else { return op };
    let steps = |steps: Vec<Step>| {
        let asked = steps.into_iter().filter_map(|step| match step {
            Step::Write(op) => Some(Step::Write(as_asked(op))),
            Step::Get(_) | Step::Scan(_) | Step::WholeScan(_) => Some(step),
            Step::Abort(_) | Step::Require(_) | Step::LiftLimits => None,
        });
        asked.collect()
    };
    let Transaction { compare, success, failure, upfront } = *transaction;
    let success = steps(success);
    let failure = steps(failure);
    WriteOp::Transaction(Box::new(Transaction { compare, success, failure, upfront }))
}

/// The refusal of a write whose id belongs to another write.
pub(super) fn reused_id(session: SessionId, id: u64) -> Failure {
    Failure::new(ErrorCode::BadRequest, format!("id {id} of session {session} {REUSED}"))
}

/// Whether a write was refused because its id belongs to another write.
#[must_use]
pub fn is_reused_id(failure: &Failure) -> bool {
    failure.code == ErrorCode::BadRequest && failure.message.ends_with(REUSED)
}
