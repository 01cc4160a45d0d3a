//! The oracle's model of permissions. It uses none of the product's functions on grants.

use bytes::Bytes;
use quorate_protocol::wire::client::{Grant, KeyRange, KeyValue, LeaseOp, Op, Role};
use quorate_state::kv::{Step, WriteOp};

use super::Oracle;

/// Whether the grant covers a key.
#[must_use]
pub fn owns(grant: &Grant, key: &[u8]) -> bool {
    grant.prefixes.is_empty() || grant.prefixes.iter().any(|prefix| key.starts_with(prefix))
}

/// A range must be within one prefix. No prefix in the simulator ends with the highest byte.
fn owns_range(grant: &Grant, keys: &KeyRange) -> bool {
    let KeyRange::Between { start, end } = keys else { return owns(grant, keys.start()) };
    let is_within = |prefix: &Bytes| {
        let mut next = prefix.to_vec();
        next.last_mut().into_iter().for_each(|last| *last += 1);
        start.starts_with(prefix) && !end.is_empty() && *end <= next
    };
    grant.prefixes.is_empty() || grant.prefixes.iter().any(is_within)
}

/// Whether the grant allows the operation, as far as that is independent of the stored data.
#[must_use]
pub fn allows(grant: &Grant, op: &Op) -> bool {
    let writes = grant.role >= Role::Writer;
    match op {
        Op::Get(get) => owns(grant, &get.key),
        Op::Range(range) => owns_range(grant, &range.keys),
        Op::Put(_)
        | Op::Append(_)
        | Op::Delete(_)
        | Op::CompareAndSwap(_)
        | Op::Increment(_)
        | Op::Expiring { .. }
        | Op::Touch { .. } => writes && op.key().is_some_and(|key| owns(grant, key)),
        Op::DeleteRange(delete) => writes && owns_range(grant, &delete.keys),
        Op::Transaction(all) => {
            all.compare.iter().all(|compare| owns(grant, &compare.key))
                && all.success.iter().chain(&all.failure).all(|op| allows(grant, op))
        }
        Op::Lease(LeaseOp::Info(_)) => true,
        Op::Ttl { key } => owns(grant, key),
        // No limited token of the simulator watches, or covers a queue.
        Op::Lease(LeaseOp::List(_)) | Op::Watch(_) | Op::Queues(_) | Op::QueueItems(_) => {
            grant.prefixes.is_empty()
        }
        Op::Queue(_) => writes && grant.prefixes.is_empty(),
        Op::Lease(_) | Op::Resolve { .. } => writes,
        Op::Compact { .. } | Op::Admin(_) => {
            grant.role >= Role::Operator && grant.prefixes.is_empty()
        }
        Op::Tokens | Op::Access(_) => grant.role == Role::Admin,
        Op::Hello(_) | Op::Ping | Op::Bye | Op::Status | Op::Members => true,
    }
}

/// Whether a write, in any branch, compares a range that the grant does not cover.
pub(super) fn compares_foreign_range(grant: &Grant, op: &WriteOp) -> bool {
    let WriteOp::Transaction(all) = op else { return false };
    let is_foreign =
        |step: &Step| matches!(step, Step::Write(op) if compares_foreign_range(grant, op));
    all.upfront.iter().flatten().any(|compare| !owns_range(grant, &compare.keys))
        || all.success.iter().chain(&all.failure).any(is_foreign)
}

/// Whether `by` may create or revoke a token with `grant`. An admin may do so only within its own
/// keys.
pub(super) fn administers(by: &Grant, grant: &Grant) -> bool {
    by.role == Role::Admin && owns_all_of(by, grant)
}

fn owns_all_of(by: &Grant, grant: &Grant) -> bool {
    match grant.prefixes.as_slice() {
        [] => by.prefixes.is_empty(),
        prefixes => prefixes.iter().all(|prefix| owns(by, prefix)),
    }
}

impl Oracle {
    /// The entries of a lease that the grant does not cover.
    #[must_use]
    pub fn foreign_entries(&self, grant: &Grant, lease: u64) -> Vec<KeyValue> {
        let of_lease = self.data.values().filter(|entry| entry.lease == lease);
        of_lease.filter(|entry| !owns(grant, &entry.key)).cloned().collect()
    }

    /// Whether a lease is empty, and reserved for a token with keys that the grant does not cover.
    pub(crate) fn is_reserved_against(&self, grant: &Grant, lease: u64) -> bool {
        let owner = self.leases.get(&lease).and_then(|it| self.tokens.get(&it.owner));
        owner.is_some_and(|owner| !owns_all_of(grant, &owner.grant))
            && self.data.values().all(|entry| entry.lease != lease)
    }

    /// Whether a write, in any branch, revokes or adds to another owner's lease.
    pub(super) fn uses_foreign_lease(&self, grant: &Grant, op: &WriteOp) -> bool {
        match op {
            WriteOp::Put { lease, .. }
            | WriteOp::Update { lease: Some(lease), .. }
            | WriteOp::RevokeLease { lease }
            | WriteOp::EndLeaseWhenEmpty { lease } => {
                *lease != 0 && !self.foreign_entries(grant, *lease).is_empty()
                    || self.is_reserved_against(grant, *lease)
            }
            WriteOp::Transaction(all) => {
                all.success.iter().chain(&all.failure).any(
                    |step| matches!(step, Step::Write(op) if self.uses_foreign_lease(grant, op)),
                )
            }
            _ => false,
        }
    }
}
