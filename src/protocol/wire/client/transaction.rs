//! Types for transactions, which execute several operations atomically.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Op, Success};

/// Arguments of `transaction`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transaction {
    /// The conditions that choose the branch.
    pub compare: Vec<Compare>,
    /// The operations to run if all conditions hold.
    pub success: Vec<Op>,
    /// The operations to run if any condition fails.
    pub failure: Vec<Op>,
}

/// A condition on a key. This type is part of the log format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    /// The key.
    pub key: Bytes,
    /// How the key's field must compare with the operand.
    pub relation: Relation,
    /// The field to compare, and the operand.
    pub target: Target,
}

/// How the key's field must compare with the operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Relation {
    /// The field equals the operand.
    #[serde(rename = "=")]
    Equal,
    /// The field differs from the operand.
    #[serde(rename = "!")]
    NotEqual,
    /// The field is less than the operand.
    #[serde(rename = "<")]
    Less,
    /// The field is greater than the operand.
    #[serde(rename = ">")]
    Greater,
}

/// The field of a key to compare, with the operand. For a missing key, the version, the
/// revisions and the lease are 0, and every comparison of the value, also as a number, is false.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// The key's value, in byte order: `"9"` is greater than `"50"`.
    #[serde(rename = "v")]
    Value(Bytes),
    /// How many times the key was written since it was created.
    #[serde(rename = "n")]
    Version(u64),
    /// The revision that created the key.
    #[serde(rename = "c")]
    CreateRevision(u64),
    /// The revision that last wrote the key.
    #[serde(rename = "m")]
    ModRevision(u64),
    /// The lease that the key is attached to.
    #[serde(rename = "l")]
    Lease(u64),
    /// The key's value as a decimal integer. Any other value fails the whole transaction.
    #[serde(rename = "i")]
    Number(i64),
}

impl Transaction {
    /// Counts the operations in a list, plus all nested operations and comparisons.
    #[must_use]
    pub fn count(ops: &[Op]) -> u64 {
        let nested = |op: &Op| {
            let Op::Transaction(Self { compare, success, failure }) = op else { return 0 };
            compare.len() as u64 + Self::count(success) + Self::count(failure)
        };
        ops.iter().map(|op| 1 + nested(op)).sum()
    }
}

impl Relation {
    /// Every relation.
    pub const ALL: [Self; 4] = [Self::Equal, Self::NotEqual, Self::Less, Self::Greater];

    /// The operator used on the wire.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Equal => "=",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::Greater => ">",
        }
    }

    /// Whether `found` has this relation to `given`.
    #[must_use]
    pub fn holds<T: Ord + ?Sized>(self, found: &T, given: &T) -> bool {
        match self {
            Self::Equal => found == given,
            Self::NotEqual => found != given,
            Self::Less => found < given,
            Self::Greater => found > given,
        }
    }
}

impl Target {
    /// The wire names of all targets.
    pub const NAMES: [&str; 6] =
        ["value", "version", "create_revision", "mod_revision", "lease", "number"];

    /// The target's name on the wire.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Value(_) => "value",
            Self::Version(_) => "version",
            Self::CreateRevision(_) => "create_revision",
            Self::ModRevision(_) => "mod_revision",
            Self::Lease(_) => "lease",
            Self::Number(_) => "number",
        }
    }
}

impl Success {
    /// The store's revision and the log index, if this result has both.
    #[must_use]
    pub fn place(&self) -> Option<(u64, u64)> {
        match self {
            Success::Put { revision, index, .. }
            | Success::Append { revision, index, .. }
            | Success::Get { revision, index, .. }
            | Success::Delete { revision, index, .. }
            | Success::CompareAndSwap { revision, index, .. }
            | Success::Increment { revision, index, .. }
            | Success::Range { revision, index, .. }
            | Success::DeleteRange { revision, index, .. }
            | Success::Transaction { revision, index, .. }
            | Success::Queue { revision, index, .. }
            | Success::Queues { revision, index, .. }
            | Success::QueueItems { revision, index, .. }
            | Success::Compact { revision, index, .. } => Some((*revision, *index)),
            Success::Hello(_)
            | Success::Empty
            | Success::Lease(_)
            | Success::Leases(_)
            | Success::Resolved(_)
            | Success::Status(_)
            | Success::Members(_)
            | Success::Tokens(_)
            | Success::Wait(_)
            | Success::Watch { .. } => None,
        }
    }

    /// Sets the store's revision in this result and in all nested results.
    pub fn set_revision(&mut self, to: u64) {
        match self {
            Success::Put { revision, .. }
            | Success::Append { revision, .. }
            | Success::Get { revision, .. }
            | Success::Delete { revision, .. }
            | Success::CompareAndSwap { revision, .. }
            | Success::Increment { revision, .. }
            | Success::Range { revision, .. }
            | Success::DeleteRange { revision, .. }
            | Success::Queue { revision, .. }
            | Success::Queues { revision, .. }
            | Success::QueueItems { revision, .. }
            | Success::Compact { revision, .. } => *revision = to,
            Success::Transaction { revision, results, .. } => {
                *revision = to;
                results.iter_mut().for_each(|result| result.set_revision(to));
            }
            Success::Hello(_)
            | Success::Empty
            | Success::Lease(_)
            | Success::Leases(_)
            | Success::Resolved(_)
            | Success::Status(_)
            | Success::Members(_)
            | Success::Tokens(_)
            | Success::Wait(_)
            | Success::Watch { .. } => {}
        }
    }
}
