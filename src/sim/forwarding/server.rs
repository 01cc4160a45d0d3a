//! One node: its process, its forwarder and its clients, connected as the actors connect them.

use std::time::Duration;

use quorate_core::forward::{self, Call, Forwarded, Forwarder, Route};
use quorate_core::gateway::check_forwarded;
use quorate_core::kv::{WriteOp, drawn};
use quorate_core::raft::{self, Input, RoleKind};
use quorate_core::replica::{self, Outcome, Proposal, Yielding};
use quorate_core::types::{Moment, NodeId};
use quorate_core::watch::Bounds;
use quorate_core::wire::client::{ErrorCode, Failure};
use quorate_core::wire::forward::{Answer, Request};

use super::disk::{Disk, TOKENS};
use super::etcd::Api;
use super::faults::Faults;
use super::links::{Packet, Sender};
use super::process::{Drained, Host, Process, Question};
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
    pub(super) process: Process,
    pub(super) forwarder: Forwarder<Waiter>,
    pub(super) etcd: Api,
    /// Whether no fault excuses a failed or slow call on this node.
    pub(super) is_spared: bool,
    pub(super) frozen_until: Moment,
    pub(super) overloaded_until: Moment,
    pub(super) full_until: Moment,
    pub(super) connection: u64,
    route_changed: Moment,
    /// Inputs for the replica at the next step.
    pub(super) orders: Vec<replica::Input<Host>>,
    route: Option<Route>,
    forwarded: Forwarded<u64>,
    settings: Settings,
    restarts: u64,
    answers: Vec<(Sender, Outcome)>,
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
            process: Process::start(settings.raft.clone(), settings.watches, disk, at),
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
            answers: Vec::new(),
        }
    }

    /// Crashes now, and starts again at the given time.
    pub(super) fn restart(&mut self, at: Moment, chance: &mut Chance) {
        self.settings.raft.seed = chance.draw();
        let disk = std::mem::take(&mut self.process.disk);
        *self =
            Self { restarts: self.restarts + 1, ..Self::start(self.settings.clone(), disk, at) };
    }

    pub(super) fn leads(&self, now: Moment) -> bool {
        self.process.status.role == RoleKind::Leader && now >= self.frozen_until
    }

    pub(super) fn step(&mut self, scene: &mut Scene) -> Checked {
        let now = scene.now;
        let host = self.process.replica.host();
        host.is_disk_full = now < self.full_until;
        host.conditions.yielding = Yielding::ToPriority;
        host.conditions.distant = self
            .process
            .status
            .membership
            .ids()
            .filter(|_| self.settings.takes_shortcuts)
            .collect();
        self.process.replica.step(now, replica::Input::Tick);
        for packet in scene.links.receive(now, self.id) {
            self.receive(now, packet);
        }
        for input in std::mem::take(&mut self.orders) {
            self.process.replica.step(now, input);
        }
        let drained = self.process.drain(scene)?;
        self.settle(now, drained);
        for (to, Outcome { index, result }) in self.answers.drain(..) {
            let remote = (to.node != self.id).then_some(self.process.status.term);
            let answer = Box::new(Answer { tag: to.tag, index, result });
            scene.links.send(now, self.id, to.node, Packet::Answer(to, remote, answer));
        }
        self.start_calls(scene);
        self.etcd.step(&mut self.process, &mut self.forwarder, scene)?;
        self.forward(scene)?;
        checks::age_is_true(scene, &self.process)?;
        scene.checks.nothing_is_late(now, self.id)
    }

    fn start_calls(&mut self, scene: &mut Scene) {
        if scene.now >= CALLS_END || self.process.status.added.is_none() {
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
        let raft::Status { leader, term, .. } = self.process.status;
        let route = leader.map(|leader| Route { leader, term, connection: self.connection });
        if std::mem::replace(&mut self.route, route) != route {
            self.route_changed = now;
        }
        self.forwarder.applied(self.process.state.applied());
        self.forwarder.observe(&self.process.status);
        scene.checks.note_write_delay(self.process.status.write_delay);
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
            let questions = vec![Question { tag, op, asked: now }];
            self.process
                .replica
                .step(now, replica::Input::Read { questions, may_use_lease: false });
        }
        if let Some(position) = effects.committed {
            self.process.feed(now, Input::Committed(position));
        }
        for finished in effects.finished {
            match finished.waiter {
                Waiter::Counter(call) => {
                    let spared_since = self.is_spared.then_some(self.route_changed);
                    checks::answered(scene, &self.process, spared_since, call, &finished.result)?;
                }
                Waiter::Etcd(call) => self.etcd.answered(call, finished.result),
            }
        }
        Ok(())
    }

    fn receive(&mut self, now: Moment, packet: Packet) {
        match packet {
            Packet::Raft(from, message) => {
                self.process.feed(now, Input::Received { from, message });
            }
            Packet::Closed(peer) => self.process.feed(now, Input::Silenced { peer }),
            Packet::Snapshot(from, state) => self.process.snapshot_arrived(now, from, state),
            Packet::HasSnapshot(peer, index) => {
                self.process.feed(now, Input::SnapshotSent { peer, index });
            }
            Packet::Request(sender, _) if now < self.overloaded_until => {
                self.refuse(sender, ErrorCode::Overloaded);
            }
            Packet::Request(sender, Request::Propose(command)) => {
                if let Err(failure) = check_forwarded(&command) {
                    return self.answers.push((sender, Outcome::failed(failure)));
                }
                let proposal = Proposal { command, reply: Some(sender), place: None };
                self.process.replica.step(now, replica::Input::Propose(vec![proposal]));
                self.process.feed(now, Input::Expedite);
            }
            Packet::Request(sender, _) => self.refuse(sender, ErrorCode::Unsupported),
            Packet::Answer(to, remote, answer) if to.restarts == self.restarts => {
                self.forwarder.answered(now, *answer, remote);
            }
            Packet::Answer(..) => {}
        }
    }

    fn refuse(&mut self, sender: Sender, code: ErrorCode) {
        self.answers.push((sender, Outcome::failed(Failure::new(code, "simulated"))));
    }

    /// Passes the results of a drain on to those who wait.
    fn settle(&mut self, now: Moment, drained: Drained) {
        for (entry, result) in drained.applied {
            if let Some(tag) = self.forwarded.applied(&entry, &result) {
                self.forwarder.answered(now, Answer { tag, index: entry.index, result }, None);
            }
        }
        let awaited = drained.answers.into_iter().filter_map(|(to, it)| Some((to?, it)));
        self.answers.extend(awaited);
        for (tag, Outcome { index, result }) in drained.reads {
            self.forwarder.answered(now, Answer { tag, index, result }, None);
        }
    }
}
