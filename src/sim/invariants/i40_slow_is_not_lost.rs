//! I40: while links have little bandwidth and nothing else is wrong, a leader keeps its quorum and
//! its followers, and sends each entry to each follower only once.

use std::collections::BTreeMap;

use quorate_protocol::types::{Index, NodeId, Term};
use quorate_raft::{AppendOutcome, Message};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// A slow link is not mistaken for a broken one.
#[derive(Debug, Default)]
pub(super) struct SlowIsNotLost {
    until: u64,
    /// The last entry sent to each follower that has accepted an append in a term.
    sent: BTreeMap<(NodeId, Term), Index>,
    /// The newest term whose leader has committed an entry.
    settled: Term,
}

impl SlowIsNotLost {
    fn sent(&mut self, from: NodeId, to: NodeId, message: &Message) -> Result<(), String> {
        match message {
            Message::AppendEntriesReply { term, outcome: AppendOutcome::Accepted(_), .. } => {
                self.sent.entry((from, *term)).or_default();
            }
            Message::AppendEntries { term, prev, entries, .. } => {
                let Some(sent) = self.sent.get_mut(&(to, *term)) else { return Ok(()) };
                if prev.index < *sent {
                    return Err(format!("node {from} resends to node {to} what follows {prev}"));
                }
                *sent = entries.last().map_or(prev.index, |entry| entry.index);
            }
            Message::PreVote { term, .. } if *term == self.settled.next() => {
                return Err(format!("node {from} gives up on the leader of term {}", self.settled));
            }
            _ => {}
        }
        Ok(())
    }
}

impl Invariant for SlowIsNotLost {
    fn id(&self) -> &'static str {
        "I40"
    }

    fn claim(&self) -> &'static str {
        "low bandwidth alone causes no election, and no entry is sent twice because of it"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match *fact {
            Fact::OnlyNarrow { until } => self.until = until,
            _ if known.now >= self.until => {}
            Fact::Drained { status, .. } if status.settled => self.settled = status.term,
            Fact::Sent { from, to, message } => return self.sent(from, to, message),
            _ => {}
        }
        Ok(())
    }
}
