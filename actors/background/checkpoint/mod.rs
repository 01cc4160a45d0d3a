//! CheckpointActor writes the state to disk, on its own thread, which may block for seconds. It
//! works on a point-in-time copy, so no other actor waits for it.
//!
//! Raft decides when a checkpoint is due, in `src/raft/log/checkpoints.rs`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use actix::prelude::*;
use quorate_core::replica::Shared;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::Index;
use quorate_state::kv::{Changes, CheckpointStore, NotSaved, StateMachine};

use crate::messages::{
    CaptureFailed, Captured, Discard, LoadCheckpoint, Postponed, Reload, Save, Saved, Tidy,
};
use crate::monitoring::metrics::Metrics;
use crate::node_status::findings::SharedFindings;
use crate::node_status::scrub_handle::ScrubHandle;
use crate::node_status::shutdown_stage::ShutdownStage;
use crate::node_status::space::Space;
use crate::runtime::fatal::{disk_failed, exit, fatal, unwind_if_halted};
use crate::runtime::thread_progress;

/// How often free space is measured while there is too little for a checkpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The pause before the state is captured again, if its checkpoint did not fit.
const POSTPONEMENT: Duration = Duration::from_secs(1);

/// The pause after a checkpoint, as a multiple of its duration. Slow checkpoints then take at most
/// a twentieth of the time.
const RESTS: u32 = 19;

/// The pause before a damaged checkpoint is replaced again, after the disk has failed.
const RETRY: Duration = Duration::from_secs(10);

/// The actor that saves checkpoints.
pub struct CheckpointActor {
    store: Box<dyn CheckpointStore>,
    above: Above,
    parts: NodeParts,
    metrics: Metrics,
    /// The last index of a snapshot that is saved, until it has replaced the state.
    installed: Index,
    /// The changes of the checkpoints that were postponed, which the next one must write too.
    unsaved: Option<Changes>,
    /// Whether the current lack of room has been logged.
    has_warned: bool,
}

/// The parts of the node's status that CheckpointActor uses.
pub(crate) struct NodeParts {
    pub(crate) shared: Arc<Shared>,
    pub(crate) space: Arc<Space>,
    pub(crate) findings: Arc<SharedFindings>,
    pub(crate) scrub: ScrubHandle,
    pub(crate) shutdown_stage: Arc<ShutdownStage>,
}

/// The recipients of a CheckpointActor's events.
pub(crate) struct Above {
    /// Notified when a checkpoint is durable.
    pub captured: Recipient<Captured>,
    /// Notified when a checkpoint is not saved.
    pub failed: Recipient<CaptureFailed>,
    /// Notified when the disk has no room for a checkpoint.
    pub postponed: Recipient<Postponed>,
    /// Notified when a received snapshot is durable.
    pub saved: Recipient<Saved>,
}

impl CheckpointActor {
    /// Creates the actor for an open checkpoint store.
    pub(crate) fn new(
        store: Box<dyn CheckpointStore>,
        above: Above,
        parts: NodeParts,
        metrics: Metrics,
    ) -> Self {
        parts.space.checkpoint_bytes.store(store.bytes(), Ordering::Relaxed);
        let installed = Index(0);
        Self { store, above, parts, metrics, installed, unsaved: None, has_warned: false }
    }

    /// Whether a checkpoint of this size may be written now: a long log is better than a full disk.
    fn may_write(&mut self, needed: u64) -> bool {
        if self.parts.shared.is_directory_lost() {
            return false;
        }
        let has_room = self.has_room_for(needed);
        if !std::mem::replace(&mut self.has_warned, !has_room) && !has_room {
            let lacking = if self.parts.space.inodes.has_room() {
                format!("space: it needs about {} MiB", needed >> 20)
            } else {
                "inodes".to_owned()
            };
            log::warn!("checkpoint: postponed until the disk has more free {lacking}");
        }
        has_room
    }

    /// Has the state captured again after a pause. The wait for room may have no end, so it holds no
    /// copy: that would keep deleted keys in memory, and would need room for them.
    fn postpone(&mut self, state: StateMachine, changes: Option<Changes>, needed: u64) {
        let position = state.position();
        drop(state);
        self.unsaved = changes.map(Changes::postponed);
        // Usually a checkpoint removes the unused files, but this one may need their space.
        self.tidy();
        let started = Instant::now();
        while !self.is_ending() && started.elapsed() < POSTPONEMENT {
            std::thread::sleep(POLL_INTERVAL);
            if self.may_write(needed) {
                return self.above.failed.do_send(CaptureFailed);
            }
        }
        if self.parts.shared.is_directory_lost() {
            self.above.failed.do_send(CaptureFailed);
        } else {
            self.above.postponed.do_send(Postponed(position));
        }
    }

    /// How long the next checkpoint may be delayed, given the duration and size of the last one.
    /// Zero if space is short, because a delay makes both the log and the next checkpoint grow.
    fn rest(&self, took: Duration, room: u64) -> Duration {
        let log_bytes = self.parts.space.log_bytes.load(Ordering::Relaxed);
        self.parts.space.measure_now();
        let growth = room.saturating_add(log_bytes).saturating_mul(4);
        if self.parts.space.has_plenty_for(growth) { took * RESTS } else { Duration::ZERO }
    }

    /// Durably saves a state as the checkpoint. Returns how long the next checkpoint may be
    /// delayed.
    fn save(
        &mut self,
        state: StateMachine,
        changes: Option<Changes>,
        room: u64,
    ) -> Result<Duration, NotSaved> {
        let started = Instant::now();
        let position = state.position();
        let data_bytes = state.summary().state_bytes + state.history().bytes();
        let is_low = self.parts.space.least_gain().is_some();
        self.store.offer_room(self.parts.space.room().saturating_sub(room));
        let saved = self.store.save(state, changes);
        self.parts.space.is_checkpoint_damaged.store(self.store.is_damaged(), Ordering::Relaxed);
        saved?;
        self.parts.space.note_checkpoint(is_low.then_some(data_bytes));
        let took = started.elapsed();
        self.metrics.checkpoints.inc();
        self.metrics.checkpoint_seconds.observe(took.as_secs_f64());
        self.parts.space.checkpoint_bytes.store(self.store.bytes(), Ordering::Relaxed);
        log::debug!("checkpoint: durable up to {position} in {} ms", took.as_millis());
        // The time spent on writing values does not lengthen the pause: a longer pause would only
        // leave more values to write.
        Ok(self.rest(took.saturating_sub(self.store.values_time()), room))
    }

    fn save_own(&mut self, state: StateMachine, changes: Option<Changes>) {
        let changes = match (self.unsaved.take(), changes) {
            (Some(unsaved), Some(later)) => Some(unsaved.followed_by(later)),
            (_, changes) => changes,
        };
        // A stopping node does not need another checkpoint, unless it could not start from this one.
        if self.is_ending() && !self.store.is_damaged() {
            return;
        }
        // A snapshot has the history too. If that has grown, the log is the shorter way to catch up.
        let history = state.history();
        let grown = history.bytes().saturating_sub(history.shared_bound().unwrap_or(0));
        let state_bytes = state.summary().state_bytes + grown;
        let done = Captured { position: state.position(), rest: Duration::ZERO, state_bytes };
        // A state captured before a snapshot was installed must not overwrite that snapshot.
        if done.position.index <= self.installed {
            return self.above.captured.do_send(done);
        }
        let is_intact = self.parts.shared.comparison.damage().is_none();
        let room = self.store.room(&state, changes.as_ref());
        if is_intact && !self.is_ending() && !self.may_write(room) {
            return self.postpone(state, changes, room);
        }
        match is_intact.then(|| self.save(state, changes, room)) {
            Some(Ok(rest)) => return self.above.captured.do_send(Captured { rest, ..done }),
            Some(Err(NotSaved::Memory(cause))) => self.parts.scrub.note_damage(cause),
            Some(Err(NotSaved::Disk(error))) => self.survive(&error),
            None => {}
        }
        self.above.failed.do_send(CaptureFailed);
    }

    /// A failed disk ends the node, unless its memory has the only intact copy of the state.
    fn survive(&self, error: &StoreError) {
        if !self.store.is_damaged() {
            disk_failed(error);
        }
        log::warn!("checkpoint: {error}. It is damaged, and is replaced as soon as possible");
        self.parts.findings.update(|found| _ = found.checkpoint.get_or_insert(error.to_string()));
        let started = Instant::now();
        while !self.is_ending() && started.elapsed() < RETRY {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// A snapshot is accepted only if it fits, so it waits only if the disk has filled up just then.
    /// Raft cannot take its acceptance back.
    fn save_snapshot(&mut self, state: StateMachine) {
        let room = self.store.room(&state, None);
        while !self.is_ending() && !self.may_write(room) {
            self.parts.space.snapshot_awaits_room.store(true, Ordering::Relaxed);
            std::thread::sleep(POLL_INTERVAL);
        }
        self.parts.space.snapshot_awaits_room.store(false, Ordering::Relaxed);
        self.unsaved = None;
        self.installed = self.installed.max(state.applied());
        match self.save(state, None, room) {
            Ok(rest) => self.above.saved.do_send(Saved { rest }),
            Err(NotSaved::Disk(error)) => disk_failed(&error),
            Err(NotSaved::Memory(cause)) => fatal(
                exit::INTERNAL,
                format_args!(
                    "a received snapshot is damaged ({cause}), so this node stops. Test its memory, then start it again"
                ),
            ),
        }
    }

    fn tidy(&mut self) {
        if !self.parts.shared.is_directory_lost() {
            self.store.tidy().unwrap_or_else(|error| disk_failed(&error));
        }
    }

    fn has_room_for(&self, bytes: u64) -> bool {
        self.parts.space.measure_now();
        self.parts.space.fits_checkpoint(bytes)
    }

    /// Never returns if the node has halted.
    fn is_ending(&self) -> bool {
        unwind_if_halted();
        // A wait for free space may last for ever, and a restart would not end it.
        thread_progress::progress();
        self.parts.shutdown_stage.is_stopping()
    }
}

impl Actor for CheckpointActor {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Self::Context) {
        if !self.parts.shutdown_stage.is_stopping() {
            fatal(exit::INTERNAL, "CheckpointActor ended, so this node stops");
        }
    }
}

impl Handler<Save> for CheckpointActor {
    type Result = ();
    fn handle(&mut self, Save { state, changes, install }: Save, _: &mut Self::Context) {
        if install { self.save_snapshot(state) } else { self.save_own(state, changes) }
    }
}

impl Handler<LoadCheckpoint> for CheckpointActor {
    type Result = ();
    fn handle(&mut self, LoadCheckpoint(reply): LoadCheckpoint, _: &mut Self::Context) {
        drop(reply.send(self.store.load()));
    }
}

impl Handler<Discard> for CheckpointActor {
    type Result = ();
    fn handle(&mut self, Discard { old, new, reader }: Discard, _: &mut Self::Context) {
        drop(old);
        self.unsaved = None;
        if new.applied() >= self.installed {
            self.installed = Index(0);
        }
        reader.do_send(Reload(new.current_values().by_place()));
    }
}

impl Handler<Tidy> for CheckpointActor {
    type Result = ();
    fn handle(&mut self, _: Tidy, _: &mut Self::Context) {
        self.tidy();
    }
}

#[cfg(test)]
mod tests;
