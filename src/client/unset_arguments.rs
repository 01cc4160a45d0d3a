//! Refuses arguments that look like unset variables, and that the protocol would give another
//! meaning: an empty prefix is all keys, an empty end is no end, and lease 0 is no lease.

use bytes::Bytes;
use quorate_protocol::wire::client::{DeleteRange, ErrorCode, KeyRange, Op, Put};

use crate::Error;

/// An argument that is refused.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Mistake {
    #[error(
        "a delete's prefix or bound is empty: to delete all keys, call `delete_everything`; to \
         delete up to the end, `delete_from`"
    )]
    EmptyBound,
    #[error("0 is not a lease: to write a key that never expires, call `put`")]
    NoLease,
}

impl From<Mistake> for Error {
    fn from(mistake: Mistake) -> Self {
        Error::refused(ErrorCode::BadRequest, &mistake.to_string())
    }
}

/// The delete of a range that has both bounds.
pub(crate) fn delete_range(keys: KeyRange) -> Result<Op, Mistake> {
    let lacks_end = matches!(&keys, KeyRange::Between { end, .. } if end.is_empty());
    if lacks_end || keys.start().is_empty() { Err(Mistake::EmptyBound) } else { Ok(delete(keys)) }
}

pub(crate) fn delete_from(start: Bytes) -> Result<Op, Mistake> {
    if start.is_empty() {
        return Err(Mistake::EmptyBound);
    }
    Ok(delete(KeyRange::between(start, "")))
}

pub(crate) fn delete_everything() -> Op {
    delete(KeyRange::all())
}

pub(crate) fn put_on(lease: u64, key: Bytes, value: Bytes) -> Result<Op, Mistake> {
    if lease == 0 {
        return Err(Mistake::NoLease);
    }
    Ok(Op::Put(Put { key, value, lease, ..Put::default() }))
}

fn delete(keys: KeyRange) -> Op {
    Op::DeleteRange(DeleteRange { keys, return_previous: false })
}
