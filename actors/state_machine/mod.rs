//! StateMachineActor: applies what is committed and answers whoever waits, itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::kv::{ReadOp, StateMachine, Timed};
use quorate_core::types::{Entry, Index, Payload};
use quorate_core::wire::client::{Consistency, ErrorCode, Failure, OpResult, Success};

use crate::checkpoint::CheckpointActor;
use crate::messages::reply::{Answers, Outcome, Reply};
use crate::messages::{
    Applied, Apply, Capture, Discard, Held, Installed, Purpose, Query, Question, Replace, Save,
    Taken,
};
use crate::shared::fatal::{exit, fatal};
use crate::shared::metrics::Metrics;
use crate::shared::settings::Queues;
use crate::shared::trace::trace;
use crate::shared::view::{View, member_rows};
use crate::state_machine::watchers::Watchers;

mod watchers;

/// How long reads of ranges are answered at a time; then others have their turn.
const AT_ONCE: Duration = Duration::from_millis(5);
const PAUSE: Duration = Duration::from_millis(1);

/// The actor of the state.
pub struct StateMachineActor {
    pub(crate) state: StateMachine,
    above: Above,
    checkpoint: Addr<CheckpointActor>,
    pub(crate) view: Arc<View>,
    pub(crate) metrics: Metrics,
    /// Reads whose index is not applied yet.
    waiting: BTreeMap<Index, Vec<Question>>,
    pub(crate) watchers: Watchers,
}

/// Whom a StateMachineActor tells.
pub struct Above {
    /// Who hears that something is applied.
    pub applied: Recipient<Applied>,
    /// Who hears that a snapshot is the state now.
    pub installed: Vec<Recipient<Installed>>,
    /// Who gets a state that was captured for a snapshot.
    pub taken: Recipient<Taken>,
}

impl StateMachineActor {
    /// An actor around a recovered state, whose checkpoints that one saves.
    pub fn new(
        mut state: StateMachine,
        above: Above,
        checkpoint: Addr<CheckpointActor>,
        view: Arc<View>,
        metrics: Metrics,
        queues: &Queues,
    ) -> Self {
        let watchers = Watchers::of(&mut state, queues.watches, queues.history_bytes);
        let waiting = BTreeMap::new();
        let actor = Self { state, above, checkpoint, view, metrics, waiting, watchers };
        actor.show();
        actor
    }

    /// What depends on the cluster's clock.
    fn timed(&self) -> Timed {
        let summary = self.state.summary();
        let count = usize::try_from(summary.sessions + summary.leases).unwrap_or(usize::MAX);
        Timed { count, next_end: self.state.next_end(), has_renewals: false }
    }

    /// What others look at without asking.
    fn show(&self) {
        self.view.access.show(self.state.access(), self.state.position());
        self.view.store.store(self.state.store(), Ordering::Relaxed);
        let history = self.state.history().shared_bound().unwrap_or(u64::MAX);
        self.view.history_bytes.store(history, Ordering::Relaxed);
    }

    fn answer(&self, question: Question, answers: &mut Answers) {
        let index = self.state.applied();
        match question {
            Question::Read { op, asked, reply } => {
                asked.inspect(|asked| self.view.age.complete_as_of(*asked));
                answers.add(reply, Outcome { index, result: self.read(&op) });
            }
            Question::List { prefix, after, page, revision, reply } => {
                drop(reply.send(self.state.list_at(&prefix, after.as_deref(), page, revision)));
            }
            Question::State { reply } => drop(reply.send(Ok(self.state.point_in_time()))),
            Question::NextId { session, reply } => {
                let next_id = self.state.next_id(session);
                let index = Index(next_id.as_ref().map_or(0, |id| *id));
                let result = next_id.map(|_| Success::Empty);
                answers.add(reply, Outcome { index, result });
            }
            Question::Held { reply } => {
                drop(reply.send(Held::of(&self.state, |most| self.watchers.listed(most))));
            }
            Question::Status { reply } => {
                let status = self.view.status(&self.state.summary());
                let result = Ok(Success::Status(Box::new(status)));
                answers.add(reply, Outcome { index, result });
            }
        }
    }

    fn read(&self, op: &ReadOp) -> OpResult {
        let behind = op.min_revision() > self.state.revision();
        if op.consistency() == Consistency::Stale && behind {
            return Err(self.too_old(op.min_revision()));
        }
        self.state.read(op)
    }

    fn too_old(&self, wanted: u64) -> Failure {
        let here = self.state.revision();
        let node = self.view.node();
        if self.view.leads() {
            let text = format!("min_revision is {wanted}, and the store is only at {here}");
            return Failure::new(ErrorCode::BadRequest, text);
        }
        let message = format!("node {node} is at revision {here}, before {wanted}: ask the leader");
        Failure { code: ErrorCode::NotLeader, message, leader: self.view.leader(), revision: None }
    }

    /// Answers questions, or keeps them until their index is applied. Gives back those for which the time
    /// did not suffice; the clock is looked at behind what may take long, which the read of one key does not.
    fn answer_for_a_while(&mut self, questions: Vec<(Index, Question)>) -> Vec<(Index, Question)> {
        let started = self.view.clock.now();
        let mut answers = Answers::default();
        let mut questions = questions.into_iter();
        for (index, question) in questions.by_ref() {
            let may_be_long = question.key().is_none();
            if index <= self.state.applied() {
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

    /// Applies entries, and answers whoever waits for one of them.
    fn apply(&mut self, entries: &[Entry], waiting: Vec<(Index, Reply)>, answers: &mut Answers) {
        let mut waiting = waiting.into_iter().peekable();
        self.state.apply_all(entries, |entry, result| {
            trace("applied", entry);
            self.metrics.applied_entries.inc();
            if let Some((index, reply)) = waiting.next_if(|(index, _)| *index <= entry.index) {
                assert!(index == entry.index, "a waiter of index {index} was left behind");
                let result = result.unwrap_or_else(|| without_command(&entry.payload));
                answers.add(reply, Outcome { index, result });
            }
        });
    }

    /// The state is newer: all who wait for that are told, behind these answers.
    fn tell(&mut self, mut answers: Answers) {
        self.show();
        let later = self.waiting.split_off(&self.state.applied().next());
        for question in std::mem::replace(&mut self.waiting, later).into_values().flatten() {
            self.answer(question, &mut answers);
        }
        answers.send();
        self.watchers.publish(&mut self.state);
    }
}

/// What whoever waits for an entry without a command is told.
fn without_command(payload: &Payload) -> OpResult {
    match payload {
        // Who waits for it changed the members.
        Payload::Membership(membership) => Ok(Success::Members(member_rows(membership))),
        Payload::Noop | Payload::Command(_) => {
            Err(Failure::new(ErrorCode::Internal, "the entry bears no command"))
        }
    }
}

impl Actor for StateMachineActor {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Self::Context) {
        if !self.view.stopping.load(Ordering::SeqCst) {
            fatal(exit::INTERNAL, "StateMachineActor ended, so this node stops");
        }
    }
}

impl Handler<Apply> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Apply { entries, waiting }: Apply, _: &mut Self::Context) {
        let mut answers = Answers::default();
        let clock = self.state.summary().clock_ms;
        self.apply(&entries, waiting, &mut answers);
        let timed = self.timed();
        let clock = self.state.summary().clock_ms != clock;
        self.above.applied.do_send(Applied { index: self.state.applied(), timed, clock });
        self.tell(answers);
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

/// A snapshot that is durable becomes the state. Whoever waits for an index that it holds is
/// answered from it.
impl Handler<Replace> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Replace { mut state, rest }: Replace, _: &mut Self::Context) {
        let old = self.state.applied();
        let position = state.position();
        assert!(position.index > old, "a snapshot at {position} would move {old} back");
        self.watchers.replaced(&mut state);
        // Not here: the node would stand still meanwhile.
        self.checkpoint.do_send(Discard(std::mem::replace(&mut self.state, state)));
        let installed = Installed { position, timed: self.timed(), rest };
        self.above.installed.iter().for_each(|to| to.do_send(installed.clone()));
        self.tell(Answers::default());
    }
}

impl Handler<Query> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Query(questions): Query, ctx: &mut Self::Context) {
        self.state.fetch(questions.iter().filter_map(|(_, question)| question.key()));
        let rest = self.answer_for_a_while(questions);
        if !rest.is_empty() {
            // Not at once: others are to have their turn.
            ctx.notify_later(Query(rest), PAUSE);
        }
    }
}
