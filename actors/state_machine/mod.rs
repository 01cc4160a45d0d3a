//! StateMachineActor applies committed entries, and answers the waiting requests directly.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::health::member_rows;
use quorate_core::kv::StateMachine;
use quorate_core::types::{Entry, Index, Payload};
use quorate_core::wire::client::{ErrorCode, Failure, OpResult, Success};

use crate::checkpoint::CheckpointActor;
use crate::messages::reply::{Answers, Outcome, Reply};
use crate::messages::{
    Applied, Apply, Capture, Discard, Holdings, Installed, Purpose, Query, Question, Replace, Save,
    Taken,
};
use crate::metrics::{HASH_STRIDE, Metrics};
use crate::runtime::fatal::{exit, fatal};
use crate::runtime::logging::trace;
use crate::settings::Queues;
use crate::view::View;

mod floor;
mod reads;
mod selections;
mod watchers;

pub(crate) use floor::Gate;
use selections::Selections;
use watchers::Watchers;

/// How long the actor works on range reads before it yields to other messages.
const AT_ONCE: Duration = Duration::from_millis(5);
const PAUSE: Duration = Duration::from_millis(1);

/// The actor that owns the key-value state.
pub struct StateMachineActor {
    pub(crate) state: StateMachine,
    gate: Gate,
    above: Above,
    checkpoint: Addr<CheckpointActor>,
    pub(crate) view: Arc<View>,
    pub(crate) metrics: Metrics,
    /// Reads whose index is not applied yet.
    waiting: BTreeMap<Index, Vec<Question>>,
    pub(crate) watchers: Watchers,
    selections: Selections,
}

/// The recipients of a StateMachineActor's events.
pub struct Above {
    /// Notified when entries are applied.
    pub applied: Recipient<Applied>,
    /// Notified when a snapshot has replaced the state.
    pub installed: Vec<Recipient<Installed>>,
    /// Receives a state that was captured for a snapshot.
    pub taken: Recipient<Taken>,
}

impl StateMachineActor {
    /// Creates the actor for a recovered state.
    pub fn new(
        mut state: StateMachine,
        mut gate: Gate,
        above: Above,
        checkpoint: Addr<CheckpointActor>,
        view: Arc<View>,
        metrics: Metrics,
        queues: &Queues,
    ) -> Self {
        let watchers = Watchers::of(&mut state, queues, metrics.clone());
        gate.advance(state.position());
        let actor = Self {
            state,
            gate,
            above,
            checkpoint,
            view,
            metrics,
            waiting: BTreeMap::new(),
            watchers,
            selections: Selections::default(),
        };
        actor.show();
        actor
    }

    /// Publishes the tokens, the store's number and the history size in the view.
    fn show(&self) {
        self.view.show_store(&self.state);
        self.view.access.show(self.state.access(), self.state.position());
        self.view.levels.note_used(self.state.used_level());
        let history = self.state.history().shared_bound().unwrap_or(u64::MAX);
        self.view.history_bytes.store(history, Ordering::Relaxed);
    }

    fn answer(&mut self, question: Question, answers: &mut Answers) {
        let index = self.state.applied();
        match question {
            Question::Read { op, asked, reply } => {
                asked.inspect(|asked| self.view.note_confirmed(*asked));
                self.read(op, reply, answers);
            }
            Question::State { reply } => drop(reply.send(Ok(self.state.point_in_time()))),
            Question::NextId { session, reply } => {
                let next_id = self.state.next_id(session);
                let index = Index(next_id.as_ref().map_or(0, |id| *id));
                let result = next_id.map(|_| Success::Empty);
                answers.add(reply, Outcome { index, result });
            }
            Question::Holdings { reply } => {
                drop(reply.send(Holdings::of(&self.state, |most| self.watchers.listed(most))));
            }
            Question::Status { reply } | Question::Figures { reply } => {
                let summary = self.state.summary();
                self.metrics.record_state(&summary, self.watchers.lag());
                let status = self.view.status(&summary);
                let result = Ok(Success::Status(Box::new(status)));
                answers.add(reply, Outcome { index, result });
            }
        }
    }

    /// Answers questions, or queues them until their index is applied. Returns those left when the
    /// time slice ends. The clock is not read after single-key reads, which are always fast.
    fn answer_for_a_while(&mut self, questions: Vec<(Index, Question)>) -> Vec<(Index, Question)> {
        let started = self.view.clock.now();
        let mut answers = Answers::default();
        let mut questions = questions.into_iter();
        for (index, question) in questions.by_ref() {
            let may_be_long = question.key().is_none();
            let index = index.max(self.index_for_min_revision(&question));
            if index <= self.state.answerable() {
                self.answer(question, &mut answers);
            } else {
                self.waiting.entry(index).or_default().push(question);
            }
            if may_be_long && self.view.clock.now().since(started) > AT_ONCE {
                break;
            }
        }
        answers.send();
        questions.collect()
    }

    /// Applies entries and collects the answers to their requests.
    fn apply(&mut self, entries: &[Entry], waiting: Vec<(Index, Reply)>, answers: &mut Answers) {
        let mut waiting = waiting.into_iter().peekable();
        let started = self.view.clock.now();
        let has_echoes = self.view.echoes.are_expected(started);
        let is_marked = |entry: &Entry| entry.index.0.is_multiple_of(HASH_STRIDE);
        for part in entries.split_inclusive(is_marked) {
            self.state.apply_all(part, |entry, result| {
                trace("applied", entry);
                if let Some((index, reply)) = waiting.next_if(|(index, _)| *index <= entry.index) {
                    assert!(index == entry.index, "a waiter of index {index} was left behind");
                    let result = result.unwrap_or_else(|| without_command(&entry.payload));
                    answers.add(reply, Outcome { index, result });
                } else if has_echoes && let Some(result) = result {
                    self.view.echoes.applied(entry, result, answers);
                }
            });
            if part.last().is_some_and(is_marked) {
                self.metrics.record_hash(self.state.applied(), self.state.hash());
            }
        }
        self.metrics.applied_entries.inc_by(entries.len() as u64);
        self.metrics.apply_seconds.observe(self.view.clock.now().since(started).as_secs_f64());
    }

    /// After the state has advanced, sends these answers, then the waiting reads and watch events.
    fn publish(&mut self, mut answers: Answers, ctx: &mut Context<Self>) {
        self.gate.advance(self.state.position());
        self.show();
        let later = self.waiting.split_off(&self.state.answerable().next());
        for question in std::mem::replace(&mut self.waiting, later).into_values().flatten() {
            self.answer(question, &mut answers);
        }
        answers.send();
        self.watchers.publish(&mut self.state);
        self.release_held(ctx);
        self.start_large_read(ctx);
    }
}

/// The result for a request that waits on an entry without a command.
fn without_command(payload: &Payload) -> OpResult {
    match payload {
        // The request was a membership change.
        Payload::Membership(membership) => Ok(Success::Members(member_rows(membership))),
        Payload::Noop | Payload::Command(_) => {
            Err(Failure::new(ErrorCode::Internal, "the entry has no command"))
        }
    }
}

impl Actor for StateMachineActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.refuse_overdue(ctx);
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        if !self.view.stopping.load(Ordering::SeqCst) {
            fatal(exit::INTERNAL, "StateMachineActor ended, so this node stops");
        }
    }
}

impl Handler<Apply> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Apply { entries, waiting }: Apply, ctx: &mut Self::Context) {
        let mut answers = Answers::default();
        let clock = self.state.summary().clock_ms;
        self.apply(&entries, waiting, &mut answers);
        let timed = self.state.timed();
        let clock = self.state.summary().clock_ms != clock;
        self.above.applied.do_send(Applied { position: self.state.position(), timed, clock });
        self.publish(answers, ctx);
    }
}

impl Handler<Capture> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Capture { purpose }: Capture, _: &mut Self::Context) {
        match purpose {
            Purpose::Checkpoint => {
                let changes = Some(self.state.take_changes());
                let state = self.state.point_in_time();
                self.checkpoint.do_send(Save { state, changes, install: false });
            }
            Purpose::Snapshot => self.above.taken.do_send(Taken(self.state.point_in_time())),
        }
    }
}

/// Replaces the state with a durable snapshot, and answers the waiting reads that it covers.
impl Handler<Replace> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Replace { mut state, rest }: Replace, ctx: &mut Self::Context) {
        let old = self.state.applied();
        let position = state.position();
        assert!(position.index > old, "a snapshot at {position} would move {old} back");
        self.watchers.replaced(&mut state);
        // Freeing the old state on this thread would block the node.
        self.checkpoint.do_send(Discard(std::mem::replace(&mut self.state, state)));
        let installed = Installed { position, timed: self.state.timed(), rest };
        self.above.installed.iter().for_each(|to| to.do_send(installed.clone()));
        self.publish(Answers::default(), ctx);
    }
}

impl Handler<Query> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Query(questions): Query, ctx: &mut Self::Context) {
        let questions = self.pass_questions(questions);
        self.state.fetch(questions.iter().filter_map(|(_, question)| question.key()));
        let rest = self.answer_for_a_while(questions);
        self.start_large_read(ctx);
        if !rest.is_empty() {
            // Pause, so that other messages are handled in between.
            ctx.notify_later(Query(rest), PAUSE);
        }
    }
}
