//! Keys that have a lease of their own.

use super::*;
use crate::kv::{ReadOp, own_lease};

fn expiring(op: WriteOp, ttl_ms: u64) -> WriteOp {
    WriteOp::Expiring { op: Box::new(op), ttl_ms }
}

impl Replica {
    fn time_left(&self, key: &str) -> Result<Option<u64>, ErrorCode> {
        match self.state.read(&ReadOp::Ttl(bytes(key))) {
            Ok(Success::Lease(lease)) => Ok(lease.left_ms),
            Ok(other) => panic!("{other:?}"),
            Err(failure) => Err(failure.code),
        }
    }

    fn lease_count(&self) -> u64 {
        self.state.summary().leases
    }
}

#[test]
fn an_own_lease_never_takes_the_number_of_another() {
    let used = own_lease(b"a", 2, 0);
    let grant = WriteOp::GrantLease { lease: used, ttl_ms: 9_000 };
    let replica = Replica::after([grant, expiring(put("a", ""), 1_000)]);
    assert_eq!(replica.entry("a").unwrap().lease, own_lease(b"a", 2, 1));
    assert_eq!((replica.time_left("a"), replica.lease_count()), (Ok(Some(1_000)), 2));
}
