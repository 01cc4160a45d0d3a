//! Refuses a key of a waiting line that has no lease.
//!
//! Places in locks and elections, and claims on queue items, form waiting lines. Without a lease,
//! such a key would block its line forever. The rule is not checked when an entry is applied: old
//! entries must replay with their old result, and replicas of different versions must agree.

use crate::kv::{Step, WriteOp};
use crate::wire::client::{ErrorCode, Expect, Failure};

/// The number of hexadecimal digits in the `PLACE` part of a key.
const PLACE_DIGITS: usize = 16;

/// The number of decimal digits in the `ITEM` part of a key.
const ITEM_DIGITS: usize = 19;

/// Whether a key is `lock/NAME/PLACE`, `election/NAME/PLACE` or `queue/NAME/ITEM/taker`, exactly
/// as the clients write them. All other keys under these prefixes are ordinary keys.
#[must_use]
pub fn is_line_key(key: &[u8]) -> bool {
    if let Some(rest) = key.strip_prefix(b"lock/").or_else(|| key.strip_prefix(b"election/")) {
        return ends_in_number(
            rest,
            PLACE_DIGITS,
            |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
        );
    }
    let item = key.strip_prefix(b"queue/").and_then(|rest| rest.strip_suffix(b"/taker"));
    item.is_some_and(|item| ends_in_number(item, ITEM_DIGITS, u8::is_ascii_digit))
}

/// Refuses a write that could leave a key of a line without a lease, in any branch at any depth.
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
        | WriteOp::Compact { .. } => Ok(()),
    }
}

fn require_ordinary(key: &[u8]) -> Result<(), Failure> {
    if !is_line_key(key) {
        return Ok(());
    }
    let message = format!(
        "\"{}\" is a waiter's key of a lock, an election or a queue, and without a lease it would \
         block the others for ever: put it with a lease, or choose another key",
        key.escape_ascii()
    );
    Err(Failure::new(ErrorCode::BadRequest, message))
}

/// Whether the text ends in a slash and exactly that many digits.
fn ends_in_number(text: &[u8], digits: usize, is_digit: fn(&u8) -> bool) -> bool {
    let end = text.len().checked_sub(digits + 1).and_then(|start| text.get(start..));
    matches!(end, Some([b'/', number @ ..]) if number.iter().all(is_digit))
}
