//! The checks that a node makes before it executes a client's request.

use quorate_core::kv::{WriteOp, check_write};
use quorate_core::types::NodeId;
use quorate_core::wire::client::{Failure, Op};

use super::World;
use crate::chance::Chance;
use crate::explorer::etcd::translate;
use crate::facts::Fact;

impl World {
    /// Checks the members' versions and the client's rights. Returns the write to propose, if any.
    pub(super) fn admit_request(
        &mut self,
        conn: u64,
        node: NodeId,
        (session, id): (u64, u64),
        op: &Op,
    ) -> Result<Option<WriteOp>, Failure> {
        // Every node translates a resent request in the same way.
        let mut chance = Chance::stream(self.plan.seed, "etcd", session, id);
        let is_etcd = chance.percent(self.plan.etcd_percent);
        let translated = if is_etcd { translate(op, &mut chance) } else { None };
        let too_new = match &translated {
            Some(write) => self.write_too_new(node, (session, id), write),
            None => self.too_new(node, op),
        };
        if let Some(failure) = too_new {
            self.observer.tell(self.now, &Fact::TooNew { session, id });
            return Err(failure);
        }
        self.denied(conn, op).map_or(Ok(()), Err)?;
        let write = translated.or_else(|| WriteOp::from_op(op));
        // A translation may widen a comparison beyond the token's keys. That is left to the state
        // machine here, so that the oracle sees its check at work.
        write.iter().try_for_each(check_write)?;
        Ok(write)
    }
}
