//! Reads complete ranges. A small one is read at once, by the client's own task. A large one is read
//! from a copy of the state on another thread, so that it holds up no other read or write.

use quorate_core::kv::{ReadOp, Selection};
use quorate_core::wire::client::{Get, OpResult, Range};

use super::Client;
use crate::runtime::tasks;
use crate::view::refusals::leaving;

/// The most keys and changes that a small read visits.
const STEPS: u64 = 4_096;
/// Smaller counts are not remembered, because counting again is as fast.
const REMEMBERED_FROM: u64 = 256;

impl Client {
    /// Executes `op`, which is this selection.
    pub(super) async fn select(&self, op: &ReadOp, selection: &Selection) -> OpResult {
        let Range { consistency, revision, min_revision, max_age_ms, .. } = selection.range;
        // A read of no key is answered, or refused, exactly when the selection would be.
        let nothing = Get { consistency, revision, min_revision, max_age_ms, ..Get::default() };
        let ready = self.send(|batch, reply| match batch.admit_read(op, false) {
            Ok(route) => batch.route_read(ReadOp::Get(nothing), route, reply),
            Err(failure) => reply.fail(failure),
        });
        ready.await.result?;
        let shared = &self.gateway.view.state;
        let result = match self.select_small(selection) {
            Some(result) => result,
            None => self.select_large(selection.clone()).await,
        };
        shared.counts().remember(&selection.range, &result, REMEMBERED_FROM);
        result.inspect_err(|failure| shared.note_failure(failure))
    }

    fn select_small(&self, selection: &Selection) -> Option<OpResult> {
        let shared = &self.gateway.view.state;
        let state = shared.read();
        let known = shared.counts().nearest(&selection.range, state.revision()).cloned();
        state.select_within(selection, known.as_ref(), STEPS)
    }

    async fn select_large(&self, selection: Selection) -> OpResult {
        self.take_large_read().await?;
        let shared = &self.gateway.view.state;
        let state = shared.read().point_in_time();
        let known = shared.counts().nearest(&selection.range, state.revision()).cloned();
        let reading = tasks::spawn_blocking(move || state.select(&selection, known.as_ref()));
        let result = reading.await;
        self.end_large_read();
        result.map_err(|_| leaving())?
    }
}
