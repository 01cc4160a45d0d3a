//! Carries the nodes' reports on their states, and makes states wrong.
//!
//! A wrong state is a right one whose hash has an *error*, so all answers stay right. The error goes
//! wherever the state goes: into checkpoints, and through snapshots to other nodes.

use std::time::Duration;

use quorate_core::corruption_check::{Copies, QuarantineState, Stage};
use quorate_core::replica::{Input, Operation};
use quorate_protocol::types::{Entry, NodeId, Payload};

use super::Cluster;
use super::machine::Machine;
use super::process::Reply;
use super::storage::REPORT_US;
use crate::coverage::Sometimes;
use crate::facts::Fact;

/// What a node's disk knows of the comparison, and what the simulator knows of that node.
#[derive(Default)]
pub(crate) struct Compared {
    pub(crate) quarantine_state: QuarantineState,
    pub(crate) copies: Copies,
    /// Whether its peers may have taken its wrong hashes for its own.
    pub(crate) is_false_witness: bool,
    /// Whether it has saved a snapshot since it has last stored `copies`.
    pub(crate) is_copy_unrecorded: bool,
    /// How long it takes to set a wrong state aside, and when that ends.
    pub(crate) set_aside_us: u64,
    pub(crate) heals_at: u64,
    /// Whether it has ever saved a snapshot.
    pub(crate) is_copy: bool,
    /// If it executes its next entry wrongly, how long it takes to set that state aside.
    pub(crate) awaits_entry_ms: Option<u64>,
}

impl Machine {
    /// Whether the node's state is wrong, or would be after a restart.
    pub(crate) fn is_wrong(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.error != 0)
            || self.checkpoint.as_ref().is_some_and(|checkpoint| checkpoint.error != 0)
    }
}

impl Cluster {
    /// Makes a state wrong, unless too few right ones would be left. In a quiet cluster that waits for
    /// the next entry, or the node would report the right hash of its last entry for ever.
    pub(crate) fn go_wrong(&mut self, id: NodeId, set_aside_ms: u64) {
        match self.plan.quiet_from_ms {
            Some(_) => self.machine_mut(id).compared.awaits_entry_ms = Some(set_aside_ms),
            None => self.go_wrong_now(id, set_aside_ms),
        }
    }

    fn go_wrong_now(&mut self, id: NodeId, set_aside_ms: u64) {
        let error = self.now | 1;
        let may_lose = self.may_lose(id);
        let machine = self.machine_mut(id);
        if let Some(process) = machine.process.as_mut().filter(|_| may_lose) {
            process.error = error;
            machine.compared.is_false_witness = true;
            machine.compared.set_aside_us = set_aside_ms * 1_000;
        }
    }

    /// Makes the state wrong, if the plan says that this entry is executed wrongly.
    pub(super) fn go_wrong_if_due(&mut self, id: NodeId, entry: &Entry) {
        if let Some(set_aside_ms) = self.machine_mut(id).compared.awaits_entry_ms.take()
            && !self.calm
        {
            self.go_wrong_now(id, set_aside_ms);
        }
        let Some(wrong) = self.plan.wrong.filter(|_| entry.payload == Payload::Noop) else {
            return;
        };
        let is_due = (wrong.from_ms..wrong.from_ms + 1_000).contains(&(self.now / 1_000));
        if is_due && !self.has_gone_wrong && self.machine(id).leads() == wrong.of_leader {
            self.has_gone_wrong = true;
            self.observer.tell(self.now, &Fact::WentWrong { node: id });
            self.machine_mut(id).process.iter_mut().for_each(|process| process.error = 1);
        }
    }

    /// At a node's tick, does what its peer connections and its scrub's thread would do.
    pub(super) fn compare_states(&mut self, id: NodeId) {
        if self.now % REPORT_US < self.plan.knobs.tick_ms * 1_000 && !self.is_day_over {
            self.ids().into_iter().filter(|to| *to != id).for_each(|to| self.report_state(id, to));
            self.tell_comparison(id);
        }
        let Self { now, calm, .. } = *self;
        let themes_end = self.plan.wrong.map_or(0, |wrong| wrong.set_aside_ms * 1_000);
        let Machine { process: Some(process), compared, .. } = self.machine_mut(id) else { return };
        let comparison = &process.shared.comparison;
        compared.copies = comparison.copies();
        compared.is_copy_unrecorded &= process.installs;
        let before =
            std::mem::replace(&mut compared.quarantine_state, comparison.quarantine_state());
        let may_heal = calm || now >= compared.heals_at.max(themes_end);
        match (before.stage, compared.quarantine_state.stage) {
            (Stage::Trusted | Stage::Healed, Stage::Found | Stage::Repeated) => {
                compared.heals_at = now + compared.set_aside_us;
                self.tell_comparison(id);
                self.server().close_connections(id, true);
            }
            (Stage::Found, Stage::Found) if may_heal => comparison.note_set_aside(),
            (Stage::Repeated, Stage::Repeated) if may_heal => {
                comparison.acknowledge(Stage::Repeated);
                self.observer.sometimes(Sometimes::WrongStateRepeated);
                self.depose_wrong_leader();
            }
            (Stage::Healing, Stage::Healed) => self.observer.sometimes(Sometimes::WrongStateHealed),
            _ => {}
        }
    }

    /// Does what the manual advises for a node that is wrong again. Its state may have come from a
    /// wrong leader that too few witnesses can outvote, and so would its next one.
    fn depose_wrong_leader(&mut self) {
        let Some(leader) = self.leader().filter(|id| self.machine(*id).is_wrong()) else { return };
        let is_right = |id: &NodeId| self.machine(*id).is_up() && !self.machine(*id).is_wrong();
        let to = self.machine(leader).status().and_then(|it| it.membership.voters().find(is_right));
        if to.is_some() {
            self.step(leader, Input::Operate(Operation::TransferLeadership { to }, Reply::Nobody));
        }
    }

    fn report_state(&mut self, from: NodeId, to: NodeId) {
        if self.network.is_cut(from, to) {
            return;
        }
        let Some(sender) = &mut self.machine_mut(from).process else { return };
        let report = sender.shared.comparison.report(sender.reported.entry(to).or_default());
        let Some(process) = &self.machine(to).process else { return };
        let shared = &process.shared;
        let now = self.machine(to).clock.at(self.now);
        let has_changed = shared.comparison.hear(now, &shared.status(), from, &report);
        let is_outvoted = has_changed && shared.comparison.stage().is_quarantine();
        let is_false = |id| self.machine(id).compared.is_false_witness;
        let is_unjust = process.error == 0 && !shared.status().membership.reached(is_false);
        if shared.require_trust().is_err() {
            self.wellness.note_change(to);
        }
        if is_outvoted && is_unjust {
            self.observer.violated("I50", format!("node {to} takes its right state for wrong"));
        }
    }

    /// Reports nothing while all is well. A bad day has no bounds on time, and I56 checks its end.
    fn tell_comparison(&mut self, node: NodeId) {
        let process = self.machine(node).process.as_ref();
        let Some(process) = process.filter(|_| !self.has_bad_day) else { return };
        let stage = process.shared.comparison.stage();
        let differs = !process.shared.comparison.differences(Duration::ZERO).is_empty();
        let is_wrong = process.error != 0;
        let serves = process.shared.admits_watches() || process.shared.require_state().is_ok();
        if stage != Stage::Trusted || differs || is_wrong {
            self.observer.tell(self.now, &Fact::Compared { node, stage, is_wrong, serves });
        }
    }
}
