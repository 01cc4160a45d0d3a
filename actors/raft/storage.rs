//! The periodic work that concerns memory and disk: the quota, the history's limits, and checkpoints
//! that free space.

use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::capacity;
use quorate_core::kv::Command;
use quorate_core::raft::Input;
use quorate_core::types::Moment;

use super::RaftActor;
use crate::view::levels;
use crate::view::state::Mark;

/// How long a proposed retention may take to be applied before it is proposed again.
const PATIENCE: Duration = Duration::from_secs(1);

/// The state of that work.
#[derive(Default)]
pub(super) struct Storage {
    /// The value last reported to the core.
    is_short_of_space: bool,
    proposed: Option<Moment>,
}

impl RaftActor {
    pub(super) fn tend_storage(&mut self, now: Moment, ctx: &mut Context<Self>) {
        let short = self.view.space.is_short(self.view.log_bytes.load(Ordering::Relaxed));
        if std::mem::replace(&mut self.upkeep.storage.is_short_of_space, short) != short {
            self.absorb(Input::ShortOfSpace(short), ctx);
        }
        // A checkpoint that is under way may free the space already.
        if self.view.space.wants_checkpoint.swap(false, Ordering::Relaxed)
            && !self.node.is_capturing()
        {
            self.absorb(Input::Checkpoint, ctx);
        }
        self.propose_retention(now, ctx);
    }

    fn propose_retention(&mut self, now: Moment, ctx: &mut Context<Self>) {
        let Mark { summary, history, .. } = self.view.state.mark();
        let wanted = self.view.follow_capacities(summary.size_bytes, &history);
        let command = Command::Retain(wanted);
        let is_awaited = self.upkeep.storage.proposed.is_some_and(|at| now.since(at) < PATIENCE);
        // Until then, the recorded retention may be newer than the one that is applied here.
        if self.node.has_applied_earlier_terms()
            && !is_awaited
            && capacity::is_due(&wanted, summary.size_bytes, &history)
            && levels::all_read(&command, &self.view)
        {
            let is_accepted = self.propose_itself(vec![command.encode()], ctx);
            self.upkeep.storage.proposed = is_accepted.then_some(now);
        }
    }
}
