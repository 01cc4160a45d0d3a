//! Hands forwarded requests to this node's own actors, whether they come from its own forwarder or
//! from another node.

use std::sync::Arc;

use actix::Addr;
use bytes::Bytes;
use quorate_core::wire::forward::Request;
use quorate_protocol::types::{Index, Position};

use crate::applied_state::SharedState;
use crate::log_store_actor::LogStoreActor;
use crate::messages::reply::{Connection, Reply};
use crate::messages::{
    Command, Committed, Proposal, Propose, Query, Question, RecallMissed, Renew,
};
use crate::node_status::NodeStatus;
use crate::raft_actor::RaftActor;
use crate::state_machine_actor::reads::{Reader, answer_from_summary};
use crate::state_machine_actor::{Announcer, StateMachineActor};

/// The actors that execute requests on this node.
#[derive(Clone)]
pub(crate) struct Local {
    pub(crate) raft: Addr<RaftActor>,
    pub(crate) log_store: Addr<LogStoreActor>,
    pub(crate) state_machine: Addr<StateMachineActor>,
    pub(crate) announcer: Announcer,
    pub(crate) reader: Reader,
    pub(crate) node_status: Arc<NodeStatus>,
    pub(crate) state: Arc<SharedState>,
}

impl Local {
    /// Starts requests that need the leader. They are refused if this node is not the leader.
    pub(crate) fn execute(&self, requests: impl Iterator<Item = (Request, Reply)>) {
        let mut proposals = Vec::with_capacity(requests.size_hint().0);
        let mut renewals = Vec::new();
        for (request, reply) in requests {
            match request {
                Request::Ordered { place, command, .. } => {
                    proposals.push(Proposal { command, reply, place });
                }
                Request::Propose(command) => {
                    proposals.push(Proposal { command, reply, place: None });
                }
                Request::Forget(_) => reply.succeed(),
                Request::Renew(lease) => renewals.push(Question::renewal(lease, reply)),
                Request::Status if self.node_status.leads() => {
                    self.query([Question::Status { reply }]);
                }
                Request::Status => reply.fail(self.node_status.not_leader()),
                Request::Admin(admin) => self.raft.do_send(Command { what: admin.into(), reply }),
            }
        }
        if !proposals.is_empty() {
            self.raft.do_send(Propose(proposals));
        }
        if !renewals.is_empty() {
            self.raft.do_send(Renew(renewals));
        }
    }

    /// Asks the state machine, which answers from what it has applied.
    pub(crate) fn query(&self, questions: impl IntoIterator<Item = Question>) {
        let questions = questions.into_iter().map(|question| (Index(0), question));
        self.state_machine.do_send(Query(questions.collect()));
    }

    /// Answers tagged commands whose entries this node has missed. The state machine has sent the
    /// results of all applied entries by then, so one that was only on its way still comes first.
    pub(crate) fn recall_missed(&self, to: &Arc<Connection>, missed: Vec<(u64, Bytes)>) {
        if !missed.is_empty() {
            let missed = missed.into_iter().map(|(tag, it)| (it, Reply::session(to, tag)));
            self.state_machine.do_send(RecallMissed(missed.collect()));
        }
    }

    /// Applies the log up to a committed position, and then answers with the applied index.
    pub(crate) fn apply_up_to(&self, position: Position, reply: Reply) {
        let question = Question::Applied { asked: None, reply };
        let unanswered =
            answer_from_summary(&self.node_status.shared, vec![(position.index, question)]);
        if !unanswered.is_empty() {
            self.raft.do_send(Committed { position, questions: unanswered });
        }
    }
}
