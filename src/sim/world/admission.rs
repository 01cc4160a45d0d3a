//! Asks the product's gateway whether a node executes a client's request.

use quorate_core::gateway::{Admission, Way};
use quorate_core::kv::WriteOp;
use quorate_core::types::NodeId;
use quorate_core::wire::client::rights::Rights;
use quorate_core::wire::client::{ErrorCode, Failure, Grant, Op, Role};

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
        let is_translated = translated.is_some();
        let checked = match self.lacks_feature(node, op, is_translated) {
            Some(failure) => Err(failure),
            None => self.ask_gateway(conn, node, (session, id), op, translated),
        };
        let is_too_new = checked.as_ref().is_err_and(|it| it.code == ErrorCode::Unsupported);
        if is_too_new {
            self.observer.tell(self.now, &Fact::TooNew { session, id });
        }
        checked
    }

    fn ask_gateway(
        &mut self,
        conn: u64,
        node: NodeId,
        request: (u64, u64),
        op: &Op,
        translated: Option<WriteOp>,
    ) -> Result<Option<WriteOp>, Failure> {
        let all = &Rights::Grant(Grant::of(Role::Admin));
        let own = self.limited_token(conn).map(|token| Rights::Grant(token.grant.clone()));
        let way = self.way(conn);
        let limits = &self.limits();
        // A node does not ask for the level again when it resends a write of etcd's API.
        let is_resent = translated.is_some() && self.versions.was_admitted(request);
        let skips_levels = is_resent || self.is_old(node);
        let rights = own.as_ref().unwrap_or(all);
        let is_translated = translated.is_some();
        let write = translated.or_else(|| WriteOp::from_op(op));
        let shared = self.shared(node).expect("a node that takes a request runs");
        let checked = shared.with_upgrade(|upgrade| {
            let upgrade = upgrade.filter(|_| !skips_levels);
            let admission =
                Admission { way, name: "client", rights, limits, upgrade, has_space_alarm: false };
            match &write {
                // A translation may widen a comparison beyond the token's keys. That is left to the
                // state machine here, so that the oracle sees its check at work.
                Some(write) if is_translated => Admission { upgrade: None, ..admission }
                    .other(op)
                    .and_then(|()| Admission { rights: all, ..admission }.write(write)),
                Some(write) => admission.write(write),
                None => admission.other(op),
            }
        });
        self.note_admission(request, op, is_translated, &checked);
        checked.map(|()| write)
    }

    /// How a connection came.
    pub(super) fn way(&mut self, conn: u64) -> Way {
        if self.is_relayed(conn) { Way::Tunnel } else { Way::Native }
    }
}
