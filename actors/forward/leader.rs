//! Hands forwarded requests to this node's RaftActor, which refuses them unless it leads.

use std::sync::Arc;

use actix::Recipient;
use bytes::Bytes;
use quorate_core::forward::{adds_data, out_of_space};
use quorate_core::kv::{Command, ReadOp};
use quorate_core::types::Index;
use quorate_core::wire::client::{ErrorCode, Failure};
use quorate_core::wire::forward::Request;

use crate::client_session::Shared;
use crate::messages::reply::{Connection, Reply};
use crate::messages::{self, Answered, Proposal, Propose, Query, Question, Renew};
use crate::shared::levels::draw;
use crate::shared::refusals::not_leader;

/// A return address whose number is above those of the clients' connections.
pub(super) fn return_address(answers: Recipient<Answered>) -> Arc<Connection> {
    Arc::new(Connection { number: draw(), window: super::WINDOW, answers })
}

/// Starts the requests. Each is answered to `from` under its tag.
pub(super) fn execute(shared: &Shared, from: &Arc<Connection>, requests: Vec<(u64, Request)>) {
    let low_space = shared.view.write_refusal();
    let mut proposals = Vec::with_capacity(requests.len());
    let mut renewals = Vec::new();
    for (tag, request) in requests {
        let reply = Reply::session(from, tag);
        match request {
            Request::Propose(command) => match check(&command, low_space.as_ref()) {
                Ok(()) => proposals.push(Proposal { command, reply, place: None }),
                Err(failure) => reply.fail(failure),
            },
            Request::Renew(lease) => {
                let op = ReadOp::Lease(lease, false);
                renewals.push((lease, Question::Read { op, asked: None, reply }));
            }
            Request::Status if shared.view.leads() => {
                shared.state_machine.do_send(Query(vec![(Index(0), Question::Status { reply })]));
            }
            Request::Status => reply.fail(not_leader(&shared.view)),
            Request::Admin(admin) => {
                shared.raft.do_send(messages::Command { what: admin.into(), reply });
            }
        }
    }
    if !proposals.is_empty() {
        shared.raft.do_send(Propose(proposals));
    }
    if !renewals.is_empty() {
        shared.raft.do_send(Renew(renewals));
    }
}

/// Decides whether a command may be proposed. It may come from a newer version, and a committed
/// entry that cannot be decoded would stop this node.
fn check(encoded: &Bytes, low_space: Option<&Failure>) -> Result<(), Failure> {
    let unsupported = |why: &dyn std::fmt::Display| {
        Failure::new(ErrorCode::Unsupported, format!("the leader cannot execute that: {why}"))
    };
    let command = Command::decode(encoded).map_err(|error| unsupported(&error))?;
    let command = if let Command::By { command, .. } = command { *command } else { command };
    match (command, low_space) {
        (Command::Write { op, .. }, Some(low)) if adds_data(&op) => Err(out_of_space(&low.message)),
        (Command::Write { .. } | Command::OpenSession { .. } | Command::CloseSession { .. }, _) => {
            Ok(())
        }
        _ => Err(unsupported(&"this kind of command is not forwarded")),
    }
}
