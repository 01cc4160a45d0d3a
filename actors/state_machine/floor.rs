//! Keeps the node's answers above its [floor](quorate_core::floor). While the state is below it, the
//! client threads send their questions to StateMachineActor, so this one gate serves all protocols.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::floor::{Floor, FloorStore, SYNC_INTERVAL, below_floor};
use quorate_core::types::{Index, Moment, Position};
use quorate_core::watch::Notice;

use super::StateMachineActor;
use crate::log_store::fail;
use crate::messages::{Attention, Noticed, Notify, Query, Question, Watching};
use crate::runtime::tasks;
use crate::view::refusals::require_directory;

/// How long a request waits for the floor before its client is sent elsewhere.
const PATIENCE: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Records each new state, and holds requests back until the state has reached the floor.
pub struct Gate {
    floor: Floor,
    store: Arc<dyn FloorStore>,
    /// The waiting requests, each with its deadline.
    questions: VecDeque<(Moment, Question)>,
    watches: Vec<(Moment, Watching)>,
    /// Whether a timer looks after them.
    is_checking: bool,
}

impl Gate {
    /// Creates the gate, and starts the thread that syncs its record.
    #[must_use]
    pub fn new(floor: Floor, store: Arc<dyn FloorStore>) -> Self {
        let synced = Arc::clone(&store);
        tasks::spawn_thread("floor", move || {
            let mut goes_on = true;
            while goes_on {
                goes_on = tasks::pause(SYNC_INTERVAL);
                synced.sync().unwrap_or_else(|error| fail(&error));
            }
        });
        Self { floor, store, questions: VecDeque::new(), watches: Vec::new(), is_checking: false }
    }

    pub(super) fn is_reached_by(&self, applied: Position) -> bool {
        self.floor.is_reached_by(applied)
    }

    /// Call it before the state advances to `applied`. Readers then never wait for the disk.
    pub(super) fn record(&self, applied: Position) {
        if self.is_reached_by(applied) {
            self.store.record(applied).unwrap_or_else(|error| fail(&error));
        }
    }
}

impl StateMachineActor {
    /// Keeps the questions that must wait for the floor, and returns the others.
    pub(super) fn pass_questions(&mut self, all: Vec<(Index, Question)>) -> Vec<(Index, Question)> {
        if self.view.state.mark().is_above_floor {
            return all;
        }
        // The status is how a node reports that its state is lost.
        let is_lost = self.view.lock().lacks_state;
        // A question with an index waits for a commit that is newer than the floor.
        let (held, passed): (Vec<_>, _) =
            all.into_iter().partition(|(index, question)| match question {
                Question::Status { .. } if is_lost => false,
                _ => *index == Index(0),
            });
        let deadline = self.view.clock.now() + PATIENCE;
        self.gate.questions.extend(held.into_iter().map(|(_, question)| (deadline, question)));
        passed
    }

    /// A new member is about to get all earlier writes, which a watch would take for new ones. A
    /// restored store is about to skip revisions, which it would take for a gap. Without its data
    /// directory, a node cannot read the history.
    fn admits_watches(&self) -> bool {
        let mark = self.view.state.mark();
        mark.is_above_floor && mark.answerable > Index(0) && !self.view.findings.is_directory_lost()
    }

    /// Keeps a message about watches if it must wait.
    pub(super) fn pass_watching(
        &mut self,
        message: Watching,
        ctx: &mut Context<Self>,
    ) -> Option<Watching> {
        if self.admits_watches() {
            return Some(message);
        }
        if matches!(message.what, Attention::Ended(_)) {
            self.gate.watches.retain(|(_, held)| held.connection != message.connection);
            // Its watches may have begun before the gate closed.
            return Some(message);
        }
        self.gate.watches.push((self.view.clock.now() + PATIENCE, message));
        if !self.gate.is_checking {
            self.refuse_overdue(ctx);
        }
        None
    }

    /// Handles the waiting requests once the floor is reached.
    pub(super) fn release_held(&mut self, ctx: &mut Context<Self>) {
        if !self.gate.questions.is_empty() && self.view.state.mark().is_above_floor {
            let held = std::mem::take(&mut self.gate.questions).into_iter();
            self.handle(Query(held.map(|(_, question)| (Index(0), question)).collect()), ctx);
        }
        if !self.gate.watches.is_empty() && self.admits_watches() {
            for (_, message) in std::mem::take(&mut self.gate.watches) {
                self.handle(message, ctx);
            }
        }
    }

    /// Refuses the requests that have waited too long, again and again until the floor is reached.
    /// Streams go on waiting, because etcd's clients take a refused watch as final.
    pub(super) fn refuse_overdue(&mut self, ctx: &mut Context<Self>) {
        self.gate.is_checking = !self.admits_watches();
        if !self.gate.is_checking {
            return self.release_held(ctx);
        }
        let now = self.view.clock.now();
        let failure =
            require_directory(&self.view).err().unwrap_or_else(|| below_floor(self.view.node()));
        let overdue = self.gate.questions.partition_point(|(deadline, _)| *deadline <= now);
        for (_, question) in self.gate.questions.drain(..overdue) {
            question.refuse(failure.clone());
        }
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
