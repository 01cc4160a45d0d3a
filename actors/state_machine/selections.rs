//! Answers reads of complete ranges. Small ones are read at once. Large ones are read from a copy
//! of the state on another thread, one at a time, so that they never hold up heartbeats or writes.

use std::collections::VecDeque;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::kv::{Counts, Selection, StateMachine};
use quorate_core::types::Moment;
use quorate_core::wire::client::{ErrorCode, Failure, OpResult};

use super::StateMachineActor;
use crate::messages::reply::{Answers, Outcome, Reply};
use crate::runtime::tasks;

/// The most keys and changes that a read visits on the actor's thread.
const STEPS: u64 = 4_096;
/// Smaller counts are not remembered, because counting again is as fast.
const REMEMBERED_FROM: u64 = 256;
/// The most large reads that wait for their turn.
const MOST_WAITING: usize = 1_024;
/// A large read is refused after waiting this long, because its client is about to give up.
const PATIENCE: Duration = Duration::from_secs(4);

/// The large reads that wait, and the counts of earlier reads.
#[derive(Default)]
pub(super) struct Selections {
    counts: Counts,
    waiting: VecDeque<LargeRead>,
    is_reading: bool,
}

struct LargeRead {
    selection: Box<Selection>,
    since: Moment,
    reply: Reply,
}

impl Selections {
    /// Reads a selection, unless it is large.
    pub(super) fn read_small(
        &mut self,
        state: &StateMachine,
        selection: &Selection,
    ) -> Option<OpResult> {
        let known = self.counts.nearest(&selection.range, state.revision());
        let result = state.select_within(selection, known, STEPS)?;
        self.counts.remember(&selection.range, &result, REMEMBERED_FROM);
        Some(result)
    }

    /// Queues a large read, or refuses it if too many wait.
    pub(super) fn queue(&mut self, selection: Box<Selection>, since: Moment, reply: Reply) {
        if self.waiting.len() == MOST_WAITING {
            return reply.fail(overloaded());
        }
        self.waiting.push_back(LargeRead { selection, since, reply });
    }

    fn next(&mut self, now: Moment) -> Option<LargeRead> {
        while let Some(read) = self.waiting.pop_front() {
            if now.since(read.since) <= PATIENCE {
                return Some(read);
            }
            read.reply.fail(overloaded());
        }
        None
    }
}

impl StateMachineActor {
    /// Starts the next large read, unless one is running. It sees the state of now, which is at
    /// least as new as the read requires.
    pub(super) fn start_large_read(&mut self, ctx: &mut Context<Self>) {
        if self.selections.is_reading || self.selections.waiting.is_empty() {
            return;
        }
        let Some(read) = self.selections.next(self.view.clock.now()) else { return };
        let LargeRead { selection, reply, .. } = read;
        self.selections.is_reading = true;
        let state = self.state.point_in_time();
        let range = selection.range.clone();
        let known = self.selections.counts.nearest(&range, state.revision()).cloned();
        let reading = tasks::spawn_blocking(move || Outcome {
            index: state.applied(),
            result: state.select(&selection, known.as_ref()),
        });
        ctx.spawn(reading.into_actor(self).map(move |outcome, actor, ctx| {
            // The task fails only if the node is stopping.
            let Ok(outcome) = outcome else { return };
            actor.selections.counts.remember(&range, &outcome.result, REMEMBERED_FROM);
            let mut answers = Answers::default();
            answers.add(reply, outcome);
            answers.send();
            actor.selections.is_reading = false;
            actor.start_large_read(ctx);
        }));
    }
}

fn overloaded() -> Failure {
    let text = "too many reads of large ranges are waiting: retry after a pause, or set a limit";
    Failure::new(ErrorCode::Overloaded, text)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use quorate_core::wire::client::{KeyRange, Range};

    use super::*;

    #[test]
    fn large_reads_are_refused_if_too_many_wait_or_they_wait_too_long() {
        let mut selections = Selections::default();
        let start = Moment::default();
        let queue = |_| {
            let (reply, answer) = Reply::once();
            let selection = Box::new(Selection::of(Range::of(KeyRange::all())));
            selections.queue(selection, start, reply);
            Box::pin(answer.fuse())
        };
        let mut answers: Vec<_> = (0..=MOST_WAITING).map(queue).collect();
        let mut newly_refused = || {
            let outcomes = answers.iter_mut().filter_map(|answer| answer.now_or_never());
            outcomes.filter(|outcome| outcome.result == Err(overloaded())).count()
        };
        assert_eq!(newly_refused(), 1);
        assert!(selections.next(start + PATIENCE).is_some());
        assert!(selections.next(start + 2 * PATIENCE).is_none());
        assert_eq!(newly_refused(), MOST_WAITING - 1);
    }
}
