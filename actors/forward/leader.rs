//! Hands forwarded requests to this node's RaftActor, which refuses them unless it leads.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix::Recipient;
use bytes::Bytes;
use quorate_core::forward::{adds_data, out_of_space};
use quorate_core::kv::{Command, ReadOp};
use quorate_core::types::Index;
use quorate_core::wire::client::{ErrorCode, Failure};
use quorate_core::wire::forward::Request;

use crate::gateway::Shared;
use crate::messages::reply::{Connection, Reply};
use crate::messages::{self, Answered, Proposal, Propose, Query, Question, Renew};
use crate::view::levels::draw;
use crate::view::refusals::not_leader;

/// A return address whose number is above those of the clients' connections.
pub(crate) fn return_address(answers: Recipient<Answered>) -> Arc<Connection> {
    Arc::new(Connection { number: draw(), window: super::WINDOW, answers })
}

/// A return address for each connection that another node relays, by its number there. RaftActor
/// keeps writes in order per return address.
pub(crate) type RelayedConnections = BTreeMap<u64, Arc<Connection>>;

/// Starts this node's own requests.
pub(crate) fn execute(shared: &Shared, from: &Arc<Connection>, requests: Vec<(u64, Request)>) {
    execute_for(shared, from, &mut RelayedConnections::new(), requests);
}

/// Starts the requests. Each is answered to `from` under its tag.
pub(crate) fn execute_for(
    shared: &Shared,
    from: &Arc<Connection>,
    relayed: &mut RelayedConnections,
    requests: Vec<(u64, Request)>,
) {
    let new_address = || {
        let window = shared.limits.window.max(from.window);
        Arc::new(Connection { number: draw(), window, answers: from.answers.clone() })
    };
    let low_space = shared.view.write_refusal();
    let mut proposals = Vec::with_capacity(requests.len());
    let mut renewals = Vec::new();
    for (tag, request) in requests {
        let to = match &request {
            Request::Relay { connection, .. } => {
                relayed.entry(*connection).or_insert_with(new_address)
            }
            _ => from,
        };
        let reply = Reply::session(to, tag);
        match request {
            // RaftActor checks the space, because a refusal must hold up the later writes.
            Request::Relay { place, command, .. } => match check(&command, None) {
                Ok(()) => proposals.push(Proposal { command, reply, place }),
                Err(failure) => reply.fail(failure),
            },
            Request::Forget(connection) => {
                relayed.remove(&connection);
                reply.succeed(Index(0));
            }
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
        (
            Command::Write { .. }
            | Command::OpenSession { .. }
            | Command::CloseSession { .. }
            | Command::KeepAlive { .. }
            | Command::Resolve { .. },
            _,
        ) => Ok(()),
        _ => Err(unsupported(&"this kind of command is not forwarded")),
    }
}
