//! Encodes lease requests and their replies.

use bytes::BytesMut;

use super::{count, uint, uint_unless_0};
use crate::wire::client::{Lease, LeaseOp};
use crate::wire::pack;

pub(super) fn put_op(out: &mut BytesMut, op: &LeaseOp) {
    match op {
        LeaseOp::Grant { lease, ttl_ms } => {
            pack::map(out, 1 + count([*lease != 0]));
            uint(out, "ttl_ms", *ttl_ms);
            uint_unless_0(out, "lease", *lease);
        }
        LeaseOp::KeepAlive(lease)
        | LeaseOp::Revoke(lease)
        | LeaseOp::EndWhenEmpty(lease)
        | LeaseOp::Info(lease) => {
            pack::map(out, 1);
            uint(out, "lease", *lease);
        }
        LeaseOp::List(after) => {
            pack::map(out, count([*after != 0]));
            uint_unless_0(out, "after", *after);
        }
    }
}

pub(super) fn put_lease(out: &mut BytesMut, lease: &Lease) {
    let Lease { lease, ttl_ms, left_ms, keys } = lease;
    pack::map(out, 2 + count([left_ms.is_some(), keys.is_some()]));
    uint(out, "lease", *lease);
    uint(out, "ttl_ms", *ttl_ms);
    if let Some(left) = left_ms {
        uint(out, "left_ms", *left);
    }
    if let Some(keys) = keys {
        pack::text(out, "keys");
        pack::array(out, keys.len());
        keys.iter().for_each(|key| pack::binary(out, key));
    }
}
