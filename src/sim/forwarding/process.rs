//! A node's replica with its disk, state machine and watches, and the snapshots between nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::floor::Floor;
use quorate_core::kv::{DEFAULT_CLOCK_INTERVAL, ReadOp, StateMachine};
use quorate_core::levels::{LEVEL, Levels};
use quorate_core::raft::{Config, Fetch, Input, Message, Node, Shortcut, Status};
use quorate_core::replica::{
    self, Applied, Apply, Asked, Mark, Outcome, Reads, Replica, Shared, look_up, recall,
};
use quorate_core::types::{Entry, Index, Moment, NodeId, Position};
use quorate_core::watch::{Bounds, Publisher};
use quorate_core::wire::client::OpResult;

use super::disk::{Disk, HISTORY_BYTES, reloaded};
use super::links::{Packet, Sender};
use super::timers::Timers;
use super::{Checked, Scene, violated};
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::host::{self, Address, EPOCH_US, unlimited};
use crate::invariants::Violation;

pub(super) type Host = host::Host<Option<Sender>, Question>;
type Effects = replica::Effects<Host>;

impl Address for Option<Sender> {}

/// A linearizable read of the node's forwarder.
pub(super) struct Question {
    pub(super) tag: u64,
    pub(super) op: ReadOp,
    pub(super) asked: Moment,
}

impl Asked for Question {
    fn read(&self) -> Option<&ReadOp> {
        Some(&self.op)
    }
}

/// How often a snapshot is sent to a follower that needs one.
const SNAPSHOT_PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Process {
    id: NodeId,
    pub(super) replica: Replica<Host>,
    reads: Reads<Question>,
    pub(super) shared: Arc<Shared>,
    /// The status after the latest drain.
    pub(super) status: Status,
    pub(super) disk: Disk,
    pub(super) state: StateMachine,
    pub(super) publisher: Publisher,
    timers: Timers,
    needs_snapshot: Vec<NodeId>,
    next_snapshot: Moment,
    /// The snapshot that waits for the core's decision, and its sender.
    incoming: Option<(NodeId, Box<StateMachine>)>,
    /// The latest report of stored entries from each peer.
    reports: BTreeMap<NodeId, Position>,
}

/// What a drain did for the requests that wait.
#[derive(Default)]
pub(super) struct Drained {
    /// The commands that were applied, each with its result.
    pub(super) applied: Vec<(Entry, OpResult)>,
    pub(super) answers: Vec<(Option<Sender>, Outcome)>,
    /// The answers to reads, by their tags.
    pub(super) reads: Vec<(u64, Outcome)>,
}

impl Process {
    pub(super) fn start(config: Config, bounds: Bounds, mut disk: Disk, now: Moment) -> Self {
        let (boot, mut state) = disk.recover();
        let timers = Timers::new(&config, now);
        let id = config.id;
        let host = Host::new(Chance::stream(config.seed, "store", 0, 0));
        let settings = replica::Config {
            history_bytes: HISTORY_BYTES as u64,
            starts_times: false,
            retains: false,
            clock_interval: DEFAULT_CLOCK_INTERVAL,
            held_bytes: config.uncommitted_bytes,
            tickets_after: 0,
        };
        let node = Node::new(config, boot, now);
        let mut levels = Levels::default();
        levels.restore_common(LEVEL);
        let shared = Arc::new(Shared::new(node.status(), levels, unlimited(id)));
        shared.set_mark(Mark::of(&state, Floor::default()));
        Self {
            id,
            status: node.status(),
            replica: Replica::new(node, settings, Arc::clone(&shared), host),
            reads: Reads::default(),
            shared,
            disk,
            publisher: Publisher::of(&mut state, bounds, HISTORY_BYTES),
            state,
            timers,
            needs_snapshot: Vec::new(),
            next_snapshot: now,
            incoming: None,
            reports: BTreeMap::new(),
        }
    }

    pub(super) fn feed(&mut self, now: Moment, input: Input) {
        if let Input::Received { from, message } = &input {
            self.timers.received(now, *from, message, &self.status);
            if let Message::Shortcut { term, step: Shortcut::Stored(index) } = message {
                self.reports.insert(*from, Position { term: *term, index: *index });
            }
        }
        if let Input::Silenced { peer } = input {
            self.timers.closed(now, self.replica.node().status().leader == Some(peer));
        }
        self.replica.step(now, replica::Input::Raft(input));
    }

    /// The core gets every snapshot, however old: a transfer may end after the log has caught up.
    pub(super) fn snapshot_arrived(&mut self, now: Moment, from: NodeId, state: Box<StateMachine>) {
        if self.incoming.is_none() {
            let membership = state.membership().cloned().unwrap_or_default();
            self.feed(now, Input::SnapshotReceived { position: state.position(), membership });
            self.incoming = Some((from, state));
        }
    }

    pub(super) fn drain(&mut self, scene: &mut Scene) -> Result<Drained, Violation> {
        let now = scene.now;
        let host = self.replica.host();
        host.unix_us = EPOCH_US + now.0;
        host.seen.clear();
        let mut effects = self.replica.drain(now);
        self.status = self.replica.node().status();
        self.timers.drained(scene, &effects, &self.status, self.disk.waits(now))?;
        scene.memberships.extend(effects.membership.take());
        self.tend_snapshots(&mut effects, scene)?;
        self.send(std::mem::take(&mut effects.messages), scene);
        for Fetch { peer, after, to, .. } in effects.fetches.drain(..) {
            self.feed(now, Input::Fetched { peer, after, found: self.disk.fetch(after, to) });
        }
        for persist in effects.persists.drain(..) {
            let is_slow = !scene.faults.are_mild() && scene.chance.percent(20);
            let takes = Duration::from_millis(if is_slow { scene.chance.below(80) } else { 0 });
            self.disk.write(now, takes, persist);
        }
        while let Some(persist) = self.disk.sync(now) {
            self.send(persist.then, scene);
            self.feed(now, Input::Persisted { seq: persist.seq });
            self.cover_old_reports(scene);
        }
        self.work_on_state(effects, scene)
    }

    fn work_on_state(&mut self, effects: Effects, scene: &mut Scene) -> Result<Drained, Violation> {
        let now = scene.now;
        let mut drained = Drained { answers: effects.answers, ..Drained::default() };
        if let Some(apply) = effects.apply {
            self.apply(apply, &mut drained, scene)?;
        }
        if let Some(commands) = effects.look_up {
            self.replica.step(now, replica::Input::LookedUp(look_up(&self.state, &commands)));
        }
        let again = recall(&self.state, effects.repeats, |to, it| drained.answers.push((to, it)));
        if !again.is_empty() {
            self.replica.step(now, replica::Input::ProposeAgain(again));
        }
        if effects.capture {
            self.disk.checkpoint = Some(self.state.point_in_time());
            let position = self.state.position();
            let state_bytes = self.state.summary().state_bytes;
            self.feed(now, Input::Captured { position, rest: Duration::ZERO, state_bytes });
        }
        let refused = effects.refused.into_iter();
        drained.reads.extend(refused.map(|(it, failure)| (it.tag, Outcome::failed(failure))));
        let mut ready = self.reads.ready(&self.shared, now);
        ready.extend(self.reads.ask(&self.shared, now, effects.reads));
        for Question { tag, op, asked } in ready {
            self.shared.note_confirmed(asked);
            let outcome = Outcome { index: self.state.applied(), result: self.state.read(&op) };
            drained.reads.push((tag, outcome));
        }
        Ok(drained)
    }

    fn apply(
        &mut self,
        Apply { entries, waiting }: Apply<Option<Sender>>,
        drained: &mut Drained,
        scene: &mut Scene,
    ) -> Checked {
        let clock_ms = self.state.summary().clock_ms;
        let mut waiting: BTreeMap<Index, Option<Sender>> = waiting.into_iter().collect();
        for entry in entries {
            scene.timeline.applied(self.id, &entry)?;
            let Some(result) = self.state.apply(&entry) else { continue };
            let outcome = || Outcome { index: entry.index, result: result.clone() };
            drained.answers.extend(waiting.remove(&entry.index).map(|to| (to, outcome())));
            drained.applied.push((entry, result));
        }
        self.shared.set_mark(Mark::of(&self.state, Floor::default()));
        self.replica.step(scene.now, replica::Input::Applied(Applied::of(&self.state, clock_ms)));
        Ok(())
    }

    fn send(&self, messages: Vec<(NodeId, Message)>, scene: &mut Scene) {
        for (to, message) in messages {
            scene.links.send(scene.now, self.id, to, Packet::Raft(self.id, message));
        }
    }

    fn tend_snapshots(&mut self, effects: &mut Effects, scene: &mut Scene) -> Checked {
        let now = scene.now;
        if let Some(peers) = effects.snapshots.take() {
            self.needs_snapshot = peers;
        }
        if now >= self.next_snapshot && !self.needs_snapshot.is_empty() {
            self.next_snapshot = now + SNAPSHOT_PAUSE;
            for peer in self.needs_snapshot.clone() {
                self.feed(now, Input::SnapshotStarted { peer, index: self.state.applied() });
                let snapshot = Packet::Snapshot(self.id, Box::new(self.state.point_in_time()));
                scene.links.send(now, self.id, peer, snapshot);
            }
        }
        let Some((install, (from, state))) = effects.install.zip(self.incoming.take()) else {
            return Ok(());
        };
        let index = install.position.index;
        if install.accept {
            self.install(&state, scene)?;
        } else if index < self.state.applied() {
            scene.coverage.hit(Sometimes::SnapshotOvertaken);
        }
        if index <= self.state.applied() {
            scene.links.send(now, self.id, from, Packet::HasSnapshot(self.id, index));
        }
        Ok(())
    }

    fn install(&mut self, snapshot: &StateMachine, scene: &mut Scene) -> Checked {
        let position = snapshot.position();
        let applied = self.state.applied();
        if position.index < applied {
            return violated("I6", format!("node {} goes from {applied} to {position}", self.id));
        }
        if self.publisher.count() > 0 {
            scene.coverage.hit(Sometimes::StreamMetASnapshot);
        }
        self.disk.checkpoint = Some(snapshot.point_in_time());
        self.state = reloaded(snapshot);
        self.publisher.replaced(&mut self.state);
        self.shared.set_mark(Mark::of(&self.state, Floor::default()));
        let (timed, rest) = (self.state.timed(), Duration::ZERO);
        self.replica.step(scene.now, replica::Input::Installed { position, timed, rest });
        Ok(())
    }

    /// Counts the reports of earlier terms that cover an entry which the present leader created.
    fn cover_old_reports(&self, scene: &mut Scene) {
        let last = self.disk.last();
        let Some(leader) = self.status.leader.filter(|_| last.term == self.status.term) else {
            return;
        };
        let is_old = |report: &Position| report.term < last.term && report.index >= last.index;
        for (from, _) in self.reports.iter().filter(|(_, report)| is_old(report)) {
            match (self.status.membership.voters().count(), *from == leader) {
                (3, true) => scene.coverage.hit(Sometimes::OldReportOfTheLeader),
                (5, false) if leader != self.id => scene.coverage.hit(Sometimes::OldReportOfAPeer),
                _ => {}
            }
        }
    }
}
