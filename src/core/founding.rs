//! The first start: when a node without data may begin a cluster from its list of members.
//!
//! Raft keeps one cluster safe. It cannot see that a majority of empty nodes is about to begin a
//! second one next to a node that has the data. So an empty node first asks every node of its list,
//! and takes no part in Raft until [`Founding::verdict`] allows it.
//!
//! **A node begins without a listed node only if that one has never refused it, and was silent for
//! the whole wait or the cluster runs already.** A node that is silent for longer, or that is in no
//! list of the new nodes, cannot be taken into account.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::raft::{Boot, Message};
use crate::types::{Entry, Index, Moment, NodeId, Payload, Term};

#[cfg(test)]
mod tests;

/// The term of a log's first entry. No leader is elected in it, so a node that is still in this
/// term has never voted and has stored nothing for a leader.
pub const FIRST_TERM: Term = Term(1);

/// The result of an attempt to connect to a listed node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It takes this node for a member of its cluster.
    Accepted,
    /// It is of another cluster, or knows this node's id with another disk or as removed.
    Refused,
    /// A node runs there, but TLS, the secret or the version keeps the two from comparing clusters.
    Unverified,
    /// No node answered.
    Silent,
}

/// What an empty node does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It takes part in Raft.
    Begin {
        /// The listed nodes that have not accepted it.
        without: Vec<NodeId>,
    },
    /// It neither votes nor serves yet.
    Wait(Obstacle),
    /// It ends, because this node has refused it.
    End(NodeId),
}

/// Why an empty node waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// This node refused an earlier start and has not accepted this one. There is no time limit.
    RefusedEarlier(NodeId),
    /// This node answers and could not be asked. There is no time limit.
    Unverified(NodeId),
    /// These nodes do not answer.
    Silent(Vec<NodeId>),
}

/// What an empty node has heard from the other nodes of its list.
#[derive(Clone, Debug)]
pub struct Founding {
    /// The newest answer of each; `None` until the first attempt has ended.
    answers: BTreeMap<NodeId, Option<Answer>>,
    refused_by: BTreeSet<NodeId>,
    wait: Duration,
    /// Since when a majority accepts and the others are silent. The wait counts from here: a node
    /// that ran alone for an hour must not begin with whichever node comes next.
    ready_since: Option<Moment>,
    cluster_runs: bool,
}

impl Founding {
    /// A start. `refused_by` is what [`Founding::refused_by`] gave at the previous one.
    #[must_use]
    pub fn new(others: &BTreeSet<NodeId>, refused_by: &BTreeSet<NodeId>, wait: Duration) -> Self {
        Self {
            answers: others.iter().map(|id| (*id, None)).collect(),
            refused_by: others & refused_by,
            wait,
            ready_since: None,
            cluster_runs: false,
        }
    }

    /// Notes an answer. A refusal is final for this start; nodes outside the list do not count.
    pub fn answered(&mut self, now: Moment, node: NodeId, answer: Answer) {
        let Some(known) = self.answers.get_mut(&node) else { return };
        if *known == Some(Answer::Refused) {
            return;
        }
        *known = Some(answer);
        if answer == Answer::Refused {
            self.refused_by.insert(node);
        } else if answer == Answer::Accepted {
            self.refused_by.remove(&node);
        }
        let has_majority = 2 * self.missing().len() <= self.answers.len();
        let is_ready = has_majority && self.first_with(Some(Answer::Unverified)).is_none();
        self.ready_since = is_ready.then(|| self.ready_since.unwrap_or(now));
    }

    /// Notes a member's message. If it shows that an election was held, the cluster exists, and
    /// waiting for silent nodes would only deny it this node's vote.
    pub fn overheard(&mut self, message: &Message) {
        // Pre-votes carry the term after the sender's own.
        let is_ahead = matches!(message, Message::PreVote { .. } | Message::PreVoteReply { .. });
        self.cluster_runs |= message.term().0 > FIRST_TERM.0 + u64::from(is_ahead);
    }

    /// The nodes whose refusal must outlast this process: a supervisor restarts a refused node
    /// until, one day, the node with the data is down.
    #[must_use]
    pub fn refused_by(&self) -> &BTreeSet<NodeId> {
        &self.refused_by
    }

    /// How long a majority waits for silent nodes.
    #[must_use]
    pub fn wait(&self) -> Duration {
        self.wait
    }

    /// What the node does now.
    #[must_use]
    pub fn verdict(&self, now: Moment) -> Verdict {
        if let Some(node) = self.first_with(Some(Answer::Refused)) {
            return Verdict::End(node);
        }
        if let Some(node) = self.refused_by.first() {
            return Verdict::Wait(Obstacle::RefusedEarlier(*node));
        }
        let without = self.missing();
        let all_asked = self.first_with(None).is_none();
        let has_waited = self.ready_since.is_some_and(|since| now.since(since) >= self.wait);
        if without.is_empty() || all_asked && (self.cluster_runs || has_waited) {
            return Verdict::Begin { without };
        }
        let unverified = self.first_with(Some(Answer::Unverified));
        Verdict::Wait(unverified.map_or(Obstacle::Silent(without), Obstacle::Unverified))
    }

    fn first_with(&self, answer: Option<Answer>) -> Option<NodeId> {
        self.answers.iter().find(|(_, known)| **known == answer).map(|(id, _)| *id)
    }

    fn missing(&self) -> Vec<NodeId> {
        let missing = self.answers.iter().filter(|(_, known)| **known != Some(Answer::Accepted));
        missing.map(|(id, _)| *id).collect()
    }
}

/// The members of a first start, if the node has only the entry that it wrote itself from its list.
/// A node that joins has no entry, and a restored one has a state.
#[must_use]
pub fn founders(boot: &Boot) -> Option<BTreeSet<NodeId>> {
    let [Entry { index: Index(1), payload: Payload::Membership(members), .. }] = &*boot.entries
    else {
        return None;
    };
    (boot.hard_state.term == FIRST_TERM).then(|| members.ids().collect())
}
