//! One process's forwarder and its clients, connected as the actors connect them.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::applied_watermark::below_watermark;
use quorate_core::forward::{
    self, Call, Distance, Finished, Forwarded, Forwarder, Route, recall_missed,
};
use quorate_core::gateway::check_forwarded;
use quorate_core::replica::{Outcome, Proposal, Yielding};
use quorate_core::wire::forward::{Answer, Request};
use quorate_protocol::types::{Index, Moment, NodeId, SessionId, Term};
use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_raft as raft;
use quorate_state::kv::drawn;

use super::etcd::EtcdApi;
use super::faults::Faults;
use super::links::Packet;
use super::own_results::increment_of;
use super::{CALLS_END, Checked, Scene, Waiter, checks, violated};
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::world::cluster::Cluster;
use crate::world::cluster::process::{Input, Process, Question, Reply, Sender, salt};

pub(super) const SESSION_TTL_MS: u64 = 60_000;

/// This node's forwarder winds down as for a stop, after the calls but before its sessions are idle.
const STOPPING: NodeId = NodeId(2);
const STOP_BEGINS: Moment = Moment(CALLS_END.0 + 2_000_000);

/// What a node's processes have in common.
#[derive(Clone, Copy)]
struct Settings {
    forward: forward::Config,
    takes_shortcuts: bool,
    /// The chance of a new call in each step, for each kind of client.
    call_percent: u64,
}

pub(super) struct Gateway {
    pub(super) id: NodeId,
    pub(super) forwarder: Forwarder<Waiter>,
    pub(super) etcd: EtcdApi,
    /// Whether calls on this node must succeed promptly, because no fault excuses them.
    pub(super) is_spared: bool,
    pub(super) overloaded_until: Moment,
    pub(super) full_until: Moment,
    pub(super) connection: u64,
    /// Inputs for the replica, which wait while the process is paused.
    pub(super) orders: Vec<Input>,
    route: Option<Route>,
    route_changed: Moment,
    forwarded: Forwarded<u64>,
    /// The index of each short answer that has come before its entry was applied, by its tag.
    short: BTreeMap<u64, Index>,
    /// When each linearizable read was asked for, by its tag.
    asked: BTreeMap<u64, Moment>,
    settings: Settings,
    /// The epoch of its process.
    epoch: u64,
}

impl Gateway {
    pub(super) fn first(id: NodeId, voters: u64, faults: Faults, chance: &mut Chance) -> Self {
        let forward = forward::Config {
            calls: faults.limit(10, chance),
            bytes: 1 << 20,
            window: faults.limit(2, chance) as u64,
            session_ttl_ms: SESSION_TTL_MS,
            max_sessions: faults.limit(5, chance) as u64,
            value_bytes: 100,
            salt: 0,
        };
        let takes_shortcuts = faults == Faults::Overwrites || chance.percent(60);
        let settings = Settings { forward, takes_shortcuts, call_percent: 18 / voters };
        Self { is_spared: faults.are_mild(), ..Self::new(id, settings, 1) }
    }

    fn new(id: NodeId, settings: Settings, epoch: u64) -> Self {
        Self {
            id,
            forwarder: Forwarder::new(forward::Config {
                salt: salt(id, epoch),
                ..settings.forward
            }),
            etcd: EtcdApi::default(),
            is_spared: false,
            overloaded_until: Moment(0),
            full_until: Moment(0),
            connection: 0,
            orders: Vec::new(),
            route: None,
            route_changed: Moment(0),
            forwarded: Forwarded::default(),
            short: BTreeMap::new(),
            asked: BTreeMap::new(),
            settings,
            epoch,
        }
    }

    fn process<'a>(&self, cluster: &'a mut Cluster) -> &'a mut Process {
        cluster.machine_mut(self.id).process.as_mut().expect("no process ends during a step")
    }

    pub(super) fn step(&mut self, cluster: &mut Cluster, scene: &mut Scene) -> Checked {
        let machine = cluster.machine(self.id);
        if machine.epoch != self.epoch || !machine.is_up() {
            scene.checks.crashed(self.id);
            *self = Self::new(self.id, self.settings, machine.epoch);
        }
        if !machine.is_up() || machine.paused_until > cluster.now {
            return Ok(());
        }
        self.set_conditions(self.process(cluster), scene.now);
        self.take_results(cluster, scene);
        for packet in scene.links.receive(scene.now, self.id) {
            self.receive(cluster, scene, packet);
        }
        self.orders.drain(..).for_each(|input| cluster.step(self.id, input));
        if scene.now < CALLS_END && self.process(cluster).status.added.is_some() {
            self.start_calls(scene);
        }
        let process = self.process(cluster);
        self.etcd.step(process, &mut self.forwarder, scene)?;
        if process.publisher.has_work() {
            cluster.server().begin_to_catch_up(self.id);
        }
        self.dispatch(cluster, scene.now);
        self.forward(cluster, scene)?;
        checks::age_is_true(scene, self.process(cluster))?;
        scene.checks.nothing_is_late(scene.now, self.id)
    }

    /// Starts the new reads of etcd's API, and refuses those that have waited too long.
    fn dispatch(&mut self, cluster: &mut Cluster, now: Moment) {
        cluster.server().dispatch(self.id);
        let process = self.process(cluster);
        for round in process.mailbox.iter_mut().flat_map(|mailbox| mailbox.rounds.drain(..)) {
            self.forwarder.submit(now, Call::Confirm, Waiter::Round(round));
        }
        for question in process.reads.overdue(now).collect::<Vec<_>>() {
            cluster.server().refuse(self.id, &question, below_watermark(self.id));
        }
    }

    fn set_conditions(&self, process: &mut Process, now: Moment) {
        let distant = process.status.membership.ids().filter(|_| self.settings.takes_shortcuts);
        let host = process.replica.host();
        host.is_disk_full = now < self.full_until;
        host.conditions.yielding = Yielding::ToPriority;
        host.conditions.distant = distant.collect();
    }

    /// Passes the process's results to the calls that wait for them.
    fn take_results(&mut self, cluster: &mut Cluster, scene: &mut Scene) {
        let process = self.process(cluster);
        let Some(mailbox) = &mut process.mailbox else { return };
        self.forwarded.sweep(scene.now);
        for (entry, result) in mailbox.applied.drain(..) {
            self.forwarded.applied(&entry, &result, |tag| {
                self.short.remove(&tag);
                let answer = Answer { tag, index: entry.index, result: result.clone() };
                self.forwarder.answered(scene.now, answer, None);
            });
        }
        for (tag, Outcome { index, result }) in mailbox.confirmed.drain(..) {
            if let Some(asked) = self.asked.remove(&tag).filter(|_| index > Index(0)) {
                process.shared.note_confirmed(asked);
            }
            self.forwarder.answered(scene.now, Answer { tag, index, result }, None);
        }
        for (call, outcome) in mailbox.reads.drain(..) {
            self.etcd.answered(call, outcome.result);
        }
        for (to, term, outcome) in std::mem::take(&mut mailbox.answers) {
            self.answer(cluster, scene, (to, term), outcome);
        }
    }

    fn answer(
        &self,
        cluster: &mut Cluster,
        scene: &mut Scene,
        (to, term): (Sender, Term),
        it: Outcome,
    ) {
        let mut answer = Box::new(Answer { tag: to.tag, index: it.index, result: it.result });
        let remote = (to.node != self.id).then_some(term);
        if remote.is_some() {
            scene.own_results.shorten(&mut answer.result);
        }
        scene.links.send(cluster, self.id, to.node, Packet::Answer(to, remote, answer));
    }

    fn receive(&mut self, cluster: &mut Cluster, scene: &mut Scene, packet: Packet) {
        let (sender, request) = match packet {
            Packet::Request(sender, request) => (sender, request),
            Packet::Answer(to, remote, answer) if to.epoch == self.epoch => {
                if answer.is_short() {
                    self.count_short(self.process(cluster), scene, &answer, remote);
                }
                return self.forwarder.answered(scene.now, *answer, remote);
            }
            Packet::Answer(..) => return,
        };
        let refusal = |code| Err(Failure::new(code, "simulated"));
        let checked = match request {
            _ if scene.now < self.overloaded_until => refusal(ErrorCode::Overloaded),
            Request::Propose(command) => check_forwarded(&command).map(|()| command),
            _ => refusal(ErrorCode::Unsupported),
        };
        match checked {
            Ok(command) => {
                let proposal = Proposal { command, reply: Reply::Forwarded(sender), place: None };
                cluster.step(self.id, Input::Propose(vec![proposal]));
                cluster.feed(self.id, raft::Input::Expedite);
            }
            Err(failure) => {
                let term = self.process(cluster).status.term;
                self.answer(cluster, scene, (sender, term), Outcome::failed(failure));
            }
        }
    }

    fn count_short(
        &mut self,
        process: &Process,
        scene: &mut Scene,
        answer: &Answer,
        term: Option<Term>,
    ) {
        if process.state.applied() < answer.index {
            self.short.insert(answer.tag, answer.index);
            scene.coverage.hit(Sometimes::ShortCameFirst);
        } else {
            scene.coverage.hit(Sometimes::ShortCameLate);
        }
        if term < Some(process.status.term) {
            scene.coverage.hit(Sometimes::ShortOfAFormerLeader);
        }
    }

    /// Answers the calls whose entries this node has missed.
    fn recall(
        &mut self,
        process: &Process,
        scene: &mut Scene,
        missed: Vec<(u64, Bytes)>,
    ) -> Checked {
        for (tag, command) in missed {
            let awaited = self.short.remove(&tag);
            if awaited > Some(process.state.applied()) {
                return violated(
                    "F1",
                    format!("node {} gives up on {awaited:?} before applying it", self.id),
                );
            }
            let Outcome { index, result } =
                recall_missed(&process.shared, &process.state, &command);
            let end = if result.is_ok() {
                Sometimes::MissedEntryRecalled
            } else {
                Sometimes::MissedEntryUnknown
            };
            scene.coverage.hit(end);
            if awaited.is_some_and(|entry| entry <= process.accepted) {
                scene.coverage.hit(Sometimes::ShortMetASnapshot);
            }
            self.forwarder.answered(scene.now, Answer { tag, index, result }, None);
        }
        Ok(())
    }

    fn start_calls(&mut self, scene: &mut Scene) {
        while scene.chance.percent(self.settings.call_percent) {
            let number = scene.checks.called(scene.now, self.id);
            let token = scene.chance.pick(&scene.tokens);
            let call = scene.own_results.counter(token, checks::key(number));
            self.forwarder.submit(scene.now, call, Waiter::Counter(number));
        }
        if let Some(twin) = scene.own_results.twin() {
            self.forwarder.submit(scene.now, twin, Waiter::Twin);
        }
        while scene.chance.percent(self.settings.call_percent) {
            self.etcd.start_call(scene);
        }
    }

    fn forward(&mut self, cluster: &mut Cluster, scene: &mut Scene) -> Checked {
        let now = scene.now;
        let Process { status, state, .. } = self.process(cluster);
        let raft::Status { leader, term, .. } = *status;
        let route = leader.map(|leader| Route { leader, term, connection: self.connection });
        if std::mem::replace(&mut self.route, route) != route {
            self.route_changed = now;
        }
        self.forwarder.applied(state.applied());
        self.forwarder.observe(status);
        self.forwarder.set_distance(match leader {
            Some(leader) if leader == self.id => Distance::Here,
            _ if self.settings.takes_shortcuts => Distance::Far,
            _ => Distance::Near,
        });
        scene.checks.note_write_delay(status.write_delay);
        let is_closing =
            self.id == STOPPING && now >= STOP_BEGINS && self.forwarder.wind_down() == 0;
        let mut effects = self.forwarder.drain(now, route, || {
            SessionId::new(drawn(scene.chance.draw())).expect("a drawn number is not 0")
        });
        if is_closing && now == STOP_BEGINS {
            // The first closes are lost, so only their repetition satisfies F1.
            effects.requests.clear();
        }
        effects.expected.into_iter().for_each(|(tag, it)| self.forwarded.expect(it, tag));
        self.recall(self.process(cluster), scene, effects.missed)?;
        for (tag, request) in effects.requests {
            let Some(leader) = leader else {
                return violated("F1", "a request is sent without a route".to_owned());
            };
            let sender = Sender { node: self.id, epoch: self.epoch, tag };
            scene.links.send(cluster, self.id, leader, Packet::Request(sender, request));
        }
        for tag in effects.reads {
            self.asked.insert(tag, now);
            let questions = vec![Question::Forwarded(tag)];
            cluster.step(self.id, Input::Read { questions, may_use_lease: false });
        }
        if let Some(position) = effects.committed {
            cluster.feed(self.id, raft::Input::Committed(position));
        }
        effects.finished.into_iter().try_for_each(|it| self.finish(cluster, scene, it))
    }

    fn finish(
        &mut self,
        cluster: &mut Cluster,
        scene: &mut Scene,
        it: Finished<Waiter>,
    ) -> Checked {
        match it.waiter {
            Waiter::Counter(call) => {
                if self.is_spared {
                    scene.checks.check_delay(cluster, call);
                }
                let since = self.is_spared.then_some(self.route_changed);
                checks::answered(
                    scene,
                    self.process(cluster),
                    since,
                    call,
                    &increment_of(it.result),
                )
            }
            Waiter::Twin => scene.own_results.twin_answered(it.result, &mut scene.coverage),
            Waiter::Round(round) => {
                cluster.server().confirmed(self.id, round, it.result.map(drop));
                Ok(())
            }
            Waiter::Etcd(call) => {
                self.etcd.answered(call, it.result);
                Ok(())
            }
        }
    }
}
