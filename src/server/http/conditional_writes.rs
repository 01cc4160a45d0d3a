//! Combines a write and its condition into one log command. The check and the write are then
//! atomic, and a retry of an executed write gets the first reply even if the key has changed.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_protocol::wire::client::{
    Compare, CompareAndSwap, Expect, KeyRange, KeyValue, Op, Range, Relation, Success, Target,
    Transaction,
};

/// The `mod_revision` values at which a write is allowed. A missing key has revision 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Revisions {
    Only(BTreeSet<u64>),
    AllBut(BTreeSet<u64>),
}

/// A revision that no store reaches.
const NEVER: u64 = u64::MAX;

/// The outcome of a conditional write.
pub(super) enum Guarded {
    /// The write was executed.
    Done(Success),
    /// The condition was false. `found` is the key's `mod_revision`, and `revision` is the store's.
    Refused { revision: u64, index: u64, found: u64 },
}

impl Revisions {
    pub(super) fn any() -> Self {
        Self::all_but([])
    }

    pub(super) fn only(revisions: impl IntoIterator<Item = u64>) -> Self {
        Self::Only(revisions.into_iter().collect())
    }

    pub(super) fn all_but(revisions: impl IntoIterator<Item = u64>) -> Self {
        Self::AllBut(revisions.into_iter().collect())
    }

    /// The revisions that both conditions allow.
    pub(super) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Only(a), Self::Only(b)) => Self::Only(&a & &b),
            (Self::AllBut(a), Self::AllBut(b)) => Self::AllBut(&a | &b),
            (Self::Only(good), Self::AllBut(bad)) | (Self::AllBut(bad), Self::Only(good)) => {
                Self::Only(&good - &bad)
            }
        }
    }

    /// How many revisions the condition lists.
    pub(super) fn len(&self) -> usize {
        let (Self::Only(revisions) | Self::AllBut(revisions)) = self;
        revisions.len()
    }

    /// Wraps a write so that it executes only if `key` is at an allowed revision.
    pub(super) fn guard(self, key: &Bytes, op: Op) -> Op {
        let (mut revisions, only) = match self {
            Self::AllBut(revisions) if revisions.is_empty() => return op,
            Self::AllBut(revisions) => (revisions, false),
            Self::Only(revisions) => (revisions, true),
        };
        if revisions.is_empty() {
            revisions.insert(NEVER);
        }
        match (op, revisions.first()) {
            // A swap cannot carry a lease.
            (Op::Put(put), Some(revision)) if only && revisions.len() == 1 && put.lease == 0 => {
                let expect = Expect::ModRevision(*revision);
                Op::CompareAndSwap(CompareAndSwap { key: put.key, expect, value: Some(put.value) })
            }
            (op, _) => Op::Transaction(within(key, revisions, only, op)),
        }
    }
}

/// Builds the transaction. Comparisons are joined by AND, so it tests that the key is at none of
/// the revisions. The branch that does not write reads the key without its value, because the
/// session stores the reply.
fn within(key: &Bytes, revisions: BTreeSet<u64>, only: bool, op: Op) -> Transaction {
    let not_at = |revision| Compare {
        key: key.clone(),
        relation: Relation::NotEqual,
        target: Target::ModRevision(revision),
    };
    let after = [key, &b"\0"[..]].concat();
    let this = KeyRange::between(key.clone(), after);
    let look = Op::Range(Range { limit: 1, keys_only: true, ..Range::of(this) });
    let (success, failure) = if only { (look, op) } else { (op, look) };
    let compare = revisions.into_iter().map(not_at).collect();
    Transaction { compare, success: vec![success], failure: vec![failure] }
}

/// Extracts the outcome of a write that [`Revisions::guard`] wrapped.
pub(super) fn unwrap(success: Success) -> Guarded {
    let refused = |revision, index, entry: Option<&KeyValue>| {
        let found = entry.map_or(0, |entry| entry.mod_revision);
        Guarded::Refused { revision, index, found }
    };
    match success {
        Success::CompareAndSwap { swapped: true, revision, index, .. } => {
            Guarded::Done(Success::Put { revision, index, previous: None })
        }
        Success::CompareAndSwap { revision, index, entry, .. } => {
            refused(revision, index, entry.as_ref())
        }
        Success::Transaction { mut results, .. } if results.len() == 1 => match results.remove(0) {
            Success::Range { revision, index, entries, .. } => {
                refused(revision, index, entries.first())
            }
            done => Guarded::Done(done),
        },
        done => Guarded::Done(done),
    }
}
