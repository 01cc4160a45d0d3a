//! A node's Raft core with its disk, state machine and watches, and the snapshots between nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::gateway::Freshness;
use quorate_core::kv::StateMachine;
use quorate_core::raft::{
    Config, Effects, Fetch, Input, Message, Node, Refusal, Shortcut, Status, Surroundings,
};
use quorate_core::types::{Entry, Index, Moment, NodeId, Position, Ticket};
use quorate_core::watch::{Bounds, Publisher};
use quorate_core::wire::client::OpResult;

use super::disk::{Disk, HISTORY_BYTES, reloaded};
use super::links::Packet;
use super::timers::Timers;
use super::{Checked, Scene, violated};
use crate::coverage::Sometimes;
use crate::invariants::Violation;

/// How often a snapshot is sent to a follower that needs one.
const SNAPSHOT_PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Replica {
    /// See [`Freshness::confirmed`].
    pub(super) confirmed: Moment,
    id: NodeId,
    node: Node,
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
    /// The commands that were applied, each with its result and the request that proposed it here.
    pub(super) applied: Vec<(Entry, OpResult, Option<Ticket>)>,
    pub(super) reads: Vec<(Ticket, Index)>,
    pub(super) refused: Vec<(Ticket, Refusal)>,
}

impl Replica {
    pub(super) fn freshness(&self, now: Moment) -> Freshness<'_> {
        Freshness { now, raft: &self.status, is_founding: false, confirmed: self.confirmed }
    }

    pub(super) fn start(config: Config, bounds: Bounds, mut disk: Disk, now: Moment) -> Self {
        let (boot, mut state) = disk.recover();
        let timers = Timers::new(&config, now);
        let id = config.id;
        let mut node = Node::new(config, boot, now);
        let surroundings = Surroundings { allows_priorities: true, ..Surroundings::default() };
        node.step(now, Input::Surroundings(surroundings));
        Self {
            confirmed: Moment(0),
            id,
            status: node.status(),
            node,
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
            self.timers.closed(now, self.node.status().leader == Some(peer));
        }
        self.node.step(now, input);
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
        let Effects { messages, persist, apply, reads, refused, capture, fetches, .. } = {
            let mut effects = self.node.drain(now);
            self.status = self.node.status();
            self.timers.drained(scene, &effects, &self.status, self.disk.waits(now))?;
            scene.memberships.extend(effects.membership.take());
            self.tend_snapshots(&mut effects, scene)?;
            effects
        };
        self.send(messages, scene);
        for Fetch { peer, after, to, .. } in fetches {
            self.feed(now, Input::Fetched { peer, after, found: self.disk.fetch(after, to) });
        }
        if let Some(persist) = persist {
            let is_slow = !scene.faults.are_mild() && scene.chance.percent(20);
            let takes = Duration::from_millis(if is_slow { scene.chance.below(80) } else { 0 });
            self.disk.write(now, takes, persist);
        }
        while let Some(persist) = self.disk.sync(now) {
            self.send(persist.then, scene);
            self.feed(now, Input::Persisted { seq: persist.seq });
            self.cover_old_reports(scene);
        }
        let mut drained = Drained { applied: Vec::new(), reads, refused };
        let apply = apply.unwrap_or_default();
        for entry in apply.entries {
            scene.timeline.applied(self.id, &entry)?;
            let result = self.state.apply(&entry);
            self.feed(now, Input::Applied { index: entry.index });
            let waiting = apply.waiting.iter().find(|(index, _)| *index == entry.index);
            let ticket = waiting.map(|(_, ticket)| *ticket);
            drained.applied.extend(result.map(|result| (entry, result, ticket)));
        }
        if capture {
            self.disk.checkpoint = Some(self.state.point_in_time());
            let position = self.state.position();
            let state_bytes = self.state.summary().state_bytes;
            self.feed(now, Input::Captured { position, rest: Duration::ZERO, state_bytes });
        }
        Ok(drained)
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
        self.feed(scene.now, Input::Installed { position, rest: Duration::ZERO });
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
