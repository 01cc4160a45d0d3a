//! Types for lease operations and for `resolve`.

use bytes::Bytes;

use super::OpResult;

/// An operation on leases. A lease expires unless its holder renews it, and the keys attached to it
/// are then deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseOp {
    /// `lease_grant`: creates a lease.
    Grant {
        /// The lease's number, or 0 to let the node choose.
        lease: u64,
        /// How long the lease lasts without a renewal, in milliseconds.
        ttl_ms: u64,
    },
    /// `lease_keep_alive`: renews the lease with this number.
    KeepAlive(u64),
    /// `lease_revoke`: ends the lease and deletes its keys.
    Revoke(u64),
    /// `lease_info`: describes the lease.
    Info(u64),
    /// `leases`: lists the leases with numbers greater than this one.
    List(u64),
    /// `lease_end_when_empty`: ends the lease now if it has no keys, or else when its last key is
    /// overwritten or deleted. After `delete_range` the lease stays until it expires, so that a
    /// rollback can bring the keys back.
    EndWhenEmpty(u64),
}

impl LeaseOp {
    /// The shortest time to live. It leaves the holder enough time to renew the lease.
    pub const SHORTEST_MS: u64 = 1_000;
    /// The longest time to live: a thousand years, so that deadlines cannot overflow.
    pub const LONGEST_MS: u64 = 1_000 * 365 * 86_400 * 1_000;

    /// Checks a time to live against both limits.
    ///
    /// # Errors
    /// A sentence that names the limits.
    pub fn check_ttl(ttl_ms: u64) -> Result<(), String> {
        let shortest = Self::SHORTEST_MS;
        let longest = Self::LONGEST_MS;
        if (shortest..=longest).contains(&ttl_ms) {
            return Ok(());
        }
        Err(format!("`ttl_ms` is {ttl_ms}, and must be from {shortest} to {longest}"))
    }
}

/// A lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lease {
    /// The lease's number.
    pub lease: u64,
    /// How long the lease lasts without a renewal, in milliseconds.
    pub ttl_ms: u64,
    /// The remaining time in milliseconds, as reported by `lease_info` and `leases`.
    pub left_ms: Option<u64>,
    /// The attached keys, as reported by `lease_info`.
    pub keys: Option<Vec<Bytes>>,
}

/// The outcome of a write, as reported by `resolve`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resolved {
    /// The write was executed, with this result.
    Executed(OpResult),
    /// The write was not executed, and never will be.
    NotExecuted,
    /// The outcome is no longer known, because the reply was acknowledged or the session has ended.
    /// The write will not be executed from now on.
    Forgotten,
}

impl Resolved {
    /// The name used on the wire.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Resolved::Executed(_) => "executed",
            Resolved::NotExecuted => "not_executed",
            Resolved::Forgotten => "forgotten",
        }
    }
}
