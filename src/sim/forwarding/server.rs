//! One node: its replica, its forwarder and its clients, connected as the actors connect them.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::forward::{self, Call, Forwarded, Forwarder, Route};
use quorate_core::gateway::{check_forwarded, check_proposal};
use quorate_core::kv::{ReadOp, WriteOp, drawn};
use quorate_core::raft::{self, Input, Refusal, RoleKind};
use quorate_core::types::{Index, Moment, NodeId, Ticket};
use quorate_core::watch::Bounds;
use quorate_core::wire::client::{ErrorCode, Failure, OpResult};
use quorate_core::wire::forward::{Answer, Request};

use super::disk::{Disk, TOKENS};
use super::etcd::Api;
use super::faults::Faults;
use super::links::{Packet, Sender};
use super::replica::{Drained, Replica};
use super::{CALLS_END, Checked, Scene, Waiter, checks, violated};
use crate::chance::Chance;

pub(super) const SESSION_TTL_MS: u64 = 60_000;

/// What a node's processes have in common.
#[derive(Clone)]
struct Settings {
    raft: raft::Config,
    forward: forward::Config,
    watches: Bounds,
    takes_shortcuts: bool,
    /// The chance of a new call in each step, for each kind of client.
    call_percent: u64,
}

impl Settings {
    fn draw(id: NodeId, voters: u64, faults: Faults, chance: &mut Chance) -> Self {
        let raft = raft::Config {
            priority: u16::from(faults == Faults::None && id == NodeId(1)),
            snapshot_entries: chance.pick(&[30, 100]),
            trailing_entries: 5,
            catch_up_bytes: chance.pick(&[0, 0, 1 << 20]),
            promote_after: Duration::from_millis(500),
            ..raft::Config::new(id, chance.draw())
        };
        let takes_shortcuts = faults == Faults::Overwrites || chance.percent(60);
        let mut limit = |tight| if faults.are_mild() || chance.percent(60) { 1_000 } else { tight };
        let forward = forward::Config {
            calls: limit(10),
            bytes: 1 << 20,
            window: limit(2) as u64,
            session_ttl_ms: SESSION_TTL_MS,
            max_sessions: limit(5) as u64,
            value_bytes: 100,
        };
        let watches = Bounds { lag_events: limit(2), part_events: limit(3), ..Bounds::default() };
        Self { raft, forward, watches, takes_shortcuts, call_percent: 18 / voters }
    }
}

pub(super) struct Server {
    pub(super) id: NodeId,
    pub(super) replica: Replica,
    pub(super) forwarder: Forwarder<Waiter>,
    pub(super) etcd: Api,
    /// Whether no fault excuses a failed or slow call on this node.
    pub(super) is_spared: bool,
    pub(super) frozen_until: Moment,
    pub(super) overloaded_until: Moment,
    pub(super) full_until: Moment,
    pub(super) connection: u64,
    route_changed: Moment,
    /// Inputs for Raft at the next step.
    pub(super) orders: Vec<Input>,
    route: Option<Route>,
    forwarded: Forwarded<u64>,
    settings: Settings,
    restarts: u64,
    last_ticket: u64,
    proposals: BTreeMap<Ticket, Sender>,
    /// Linearizable reads, each with its tag, its start and, once Raft allows it, its read index.
    reads: BTreeMap<Ticket, (u64, ReadOp, Moment, Option<Index>)>,
    answers: Vec<(Sender, Index, OpResult)>,
}

impl Server {
    /// A node at the start of a run. One beyond `voters` has an empty disk and waits to be added.
    pub(super) fn first(id: NodeId, voters: u64, faults: Faults, chance: &mut Chance) -> Self {
        let disk = if id.0 <= voters { Disk::first(voters) } else { Disk::default() };
        let settings = Settings::draw(id, voters, faults, chance);
        Self { is_spared: faults.are_mild(), ..Self::start(settings, disk, Moment(0)) }
    }

    fn start(settings: Settings, disk: Disk, at: Moment) -> Self {
        Self {
            id: settings.raft.id,
            replica: Replica::start(settings.raft.clone(), settings.watches, disk, at),
            forwarder: Forwarder::new(settings.forward),
            etcd: Api::default(),
            is_spared: false,
            frozen_until: at,
            overloaded_until: at,
            full_until: at,
            connection: 0,
            route_changed: at,
            orders: Vec::new(),
            route: None,
            forwarded: Forwarded::default(),
            settings,
            restarts: 0,
            last_ticket: 0,
            proposals: BTreeMap::new(),
            reads: BTreeMap::new(),
            answers: Vec::new(),
        }
    }

    /// Crashes now, and starts again at the given time.
    pub(super) fn restart(&mut self, at: Moment, chance: &mut Chance) {
        self.settings.raft.seed = chance.draw();
        let disk = std::mem::take(&mut self.replica.disk);
        *self =
            Self { restarts: self.restarts + 1, ..Self::start(self.settings.clone(), disk, at) };
    }

    pub(super) fn leads(&self, now: Moment) -> bool {
        self.replica.status.role == RoleKind::Leader && now >= self.frozen_until
    }

    pub(super) fn step(&mut self, scene: &mut Scene) -> Checked {
        let now = scene.now;
        self.replica.feed(now, Input::Shortcuts(self.settings.takes_shortcuts));
        for packet in scene.links.receive(now, self.id) {
            self.receive(now, packet);
        }
        for input in std::mem::take(&mut self.orders) {
            self.replica.feed(now, input);
        }
        let drained = self.replica.drain(scene)?;
        self.settle(now, drained);
        self.answer_reads(now);
        for (to, index, result) in self.answers.drain(..) {
            let remote = (to.node != self.id).then_some(self.replica.status.term);
            let answer = Box::new(Answer { tag: to.tag, index, result });
            scene.links.send(now, self.id, to.node, Packet::Answer(to, remote, answer));
        }
        self.start_calls(scene);
        self.etcd.step(&mut self.replica, &mut self.forwarder, scene)?;
        self.forward(scene)?;
        checks::age_is_true(scene, &self.replica)?;
        scene.checks.nothing_is_late(now, self.id)
    }

    fn start_calls(&mut self, scene: &mut Scene) {
        if scene.now >= CALLS_END || self.replica.status.added.is_none() {
            return;
        }
        while scene.chance.percent(self.settings.call_percent) {
            let number = scene.checks.called(scene.now, self.id);
            let op = WriteOp::Increment { key: checks::key(number), by: 1 };
            let token = scene.chance.pick(&TOKENS);
            self.forwarder.submit(scene.now, Call::Write { token, op }, Waiter::Counter(number));
        }
        while scene.chance.percent(self.settings.call_percent) {
            self.etcd.start_call(scene);
        }
    }

    fn forward(&mut self, scene: &mut Scene) -> Checked {
        let now = scene.now;
        let raft::Status { leader, term, .. } = self.replica.status;
        let route = leader.map(|leader| Route { leader, term, connection: self.connection });
        if std::mem::replace(&mut self.route, route) != route {
            self.route_changed = now;
        }
        self.forwarder.applied(self.replica.state.applied());
        self.forwarder.observe(&self.replica.status);
        scene.checks.note_write_delay(self.replica.status.write_delay);
        let effects = self.forwarder.drain(now, route, || drawn(scene.chance.draw()));
        for (tag, request) in effects.requests {
            let Some(leader) = leader else {
                return violated("F1", "a request is sent without a route".to_owned());
            };
            if let Request::Propose(command) = &request
                && self.settings.takes_shortcuts
                && leader != self.id
            {
                self.forwarded.expect(now, command, tag);
            }
            let sender = Sender { node: self.id, restarts: self.restarts, tag };
            scene.links.send(now, self.id, leader, Packet::Request(sender, request));
        }
        for (tag, op) in effects.reads {
            let ticket = self.next_ticket();
            self.reads.insert(ticket, (tag, op, now, None));
            self.replica.feed(now, Input::Read(vec![ticket]));
        }
        if let Some(position) = effects.committed {
            self.replica.feed(now, Input::Committed(position));
        }
        for finished in effects.finished {
            match finished.waiter {
                Waiter::Counter(call) => {
                    let spared_since = self.is_spared.then_some(self.route_changed);
                    checks::answered(scene, &self.replica, spared_since, call, &finished.result)?;
                }
                Waiter::Etcd(call) => self.etcd.answered(call, finished.result),
            }
        }
        Ok(())
    }

    fn receive(&mut self, now: Moment, packet: Packet) {
        match packet {
            Packet::Raft(from, message) => {
                self.replica.feed(now, Input::Received { from, message });
            }
            Packet::Closed(peer) => self.replica.feed(now, Input::Silenced { peer }),
            Packet::Snapshot(from, state) => self.replica.snapshot_arrived(now, from, state),
            Packet::HasSnapshot(peer, index) => {
                self.replica.feed(now, Input::SnapshotSent { peer, index });
            }
            Packet::Request(sender, _) if now < self.overloaded_until => {
                self.refuse(sender, ErrorCode::Overloaded);
            }
            Packet::Request(sender, Request::Propose(command)) => {
                let shortage = (now < self.full_until).then_some("simulated");
                let checked =
                    check_forwarded(&command).and(check_proposal(&command, shortage, None));
                if let Err(failure) = checked {
                    return self.answers.push((sender, Index(0), Err(failure)));
                }
                let ticket = self.next_ticket();
                self.proposals.insert(ticket, sender);
                self.replica.feed(now, Input::Propose(vec![(ticket, command)]));
                self.replica.feed(now, Input::Expedite);
            }
            Packet::Request(sender, _) => self.refuse(sender, ErrorCode::Unsupported),
            Packet::Answer(to, remote, answer) if to.restarts == self.restarts => {
                self.forwarder.answered(now, *answer, remote);
            }
            Packet::Answer(..) => {}
        }
    }

    fn next_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }

    fn refuse(&mut self, sender: Sender, code: ErrorCode) {
        self.answers.push((sender, Index(0), Err(Failure::new(code, "simulated"))));
    }

    /// Passes what Raft has decided on to the requests that wait.
    fn settle(&mut self, now: Moment, drained: Drained) {
        for (ticket, refusal) in drained.refused {
            let is_unknown = refusal == Refusal::Unknown;
            let code = if is_unknown { ErrorCode::UnknownOutcome } else { ErrorCode::NoLeader };
            if let Some(sender) = self.proposals.remove(&ticket) {
                self.refuse(sender, code);
            } else if let Some((tag, ..)) = self.reads.remove(&ticket) {
                let result = Err(Failure::new(code, "simulated"));
                self.forwarder.answered(now, Answer { tag, index: Index(0), result }, None);
            }
        }
        for (ticket, index) in drained.reads {
            self.reads.entry(ticket).and_modify(|(.., allowed)| *allowed = Some(index));
        }
        for (entry, result, ticket) in drained.applied {
            if let Some(tag) = self.forwarded.applied(&entry, &result) {
                let answer = Answer { tag, index: entry.index, result: result.clone() };
                self.forwarder.answered(now, answer, None);
            }
            let sender = ticket.and_then(|ticket| self.proposals.remove(&ticket));
            self.answers.extend(sender.map(|to| (to, entry.index, result)));
        }
    }

    fn answer_reads(&mut self, now: Moment) {
        let state = &self.replica.state;
        let index = state.applied();
        self.reads.retain(|_, (tag, op, asked, allowed)| {
            let is_due = allowed.is_some_and(|allowed| allowed <= index);
            if is_due {
                self.replica.confirmed = self.replica.confirmed.max(*asked);
                let answer = Answer { tag: *tag, index, result: state.read(op) };
                self.forwarder.answered(now, answer, None);
            }
            !is_due
        });
    }
}
