//! Checkpoints, log trimming and installing snapshots; the quota and the history's retention. The
//! writes of checkpoints are sequential and atomic.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::applied_watermark::DurableIn;
use quorate_core::capacity::{Capacities, Capacity, Policy};
use quorate_core::replica;
use quorate_protocol::types::{Index, NodeId};
use quorate_protocol::wire::client::Failure;
use quorate_raft::{Fetch, Input, Install, LogStore};
use quorate_state::kv::{Changes, Claim, Command, Repack, StateMachine};

use super::Cluster;
use super::checkpoint::Checkpoint;
use super::machine::{Machine, fingerprint};
use super::process::{Storing, Work};
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::plan::{Point, Power};
use crate::world::queue::Event;

/// How many bytes of trimmed segments are freed in one step.
const RECLAIMED: u64 = 4_000;

/// How often members repeat their reports.
pub(super) const REPORT_US: u64 = 2_000_000;
/// The quota that an operator sets when the faults end.
const RAISED_BYTES: u64 = 1 << 40;

impl Cluster {
    /// Trims entries that a checkpoint covers. Returns whether the node is still running.
    pub(crate) fn trim(&mut self, id: NodeId, to: Index) -> bool {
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
    pub(crate) fn fetch(&mut self, id: NodeId, fetch: Fetch) {
        let now = self.now;
        let mean = self.plan.disks.jitter_us;
        let machine = self.machine_mut(id);
        let at = (now + machine.chance.around(mean)).max(machine.stalled_until);
        let epoch = machine.epoch;
        self.wellness.delay_until(at);
        self.queue.push(at, Event::Fetched { node: id, epoch, fetch });
    }

    pub(crate) fn fetched(&mut self, id: NodeId, epoch: u64, fetch: Fetch) {
        if !self.runs(id, epoch, || Event::Fetched { node: id, epoch, fetch }) {
            return;
        }
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let Fetch { peer, after, to, entries, bytes } = fetch;
        let found = match process.wal.fetch(after, to, entries, bytes) {
            Ok(found) => found,
            Err(_) if process.damage.has_hole && peer != id => None,
            // The node cannot apply these entries, so it stops.
            Err(_) if process.damage.has_hole => return self.crash(id, Power::Process, 50_000),
            Err(error) => return self.disk_failed(id, &error),
        };
        if found.is_some() {
            self.observer.sometimes(Sometimes::ServedFromDisk);
        }
        self.feed(id, Input::Fetched { peer, after, found });
    }

    /// Starts a checkpoint of the current state.
    pub(crate) fn capture(&mut self, id: NodeId) {
        let Some(process) = &mut self.machine_mut(id).process else { return };
        if process.shared.comparison.damage().is_some() {
            return self.feed(id, Input::CaptureFailed);
        }
        let changes = Some(process.state.take_changes());
        let state = process.state.point_in_time();
        let flip = process.damage.flip.clone();
        let is_outdated = process.installs && state.applied() <= process.accepted;
        let error = process.error;
        process.storing.push_back(Storing { state, changes, error, flip, is_outdated });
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
    pub(crate) fn stored(&mut self, id: NodeId, epoch: u64) {
        if !self.runs(id, epoch, || Event::Stored { node: id, epoch }) {
            return;
        }
        if self.ends_at(id, Point::Capturing) {
            return;
        }
        let now = self.now;
        let Some(process) = &mut self.machine_mut(id).process else { return };
        process.stores = false;
        let Some(storing) = process.storing.pop_front() else { return };
        let Storing { state, changes, error, flip, is_outdated } = storing;
        let position = state.position();
        let state_bytes = state.summary().state_bytes;
        let installs = changes.is_none();
        let is_intact = process.shared.comparison.damage().is_none();
        if !is_outdated {
            let damaged = flip.and_then(|flip| flip.applied_to(&state));
            if !((installs || is_intact)
                && self.save(id, damaged.as_ref().unwrap_or(&state), changes))
            {
                self.machine_mut(id).process.iter_mut().for_each(|it| it.damage.needs_full = true);
                self.begin_store(id);
                return self.feed(id, Input::CaptureFailed);
            }
            self.machine_mut(id)
                .checkpoint
                .iter_mut()
                .for_each(|checkpoint| checkpoint.error = error);
            self.read_checkpoint_back(id, &state);
            self.observer.tell(now, &Fact::Captured { node: id, position });
        }
        self.begin_store(id);
        if installs {
            self.machine_mut(id).trimmed = true;
            self.machine_mut(id).compared.is_copy_unrecorded = true;
            self.machine_mut(id).compared.is_copy = true;
            if self.ends_at(id, Point::Installed) {
                return;
            }
            return self.hand_to_state(id, Work::Install(Box::new(state), error));
        }
        if !self.ends_at(id, Point::Captured) {
            let rest = self.rest();
            self.feed(id, Input::Captured { position, rest, state_bytes });
            self.deliver_late_snapshot(id, state, error);
        }
    }

    /// Writes a checkpoint, and returns whether the state has passed its check. Now and then it first
    /// retires all value files, and then writes a full checkpoint.
    fn save(&mut self, id: NodeId, state: &StateMachine, changes: Option<Changes>) -> bool {
        let percent = self.plan.storage.map_or(0, |storage| storage.retire_percent);
        let is_due = Chance::stream(self.plan.seed, "retire", id.0, self.now).percent(percent);
        let Machine { checkpoint, files, process: Some(process), .. } = self.machine_mut(id) else {
            return false;
        };
        let retires = is_due && state.verify().is_ok() && files.retire();
        let repairs = std::mem::take(&mut process.replica.host().conditions.is_checkpoint_damaged);
        let is_full = retires || std::mem::take(&mut process.damage.needs_full);
        let is_repeated = changes.is_some()
            && checkpoint.as_ref().is_some_and(|it| it.position() == state.position());
        let saved = match (checkpoint, changes.filter(|_| !is_full)) {
            (Some(checkpoint), Some(changes)) => checkpoint.advance(state, changes, files),
            (checkpoint, _) => Checkpoint::of(state, files).map(|new| *checkpoint = Some(new)),
        };
        for (hit, what) in [
            (retires, Sometimes::FilesRetired),
            (repairs && saved.is_ok(), Sometimes::CheckpointRepaired),
            (saved.is_err(), Sometimes::CheckpointMetABit),
            (is_repeated && saved.is_ok(), Sometimes::CheckpointRepeated),
        ] {
            if hit {
                self.observer.sometimes(what);
            }
        }
        saved.inspect_err(|cause| self.note_damage(id, cause)).is_ok()
    }

    /// Takes a step of a pass over the node's memory, and begins the next pass after it.
    pub(super) fn repack(&mut self, id: NodeId) {
        let repacks = self.plan.swarm.repacks && !self.is_frozen(id);
        let Some(process) = self.machine_mut(id).process.as_mut().filter(|_| repacks) else {
            return;
        };
        process.repack.step(&mut process.state);
        if process.repack.is_done() {
            process.repack = Repack::default();
            self.observer.sometimes(Sometimes::Repacked);
        }
    }

    /// Moves replaced values out of memory.
    pub(crate) fn spill(&mut self, id: NodeId) {
        let Some(machine) = self.machines.get_mut(&id) else { return };
        let Some(process) = &mut machine.process else { return };
        process
            .spill
            .add(process.state.take_replaced(), u64::MAX)
            .expect("files in memory do not fail");
        machine.files.cover(&mut self.observer.coverage);
    }

    /// Handles the core's decision on a received snapshot.
    pub(crate) fn judged(&mut self, id: NodeId, install: Install) -> bool {
        let Some(process) = &mut self.machine_mut(id).process else { return false };
        let Some((state, error)) = process.received.take() else {
            self.observer
                .violated("ASSERT", format!("node {id} judges a snapshot that did not come"));
            return false;
        };
        assert!(state.position() == install.position, "a verdict on another snapshot");
        if !install.accept {
            if install.position.index < process.state.applied() {
                self.observer.sometimes(Sometimes::SnapshotOvertaken);
            }
            self.observer.sometimes(Sometimes::SnapshotRefused);
            return true;
        }
        process.installs = true;
        process.accepted = install.position.index;
        let storing = Storing { state, changes: None, error, flip: None, is_outdated: false };
        process.storing.push_back(storing);
        if self.ends_at(id, Point::Accepted) {
            return false;
        }
        self.begin_store(id);
        true
    }

    /// Replaces the state with a snapshot and answers the requests that waited for its index.
    pub(crate) fn install(&mut self, id: NodeId, mut state: StateMachine, error: u64) {
        let now = self.now;
        let position = state.position();
        let hash = fingerprint(&state);
        let machine = self.machine_mut(id);
        let joins = machine.joins;
        let Some(process) = &mut machine.process else { return };
        let first = joins && process.state.applied().0 == 0;
        let is_repeated = process.state.position() == position;
        let has_stream = process.mailbox.is_some() && process.publisher.count() > 0;
        process.publisher.replaced(&mut state);
        process.state = state;
        process.error = error;
        process.damage.flip = None;
        process.state.current_values().load().expect("a snapshot's values are where they went");
        process.shared.comparison.note_snapshot(position.index, process.hash());
        let timed = process.state.timed();
        process.installs = false;
        self.observer.tell(now, &Fact::Installed { node: id, position, hash });
        if has_stream {
            self.observer.sometimes(Sometimes::StreamMetASnapshot);
        }
        if is_repeated {
            self.observer.sometimes(Sometimes::SnapshotRepeated);
        }
        if first {
            self.observer.sometimes(Sometimes::AddedNodeGotASnapshot);
        }
        if self.ends_at(id, Point::Replaced) {
            return;
        }
        self.show_state(id, DurableIn::Snapshot);
        self.server().answer_reads(id);
        self.server().publish(id);
        let rest = self.rest();
        self.step(id, replica::Input::Installed { position, timed, rest });
    }

    /// The pause after a checkpoint of typical duration. It is half as long as on a real node,
    /// because more checkpoints expose more bugs.
    pub(crate) fn rest(&self) -> Duration {
        Duration::from_micros(self.plan.upkeep.store_us) * 9
    }

    /// Whether this node may lose its data: in every possible membership, a majority must still
    /// have their disks and checkpoints.
    pub(crate) fn may_lose(&self, id: NodeId) -> bool {
        self.memberships().iter().all(|members| self.can_go_on(members, Some(id)))
    }

    /// Crashes the node and deletes its checkpoint, unless too few possible leaders would remain.
    pub(crate) fn lose_checkpoint(&mut self, id: NodeId, down_us: u64) {
        if !self.may_lose(id) || self.machine(id).gone {
            return;
        }
        self.crash(id, Power::Synced, down_us);
        self.machine_mut(id).checkpoint = None;
    }

    /// Sets the capacity of a starting process. The process knows no other node's capacity yet.
    pub(crate) fn start_capacities(&mut self, node: NodeId) {
        let Some(storage) = self.plan.storage else { return };
        let epoch = self.machine(node).epoch;
        let mut chance = Chance::stream(self.plan.seed, "capacity", node.0, epoch);
        let mut draw = |least: u64| least * chance.between(2, 6) / 2;
        let own = Capacity {
            history_memory_bytes: draw(storage.history_memory_bytes),
            history_disk_bytes: draw(storage.history_disk_bytes),
            quota_bytes: if self.calm { RAISED_BYTES } else { draw(storage.quota_bytes) },
            lacks_memory: false,
        };
        let policy = Policy {
            has_own_quota: storage.has_own_quota || self.calm,
            has_own_history: storage.has_own_history,
            recent_ms: storage.recent_ms,
            least_reply_bytes: match storage.reply_bytes {
                0 => Policy::LEAST_REPLY_BYTES,
                bytes => bytes,
            },
        };
        let Some(process) = &mut self.machine_mut(node).process else { return };
        process.has_quota = true;
        process.replica.host().is_disk_full = false;
        process.shared.change_capacities(|all| *all = Capacities::new(node, own, policy));

        self.observer.tell(self.now, &Fact::QuotaSet { node, capacity: own, policy });
    }

    /// An operator raises the quota of every node, so that the final writes have room.
    pub(crate) fn raise_quotas(&mut self) {
        self.ids().into_iter().for_each(|node| self.start_capacities(node));
    }

    /// Repeats a node's capacity report to all nodes that it can reach. Call this at each tick.
    pub(crate) fn repeat_capacity(&mut self, from: NodeId) {
        if self.plan.storage.is_some() && self.now % REPORT_US < self.plan.knobs.tick_ms * 1_000 {
            self.spread_capacity(from);
        }
    }

    pub(super) fn spread_capacity(&mut self, from: NodeId) {
        for to in self.ids() {
            if to != from && !self.network.is_cut(from, to) {
                self.report_capacity(from, to);
            }
        }
    }

    pub(crate) fn report_capacity(&mut self, from: NodeId, to: NodeId) {
        let able = |id| self.machine(id).process.as_ref().filter(|process| process.has_quota);
        let Some((sender, receiver)) = able(from).zip(able(to)) else { return };
        let bytes = sender.shared.capacities().own().encode();
        let capacity = Capacity::decode(&bytes).expect("a report arrives as it was sent");
        receiver.shared.change_capacities(|all| all.learn(from, capacity));

        self.observer.tell(self.now, &Fact::QuotaHeard { node: to, from, capacity });
    }

    /// Reports what a leader knows when it gets commands, or has looked them up.
    pub(super) fn tell_admission(&mut self, node: NodeId, looked_up: &[(Bytes, Claim)]) {
        let process = self.machines.get_mut(&node).and_then(|it| it.process.as_mut());
        if let Some(process) = process.filter(|it| it.has_quota && it.replica.node().leads()) {
            let fact = Fact::Admits {
                status: &process.shared.status(),
                account: process.state.summary().account,
                is_disk_full: process.replica.host().is_disk_full,
                has_followed: std::mem::take(&mut process.has_followed),
                is_current: process.replica.node().has_applied_earlier_terms(),
                looked_up,
            };
            self.observer.tell(self.now, &fact);
        }
    }

    /// Call this after the tick of a leader that has applied all earlier terms.
    pub(super) fn tell_limits_tended(&mut self, node: NodeId) {
        let process = self.machines.get(&node).and_then(|it| it.process.as_ref());
        if let Some(process) = process.filter(|it| it.has_quota) {
            let status = &*process.shared.status();
            let uncounted_bytes = process.shared.applied_summary().summary.uncounted_reply_bytes;
            self.observer.tell(self.now, &Fact::LimitsTended { status, uncounted_bytes });
        }
    }

    /// Reports a leader's proposal, if the quota applies to it.
    pub(crate) fn weigh_proposed(&mut self, node: NodeId, command: &Bytes, is_admitted: bool) {
        let Some(process) = self.machine(node).process.as_ref().filter(|it| it.has_quota) else {
            return;
        };
        if is_admitted {
            let has_room = process.state.summary().size_bytes < process.shared.quota_bytes();
            if has_room && std::mem::take(&mut self.is_full) && !self.calm {
                self.observer.sometimes(Sometimes::QuotaHadRoomAgain);
            }
        } else if !matches!(Command::decode(command), Ok(Command::Retain(_))) {
            return match Command::decode(command) {
                Ok(Command::LimitReplies { .. }) => {
                    self.observer.sometimes(Sometimes::RepliesLimited);
                    self.tell_weighed(node, command, None);
                }
                // A cluster that requires tokens would refuse this entry.
                Ok(Command::Resolve { session, .. })
                    if self.observer.known().oracle.has_owner(session) =>
                {
                    self.observer.violated("I46", "a refused write is barred without its token");
                }
                Ok(Command::Resolve { .. }) => {
                    self.observer.sometimes(Sometimes::DeniedWriteBarred);
                }
                _ => {}
            };
        } else if !self.plan.upgrade_ms.is_empty() {
            self.observer.sometimes(Sometimes::RetainedAfterUpgrade);
        }
        self.tell_weighed(node, command, None);
    }

    /// Reports a refusal for lack of space. See [`Fact::Weighed`] for `reached`.
    pub(crate) fn weigh_refused(
        &mut self,
        node: NodeId,
        command: &Bytes,
        reached: Index,
        why: &Failure,
    ) {
        self.tell_weighed(node, command, Some(reached));
        self.observer.sometimes(match &why.message {
            text if text.contains("its memory") => Sometimes::MemoryRefused,
            text if text.contains("the disk is full") => Sometimes::DiskRefused,
            _ => Sometimes::QuotaRefused,
        });
        self.is_full = true;
    }

    fn tell_weighed(&mut self, node: NodeId, command: &Bytes, refused: Option<Index>) {
        let Some(process) = self.machines.get(&node).and_then(|it| it.process.as_ref()) else {
            return;
        };
        let status = &*process.shared.status();
        let is_refused = refused.is_some();
        let reached = refused.unwrap_or_default();
        let uncounted_bytes = process.shared.applied_summary().summary.uncounted_reply_bytes;
        let fact = Fact::Weighed { status, command, is_refused, reached, uncounted_bytes };
        self.observer.tell(self.now, &fact);
    }

    /// Reports a node's history. Call this for the first node that applies an entry.
    pub(crate) fn tell_history(&mut self, node: NodeId) {
        let process = self.machines.get(&node).and_then(|it| it.process.as_ref());
        let Some(process) = process.filter(|_| self.plan.storage.is_some()) else { return };
        let history = process.state.history();
        if history.shared_bound().is_none() {
            return;
        }
        if history.retention().is_some() && Some(history.bytes()) > history.shared_bound() {
            self.observer.sometimes(Sometimes::HistoryGrewBeyondItsSize);
        }
        let account = process.state.summary().account;
        let size = account.total() - account.access;
        self.observer.tell(self.now, &Fact::Kept { oldest: history.oldest(), size });
    }
}
