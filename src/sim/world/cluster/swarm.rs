//! Does what the plan's [`Swarm`](crate::plan::Swarm) asks for: shortages, costly batches, orderly
//! stops, and requests at the moments that clients seldom hit by chance.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::capacity::Capacity;
use quorate_core::gateway::ReadRoute;
use quorate_protocol::types::{Entry, Index, NodeId, Payload};
use quorate_protocol::wire::client::Get;
use quorate_raft::Note;
use quorate_state::kv::ReadOp;

use super::Cluster;
use super::audit::unanswered_requests::Request;
use super::process::{ConnectionRead, Input, Question};
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::plan::Power;
use crate::world::queue::{Event, Lift};

/// The connection of the requests that no client has sent. Only the claims see their answers.
pub(crate) const AIMED: u64 = u64::MAX - 1;
/// How long a shortage lasts at least.
const SHORTAGE_US: u64 = 900_000;
/// How long a state machine stays busy, or nearly idle.
const PHASE_US: u64 = 1_700_000;
/// The longest time between the steps of an orderly stop.
const STOP_US: u64 = 50_000;

/// What aimed requests need to remember.
#[derive(Default)]
pub(crate) struct Aim {
    last_id: u64,
    /// The newest write that was executed in a session. A retry of it must change nothing.
    executed: Option<Bytes>,
}

impl Cluster {
    fn aims(&self) -> bool {
        self.plan.swarm.aims && !self.calm
    }

    /// Does a node's part at its tick.
    pub(super) fn tend_swarm(&mut self, id: NodeId) {
        let swarm = self.plan.swarm;
        if swarm.low_disk_percent + swarm.low_memory_percent > 0 {
            self.change_shortages(id);
        }
        let mut chance = Chance::stream(self.plan.seed, "swarm tick", id.0, self.now);
        let is_wanted = swarm.batch_cost_ms > 0 && !self.calm && chance.millionths(1_000);
        if let Some(process) = &mut self.machine_mut(id).process {
            process.replica.host().conditions.wants_checkpoint = is_wanted;
        }
        // A read lease must end in time, whatever has happened to the leader.
        let is_in_doubt = self.plan.knobs.lease_reads && !self.wellness.covers(id, self.now);
        if self.aims() && is_in_doubt && self.machine(id).leads() && chance.percent(40) {
            self.aim_read(id);
        }
    }

    fn change_shortages(&mut self, id: NodeId) {
        let swarm = self.plan.swarm;
        let period = self.now / SHORTAGE_US;
        let mut memory = Chance::stream(self.plan.seed, "low memory", 0, period);
        let mut disk = Chance::stream(self.plan.seed, "low disk", id.0, period);
        let is_disk_full = !self.calm && disk.percent(swarm.low_disk_percent);
        let lacks_memory = !self.calm
            && memory.percent(swarm.low_memory_percent)
            && memory.between(1, self.plan.machines()) == id.0;
        let process = self.machine_mut(id).process.as_mut();
        let Some(process) = process.filter(|it| it.has_quota) else { return };
        process.replica.host().is_disk_full = is_disk_full;
        let own = process.shared.capacities().own();
        if own.lacks_memory != lacks_memory {
            process.shared.change_capacities(|all| all.learn(id, Capacity { lacks_memory, ..own }));
            self.report_capacity(id, id);
            self.spread_capacity(id);
        }
    }

    /// The time that a node reports for the batch that it has just applied.
    pub(super) fn batch_cost(&self, id: NodeId) -> Duration {
        let mean_ms = self.plan.swarm.batch_cost_ms;
        let is_busy = Chance::stream(self.plan.seed, "busy", id.0, self.now / PHASE_US).percent(60);
        let mean_us = if is_busy { mean_ms * 1_000 } else { mean_ms.min(50) };
        Duration::from_micros(
            Chance::stream(self.plan.seed, "cost", id.0, self.now).around(mean_us),
        )
    }

    /// Begins an orderly stop, if the plan has those and there is time. Returns whether it did.
    pub(crate) fn stop_in_order(&mut self, id: NodeId, chance: &mut Chance) -> bool {
        let has_time = self.now + 2 * STOP_US < self.plan.run_ms * 1_000;
        let is_planned = self.plan.swarm.stops_in_order && has_time;
        let process = self.machine_mut(id).process.as_mut();
        let Some(process) = process.filter(|_| is_planned) else { return false };
        process.is_leaving = true;
        self.step(id, Input::HandOver);
        let at = self.now + chance.around(STOP_US / 10).min(STOP_US);
        self.queue.push(at, Event::Lift(Lift::Stop(id, chance.percent(50))));
        self.queue.push(at + STOP_US, Event::Lift(Lift::Crash(id, Power::Process)));
        true
    }

    /// Makes a node that is about to stop refuse all further requests.
    pub(crate) fn refuse_requests(&mut self, id: NodeId, steps_down: bool) {
        if let Some(process) = self.machine_mut(id).process.as_mut().filter(|it| it.is_leaving) {
            process.refuses_requests = true;
            self.step(id, Input::Stop { steps_down });
            self.queue.push(self.now, Event::Aim { node: id });
            self.observer.sometimes(Sometimes::StoppedInOrder);
        }
    }

    /// Schedules requests for the moments after a node's role has changed.
    pub(super) fn aim_after(&mut self, node: NodeId, note: &Note) {
        let is_turn = matches!(
            note,
            Note::Leads { .. }
                | Note::Serves { .. }
                | Note::SteppedDown { .. }
                | Note::Transfers { .. }
                | Note::TransferFailed { .. }
        );
        if is_turn && self.aims() {
            let mut chance = Chance::stream(self.plan.seed, "aim after", node.0, self.now);
            let later = chance.around(self.plan.network.delay_us + self.plan.disks.sync_us);
            self.queue.push(self.now + chance.pick(&[0, later]), Event::Aim { node });
        }
    }

    /// Gives a node a read, and perhaps a renewal and a retry. Returns whether it did.
    pub(crate) fn aim_at(&mut self, node: NodeId, chance: &mut Chance) -> bool {
        if !self.aims() || self.requeue_if_paused(node, || Event::Aim { node }) {
            return false;
        }
        self.aim_read(node);
        self.aim_read(chance.pick(&self.ids()));
        if chance.percent(30) {
            let question = self.aimed_question();
            self.step(node, Input::Renew(vec![(AIMED, Question::Read(question))]));
        }
        if let Some(command) = self.aim.executed.clone().filter(|_| chance.percent(50)) {
            self.aim.last_id += 1;
            self.propose_encoded(node, command, Some((AIMED, self.aim.last_id)), None);
        }
        true
    }

    /// After a drain that has committed new entries, reads at each other node that believes it
    /// leads. A stale answer is possible only now.
    pub(super) fn aim_at_other_leaders(&mut self, first: NodeId) {
        let (from, to) = self.observer.known().newly_committed;
        if self.aims() && from < to {
            let mut others = self.ids();
            others.retain(|id| *id != first && self.machine(*id).leads());
            for id in others {
                self.observer.sometimes(Sometimes::ReadAtAnOutdatedLeader);
                self.aim_read(id);
            }
        }
    }

    /// Gives a starting node a stale read, which must wait for the node's applied watermark.
    pub(super) fn aim_at_start(&mut self, node: NodeId) {
        if self.aims() {
            let now = self.now;
            let question = self.aimed_question();
            let Some(process) = &mut self.machine_mut(node).process else { return };
            process.waits.begin(now, Request::Read(AIMED, question.id));
            self.server().ask_state(node, vec![(Index(0), Question::Read(question))]);
        }
    }

    /// Notes an entry that was applied for the first time.
    pub(super) fn remember_write(&mut self, entry: &Entry) {
        let execution = self.observer.known().oracle.at(entry.index.0);
        if let Payload::Command(command) = &entry.payload
            && execution.is_some_and(|it| it.fresh && it.session != 0)
        {
            self.aim.executed = Some(command.clone());
        }
    }

    fn aim_read(&mut self, node: NodeId) {
        if self.machine(node).paused_until <= self.now {
            let question = self.aimed_question();
            let is_leased = self.plan.knobs.lease_reads;
            let route = if is_leased { ReadRoute::Leased } else { ReadRoute::Confirmed };
            self.server().read(node, route, question);
        }
    }

    fn aimed_question(&mut self) -> ConnectionRead {
        self.aim.last_id += 1;
        ConnectionRead { conn: AIMED, id: self.aim.last_id, op: ReadOp::Get(Get::default()) }
    }
}
