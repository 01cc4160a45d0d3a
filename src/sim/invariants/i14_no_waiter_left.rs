//! I14: a node answers each request exactly once and with that request's own result, even if its
//! entry is overwritten.
//!
//! A request ends when its own entry is applied, its read is approved, it is refused, or the
//! process stops. A request refused as "never appended" must not be in any log. No request may be
//! pending at the end of the run.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::types::{Entry, NodeId, Payload, Ticket};
use quorate_raft::Refusal;
use xxhash_rust::xxh3::xxh3_64;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// The kind of a pending request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Waiting {
    /// A command's bytes, hashed.
    Command(u64),
    /// A read or a leadership transfer.
    NoEntry,
    /// A membership change.
    Change,
}

/// Each request is answered once, with its own result.
#[derive(Default)]
pub(super) struct NoWaiterLeft {
    open: BTreeMap<(NodeId, Ticket), Waiting>,
    /// For each command's hash, how many requests for it were not definitely refused.
    wanted: BTreeMap<u64, i64>,
    calls: BTreeSet<u64>,
}

impl NoWaiterLeft {
    fn end(&mut self, node: NodeId, ticket: Ticket) -> Result<Waiting, String> {
        self.open.remove(&(node, ticket)).ok_or_else(|| {
            let Ticket(number) = ticket;
            format!("node {node} answers ticket {number}, for which nobody waits any more")
        })
    }

    fn applied(&mut self, node: NodeId, entry: &Entry, ticket: Ticket) -> Result<(), String> {
        let waiting = self.end(node, ticket)?;
        let own = match &entry.payload {
            Payload::Command(bytes) => waiting == Waiting::Command(xxh3_64(bytes)),
            Payload::Membership(_) => waiting == Waiting::Change,
            Payload::Noop => false,
        };
        if !own {
            return Err(format!(
                "node {node} answers a request with the unrelated entry {}",
                entry.index
            ));
        }
        Ok(())
    }

    fn refused(&mut self, node: NodeId, ticket: Ticket, why: Refusal) -> Result<(), String> {
        let waiting = self.end(node, ticket)?;
        match (waiting, why) {
            (Waiting::NoEntry, Refusal::Unknown) => {
                Err(format!("node {node} reports an unknown outcome for a read"))
            }
            (
                Waiting::Command(command),
                Refusal::NotLeader(_)
                | Refusal::NoLeader
                | Refusal::Overloaded
                | Refusal::Transferring(_),
            ) => {
                *self.wanted.entry(command).or_default() -= 1;
                Ok(())
            }
            (
                Waiting::Command(_),
                Refusal::Unknown | Refusal::Change(_) | Refusal::NoTarget | Refusal::TransferFailed,
            )
            | (Waiting::NoEntry | Waiting::Change, _) => Ok(()),
        }
    }

    /// Checks that an appended entry belongs to a request that was not refused.
    fn staged(&self, node: NodeId, entry: &Entry) -> Result<(), String> {
        let Payload::Command(bytes) = &entry.payload else { return Ok(()) };
        if self.wanted.get(&xxh3_64(bytes)).is_some_and(|wanted| *wanted > 0) {
            return Ok(());
        }
        Err(format!(
            "node {node} has a command at {} that was refused as never appended",
            entry.index
        ))
    }
}

impl Invariant for NoWaiterLeft {
    fn id(&self) -> &'static str {
        "I14"
    }

    fn claim(&self) -> &'static str {
        "a node answers each request exactly once, and a request that it definitely refused is in \
         no log"
    }

    fn check(&mut self, _: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Asked { node, ticket, command, .. } => {
                let waiting = command.map_or(Waiting::NoEntry, |bytes| {
                    let command = xxh3_64(bytes);
                    *self.wanted.entry(command).or_default() += 1;
                    Waiting::Command(command)
                });
                self.open.insert((*node, *ticket), waiting);
            }
            Fact::Ordered { node, ticket, changes } => {
                let waiting = if *changes { Waiting::Change } else { Waiting::NoEntry };
                self.open.insert((*node, *ticket), waiting);
            }
            Fact::Released { node, ticket, .. }
            | Fact::Done { node, ticket }
            | Fact::Recalled { node, ticket } => {
                self.end(*node, *ticket)?;
            }
            Fact::Refused { node, ticket, why } => self.refused(*node, *ticket, *why)?,
            Fact::Applied { node, entry, waiter: Some(ticket), .. } => {
                self.applied(*node, entry, *ticket)?;
            }
            Fact::Staged { node, persist } => {
                for entry in &persist.entries {
                    self.staged(*node, entry)?;
                }
            }
            Fact::Stopped { node, .. } => self.open.retain(|(of, _), _| of != node),
            Fact::Invoked { call, .. } => drop(self.calls.insert(*call)),
            Fact::Completed { call, .. } => drop(self.calls.remove(call)),
            _ => {}
        }
        Ok(())
    }

    fn at_end(&mut self, known: &GlobalState, whole: &[NodeId]) -> Result<(), String> {
        let applied = |node: &NodeId| known.nodes.get(node).is_some_and(|image| image.up);
        let left = self.open.keys().find(|(node, _)| whole.contains(node) && applied(node));
        if let Some((node, Ticket(ticket))) = left {
            return Err(format!("ticket {ticket} on node {node} waits for ever"));
        }
        match self.calls.first() {
            Some(call) => Err(format!("call {call} of a client waits for ever")),
            None => Ok(()),
        }
    }
}
