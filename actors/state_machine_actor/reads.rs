//! Answers questions from the applied state, on whichever thread has them.

use std::sync::Arc;

use quorate_core::replica::{AppliedSummary, Shared};
use quorate_protocol::types::{Index, Moment};
use quorate_protocol::wire::client::{Consistency, ErrorCode, Failure, Success};
use quorate_state::kv::{Found, Lost, ReadOp, StateMachine};

use crate::applied_state::SharedState;
use crate::messages::reply::{Answers, Outcome, Reply};
use crate::messages::{HelloAnswer, Question};
use crate::node_status::StatusReporter;
use crate::runtime::{tasks, value_reads};

/// Answers reads and `status`. StateMachineActor and each DispatchActor have one.
#[derive(Clone)]
pub(crate) struct Reader {
    shared: Arc<Shared>,
    state: Arc<SharedState>,
    reporter: StatusReporter,
}

impl Reader {
    pub(crate) fn new(
        shared: &Arc<Shared>,
        state: &Arc<SharedState>,
        reporter: StatusReporter,
    ) -> Self {
        Self { shared: Arc::clone(shared), state: Arc::clone(state), reporter }
    }

    /// Answers a question. `state` must be new enough for it. Nobody else waits for values that are in
    /// files: the caller loads those of earlier revisions, and a task loads the rare current ones.
    pub(crate) fn answer(&self, state: &StateMachine, question: Question, answers: &mut Answers) {
        let index = state.applied();
        match question {
            Question::Applied { asked, reply } => {
                answers.add(reply, caught_up(&self.shared, asked, index));
            }
            Question::Read { op, reply } => match self.find(state, &op) {
                Ok(mut found) if !found.values.is_empty() => {
                    let reply = reply.pass_values(&mut found);
                    if found.values.is_empty() {
                        return answers.add(reply, Outcome::at(index, Ok(found.result)));
                    }
                    tasks::spawn(answer_from_disk(
                        Arc::clone(&self.state),
                        op,
                        found,
                        index,
                        reply,
                    ));
                }
                found => {
                    answers.add(reply, Outcome::at(index, found.map(|it| it.result)));
                }
            },
            Question::NextId { session, reply } => {
                reply.send(state.next_id(session).map(HelloAnswer::NextId));
            }
            Question::Status { reply } => answers.add(reply, self.status(index)),
        }
    }

    /// Answers questions about single keys. Without any, it takes no lock.
    pub(crate) fn answer_keys(&self, questions: Vec<Question>, answers: &mut Answers) {
        if !questions.is_empty() {
            let state = self.state.read();
            state.fetch(questions.iter().filter_map(Question::key));
            for question in questions {
                self.answer(&state, question, answers);
            }
        }
    }

    /// Takes out and answers the questions of probes and of `status`. They must not wait for the
    /// state's lock, which a stuck thread may hold. The state must be new enough for them.
    pub(crate) fn answer_probes(&self, questions: &mut Vec<Question>, answers: &mut Answers) {
        let is_probe =
            |it: &mut _| matches!(it, Question::Applied { .. } | Question::Status { .. });
        for question in questions.extract_if(.., is_probe) {
            let index = self.shared.applied_summary().summary.applied;
            match question {
                Question::Applied { asked, reply } => {
                    answers.add(reply, caught_up(&self.shared, asked, index));
                }
                Question::Status { reply } => answers.add(reply, self.status(index)),
                Question::Read { .. } | Question::NextId { .. } => {
                    unreachable!("it is not a probe")
                }
            }
        }
    }

    fn status(&self, applied: Index) -> Outcome {
        Outcome::at(applied, Ok(Success::Status(Box::new(self.reporter.status()))))
    }

    fn find(&self, state: &StateMachine, op: &ReadOp) -> Result<Found, Failure> {
        if op.consistency() == Consistency::Stale && op.min_revision() > state.revision() {
            return Err(self.too_old(state.revision(), op.min_revision()));
        }
        let found = state.find(op);
        if let Err(failure) = &found {
            self.state.note_failure(failure);
        }
        found
    }

    fn too_old(&self, here: u64, wanted: u64) -> Failure {
        let node = self.shared.node();
        if self.shared.leads() {
            let text = format!("min_revision is {wanted}, but the store is only at {here}");
            return Failure::new(ErrorCode::BadRequest, text);
        }
        let message = format!(
            "node {node} is at revision {here}, and has not reached {wanted} yet: ask the leader"
        );
        Failure {
            code: ErrorCode::NotLeader,
            message,
            leader: self.shared.leader(),
            revision: None,
        }
    }
}

/// The answer to [`Question::Applied`].
fn caught_up(shared: &Shared, asked: Option<Moment>, applied: Index) -> Outcome {
    if let Some(asked) = asked {
        shared.note_confirmed(asked);
    }
    Outcome::at(applied, Ok(Success::Empty))
}

/// Answers the questions that only wait for their index, if that index is applied. Reads then do
/// not wait for the state machine's current work. Returns the other questions.
pub(crate) fn answer_from_summary(
    shared: &Shared,
    all: Vec<(Index, Question)>,
) -> Vec<(Index, Question)> {
    let AppliedSummary { summary, answerable, .. } = shared.applied_summary();
    let mut answers = Answers::default();
    let others = all.into_iter().filter_map(|(index, question)| match question {
        Question::Applied { asked, reply } if (Index(1)..=answerable).contains(&index) => {
            answers.add(reply, caught_up(shared, asked, summary.applied));
            None
        }
        question => Some((index, question)),
    });
    let others = others.collect();
    answers.send();
    others
}

async fn answer_from_disk(
    shared_state: Arc<SharedState>,
    op: ReadOp,
    found: Found,
    index: Index,
    reply: Reply,
) {
    let _loan = value_reads::load(found.on_disk()).await;
    let result = found.whole().map_err(|Lost| shared_state.read().unreadable(op.revision()));
    if let Err(failure) = &result {
        shared_state.note_failure(failure);
    }
    reply.send(Outcome::at(index, result));
}
