//! Keeps the node's answers above its [floor](quorate_core::floor). Every answer from the local
//! state passes through StateMachineActor, so this one gate serves all protocols.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::floor::{Floor, FloorStore, SYNC_INTERVAL, below_floor};
use quorate_core::types::{Index, Moment, Position};
use quorate_core::watch::Notice;

use super::StateMachineActor;
use crate::log_store::fail;
use crate::messages::{Attention, Noticed, Query, Question, Watching};
use crate::runtime::tasks;

/// How long a request waits for the floor before its client is sent elsewhere.
const PATIENCE: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Records each new state, and holds requests back until the state has reached the floor.
pub struct Gate {
    floor: Floor,
    store: Arc<dyn FloorStore>,
    is_open: bool,
    /// The waiting requests, each with its deadline.
    questions: VecDeque<(Moment, Question)>,
    watches: Vec<(Moment, Watching)>,
}

impl Gate {
    /// Creates a closed gate, and starts the thread that syncs its record.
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
        Self { floor, store, is_open: false, questions: VecDeque::new(), watches: Vec::new() }
    }

    /// Call it before anything is answered from a new state.
    pub(super) fn advance(&mut self, applied: Position) {
        self.is_open = self.floor.is_reached_by(applied);
        if self.is_open {
            self.store.record(applied).unwrap_or_else(|error| fail(&error));
        }
    }
}

impl StateMachineActor {
    /// Keeps the questions that must wait for the floor, and returns the others.
    pub(super) fn pass_questions(&mut self, all: Vec<(Index, Question)>) -> Vec<(Index, Question)> {
        if self.gate.is_open {
            return all;
        }
        // The status is how a node reports that its state is lost.
        let is_lost = self.view.lock().lacks_state;
        // A question with an index waits for a commit that is newer than the floor.
        let (held, passed): (Vec<_>, _) =
            all.into_iter().partition(|(index, question)| match question {
                Question::Figures { .. } => false,
                Question::Status { .. } if is_lost => false,
                _ => *index == Index(0),
            });
        let deadline = self.view.clock.now() + PATIENCE;
        self.gate.questions.extend(held.into_iter().map(|(_, question)| (deadline, question)));
        passed
    }

    /// A new member is about to get all earlier writes, which a watch would take for new ones. A
    /// restored store is about to skip revisions, which it would take for a gap.
    fn admits_watches(&self) -> bool {
        self.gate.is_open && self.state.answerable() > Index(0)
    }

    /// Keeps a message about watches if it must wait.
    pub(super) fn pass_watching(&mut self, message: Watching) -> Option<Watching> {
        if self.admits_watches() {
            return Some(message);
        }
        if matches!(message.what, Attention::Ended(_)) {
            self.gate.watches.retain(|(_, held)| held.connection != message.connection);
        } else {
            self.gate.watches.push((self.view.clock.now() + PATIENCE, message));
        }
        None
    }

    /// Handles the waiting requests once the floor is reached.
    pub(super) fn release_held(&mut self, ctx: &mut Context<Self>) {
        if self.gate.is_open && !self.gate.questions.is_empty() {
            let held = std::mem::take(&mut self.gate.questions).into_iter();
            self.handle(Query(held.map(|(_, question)| (Index(0), question)).collect()), ctx);
        }
        if self.admits_watches() {
            for (_, message) in std::mem::take(&mut self.gate.watches) {
                self.handle(message, ctx);
            }
        }
    }

    /// Refuses the requests that have waited too long, again and again until the floor is reached.
    /// Streams go on waiting, because etcd's clients take a refused watch as final.
    pub(super) fn refuse_overdue(&mut self, ctx: &mut Context<Self>) {
        if self.admits_watches() {
            return;
        }
        let now = self.view.clock.now();
        let failure = below_floor(self.view.node());
        let overdue = self.gate.questions.partition_point(|(deadline, _)| *deadline <= now);
        for (_, question) in self.gate.questions.drain(..overdue) {
            question.refuse(failure.clone());
        }
        self.gate.watches.retain(|(deadline, message)| match &message.what {
            Attention::Asked { id, to, .. } if *deadline <= now => {
                to.do_send(Noticed(vec![(*id, Notice::Answer(Err(failure.clone())))]));
                false
            }
            _ => true,
        });
        ctx.run_later(CHECK_INTERVAL, Self::refuse_overdue);
    }
}
