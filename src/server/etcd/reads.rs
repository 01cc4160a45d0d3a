//! Reads of this node's state. They check no rights: a client's reads go through `Call`.

use quorate_actors::forward;
use quorate_actors::messages::reply::Reply;
use quorate_actors::messages::{Query, Question};
use quorate_actors::view::age::Way;
use quorate_actors::view::refusals::leaving;
use quorate_core::kv::{ReadOp, StateMachine};
use quorate_core::types::Index;
use quorate_core::wire::client::{Consistency, ErrorCode, Failure, Get, OpResult, Status, Success};
use tokio::sync::oneshot;

use super::Api;

impl Api {
    pub(super) async fn read(&self, op: ReadOp) -> OpResult {
        let is_local = op.consistency() == Consistency::Stale
            && matches!(self.shared.view.way(None), Way::Here);
        if !is_local {
            return self.shared.execute(forward::Call::Read(op)).await.result;
        }
        self.query(|reply| Question::Read { op, asked: None, reply }).await
    }

    /// Waits until this node has applied all that the cluster has committed. Returns the revision.
    pub(super) async fn confirm(&self) -> Result<u64, Failure> {
        revision_of(&self.read(ReadOp::Get(Get::default())).await?)
    }

    pub(super) async fn revision(&self) -> Result<u64, Failure> {
        revision_of(&self.query(empty_read).await?)
    }

    pub(super) async fn status(&self) -> Result<Status, Failure> {
        match self.query(|reply| Question::Figures { reply }).await? {
            Success::Status(status) => Ok(*status),
            _ => Err(unexpected()),
        }
    }

    /// A copy of the whole state as it is on this node. Taking it is cheap.
    pub(super) async fn state(&self) -> Result<StateMachine, Failure> {
        let (reply, state) = oneshot::channel();
        self.shared.state_machine.do_send(Query(vec![(Index(0), Question::State { reply })]));
        state.await.map_err(|_| leaving())?
    }

    async fn query(&self, question: impl FnOnce(Reply) -> Question) -> OpResult {
        let (sender, outcome) = oneshot::channel();
        self.shared.state_machine.do_send(Query(vec![(Index(0), question(Reply::once(sender)))]));
        outcome.await.map_err(|_| leaving())?.result
    }
}

fn empty_read(reply: Reply) -> Question {
    Question::Read { op: ReadOp::Get(Get::default()), asked: None, reply }
}

fn revision_of(success: &Success) -> Result<u64, Failure> {
    success.place().map(|(revision, _)| revision).ok_or_else(unexpected)
}

/// The error for a result that does not fit its request.
pub(super) fn unexpected() -> Failure {
    Failure::new(ErrorCode::Internal, "the store returned a result of another kind")
}
