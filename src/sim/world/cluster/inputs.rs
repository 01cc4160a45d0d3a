//! Gives inputs to a node's replica, and reports to the checkers what it does with them.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::replica::refusals::held_up;
use quorate_core::replica::{Conditions, Proposal, Yielding};
use quorate_core::write_order::WritePosition;
use quorate_protocol::types::{Index, Moment, NodeId, TokenId};
use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_raft as raft;
use quorate_raft::Trouble;
use quorate_state::kv::{Command, WriteOp};

use super::Cluster;
use super::process::{Input, Process, Reply};
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::{Fact, Lease};
use crate::host::{EPOCH_US, Seen};
use crate::world::ending::FOR_GOOD;
use crate::world::queue::Event;

/// The difference between the wall clocks of nodes with consecutive ids.
const SKEW_US: u64 = 700_000;

impl Cluster {
    /// Gives an input to a running node and schedules a drain, which later inputs may share.
    pub(crate) fn step(&mut self, id: NodeId, input: Input) {
        self.step_alone(id, input);
        self.schedule_drain(id);
    }

    /// Like `step`, for an input from a peer or a disk.
    pub(crate) fn feed(&mut self, id: NodeId, input: raft::Input) {
        self.step(id, Input::Raft(input));
    }

    /// A node's time of day. It has no skew in a restored store, which takes its revision from it.
    pub(crate) fn unix_us(&self, id: NodeId) -> u64 {
        EPOCH_US + self.now + if self.is_restored { 0 } else { id.0 * SKEW_US }
    }

    /// Sets the clocks of a running node's process. Returns the process, and the time to give its
    /// replica.
    pub(crate) fn wind(&mut self, id: NodeId) -> Option<(&mut Process, Moment)> {
        let unix_us = self.unix_us(id);
        let now = self.now;
        let machine = self.machine_mut(id);
        let process = machine.process.as_mut()?;
        process.replica.host().unix_us = unix_us;
        Some((process, machine.clock.at(now)))
    }

    /// Returns whether Raft got anything but a tick.
    fn step_alone(&mut self, id: NodeId, input: Input) -> bool {
        let now = self.now;
        let Some((process, local)) = self.wind(id) else { return false };
        process.waits.stepped(now, &input);
        let Conditions { wants_checkpoint, is_checkpoint_damaged, log_damaged_through, .. } =
            process.replica.host().conditions;
        let host = Conditions {
            wants_checkpoint,
            is_checkpoint_damaged,
            log_damaged_through,
            ..Conditions::default()
        };
        process.schedule.stepped(local, &input, process.replica.node(), &host);
        let is_request = matches!(input, Input::Propose(_) | Input::Read { .. });
        if let (Some(mailbox), Input::Raft(input)) = (&mut process.mailbox, &input) {
            mailbox.stepped(local, input, &process.replica.node().status());
        }
        let has_led = process.replica.node().leads();
        process.has_followed |= !has_led && matches!(input, Input::Tick);
        process.replica.step(local, input);
        let leads = has_led && process.replica.node().leads();
        let seen = &process.replica.host().seen;
        let has_fed = !seen.is_empty();
        let refuses = seen.iter().all(|it| matches!(it, Seen::Refused { .. }));
        assert!(
            refuses || !(is_request && process.refuses_requests),
            "a stopping node takes a request"
        );
        let has_proposed = seen.iter().any(|it| matches!(it, Seen::Proposed { .. }));
        self.tell_seen(id, leads);
        // Most proposals are treated as if a distant member had forwarded them.
        if has_proposed && self.plan.knobs.shortcuts && self.machine_mut(id).chance.percent(70) {
            self.step_alone(id, Input::Raft(raft::Input::Expedite));
        }
        has_fed
    }

    fn schedule_drain(&mut self, id: NodeId) {
        let (now, drain_us) = (self.now, self.plan.knobs.drain_us);
        let machine = self.machine_mut(id);
        // The end of a freeze is not known yet. The event is held when it is due, and released then.
        let resumes = if machine.paused_until == FOR_GOOD { now } else { machine.paused_until };
        let at = (now + drain_us * machine.slow).max(resumes);
        let epoch = machine.epoch;
        if machine.process.as_mut().is_some_and(|it| !std::mem::replace(&mut it.dirty, true)) {
            self.queue.push(at, Event::Drain { node: id, epoch });
        }
    }

    pub(crate) fn tick(&mut self, id: NodeId, epoch: u64) {
        if !self.runs(id, epoch, || Event::Tick { node: id, epoch }) {
            return;
        }
        let next = self.now + self.plan.knobs.tick_ms * 1_000;
        self.queue.push(next, Event::Tick { node: id, epoch });
        if self.silent {
            self.step_alone(id, Input::Raft(raft::Input::Tick));
        } else {
            self.repeat_capacity(id);
            self.change_conditions(id);
            self.tend_freeze(id);
            self.compare_states(id);
            self.scrub(id);
            self.repack(id);
            self.tend_swarm(id);
            if self.step_alone(id, Input::Tick) {
                self.schedule_drain(id);
            }
            self.save_common_level(id);
            self.tick_as_leader(id);
        }
        self.look_for_wellness(id);
        self.server().tend_watches(id);
        self.server().check_sleepers(id);
        self.server().tend_relays(id);
        self.server().look_for_room(id);
        if self.machine(id).process.as_ref().is_some_and(|process| !process.dirty) {
            self.act(id, true);
        }
    }

    /// Updates what the node knows about its disk. At some ticks, also changes which members are
    /// distant, and starts a read that only the invariants check.
    fn change_conditions(&mut self, id: NodeId) {
        self.change_surroundings(id);
        let (now, ids) = (self.now, self.ids());
        let tries_shortcuts = self.plan.knobs.shortcuts && !self.calm;
        let machine = self.machine_mut(id);
        let Some(process) = &mut machine.process else { return };
        process.shared.set_directory_lost(now < machine.directory_lost_until);
        process.is_secluded = process.shared.is_directory_lost();
        let conditions = &mut process.replica.host().conditions;
        conditions.is_short_of_space = machine.full;
        if tries_shortcuts && machine.chance.percent(10) {
            conditions.distant = if machine.chance.percent(90) { ids } else { Vec::new() };
            self.step(id, Input::Read { questions: Vec::new(), may_use_lease: false });
        }
    }

    /// Reports the tick of a leader that can advance the clock. Now and then also sends that leader
    /// a write with an id that was already used, which the simulated clients never do.
    fn tick_as_leader(&mut self, id: NodeId) {
        let process = self.machine(id).process.as_ref();
        let Some(term) = process.and_then(|it| it.replica.node().serving_term()) else { return };
        let interval_ms = self.plan.knobs.clock_interval_ms;
        self.observer.tell(self.now, &Fact::Ticked { node: id, term, interval_ms });
        self.tell_limits_tended(id);
        self.check_levels(id);
        let mut chance = Chance::stream(self.plan.seed, "reused id", id.0, self.now);
        if self.calm || chance.below(100) > 0 {
            return;
        }
        let Some((token, session, used)) = self.observer.known().oracle.used_id(chance.draw())
        else {
            return;
        };
        let op = WriteOp::Delete { key: "never written".into(), return_previous: false };
        let write = Command::Write { session, id: used, acked: 0, value_bytes: 1, op };
        let mut command = BytesMut::new();
        write.encode_by(TokenId::new(token), &mut command);
        self.observer.sometimes(Sometimes::IdUsedTwice);
        self.propose_encoded(id, command.freeze(), None, None);
    }

    /// Reports what the replica has done since the last call. `leads` says whether it led throughout.
    pub(crate) fn tell_seen(&mut self, node: NodeId, leads: bool) {
        let now = self.now;
        // The read lease is a fifth shorter than the minimum election timeout.
        let length = Duration::from_millis(self.plan.knobs.election_timeout_ms) * 4 / 5;
        let Some((process, local)) = self.wind(node) else { return };
        for seen in std::mem::take(&mut process.replica.host().seen) {
            match seen {
                Seen::Proposed { ticket, command, is_admitted } => {
                    if leads {
                        self.weigh_proposed(node, &command, is_admitted);
                    }
                    self.check_due(node, &command);
                    let command = Some(&command);
                    self.observer.tell(now, &Fact::Asked { node, ticket, command, lease: None });
                }
                Seen::Read { ticket, is_leased } => {
                    let lease = is_leased.then_some(Lease { now: local, length });
                    self.observer.tell(now, &Fact::Asked { node, ticket, command: None, lease });
                    if let Some(process) = &mut self.machine_mut(node).process {
                        process.leased.extend(lease.map(|_| ticket));
                    }
                }
                Seen::Ordered { ticket, changes } => {
                    self.observer.tell(now, &Fact::Ordered { node, ticket, changes });
                }
                Seen::Refused { command, reply, failure } => {
                    self.tell_refused(node, &command, &reply, &failure);
                }
                Seen::HeldBack(persist) => self.tell_staged(node, &persist),
                Seen::Other => {}
            }
        }
    }

    fn tell_refused(&mut self, node: NodeId, command: &Bytes, reply: &Reply, failure: &Failure) {
        let Reply::Client { conn: (conn, _), id, reached } = *reply else { return };
        let Some(process) = &mut self.machine_mut(node).process else { return };
        if failure.is_out_of_space() {
            self.weigh_refused(node, command, reached, failure);
        } else if failure.code == ErrorCode::Unsupported {
            let session = Command::write_id(command).map_or(0, |write| write.session);
            self.observer.tell(self.now, &Fact::TooNew { session, id });
        } else if *failure == held_up(id) {
            process.held_up.insert(conn);
            let acked = Command::write_id(command).map_or(0, |write| write.acked);
            if !process.waits.may_hold_up(conn, (acked, id)) {
                let what = format!("node {node} holds up write {id}, and no earlier one will come");
                self.observer.violated("I51", what);
            }
            self.observer.sometimes(Sometimes::HeldUp);
        }
    }

    /// Proposes a command for the request with this connection and id.
    pub(crate) fn propose_encoded(
        &mut self,
        node: NodeId,
        command: Bytes,
        request: Option<(u64, u64)>,
        place: Option<WritePosition>,
    ) {
        let proposal = self.proposal(node, command, request, place);
        self.propose(node, proposal.into_iter().collect());
    }

    /// Gives a command the handle for its answer, if the node runs.
    pub(crate) fn proposal(
        &self,
        node: NodeId,
        command: Bytes,
        request: Option<(u64, u64)>,
        place: Option<WritePosition>,
    ) -> Option<Proposal<Reply>> {
        let process = self.machine(node).process.as_ref()?;
        let executed = Index(self.executed);
        let reached = process.replica.node().status().last_index.max(executed);
        let window = self.plan.knobs.window;
        let client = |(conn, id)| Reply::Client { conn: (conn, window), id, reached };
        Some(Proposal { command, reply: request.map_or(Reply::Nobody, client), place })
    }

    pub(crate) fn propose(&mut self, node: NodeId, proposals: Vec<Proposal<Reply>>) {
        if !proposals.is_empty() {
            self.tell_admission(node, &[]);
            self.step(node, Input::Propose(proposals));
        }
    }

    /// At some ticks, changes the round-trip times and the trouble that a node reports. Some nodes
    /// claim to be stopping until the cluster is healed.
    pub(crate) fn change_surroundings(&mut self, node: NodeId) {
        if !self.plan.knobs.priorities || self.calm || !self.machine_mut(node).chance.percent(10) {
            return;
        }
        let ids = self.ids();
        let trouble = self.trouble(node, self.now / (self.plan.knobs.election_timeout_ms * 10_000));
        let is_stopping = Chance::stream(self.plan.seed, "stopping", node.0, 0).percent(15);
        let chance = &mut self.machine_mut(node).chance;
        let measure = |id| (id, Duration::from_millis(chance.below(30)));
        let round_trips = ids.into_iter().map(measure).collect();
        self.set_surroundings(node, Yielding::ToHealth, trouble, is_stopping, round_trips);
    }

    pub(crate) fn set_surroundings(
        &mut self,
        node: NodeId,
        yielding: Yielding,
        trouble: Trouble,
        is_stopping: bool,
        round_trips: BTreeMap<NodeId, Duration>,
    ) {
        let Some(process) = &mut self.machine_mut(node).process else { return };
        let conditions = &mut process.replica.host().conditions;
        let others = std::mem::take(conditions);
        *conditions = Conditions { is_stopping, trouble, yielding, round_trips, ..others };
    }

    /// A node's trouble in a period. Half of the runs have none.
    pub(crate) fn trouble(&self, node: NodeId, period: u64) -> Trouble {
        let has_troubles = Chance::stream(self.plan.seed, "troubles", 0, 0).percent(50);
        match Chance::stream(self.plan.seed, "trouble", node.0, period).below(4) {
            0 if has_troubles => Trouble::Minor,
            1 if has_troubles => Trouble::Severe,
            _ => Trouble::None,
        }
    }
}
