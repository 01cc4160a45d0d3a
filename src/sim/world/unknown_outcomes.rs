//! Clients that resolve writes with an unknown outcome. Such a call continues until it is resolved.

use quorate_core::client::Outcome;
use quorate_core::types::Moment;
use quorate_core::wire::client::Op;

use super::World;
use crate::chance::Chance;
use crate::coverage::Sometimes;

/// A write with an unknown outcome.
pub(super) struct UnknownOutcome {
    /// The call's number.
    pub(super) call: u64,
    /// The requested operation.
    pub(super) op: Op,
    /// The outcome that was first reported.
    pub(super) outcome: Outcome,
}

impl World {
    /// A client resolves its writes, some time after their outcome was reported as unknown.
    pub(super) fn ask_again(&mut self, id: u64) {
        let deadline = Moment(self.now + self.plan.workload.deadline_ms * 1_000);
        let Some(client) = self.clients.get_mut(&id) else { return };
        for unknown in std::mem::take(&mut client.unknown_outcomes) {
            let Outcome::Unknown { session, id: request, .. } = unknown.outcome else { continue };
            let Some(client) = self.clients.get_mut(&id) else { return };
            match client.session.resolve(Moment(self.now), session, request, deadline) {
                Some(token) => {
                    client.open.insert(token, (unknown.call, unknown.op));
                    client.deadlines.insert(token, deadline);
                    self.observer.sometimes(Sometimes::UnknownResolved);
                }
                None => self.learn(id, unknown.call, &unknown.op, unknown.outcome),
            }
        }
        self.pump(id);
    }

    /// A client resolves another client's write, which has an unknown outcome or may be in flight.
    pub(super) fn ask_for_others(&mut self, id: u64, calls: u64) {
        let mut chance = Chance::stream(self.plan.seed, "doubts", id, calls);
        if self.calm || self.plan.workload.lease_percent == 0 || !chance.percent(10) {
            return;
        }
        let any = |count: usize, chance: &mut Chance| {
            usize::try_from(chance.below(count.max(1) as u64)).unwrap_or(0)
        };
        let doubt = if chance.percent(80) {
            self.doubts.get(any(self.doubts.len(), &mut chance)).copied()
        } else {
            let place = any(self.clients.len(), &mut chance);
            let client = self.clients.values().nth(place);
            client.and_then(|client| client.posted.last_key_value()).map(|(name, _)| *name)
        };
        if let Some((session, id_there)) = doubt {
            let op = Op::Resolve { session, id: id_there };
            self.submit(id, op, self.plan.workload.deadline_ms);
        }
    }

    /// Gives up resolving a client's writes and records their outcome as unknown.
    pub(super) fn let_be(&mut self, id: u64) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        for UnknownOutcome { call, op, outcome } in std::mem::take(&mut client.unknown_outcomes) {
            self.learn(id, call, &op, outcome);
        }
    }
}
