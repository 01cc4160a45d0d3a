//! Replaces the whole state: with a snapshot, or with a rebuilt state in place of a damaged one.

use actix::prelude::*;
use quorate_core::applied_watermark::DurableIn;
use quorate_core::corruption_check::CorruptionCheck;
use quorate_core::state_rebuild::{Next, Rebuild};
use quorate_protocol::types::Index;
use quorate_state::kv::{Counts, StateMachine};

use super::StateMachineActor;
use crate::messages::reply::Answers;
use crate::messages::{Discard, Installed, LoadCheckpoint, Rebuilt, Reload, Replace};
use crate::runtime::fatal::disk_failed;
use crate::runtime::tasks;
use crate::runtime::time_slice::Slice;

impl StateMachineActor {
    /// Also drops what was derived from the old state, which may have been wrong. `note` reports the
    /// new state's index and hash to the comparison.
    fn replace(
        &mut self,
        mut state: StateMachine,
        note: fn(&CorruptionCheck, Index, u64),
        ctx: &Context<Self>,
    ) {
        self.expired_keys = state.expired_keys();
        self.watchers.replaced(&mut state);
        let new = state.point_in_time();
        let old = self.change(|shared| std::mem::replace(shared, state));
        *self.state.counts() = Counts::default();
        note(&self.parts.shared.comparison, new.applied(), new.hash());
        self.parts.scrub.wake();
        // Freeing the old state on this thread would hold up the writes.
        self.checkpoint.do_send(Discard { old, new, reader: ctx.address().recipient() });
    }
}

/// Replaces the state with a durable snapshot, and answers the waiting reads that it covers.
impl Handler<Replace> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Replace { state, rest }: Replace, ctx: &mut Self::Context) {
        let old = self.parts.shared.applied_summary().summary.applied;
        let position = state.position();
        assert!(position.index >= old, "a snapshot at {position} would move {old} back");
        self.gate.record(&self.parts.shared, position, DurableIn::Snapshot);
        let installed = Installed { position, timed: state.timed(), rest };
        self.replace(state, CorruptionCheck::note_snapshot, ctx);
        self.above.installed.iter().for_each(|to| to.do_send(installed.clone()));
        self.publish(Answers::default(), ctx);
    }
}

impl Handler<LoadCheckpoint> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, load: LoadCheckpoint, _: &mut Self::Context) {
        self.checkpoint.do_send(load);
    }
}

impl Handler<Rebuilt> for StateMachineActor {
    type Result = Option<Rebuild>;
    fn handle(&mut self, Rebuilt(rebuild): Rebuilt, ctx: &mut Self::Context) -> Self::Result {
        let damaged = self.state.read().position();
        if rebuild.next(&self.parts.shared.comparison, damaged) != Next::Replace {
            return Some(rebuild);
        }
        self.replace(rebuild.finish(), CorruptionCheck::note_replaced, ctx);
        self.publish(Answers::default(), ctx);
        None
    }
}

impl Handler<Reload> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Reload(mut values): Reload, ctx: &mut Self::Context) {
        let slice = Slice::start();
        if values.load_some(|| slice.has_time()).unwrap_or_else(|error| disk_failed(&error)) {
            tasks::send_after_others(ctx.address(), Reload(values));
        }
    }
}
