//! Refuses a key of a wait queue that has no lease.
//!
//! Places in locks and elections, and claims on queue items, form wait queues. Without a lease,
//! such a key would block its queue forever. The rule is not checked when an entry is applied: old
//! entries must replay with their old result, and replicas of different versions must agree.

use quorate_protocol::wire::client::{ErrorCode, Expect, Failure, is_wait_queue_key};
use quorate_state::kv::{Step, WriteOp};

/// Refuses a write that could leave a key of a queue without a lease, in any branch at any depth.
pub(super) fn require_leases(op: &WriteOp) -> Result<(), Failure> {
    match op {
        WriteOp::Put { key, lease: 0, .. }
        | WriteOp::Update { key, lease: Some(0), .. }
        | WriteOp::Append { key, .. }
        | WriteOp::Increment { key, .. }
        | WriteOp::CompareAndSwap {
            key,
            expect: Expect::Absent | Expect::ModRevision(0),
            value: Some(_),
        } => require_ordinary(key),
        WriteOp::Transaction(transaction) => {
            let mut steps = transaction.success.iter().chain(&transaction.failure);
            steps.try_for_each(|step| match step {
                Step::Write(op) => require_leases(op),
                Step::Get(_)
                | Step::Scan(_)
                | Step::WholeScan(_)
                | Step::Abort(_)
                | Step::Require(_)
                | Step::LiftLimits => Ok(()),
            })
        }
        WriteOp::Touch { key, .. } if is_wait_queue_key(key) => {
            let message = format!(
                "\"{}\" is a waiter's key of a lock, an election or a queue, and its holder renews \
                 its lease: use lease_keep_alive",
                key.escape_ascii()
            );
            Err(Failure::new(ErrorCode::BadRequest, message))
        }
        // A swap of a key that exists keeps its lease.
        WriteOp::CompareAndSwap { .. }
        | WriteOp::Put { .. }
        | WriteOp::Update { .. }
        | WriteOp::Delete { .. }
        | WriteOp::DeleteRange { .. }
        | WriteOp::GrantLease { .. }
        | WriteOp::RevokeLease { .. }
        | WriteOp::EndLeaseWhenEmpty { .. }
        | WriteOp::Access(_)
        | WriteOp::Users(_)
        | WriteOp::Copy(_)
        | WriteOp::SetQuota { .. }
        | WriteOp::Queue { .. }
        | WriteOp::Expiring { .. }
        | WriteOp::Touch { .. }
        | WriteOp::Compact { .. } => Ok(()),
    }
}

fn require_ordinary(key: &[u8]) -> Result<(), Failure> {
    if !is_wait_queue_key(key) {
        return Ok(());
    }
    let message = format!(
        "\"{}\" is a waiter's key of a lock, an election or a queue, and without a lease it would \
         block the others for ever: put it with a lease, or choose another key",
        key.escape_ascii()
    );
    Err(Failure::new(ErrorCode::BadRequest, message))
}
