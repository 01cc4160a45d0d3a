//! Decodes the arguments of lease operations, `compact` and `resolve`.

use super::{Arguments, bad, uint};
use crate::wire::client::{Failure, LeaseOp, Op};

impl Arguments<'_, '_> {
    pub(super) fn lease_grant(&mut self) -> Result<Op, Failure> {
        let [ttl_ms, lease] = self.pick(["ttl_ms", "lease"])?;
        let ttl_ms = uint(self.op, "ttl_ms", Some(self.present("ttl_ms", ttl_ms)?))?;
        LeaseOp::check_ttl(ttl_ms).map_err(|why| bad(format!("lease_grant: {why}")))?;
        let lease = uint(self.op, "lease", lease)?;
        if lease >= 1 << 53 {
            return Err(bad(format!("lease_grant: `lease` is {lease}, and must be below 2^53")));
        }
        Ok(Op::Lease(LeaseOp::Grant { lease, ttl_ms }))
    }

    /// An operation on one lease.
    pub(super) fn lease(&mut self, make: impl FnOnce(u64) -> LeaseOp) -> Result<Op, Failure> {
        let [lease] = self.pick(["lease"])?;
        Ok(Op::Lease(make(self.number("lease", lease)?)))
    }

    pub(super) fn leases(&mut self) -> Result<Op, Failure> {
        let [after] = self.pick(["after"])?;
        Ok(Op::Lease(LeaseOp::List(uint(self.op, "after", after)?)))
    }

    pub(super) fn resolve(&mut self) -> Result<Op, Failure> {
        let [session, id] = self.pick(["session", "id"])?;
        Ok(Op::Resolve { session: self.number("session", session)?, id: self.number("id", id)? })
    }

    pub(super) fn compact(&mut self) -> Result<Op, Failure> {
        let [revision] = self.pick(["revision"])?;
        Ok(Op::Compact { revision: self.number("revision", revision)? })
    }

    /// Decodes a required number that must not be 0.
    fn number(&self, name: &str, raw: super::Raw<'_>) -> Result<u64, Failure> {
        match uint(self.op, name, raw)? {
            0 => Err(bad(format!("{}: `{name}` is missing or 0", self.op))),
            number => Ok(number),
        }
    }
}
