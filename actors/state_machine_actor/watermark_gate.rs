//! Keeps the node's answers above its [applied watermark](quorate_core::applied_watermark). While
//! the state is below it, the client threads send their questions to StateMachineActor, so this one
//! gate serves all protocols.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::applied_watermark::{
    Applied, AppliedWatermark, DurableIn, SYNC_INTERVAL, WAIT_TIMEOUT, WatermarkStore,
    below_watermark,
};
use quorate_core::replica::Shared;
use quorate_protocol::types::{Moment, Position};
use quorate_state::watch::Notice;

use super::StateMachineActor;
use crate::messages::{Attention, Noticed, Notify, Question, Watching};
use crate::runtime::fatal::log_failed;
use crate::runtime::tasks;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Records each new state, and holds watches back until the state has reached the applied
/// watermark.
pub(crate) struct WatermarkGate {
    pub(super) watermark: AppliedWatermark,
    store: Arc<dyn WatermarkStore>,
    /// The waiting requests, each with its deadline.
    watches: Vec<(Moment, Watching)>,
    /// Whether a timer is running that checks their deadlines.
    is_checking: bool,
}

impl WatermarkGate {
    /// Creates the gate, and starts the thread that syncs its record.
    #[must_use]
    pub(crate) fn new(watermark: AppliedWatermark, store: Arc<dyn WatermarkStore>) -> Self {
        let synced = Arc::clone(&store);
        tasks::spawn_thread("floor", move || {
            let mut goes_on = true;
            while goes_on {
                goes_on = tasks::pause(SYNC_INTERVAL);
                synced.sync().unwrap_or_else(|error| log_failed(&error));
            }
        });
        Self { watermark, store, watches: Vec::new(), is_checking: false }
    }

    /// Call it before the state advances to `entry`. Readers then never wait for the disk.
    pub(super) fn record(&self, shared: &Shared, entry: Position, source: DurableIn) {
        if self.watermark.is_reached_by(entry) && shared.store_begins().may_record(entry.index) {
            self.store.record(Applied { entry, source }).unwrap_or_else(|error| log_failed(&error));
        }
    }
}

impl StateMachineActor {
    /// Returns a message about watches if it can be handled at once. Otherwise keeps it for later.
    pub(super) fn pass_watching(
        &mut self,
        message: Watching,
        ctx: &mut Context<Self>,
    ) -> Option<Watching> {
        if self.parts.shared.admits_watches() {
            return Some(message);
        }
        if matches!(message.what, Attention::Ended(_)) {
            self.gate.watches.retain(|(_, held)| held.connection != message.connection);
            // Handle it anyway: the connection may have watches from before the gate closed.
            return Some(message);
        }
        self.gate.watches.push((self.parts.clock.now() + WAIT_TIMEOUT, message));
        self.check_deadlines(ctx);
        None
    }

    /// Starts the timer for the waiting requests, unless it is running.
    pub(super) fn check_deadlines(&mut self, ctx: &mut Context<Self>) {
        if !self.gate.is_checking {
            self.refuse_overdue(ctx);
        }
    }

    /// Handles the waiting watches once the applied watermark is reached.
    pub(super) fn release_held(&mut self, ctx: &mut Context<Self>) {
        if !self.gate.watches.is_empty() && self.parts.shared.admits_watches() {
            for (_, message) in std::mem::take(&mut self.gate.watches) {
                self.handle(message, ctx);
            }
        }
    }

    /// Refuses the requests that have waited too long, and repeats this check until the applied
    /// watermark is reached. Streams keep waiting, because etcd's clients never retry a refused
    /// watch.
    pub(super) fn refuse_overdue(&mut self, ctx: &mut Context<Self>) {
        self.gate.is_checking = !self.parts.shared.admits_watches();
        if !self.gate.is_checking {
            return self.release_held(ctx);
        }
        let now = self.parts.clock.now();
        let shared = &self.parts.shared;
        let refusal = shared.require_state().and_then(|()| shared.require_store()).err();
        let failure = refusal.unwrap_or_else(|| below_watermark(shared.node()));
        Question::refuse_all(self.reads.overdue(now), &failure);
        self.gate.watches.retain(|(deadline, message)| match &message.what {
            Attention::Asked(id, _, to) if *deadline <= now => {
                let refusal = Noticed(vec![(*id, Notice::Answer(Err(failure.clone())))]);
                to.thread.notices.do_send(Notify(vec![(Arc::clone(to), refusal)]));
                false
            }
            _ => true,
        });
        ctx.run_later(CHECK_INTERVAL, Self::refuse_overdue);
    }
}
