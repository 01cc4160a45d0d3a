//! Answers questions from the applied state, on whichever thread has them.

use std::sync::Arc;

use quorate_core::replica::{AppliedSummary, Shared};
use quorate_protocol::types::Index;
use quorate_protocol::wire::client::{Consistency, ErrorCode, Failure, Success};
use quorate_state::kv::{Found, Lost, ReadOp, StateMachine};

use crate::messages::Question;
use crate::messages::reply::{Answers, Outcome, Reply};
use crate::runtime::{tasks, value_reads};
use crate::shared::applied_state::SharedState;
use crate::shared::node_status::NodeStatus;

/// Answers a question. `state` must be new enough for it. Nobody else waits for values that are in
/// files: the caller loads those of earlier revisions, and a task loads the rare current ones.
pub(crate) fn answer(
    node_status: &NodeStatus,
    shared_state: &Arc<SharedState>,
    state: &StateMachine,
    question: Question,
    answers: &mut Answers,
) {
    let index = state.applied();
    match question {
        Question::Read { op, asked, reply } => {
            asked.inspect(|asked| node_status.shared.note_confirmed(*asked));
            match find(node_status, shared_state, state, &op) {
                Ok(mut found) if !found.values.is_empty() => {
                    let reply = reply.pass_values(&mut found);
                    if found.values.is_empty() {
                        return answers.add(reply, Outcome { index, result: Ok(found.result) });
                    }
                    tasks::spawn(answer_from_disk(
                        Arc::clone(shared_state),
                        op,
                        found,
                        index,
                        reply,
                    ));
                }
                found => answers.add(reply, Outcome { index, result: found.map(|it| it.result) }),
            }
        }
        Question::NextId { session, reply } => {
            let next_id = state.next_id(session);
            let index = Index(next_id.as_ref().map_or(0, |id| *id));
            answers.add(reply, Outcome { index, result: next_id.map(|_| Success::Empty) });
        }
        Question::Status { reply } => {
            let result = Ok(Success::Status(Box::new(node_status.status())));
            answers.add(reply, Outcome { index, result });
        }
    }
}

/// Answers the confirmed reads that only wait for their index to be applied, if that index is
/// applied. These reads then do not wait for the state machine's current work. Returns the other
/// questions.
pub(crate) fn answer_from_mark(
    shared: &Shared,
    all: Vec<(Index, Question)>,
) -> Vec<(Index, Question)> {
    let AppliedSummary { summary, answerable, .. } = shared.applied_summary();
    let mut answers = Answers::default();
    let others = all.into_iter().filter_map(|(index, question)| match question {
        Question::Read { op, asked, reply }
            if (Index(1)..=answerable).contains(&index) && op == ReadOp::catch_up() =>
        {
            asked.inspect(|asked| shared.note_confirmed(*asked));
            let index = summary.applied;
            let found = Success::Get { revision: summary.revision, index: index.0, entry: None };
            answers.add(reply, Outcome { index, result: Ok(found) });
            None
        }
        question => Some((index, question)),
    });
    let others = others.collect();
    answers.send();
    others
}

fn find(
    node_status: &NodeStatus,
    shared_state: &SharedState,
    state: &StateMachine,
    op: &ReadOp,
) -> Result<Found, Failure> {
    if op.consistency() == Consistency::Stale && op.min_revision() > state.revision() {
        return Err(too_old(node_status, state.revision(), op.min_revision()));
    }
    state.find(op).inspect_err(|failure| shared_state.note_failure(failure))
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
    let result = result.inspect_err(|failure| shared_state.note_failure(failure));
    reply.send(Outcome { index, result });
}

/// Answers questions about single keys. Without any, it takes no lock.
pub(crate) fn answer_keys(
    node_status: &NodeStatus,
    shared_state: &Arc<SharedState>,
    questions: Vec<Question>,
    answers: &mut Answers,
) {
    if !questions.is_empty() {
        let state = shared_state.read();
        state.fetch(questions.iter().filter_map(Question::key));
        questions
            .into_iter()
            .for_each(|question| answer(node_status, shared_state, &state, question, answers));
    }
}

/// Takes out and answers the questions of probes and of `status`. They must not wait for the
/// state's lock, which a stuck thread may hold. The state must be new enough for them.
pub(crate) fn answer_probes(
    node_status: &NodeStatus,
    questions: &mut Vec<Question>,
    answers: &mut Answers,
) {
    let catch_up = ReadOp::catch_up();
    let is_probe = |it: &mut Question| match it {
        Question::Read { op, asked, .. } => *op == catch_up && asked.is_none(),
        Question::Status { .. } => true,
        Question::NextId { .. } => false,
    };
    for question in questions.extract_if(.., is_probe) {
        let summary = node_status.shared.applied_summary().summary;
        let index = summary.applied;
        let (reply, found) = match question {
            Question::Status { reply } => (reply, Success::Status(Box::new(node_status.status()))),
            Question::Read { reply, .. } | Question::NextId { reply, .. } => {
                (reply, Success::Get { revision: summary.revision, index: index.0, entry: None })
            }
        };
        answers.add(reply, Outcome { index, result: Ok(found) });
    }
}

fn too_old(node_status: &NodeStatus, here: u64, wanted: u64) -> Failure {
    let node = node_status.node();
    if node_status.leads() {
        let text = format!("min_revision is {wanted}, but the store is only at {here}");
        return Failure::new(ErrorCode::BadRequest, text);
    }
    let message = format!(
        "node {node} is at revision {here}, and has not reached {wanted} yet: ask the leader"
    );
    Failure { code: ErrorCode::NotLeader, message, leader: node_status.leader(), revision: None }
}
