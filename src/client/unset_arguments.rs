//! Refuses arguments that look like unset variables, and that the protocol would give another
//! meaning: an empty prefix is all keys, an empty end is no end, and lease 0 is no lease.

use bytes::Bytes;
use quorate_protocol::wire::client::{DeleteRange, ErrorCode, KeyRange, Op, Put};

use crate::Error;

const EMPTY_BOUND: &str = "a delete's prefix or bound is empty: to delete all keys, call \
                           `delete_everything`; to delete up to the end, `delete_from`";
const NO_LEASE: &str = "0 is not a lease: to write a key that never expires, call `put`";

/// The delete of a range that has both bounds.
pub(crate) fn delete_range(keys: KeyRange) -> Op {
    let lacks_end = matches!(&keys, KeyRange::Between { end, .. } if end.is_empty());
    if lacks_end || keys.start().is_empty() { mistake(EMPTY_BOUND) } else { delete(keys) }
}

pub(crate) fn delete_from(start: Bytes) -> Op {
    if start.is_empty() { mistake(EMPTY_BOUND) } else { delete(KeyRange::between(start, "")) }
}

pub(crate) fn delete_everything() -> Op {
    delete(KeyRange::all())
}

pub(crate) fn put_on(lease: u64, key: Bytes, value: Bytes) -> Op {
    if lease == 0 {
        mistake(NO_LEASE)
    } else {
        Op::Put(Put { key, value, lease, ..Put::default() })
    }
}

/// The error for a mistake in any branch of the operation.
pub(crate) fn refusal(op: &Op) -> Option<Error> {
    if let Op::Transaction(transaction) = op {
        return transaction.success.iter().chain(&transaction.failure).find_map(refusal);
    }
    let value = op.key().filter(|key| key.is_empty()).and(op.value())?;
    let text = [EMPTY_BOUND, NO_LEASE].into_iter().find(|text| value == text)?;
    Some(Error::refused(ErrorCode::BadRequest, text))
}

/// A [`Txn`](crate::Txn) cannot fail while it is built. So a mistake is carried to [`refusal`] as a
/// put without a key, which no node would execute either.
fn mistake(text: &'static str) -> Op {
    Op::Put(Put { value: text.into(), ..Put::default() })
}

fn delete(keys: KeyRange) -> Op {
    Op::DeleteRange(DeleteRange { keys, return_previous: false })
}
