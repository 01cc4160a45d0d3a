//! CheckpointActor: the state on disk, alone on a thread that may block for seconds. What it is
//! given is a point in time, so nobody waits for it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use actix::prelude::*;
use quorate_core::kv::{Changes, CheckpointStore, StateMachine};
use quorate_core::store::StoreError;
use quorate_core::types::Index;

use crate::messages::{Captured, Discard, Save, Saved};
use crate::shared::background;
use crate::shared::fatal::{exit, fatal};
use crate::shared::metrics::Metrics;
use crate::shared::view::View;

/// How often the disk's space is looked at, while there is too little for a checkpoint.
const LOOK_AGAIN: Duration = Duration::from_millis(200);

/// How many times as long as a checkpoint took the next one waits, so that at most a twentieth of the
/// time goes into them where they take long.
const RESTS: u32 = 19;

/// The actor of the checkpoint.
pub struct CheckpointActor {
    store: Box<dyn CheckpointStore>,
    above: Above,
    view: Arc<View>,
    metrics: Metrics,
    /// The newest snapshot that was installed holds everything up to here.
    installed: Index,
}

/// Whom a CheckpointActor tells.
pub struct Above {
    /// Who hears that a checkpoint is durable.
    pub captured: Recipient<Captured>,
    /// Who hears that a snapshot that came in is durable.
    pub saved: Recipient<Saved>,
}

impl CheckpointActor {
    /// An actor around an opened store.
    pub fn new(
        store: Box<dyn CheckpointStore>,
        above: Above,
        view: Arc<View>,
        metrics: Metrics,
    ) -> Self {
        view.checkpoint_bytes.store(store.bytes(), Ordering::Relaxed);
        Self { store, above, view, metrics, installed: Index(0) }
    }

    /// Waits until the disk has room for it: better a long log than a disk that is full. What
    /// comes behind it waits, too: a follower that needs a snapshot cannot store that, either.
    fn await_room(&self, needed: u64) {
        let mut told = false;
        while !self.is_ending() && !self.has_room_for(needed) {
            if !std::mem::replace(&mut told, true) {
                log::warn!(
                    "checkpoint: put off until there is more space on the disk, it needs about {} MiB",
                    needed >> 20
                );
            }
            std::thread::sleep(LOOK_AGAIN);
        }
    }

    /// How long the next checkpoint may wait after one that took so long, and so much room. None
    /// where space is short, as the log grows and the next checkpoint with it.
    fn rest(&self, took: Duration, room: u64) -> Duration {
        let log_bytes = self.view.log_bytes.load(Ordering::Relaxed);
        self.view.look_at_disk();
        let growth = room.saturating_add(log_bytes).saturating_mul(4);
        if self.view.space.has_plenty_for(growth) { took * RESTS } else { Duration::ZERO }
    }

    /// Makes a state the checkpoint, durably, and tells how long the next one may wait.
    fn save(&mut self, state: StateMachine, changes: Option<Changes>, room: u64) -> Duration {
        let started = Instant::now();
        let position = state.position();
        self.store.save(state, changes).unwrap_or_else(|error| fail(&error));
        let took = started.elapsed();
        self.metrics.checkpoints.inc();
        self.metrics.checkpoint_seconds.observe(took.as_secs_f64());
        self.view.checkpoint_bytes.store(self.store.bytes(), Ordering::Relaxed);
        log::debug!("checkpoint: durable up to {position} in {} ms", took.as_millis());
        self.rest(took, room)
    }

    fn has_room_for(&self, bytes: u64) -> bool {
        self.view.look_at_disk();
        self.view.space.has_room_for(bytes)
    }

    fn is_ending(&self) -> bool {
        self.view.stopping.load(Ordering::SeqCst)
    }
}

/// The disk failed: the process ends.
fn fail(error: &StoreError) -> ! {
    fatal(
        exit::DISK,
        format_args!(
            "disk error: {error}. The log holds everything that was acknowledged; this node stops. \
             Check the disk and its free space, then start it again"
        ),
    )
}

impl Actor for CheckpointActor {
    type Context = Context<Self>;

    fn started(&mut self, _: &mut Self::Context) {
        background::give_way(background::CHECKPOINTS);
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        if !self.view.stopping.load(Ordering::SeqCst) {
            fatal(exit::INTERNAL, "CheckpointActor ended, so this node stops");
        }
    }
}

impl Handler<Save> for CheckpointActor {
    type Result = ();
    fn handle(&mut self, Save { state, changes, install }: Save, _: &mut Self::Context) {
        let position = state.position();
        let state_bytes = state.summary().state_bytes;
        let room = self.store.room(&state, changes.as_ref());
        self.await_room(room);
        // Nothing hangs on one more checkpoint when the node stops.
        if self.is_ending() && !install {
            return;
        }
        if install {
            self.installed = self.installed.max(position.index);
            let rest = self.save(state, changes, room);
            return self.above.saved.do_send(Saved { rest });
        }
        // One that was captured before a snapshot came would be written over it.
        let is_newer = position.index > self.installed;
        let rest = if is_newer { self.save(state, changes, room) } else { Duration::ZERO };
        self.above.captured.do_send(Captured { position, rest, state_bytes });
    }
}

impl Handler<Discard> for CheckpointActor {
    type Result = ();
    fn handle(&mut self, Discard(state): Discard, _: &mut Self::Context) {
        drop(state);
    }
}

#[cfg(test)]
mod tests;
