//! Checkpoints, log trimming and installing snapshots. This simulates the storage of
//! checkpoints, whose writes are sequential and atomic.

use std::time::Duration;

use quorate_core::kv::{Changes, StateMachine};
use quorate_core::raft::{Fetch, Input, Install};
use quorate_core::replica;
use quorate_core::store::LogStore;
use quorate_core::types::{Index, NodeId};

use super::World;
use super::checkpoint::Checkpoint;
use super::machine::{Machine, fingerprint};
use super::process::{Storing, Work};
use super::queue::Event;
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::plan::{Point, Power};

/// How many bytes of trimmed segments are freed in one step.
const RECLAIMED: u64 = 4_000;

impl World {
    /// Trims entries that a checkpoint covers. Returns whether the node is still running.
    pub(super) fn trim(&mut self, id: NodeId, to: Index) -> bool {
        let now = self.now;
        self.observer.tell(now, &Fact::Trimmed { node: id, to });
        let Some(process) = &mut self.machine_mut(id).process else { return false };
        // The log's writer takes requests in order, so a trim never overtakes a truncation.
        if process.has_unwritten_truncation() {
            process.trim_after = Some(to);
            self.machine_mut(id).trimmed = true;
            return true;
        }
        process.trim_after = None;
        let before = process.wal.bytes();
        // Reclaim only one step per trim, so that most restarts find leftover segments.
        if let Err(error) =
            process.wal.trim(to).and_then(|()| process.wal.reclaim(RECLAIMED, false))
        {
            self.disk_failed(id, &error);
            return false;
        }
        let trimmed = process.wal.bytes() < before;
        self.machine_mut(id).trimmed = true;
        if trimmed {
            self.observer.sometimes(Sometimes::SegmentsTrimmed);
        }
        !self.ends_at(id, Point::Trimmed)
    }

    /// Reads entries for a follower from the log. The log's writer does this, so it takes some
    /// time.
    pub(super) fn fetch(&mut self, id: NodeId, fetch: Fetch) {
        let now = self.now;
        let mean = self.plan.disks.jitter_us;
        let machine = self.machine_mut(id);
        let at = (now + machine.chance.around(mean)).max(machine.stalled_until);
        let epoch = machine.epoch;
        self.queue.push(at, Event::Fetched { node: id, epoch, fetch });
    }

    pub(super) fn fetched(&mut self, id: NodeId, epoch: u64, fetch: Fetch) {
        if !self.runs(id, epoch, || Event::Fetched { node: id, epoch, fetch }) {
            return;
        }
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let Fetch { peer, after, to, entries, bytes } = fetch;
        let found = match process.wal.fetch(after, to, entries, bytes) {
            Ok(found) => found,
            Err(error) => return self.disk_failed(id, &error),
        };
        if found.is_some() {
            self.observer.sometimes(Sometimes::ServedFromDisk);
        }
        self.feed(id, Input::Fetched { peer, after, found });
    }

    /// Starts a checkpoint of the current state.
    pub(super) fn capture(&mut self, id: NodeId) {
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let changes = Some(process.state.take_changes());
        let state = process.state.point_in_time();
        process.storing.push_back(Storing { state, changes });
        self.begin_store(id);
    }

    fn begin_store(&mut self, id: NodeId) {
        let now = self.now;
        let mean = self.plan.upkeep.store_us;
        let machine = self.machine_mut(id);
        let at = now + machine.chance.around(mean);
        let epoch = machine.epoch;
        let Some(process) = &mut machine.process else { return };
        if !process.stores && !process.storing.is_empty() {
            process.stores = true;
            self.queue.push(at, Event::Stored { node: id, epoch });
        }
    }

    /// A checkpoint is written; now it becomes durable.
    pub(super) fn stored(&mut self, id: NodeId, epoch: u64) {
        if !self.runs(id, epoch, || Event::Stored { node: id, epoch }) {
            return;
        }
        if self.ends_at(id, Point::Capturing) {
            return;
        }
        let now = self.now;
        let Some(process) = &mut self.machine_mut(id).process else { return };
        process.stores = false;
        let Some(Storing { state, changes }) = process.storing.pop_front() else { return };
        let position = state.position();
        let state_bytes = state.summary().state_bytes;
        // A checkpoint begun before a snapshot was installed must not replace that snapshot.
        let newest = self.machine(id).checkpoint.as_ref().map(Checkpoint::position);
        let installs = changes.is_none();
        if newest.is_none_or(|newest| newest.index < position.index) {
            self.save(id, &state, changes);
            self.observer.tell(now, &Fact::Captured { node: id, position });
        }
        self.begin_store(id);
        if installs {
            self.machine_mut(id).trimmed = true;
            if self.ends_at(id, Point::Installed) {
                return;
            }
            return self.hand_to_state(id, Work::Install(Box::new(state)));
        }
        if !self.ends_at(id, Point::Captured) {
            let rest = self.rest();
            self.feed(id, Input::Captured { position, rest, state_bytes });
        }
    }

    /// Writes a checkpoint. Now and then it first retires all files of values, and is a full one.
    fn save(&mut self, id: NodeId, state: &StateMachine, changes: Option<Changes>) {
        let percent = self.plan.storage.map_or(0, |storage| storage.retire_percent);
        let is_due = Chance::stream(self.plan.seed, "retire", id.0, self.now).percent(percent);
        let Machine { checkpoint, files, .. } = self.machine_mut(id);
        let retires = is_due && files.retire();
        match (checkpoint, changes.filter(|_| !retires)) {
            (Some(checkpoint), Some(changes)) => checkpoint.advance(state, changes, files),
            (checkpoint, _) => *checkpoint = Some(Checkpoint::of(state, files)),
        }
        if retires {
            self.observer.sometimes(Sometimes::FilesRetired);
        }
    }

    /// Moves replaced values out of memory.
    pub(super) fn spill(&mut self, id: NodeId) {
        let Some(machine) = self.machines.get_mut(&id) else { return };
        let Some(process) = &mut machine.process else { return };
        process.spill.add(process.state.take_replaced()).expect("files in memory do not fail");
        machine.files.cover(&mut self.observer.coverage);
    }

    /// Handles the core's decision on a received snapshot.
    pub(super) fn judged(&mut self, id: NodeId, install: Install) -> bool {
        let Some(process) = &mut self.machine_mut(id).process else { return false };
        let Some(state) = process.received.take() else {
            self.observer
                .violated("ASSERT", format!("node {id} judges a snapshot that did not come"));
            return false;
        };
        assert!(state.position() == install.position, "a verdict on another snapshot");
        if !install.accept {
            self.observer.sometimes(Sometimes::SnapshotRefused);
            return true;
        }
        process.installs = true;
        process.storing.push_back(Storing { state, changes: None });
        if self.ends_at(id, Point::Accepted) {
            return false;
        }
        self.begin_store(id);
        true
    }

    /// Replaces the state with a snapshot and answers the requests that waited for its index.
    pub(super) fn install(&mut self, id: NodeId, mut state: StateMachine) {
        let now = self.now;
        let position = state.position();
        let hash = fingerprint(&state);
        let machine = self.machine_mut(id);
        let joins = machine.joins;
        let Some(process) = &mut machine.process else { return };
        let first = joins && process.state.applied().0 == 0;
        process.publisher.replaced(&mut state);
        process.state = state;
        process.state.current_values().load().expect("a snapshot's values are where they went");
        let timed = process.state.timed();
        process.installs = false;
        self.observer.tell(now, &Fact::Installed { node: id, position, hash });
        if first {
            self.observer.sometimes(Sometimes::AddedNodeGotASnapshot);
        }
        if self.ends_at(id, Point::Replaced) {
            return;
        }
        self.show_state(id);
        self.answer_reads(id);
        self.publish(id);
        let rest = self.rest();
        self.step(id, replica::Input::Installed { position, timed, rest });
    }

    /// The pause after a checkpoint of typical duration. It is half as long as on a real node,
    /// because more checkpoints expose more bugs.
    fn rest(&self) -> Duration {
        Duration::from_micros(self.plan.upkeep.store_us) * 9
    }

    /// Whether this node may lose its data: in every possible membership, a majority must still
    /// have their disks and checkpoints.
    pub(super) fn may_lose(&self, id: NodeId) -> bool {
        self.memberships().iter().all(|members| self.can_go_on(members, Some(id)))
    }

    /// Crashes the node and deletes its checkpoint, unless too few possible leaders would remain.
    pub(super) fn lose_checkpoint(&mut self, id: NodeId, down_us: u64) {
        if !self.may_lose(id) || self.machine(id).gone {
            return;
        }
        self.crash(id, Power::Synced, down_us);
        self.machine_mut(id).checkpoint = None;
    }
}
