//! Starts and crashes of processes, their effect on the disk, and the file `applied` that gives the
//! next start its applied watermark.

use quorate_core::applied_watermark::{Applied, AppliedWatermark, DurableIn, SYNC_INTERVAL};
use quorate_core::fs::memory::Faults;
use quorate_core::replica::{AppliedSummary, Shared};
use quorate_protocol::store::StoreError;
use quorate_protocol::types::NodeId;
use quorate_raft::Input;

use super::Cluster;
use super::machine::Started;
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::plan::{Point, Power};
use crate::world::queue::Event;

/// The recent contents of the file, each with the true time of its write.
#[derive(Debug, Default)]
pub(crate) struct WatermarkFile(Vec<(u64, Applied)>);

impl WatermarkFile {
    pub(crate) fn found(&self) -> Option<Applied> {
        self.0.last().map(|(_, applied)| *applied)
    }

    /// Drops some of the writes that may not have been synced.
    fn lose_unsynced(&mut self, chance: &mut Chance) {
        let unsynced_us = chance.below(u64::try_from(SYNC_INTERVAL.as_micros()).unwrap_or(1));
        let last = self.0.last().map_or(0, |(at, _)| *at);
        self.0.retain(|(at, _)| at + unsynced_us <= last);
    }
}

impl Cluster {
    /// Reports the rate of every clock at the beginning of a run.
    pub(crate) fn tell_clocks(&mut self) {
        self.ids().into_iter().for_each(|id| self.tell_clock(id, 0));
    }

    pub(crate) fn tell_clock(&mut self, node: NodeId, jumped_us: u64) {
        let rate = self.machine(node).clock.rate;
        self.observer.tell(self.now, &Fact::Clock { node, rate, jumped_us });
    }

    /// The node's process starts from its disk.
    pub(crate) fn start(&mut self, id: NodeId) {
        let now = self.now;
        let machine = self.machine(id);
        if machine.is_up() || machine.gone || machine.absent || self.stays_retired(id) {
            return;
        }
        if let Some(power) = self.machine(id).power_goes {
            self.crash_watermark(id, power);
        }
        let is_unreadable = self.is_checkpoint_unreadable(id);
        let Self { plan, machines, observer, .. } = self;
        let machine = machines.get_mut(&id).expect("only nodes that are there are named");
        machine.checkpoint.iter_mut().for_each(|checkpoint| checkpoint.is_damaged = is_unreadable);
        // It may have stopped before it had recorded that its state is a copy.
        let copied = machine.checkpoint.as_ref().filter(|checkpoint| checkpoint.error != 0);
        machine.compared.is_false_witness |=
            copied.is_some() && machine.compared.is_copy_unrecorded;
        if let Some(power) = machine.power_goes.take() {
            machine.lose_power(power, &plan.knobs);
        }
        let first = machine.epoch == 0;
        let (process, started) = match machine.boot(plan, now) {
            Ok(started) => started,
            Err(error) => return self.start_failed(id, &error),
        };
        // Recovery repairs harmless damage, such as to the header of an empty segment. I17 still
        // checks that all synced data was recovered.
        machine.rotten = false;
        let bytes = quorate_raft::LogStore::bytes(&process.wal);
        let epoch = machine.epoch;
        machine.process = Some(process);
        machine.paused_until = 0;
        if started.recovered.torn.is_some() {
            observer.sometimes(Sometimes::TornTailCut);
        }
        if bytes > plan.knobs.segment_bytes + plan.knobs.preallocate_bytes {
            observer.sometimes(Sometimes::SegmentsRecovered);
        }
        let durable = observer.known().nodes.get(&id).map(|node| node.durable_log.last());
        let Started { recovered, state, raised, reset } = started;
        let last = recovered.entries.last().map(quorate_protocol::types::Entry::position);
        if !first && durable.zip(last).is_some_and(|(durable, last)| last > durable) {
            observer.sometimes(Sometimes::UnsyncedSurvived);
        }
        observer.tally.starts += 1;
        let hard_state = recovered.hard_state;
        let log = recovered.entries.as_slice();
        let base = recovered.base;
        observer
            .tell(now, &Fact::Started { node: id, hard_state, raised, base, log, state, reset });
        for (hit, what) in [
            (state.index.0 > 0, Sometimes::StartedFromACheckpoint),
            (reset.is_some(), Sometimes::StartedBehindItsLog),
            (state.index < base.index, Sometimes::StartedWithoutState),
        ] {
            if hit {
                observer.sometimes(what);
            }
        }
        self.start_levels(id);
        self.start_capacities(id);
        self.replay_to_watermark(id);
        self.wellness.disturb();
        self.aim_at_start(id);
        if self.ends_at(id, Point::Started) {
            return;
        }
        let tick_us = self.plan.knobs.tick_ms * 1_000;
        let stagger = self.machine_mut(id).chance.below(tick_us);
        self.queue.push(now + stagger, Event::Tick { node: id, epoch });
        if !first {
            for other in self.ids().into_iter().filter(|other| *other != id) {
                self.break_link(id, other);
                self.break_link(other, id);
            }
        }
    }

    fn start_failed(&mut self, id: NodeId, error: &StoreError) {
        let now = self.now;
        let machine = self.machine_mut(id);
        let rotten = std::mem::take(&mut machine.rotten);
        match error {
            StoreError::Damaged { .. } if rotten => {
                machine.gone = true;
                self.observer.sometimes(Sometimes::DamageNoticed);
                self.observer.tell(now, &Fact::Stopped { node: id, for_good: true });
            }
            StoreError::Io { .. } => {
                let again = now + machine.chance.between(20_000, 300_000);
                self.queue.push(again, Event::Start { node: id });
            }
            StoreError::Damaged { .. } | StoreError::Foreign { .. } => {
                self.observer.violated("I17", format!("node {id} does not start: {error}"));
            }
        }
    }

    /// Crashes the node if a crash is armed for this point. Returns whether it did.
    pub(crate) fn ends_at(&mut self, id: NodeId, point: Point) -> bool {
        let Some(armed) = self.machine(id).armed.filter(|armed| armed.point == point) else {
            return false;
        };
        self.machine_mut(id).armed = None;
        self.observer.sometimes(match point {
            Point::Drained => Sometimes::EndedDrained,
            Point::BetweenMessages => Sometimes::EndedBetweenMessages,
            Point::Handed => Sometimes::EndedHanded,
            Point::InSync => Sometimes::EndedInSync,
            Point::Synced => Sometimes::EndedSynced,
            Point::BetweenPromises => Sometimes::EndedBetweenPromises,
            Point::Promised => Sometimes::EndedPromised,
            Point::BetweenApplies => Sometimes::EndedBetweenApplies,
            Point::Applied => Sometimes::EndedApplied,
            Point::Started => Sometimes::EndedStarted,
            Point::Capturing => Sometimes::EndedCapturing,
            Point::Captured => Sometimes::EndedCaptured,
            Point::Accepted => Sometimes::EndedAccepted,
            Point::Installed => Sometimes::EndedInstalled,
            Point::Replaced => Sometimes::EndedReplaced,
            Point::Trimmed => Sometimes::EndedTrimmed,
        });
        self.crash(id, armed.power, armed.down_ms * 1_000);
        true
    }

    /// Crashes the node and restarts it after `down_us`.
    pub(crate) fn crash(&mut self, id: NodeId, power: Power, down_us: u64) {
        let now = self.now;
        if !self.machine(id).is_up() {
            return;
        }
        self.wellness.disturb();
        self.leave_half_written(id);
        self.crash_watermark(id, power);
        let machine = self.machines.get_mut(&id).expect("only nodes that are there are named");
        machine.process = None;
        machine.lose_power(power, &self.plan.knobs);
        if self.observer.known().nodes.get(&id).is_some_and(|node| !node.waiting.is_empty()) {
            self.observer.sometimes(Sometimes::UnsyncedLost);
        }
        self.observer.tell(now, &Fact::Stopped { node: id, for_good: false });
        self.queue.push(now + down_us.max(1), Event::Start { node: id });
        let noticed = power == Power::Process;
        self.server().close_connections(id, noticed);
        if noticed {
            for other in self.ids().into_iter().filter(|other| *other != id) {
                self.break_link(id, other);
                self.break_link(other, id);
            }
        }
    }

    /// May leave the write and sync that were in progress partly done.
    fn leave_half_written(&mut self, id: NodeId) {
        let machine = self.machines.get_mut(&id).expect("only nodes that are there are named");
        let half = machine.chance.percent(60);
        let at = machine.chance.between(1, 3);
        let knobs = &self.plan.knobs;
        if !half || machine.process.as_ref().is_none_or(|process| process.syncing.is_empty()) {
            return;
        }
        machine.set_disk_faults(knobs, Faults { ends_in_sync: at, ..Faults::default() });
        if let Some(process) = &mut machine.process {
            drop(process.write());
        }
    }

    /// The disk failed: the process ends, and is started again later.
    pub(crate) fn disk_failed(&mut self, id: NodeId, error: &StoreError) {
        let StoreError::Io { action, full, .. } = error else {
            return self.observer.violated("I17", format!("node {id}: {error}"));
        };
        self.observer.sometimes(match (*action, *full) {
            (_, true) => Sometimes::FullDiskEnded,
            ("sync", _) => Sometimes::SyncErrorEnded,
            _ => Sometimes::WriteErrorEnded,
        });
        let machine = self.machine_mut(id);
        let down = machine.down_us.max(machine.chance.between(1_000, 300_000));
        machine.down_us = 0;
        if let Some(process) = &mut machine.process {
            process.syncing.clear();
        }
        self.crash(id, Power::Process, down);
    }

    /// A node notices that a peer's connection has closed.
    pub(crate) fn silence(&mut self, id: NodeId, epoch: u64, peer: NodeId) {
        if self.machine(id).epoch == epoch {
            self.wellness.lose(peer, id);
            self.feed(id, Input::Silenced { peer });
        }
    }

    /// A node loses its disk permanently.
    pub(crate) fn lose_for_good(&mut self, id: NodeId) {
        self.crash(id, Power::Synced, 1);
        let now = self.now;
        let machine = self.machine_mut(id);
        if !machine.gone {
            machine.gone = true;
            self.observer.tell(now, &Fact::Stopped { node: id, for_good: true });
        }
    }

    /// Whether a node answers from its own state. If so, a stale read could see that state now.
    pub(crate) fn serves(&mut self, node: NodeId) -> bool {
        let mark =
            self.shared(node).map(Shared::applied_summary).filter(|mark| mark.is_above_watermark);
        let Some(index) = mark.map(|mark| mark.summary.applied) else { return false };
        self.observer.tell(self.now, &Fact::Served { node, index });
        true
    }

    /// The applied watermark of a running node.
    fn watermark(&self, node: NodeId) -> AppliedWatermark {
        let process = self.machine(node).process.as_ref();
        process.map(|process| process.watermark).unwrap_or_default()
    }

    /// Updates a node's applied summary. Call this when its state has changed.
    pub(crate) fn set_applied_summary(&self, node: NodeId) {
        if let Some(process) = &self.machine(node).process {
            let mut mark = AppliedSummary::of(&process.state, self.watermark(node));
            mark.summary.hash = process.hash();
            process.shared.set_applied_summary(mark);
        }
    }

    /// Publishes and records a new state, before anything is answered from it.
    pub(crate) fn show_state(&mut self, node: NodeId, source: DurableIn) {
        self.set_applied_summary(node);
        self.check_sizes(node);
        let Some(process) = &self.machine(node).process else { return };
        let record = (self.now, Applied { entry: process.state.position(), source });
        let shared = &process.shared;
        let may_record = self.watermark(node).is_reached_by(record.1.entry)
            && shared.store_begins().may_record(record.1.entry.index)
            && shared.require_trust().is_ok();
        self.serves(node);
        if may_record {
            self.machine_mut(node).watermark_file.0.push(record);
        }
    }

    /// Makes a starting node apply its log up to its applied watermark.
    pub(crate) fn replay_to_watermark(&mut self, node: NodeId) {
        self.show_state(node, DurableIn::Log);
        let Some(process) = &self.machine(node).process else { return };
        let watermark = self.watermark(node);
        if watermark.is_reached_by(process.state.position()) {
            return;
        }
        let Some(input) = watermark.replay() else {
            return self.observer.sometimes(Sometimes::StartedWithoutAFloor);
        };
        self.observer.sometimes(Sometimes::StartedBelowItsFloor);
        self.feed(node, input);
    }

    /// Applies a crash to the file `applied`. Now and then the whole file is lost.
    pub(crate) fn crash_watermark(&mut self, node: NodeId, power: Power) {
        let mut chance = Chance::stream(self.plan.seed, "floor", node.0, self.now);
        if power == Power::Process {
            return;
        }
        self.observer.tell(self.now, &Fact::PowerFailed { node });
        let file = &mut self.machine_mut(node).watermark_file;
        if chance.percent(10) {
            *file = WatermarkFile::default();
        }
        file.lose_unsynced(&mut chance);
    }

    /// Starts a stopped node.
    pub(crate) fn bring_up(&mut self, id: NodeId) {
        self.machine_mut(id).absent = false;
        self.start(id);
        for other in self.ids().into_iter().filter(|other| *other != id) {
            self.begin_to_dial(id, other);
            self.begin_to_dial(other, id);
        }
    }

    pub(crate) fn free_disk(&mut self, id: NodeId) {
        let knobs = self.plan.knobs.clone();
        let machine = self.machine_mut(id);
        if std::mem::take(&mut machine.full) {
            machine.set_disk_faults(&knobs, Faults::default());
        }
    }
}
