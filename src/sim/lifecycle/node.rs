//! A running node: the real replica, whose disk and state machine answer at once.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::applied_watermark::AppliedWatermark;
use quorate_core::bootstrap::{
    Bootstrap, BootstrapDecision, FIRST_TERM, Obstacle, bootstrap_members,
};
use quorate_core::feature_levels::Levels;
use quorate_core::handshake::{Disk, Own, Peer, StoreNumber};
use quorate_core::replica::{
    self, Applied, AppliedSummary, Apply, Effects, Proposal, Replica, Shared,
};
use quorate_core::store_presence::StoreBegins;
use quorate_core::wire::peer::Refused;
use quorate_protocol::types::{ClusterId, Index, Moment, NodeId, StoreId};
use quorate_raft::{self as raft, Boot, Message, Note};
use quorate_state::feature_levels::LEVEL;
use quorate_state::kv::{Command, DEFAULT_CLOCK_INTERVAL, StateMachine, WriteOp};

use super::directory::{Checkpoint, Directory, command_of};
use super::{BOOTSTRAP_MEMBERS, voters};
use crate::chance::Chance;
use crate::host::{Address, unlimited};

type Host = crate::host::Host<Request, ()>;
pub(super) type Input = replica::Input<Host>;

/// How long a majority of [impatient](Node::is_impatient) bootstrap members waits for the third.
const BOOTSTRAP_WAIT: Duration = Duration::from_millis(400);

/// What a reply belongs to.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Request {
    Write,
    ChangeOfMembers,
}

impl Address for Request {}

/// Why a process has ended.
#[derive(Debug)]
pub(super) enum Ended {
    PowerFailed,
    /// It has stopped on purpose, with a message.
    Refused,
    /// An assertion has failed, or Raft has found a conflict with committed entries.
    Broke(String),
}

pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) directory: Directory,
    pub(super) shared: Arc<Shared>,
    pub(super) state: StateMachine,
    replica: Replica<Host>,
    /// The commands that the state has executed.
    pub(super) writes: BTreeSet<Bytes>,
    /// Present if the node has started without data.
    pub(super) bootstrap: Option<Bootstrap>,
    /// Whether it still waits for the other bootstrap members.
    pub(super) is_waiting: bool,
    /// Whether it bootstraps a store without a silent node. Stored data may come from such a start, and
    /// such stores must stay apart.
    pub(super) is_impatient: bool,
    has_majority_since: Option<Moment>,
    /// The peers whose handshakes fail because of their cluster or store, with their numbers.
    pub(super) conflicts: BTreeMap<NodeId, StoreId>,
    /// The peers whose handshakes fail because of a disk, each with the kind of its conflict.
    pub(super) disk_conflicts: BTreeMap<NodeId, &'static str>,
    pub(super) needs_snapshot: Vec<NodeId>,
    received: Option<Checkpoint>,
    /// Whether the latest change of members has succeeded, once it is answered.
    pub(super) changed: Option<bool>,
    /// Since the last check: the messages, the acknowledged writes, and each applied index and hash.
    pub(super) sent: Vec<(NodeId, Message)>,
    pub(super) acknowledged: Vec<Bytes>,
    pub(super) hashes: Vec<(StoreId, Index, u64)>,
}

impl Node {
    /// Reads a directory that a node may start from. A bootstrap member writes its first entry.
    pub(super) fn recover(
        id: NodeId,
        directory: &mut Directory,
    ) -> Result<(Boot, Option<Bootstrap>), Ended> {
        let has_joined = directory.identity.is_some_and(|it| it.has_joined);
        if directory.entries.is_empty() && directory.checkpoint.is_none() && !has_joined {
            let Boot { hard_state, entries, .. } = Boot::first(voters(&BOOTSTRAP_MEMBERS));
            directory.persist(&raft::Persist {
                hard_state: Some(hard_state),
                entries,
                ..Default::default()
            })?;
        }
        let state = directory.checkpoint.as_ref().map(|it| &it.state);
        let (boot, reset) = Boot {
            hard_state: directory.hard_state,
            base: directory.base,
            entries: directory.entries.clone(),
            state: state.map(|it| it.position()).unwrap_or_default(),
            state_membership: state.and_then(|it| it.membership().cloned()),
            ..Boot::default()
        }
        .reconciled();
        reset.into_iter().try_for_each(|base| directory.reset(base))?;
        directory.write(|it| it.hard_state = boot.hard_state)?;
        let Some(mut others) = bootstrap_members(&boot).filter(|_| !has_joined) else {
            return Ok((boot, None));
        };
        others.remove(&id);
        let refused_by = directory.first_start.clone().unwrap_or_default();
        let bootstrap = Bootstrap::new(&others, &refused_by);
        directory.write(|it| it.first_start = Some(refused_by))?;
        Ok((boot, Some(bootstrap)))
    }

    pub(super) fn new(
        id: NodeId,
        directory: Directory,
        (boot, bootstrap): (Boot, Option<Bootstrap>),
        (seed, snapshot_entries): (u64, u64),
        now: Moment,
    ) -> Self {
        let saved = directory.checkpoint.as_ref();
        let state = saved.map_or_else(StateMachine::new, |it| it.state.point_in_time());
        let recorded = directory.identity.map(|it| it.store).unwrap_or_default();
        let store = StoreNumber::at_start(recorded, state.store(), &boot);
        let store_begins = StoreBegins::at_start(directory.applied, &state, &boot);
        let config = raft::Config {
            snapshot_entries,
            trailing_entries: 0,
            catch_up_bytes: 0,
            promote_after: Duration::from_millis(200),
            ..raft::Config::new(id, seed)
        };
        let node = raft::Node::new(config, boot, now);
        let mut levels = Levels::at_start(id, &node.status().membership, |_| true);
        levels.restore_common(LEVEL);
        let shared = Arc::new(Shared::new(node.status(), levels, unlimited(id)));
        shared.start_store(store);
        shared.set_store_begins(store_begins);
        let config = replica::Config {
            history_bytes: 4_096,
            retains: false,
            clock_interval: DEFAULT_CLOCK_INTERVAL,
            held_bytes: 1 << 20,
            snapshot_entries: 100_000,
            tickets_after: 0,
        };
        let host = Host::new(Chance::stream(seed, "host", 0, 0));
        let mut node = Self {
            id,
            replica: Replica::new(node, config, Arc::clone(&shared), host),
            writes: saved.map(|it| it.writes.clone()).unwrap_or_default(),
            is_waiting: bootstrap.is_some(),
            is_impatient: false,
            has_majority_since: None,
            directory,
            shared,
            state,
            bootstrap,
            conflicts: BTreeMap::new(),
            disk_conflicts: BTreeMap::new(),
            needs_snapshot: Vec::new(),
            received: None,
            changed: None,
            sent: Vec::new(),
            acknowledged: Vec::new(),
            hashes: Vec::new(),
        };
        node.show_state();
        node
    }

    /// Records and publishes a new state.
    fn show_state(&mut self) {
        if self.shared.store_begins().may_record(self.state.applied()) {
            self.directory.applied = self.directory.applied.max(Some(self.state.position()));
        }
        self.shared
            .set_applied_summary(AppliedSummary::of(&self.state, AppliedWatermark::default()));
    }

    pub(super) fn cluster_id(&self) -> ClusterId {
        self.directory.identity.map(|it| it.cluster_id).unwrap_or_default()
    }

    pub(super) fn incarnation(&self) -> u64 {
        self.directory.identity.map_or(0, |it| it.incarnation)
    }

    /// The number that the node tells its peers.
    pub(super) fn store(&self) -> StoreId {
        self.shared.store_number().number()
    }

    /// What the node says in a handshake.
    pub(super) fn as_peer(&self) -> Peer {
        let added = self.shared.status().added;
        Peer {
            disk: Disk { node: self.id, incarnation: self.incarnation(), added },
            store: self.store(),
        }
    }

    /// Whether the node has started without data, and has neither voted nor heard a leader.
    pub(super) fn is_empty(&self) -> bool {
        self.bootstrap.is_some() && self.shared.status().term == FIRST_TERM
    }

    pub(super) fn judge<T>(&self, ask: impl FnOnce(Own<'_>) -> T) -> T {
        let status = self.shared.status();
        ask(Own {
            status: &status,
            disks: &self.directory.disks,
            store: &self.shared.store_number(),
        })
    }

    /// Judges a peer that accepts this node, and records its store and disk.
    pub(super) fn admit(&mut self, peer: Peer) -> Result<Result<(), Refused>, Ended> {
        let (judged, has_met) = self.judge(|own| (own.judge(peer), own.has_met(peer.disk)));
        let Ok(new_disk) = judged else { return Ok(judged.map(drop)) };
        if self.is_waiting || self.shared.is_directory_lost() {
            return Ok(Ok(()));
        }
        if self.shared.adopt_store(peer.store, has_met)
            && self.shared.store_number().is_missing_in_log()
        {
            self.directory.record_store(peer.store)?;
        }
        if let Some(added) = new_disk {
            let Disk { node, incarnation, .. } = peer.disk;
            self.directory.write(|it| it.disks.extend([((node, added), incarnation)]))?;
        }
        Ok(Ok(()))
    }

    /// Lets time pass. A leader also gets the write with this number.
    pub(super) fn tick(&mut self, now: Moment, write: Option<u64>) -> Result<(), Ended> {
        self.follow_bootstrap(now)?;
        let write = write.filter(|_| self.shared.leads()).map(|number| {
            let key = Bytes::from(format!("w{number}"));
            let op = WriteOp::Put { key, value: "1".into(), lease: 0, return_previous: false };
            let command = Command::Write { session: 0, id: 0, acked: 0, value_bytes: 10, op };
            Input::Propose(vec![Proposal {
                command: command.encode(),
                reply: Request::Write,
                place: None,
            }])
        });
        self.run(now, [Input::Tick].into_iter().chain(write).collect())?;
        let store = self.state.store();
        if store.is_known() { self.directory.record_store(store) } else { Ok(()) }
    }

    fn follow_bootstrap(&mut self, now: Moment) -> Result<(), Ended> {
        let Some(decision) = self.bootstrap.as_ref().map(Bootstrap::decision) else {
            return Ok(());
        };
        let lacks_one =
            matches!(&decision, BootstrapDecision::Wait(Obstacle::Silent(it)) if it.len() == 1);
        self.has_majority_since = lacks_one.then(|| self.has_majority_since.unwrap_or(now));
        let has_waited = self.has_majority_since.is_some_and(|at| now.since(at) >= BOOTSTRAP_WAIT);
        if matches!(decision, BootstrapDecision::End(_)) {
            return Err(Ended::Refused);
        }
        let begins = decision == BootstrapDecision::Begin || self.is_impatient && has_waited;
        if begins && self.is_waiting {
            self.is_waiting = false;
            self.directory.write(|it| it.first_start = None)?;
        }
        Ok(())
    }

    pub(super) fn snapshot(&self) -> Checkpoint {
        Checkpoint { state: Rc::new(self.state.point_in_time()), writes: self.writes.clone() }
    }

    /// Returns whether the node has the snapshot's entries afterwards.
    pub(super) fn receive_snapshot(
        &mut self,
        now: Moment,
        snapshot: Checkpoint,
    ) -> Result<bool, Ended> {
        let position = snapshot.state.position();
        let is_closed = self.is_waiting || self.shared.is_directory_lost();
        if is_closed || self.shared.store_number().is_other(snapshot.state.store()) {
            return Ok(false);
        }
        if position.index < self.replica.node().status().snapshot_floor {
            return Ok(true);
        }
        let membership = snapshot.state.membership().cloned().unwrap_or_default();
        self.received = Some(snapshot);
        self.feed(now, raft::Input::SnapshotReceived { position, membership })?;
        Ok(self.state.position() == position)
    }

    pub(super) fn feed(&mut self, now: Moment, input: raft::Input) -> Result<(), Ended> {
        self.run(now, vec![input.into()])
    }

    /// Steps and drains until the replica has nothing more to do.
    pub(super) fn run(&mut self, now: Moment, mut inputs: Vec<Input>) -> Result<(), Ended> {
        while !inputs.is_empty() {
            inputs.into_iter().for_each(|input| self.replica.step(now, input));
            let effects = self.replica.drain(now);
            self.replica.host().seen.clear();
            inputs = self.carry_out(effects)?;
        }
        Ok(())
    }

    fn carry_out(&mut self, effects: Effects<Host>) -> Result<Vec<Input>, Ended> {
        if effects.halt.is_some() {
            return Err(Ended::Refused);
        }
        if let Some(note) = effects.notes.iter().find(|it| matches!(it, Note::Diverged { .. })) {
            return Err(Ended::Broke(note.to_string()));
        }
        let is_own = |it: &Note| matches!(it, Note::WentBack { peer, .. } if *peer == self.id);
        if effects.notes.iter().any(is_own) {
            self.directory.write(|it| it.is_fenced = true)?;
        }
        let mut next: Vec<Input> = Vec::new();
        self.sent.extend(effects.messages);
        for persist in effects.persists {
            self.directory.persist(&persist)?;
            self.sent.extend(persist.then);
            next.push(raft::Input::Persisted { seq: persist.seq }.into());
        }
        next.extend(effects.apply.map(|apply| self.apply(&apply)));
        next.extend(effects.look_up.map(|it| Input::LookedUp(replica::look_up(&self.state, &it))));
        let rest = Duration::ZERO;
        if effects.capture {
            self.directory.save(self.snapshot())?;
            let position = self.state.position();
            next.push(raft::Input::Captured { position, rest, state_bytes: 1 }.into());
        }
        effects.trim.into_iter().try_for_each(|through| self.directory.trim(through))?;
        let unread =
            |it: raft::Fetch| raft::Input::Fetched { peer: it.peer, after: it.after, found: None };
        next.extend(effects.fetches.into_iter().map(|fetch| unread(fetch).into()));
        effects.snapshots.into_iter().for_each(|followers| self.needs_snapshot = followers);
        if let Some(snapshot) =
            self.received.take_if(|_| effects.install.is_some_and(|it| it.accept))
        {
            self.directory.save(snapshot.clone())?;
            self.state = snapshot.state.point_in_time();
            self.writes = snapshot.writes;
            self.show_state();
            next.push(Input::Installed {
                position: self.state.position(),
                timed: self.state.timed(),
                rest,
            });
        }
        let changes = effects.answers.iter().filter(|(to, _)| *to == Request::ChangeOfMembers);
        changes.for_each(|(_, outcome)| self.changed = Some(outcome.result.is_ok()));
        Ok(next)
    }

    fn apply(&mut self, Apply { entries, waiting }: &Apply<Request>) -> Input {
        let clock_ms = self.state.summary().clock_ms;
        for entry in entries {
            let is_done = self.state.apply(entry).is_some_and(|result| result.is_ok());
            let command = command_of(entry).filter(|_| is_done);
            self.writes.extend(command.cloned());
            self.hashes.push((self.state.store(), entry.index, self.state.hash()));
            match waiting.iter().find(|(index, _)| *index == entry.index) {
                Some((_, Request::Write)) => self.acknowledged.extend(command.cloned()),
                Some((_, Request::ChangeOfMembers)) => self.changed = Some(true),
                None => {}
            }
        }
        self.show_state();
        Input::Applied(Applied::of(&self.state, clock_ms, Duration::ZERO))
    }
}
