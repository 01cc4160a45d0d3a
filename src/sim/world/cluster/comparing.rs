//! Carries the nodes' reports on their states, and makes one state wrong if the plan says so. That
//! state gets a session that no client knows, so all answers stay right.

use std::time::Duration;

use quorate_core::compare::Stage;
use quorate_protocol::types::{Entry, NodeId, Payload};
use quorate_state::kv::{Command, StateMachine};

use super::Cluster;
use super::storage::REPORT_US;
use crate::coverage::Sometimes;
use crate::facts::Fact;

const STRAY_SESSION: u64 = 0x0057_12a7_5e55;

/// Whether the state, or the one that it was copied from, has executed an entry wrongly.
pub(crate) fn is_wrong(state: &StateMachine) -> bool {
    state.next_id(STRAY_SESSION).is_ok()
}

impl Cluster {
    /// What the node executes in place of this entry, if this is the moment to go wrong.
    pub(super) fn misread(&mut self, id: NodeId, entry: &Entry) -> Option<Entry> {
        let wrong = self.plan.wrong.filter(|_| entry.payload == Payload::Noop)?;
        let is_due = (wrong.from_ms..wrong.from_ms + 1_000).contains(&(self.now / 1_000));
        if !is_due || self.has_gone_wrong || self.machine(id).leads() != wrong.of_leader {
            return None;
        }
        self.has_gone_wrong = true;
        self.observer.tell(self.now, &Fact::WentWrong { node: id });
        let number = STRAY_SESSION;
        let open =
            Command::OpenSession { ttl_ms: 1 << 40, window: 1, max_sessions: 1 << 20, number };
        Some(Entry { payload: Payload::Command(open.encode()), ..entry.clone() })
    }

    /// At a node's tick, does what its peer connections and its scrub's thread would do.
    pub(super) fn compare_states(&mut self, id: NodeId) {
        if self.now % REPORT_US < self.plan.knobs.tick_ms * 1_000 {
            self.ids().into_iter().filter(|to| *to != id).for_each(|to| self.report_state(id, to));
            self.tell_comparison(id);
        }
        let Some(wrong) = self.plan.wrong else { return };
        let may_heal = self.calm || self.now >= wrong.set_aside_ms * 1_000;
        let machine = self.machine_mut(id);
        let Some(process) = &mut machine.process else { return };
        let before = std::mem::replace(&mut machine.standing, process.shared.comparison.standing());
        match (before.stage, machine.standing.stage) {
            (Stage::Trusted, Stage::Found) => {
                self.tell_comparison(id);
                self.server().close_connections(id, true);
            }
            (Stage::Found, Stage::Found) if may_heal => process.shared.comparison.note_set_aside(),
            (Stage::Healing, Stage::Healed) => self.observer.sometimes(Sometimes::WrongStateHealed),
            _ => {}
        }
    }

    fn report_state(&mut self, from: NodeId, to: NodeId) {
        let is_old = self.is_old(from);
        if self.network.is_cut(from, to) || self.is_old(to) {
            return;
        }
        let Some(sender) = &mut self.machine_mut(from).process else { return };
        let mut report = sender.shared.comparison.report(sender.reported.entry(to).or_default());
        report.retain(|_| !is_old);
        if let Some(shared) = self.shared(to) {
            let now = self.machine(to).clock.at(self.now);
            shared.comparison.hear(now, &shared.status(), from, &report);
            if shared.require_trust().is_err() {
                self.wellness.note_change(to);
            }
        }
    }

    /// Reports nothing while all is well.
    fn tell_comparison(&mut self, node: NodeId) {
        let Some(process) = &self.machine(node).process else { return };
        let stage = process.shared.comparison.stage();
        let differs = !process.shared.comparison.differences(Duration::ZERO).is_empty();
        let is_wrong = is_wrong(&process.state);
        let serves = process.shared.admits_watches() || process.shared.require_state().is_ok();
        if stage != Stage::Trusted || differs || is_wrong {
            self.observer.tell(self.now, &Fact::Compared { node, stage, is_wrong, serves });
        }
    }
}
