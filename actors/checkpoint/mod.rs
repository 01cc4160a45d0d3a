//! CheckpointActor writes the state to disk, on its own thread, which may block for seconds. It
//! works on a point-in-time copy, so no other actor waits for it.
//!
//! Raft decides when a checkpoint is due, in `src/raft/log/compaction.rs`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use actix::prelude::*;
use quorate_protocol::types::Index;
use quorate_state::kv::{Changes, CheckpointStore, StateMachine};

use crate::messages::{Captured, Discard, Reload, Save, Saved, Tidy};
use crate::metrics::Metrics;
use crate::runtime::fatal::{disk_failed, exit, fatal, unwind_if_halted};
use crate::runtime::{tasks, vitals};
use crate::view::View;

/// How often free space is measured while there is too little for a checkpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The pause after a checkpoint, as a multiple of its duration. Slow checkpoints then take at most
/// a twentieth of the time.
const RESTS: u32 = 19;

/// After a checkpoint, sled moves pages out of half-empty segments for some seconds, and keeps them in
/// its cache (`attempt_gc` in `sled-0.34.7:src/pagecache/mod.rs`).
const TIDY_DELAY: Duration = Duration::from_secs(20);

/// The actor that saves checkpoints.
pub struct CheckpointActor {
    store: Box<dyn CheckpointStore>,
    above: Above,
    view: Arc<View>,
    metrics: Metrics,
    /// The last index of the most recently installed snapshot.
    installed: Index,
    /// The answer for a state that was not saved because its memory is damaged. Raft keeps the log,
    /// and asks for no other checkpoint, until a snapshot has replaced that state.
    withheld: Option<Captured>,
    /// The timer for a [`Tidy`] after the latest checkpoint.
    tidying: Option<SpawnHandle>,
}

/// The recipients of a CheckpointActor's events.
pub struct Above {
    /// Notified when a checkpoint is durable.
    pub captured: Recipient<Captured>,
    /// Notified when a received snapshot is durable.
    pub saved: Recipient<Saved>,
}

impl CheckpointActor {
    /// Creates the actor for an open checkpoint store.
    pub fn new(
        store: Box<dyn CheckpointStore>,
        above: Above,
        view: Arc<View>,
        metrics: Metrics,
    ) -> Self {
        view.space.checkpoint_bytes.store(store.bytes(), Ordering::Relaxed);
        Self { store, above, view, metrics, installed: Index(0), withheld: None, tidying: None }
    }

    /// Waits until the disk has room for a checkpoint: a long log is better than a full disk. Later
    /// messages wait too, which does no harm, since a received snapshot would not fit either.
    fn await_room(&self, needed: u64) {
        while !self.is_ending() && self.view.shared.is_directory_lost() {
            std::thread::sleep(POLL_INTERVAL);
        }
        let mut warned = false;
        while !self.is_ending() && !self.has_room_for(needed) {
            if !std::mem::replace(&mut warned, true) {
                let lacking = if self.view.space.inodes.has_room() {
                    format!("space: it needs about {} MiB", needed >> 20)
                } else {
                    "inodes".to_owned()
                };
                log::warn!("checkpoint: postponed until the disk has more free {lacking}");
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// How long the next checkpoint may be delayed, given the duration and size of the last one.
    /// Zero if space is short, because a delay makes both the log and the next checkpoint grow.
    fn rest(&self, took: Duration, room: u64) -> Duration {
        let log_bytes = self.view.space.log_bytes.load(Ordering::Relaxed);
        self.view.measure_disk();
        let growth = room.saturating_add(log_bytes).saturating_mul(4);
        if self.view.space.has_plenty_for(growth) { took * RESTS } else { Duration::ZERO }
    }

    /// Durably saves a state as the checkpoint. Returns how long the next checkpoint may be
    /// delayed.
    fn save(&mut self, state: StateMachine, changes: Option<Changes>, room: u64) -> Duration {
        let started = Instant::now();
        let position = state.position();
        self.store.offer_room(self.view.space.room().saturating_sub(room));
        self.store.save(state, changes).unwrap_or_else(|error| disk_failed(&error));
        let took = started.elapsed();
        self.metrics.checkpoints.inc();
        self.metrics.checkpoint_seconds.observe(took.as_secs_f64());
        self.view.space.checkpoint_bytes.store(self.store.bytes(), Ordering::Relaxed);
        log::debug!("checkpoint: durable up to {position} in {} ms", took.as_millis());
        // The time spent on writing values does not lengthen the pause: a longer pause would only
        // leave more values to write.
        self.rest(took.saturating_sub(self.store.values_time()), room)
    }

    fn save_own(&mut self, state: StateMachine, changes: Option<Changes>, room: u64) {
        let state_bytes = state.summary().state_bytes;
        let mut done = Captured { position: state.position(), rest: Duration::ZERO, state_bytes };
        // A state captured before a snapshot was installed must not overwrite that snapshot.
        if done.position.index > self.installed {
            if self.view.shared.comparison.damage().is_some() {
                self.withheld = Some(done);
                return;
            }
            done.rest = self.save(state, changes, room);
        }
        self.above.captured.do_send(done);
    }

    fn tidy_later(&mut self, context: &mut Context<Self>) {
        if let Some(earlier) = self.tidying.replace(context.notify_later(Tidy, TIDY_DELAY)) {
            context.cancel_future(earlier);
        }
    }

    fn has_room_for(&self, bytes: u64) -> bool {
        self.view.measure_disk();
        self.view.space.has_room_for(bytes)
    }

    /// Never returns if the node has halted.
    fn is_ending(&self) -> bool {
        unwind_if_halted();
        // A wait for free space may last for ever, and a restart would not end it.
        vitals::progress();
        self.view.departure.is_stopping()
    }
}

impl Actor for CheckpointActor {
    type Context = Context<Self>;

    fn started(&mut self, _: &mut Self::Context) {
        tasks::lower_priority(tasks::CHECKPOINTS);
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        if !self.view.departure.is_stopping() {
            fatal(exit::INTERNAL, "CheckpointActor ended, so this node stops");
        }
    }
}

impl Handler<Save> for CheckpointActor {
    type Result = ();
    fn handle(&mut self, Save { state, changes, install }: Save, context: &mut Self::Context) {
        let position = state.position();
        let room = self.store.room(&state, changes.as_ref());
        self.await_room(room);
        // A stopping node does not need another checkpoint.
        if self.is_ending() && !install {
            return;
        }
        if install {
            self.installed = self.installed.max(position.index);
            let rest = self.save(state, changes, room);
            self.withheld.take().into_iter().for_each(|it| self.above.captured.do_send(it));
            self.above.saved.do_send(Saved { rest });
        } else {
            self.save_own(state, changes, room);
        }
        self.tidy_later(context);
    }
}

impl Handler<Discard> for CheckpointActor {
    type Result = ();
    fn handle(&mut self, Discard { old, new, reader }: Discard, _: &mut Self::Context) {
        drop(old);
        reader.do_send(Reload(new.current_values().by_place()));
    }
}

impl Handler<Tidy> for CheckpointActor {
    type Result = ();
    fn handle(&mut self, _: Tidy, _: &mut Self::Context) {
        if !self.view.shared.is_directory_lost() {
            self.store.tidy().unwrap_or_else(|error| disk_failed(&error));
        }
    }
}

#[cfg(test)]
mod tests;
