//! The first start: when a node without data may bootstrap a cluster from its list of members.
//!
//! Raft keeps one cluster safe, but cannot stop a majority of empty nodes from bootstrapping a
//! second one beside a node that has the data. So an empty node first contacts every node on its
//! list, and stays out of Raft until [`Bootstrap::decision`] lets it begin.
//!
//! **A new store begins only when every listed node has accepted this one.** A silent node may have
//! the data, so no time limit applies. The rule cannot protect a node that the new nodes do not list.
//!
//! An empty node has promised nothing, so its log can be discarded. While it waits, it records no
//! peer's incarnation, so it cannot later refuse the node with the data.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::io;

use quorate_protocol::types::{Entry, Index, NodeId, Payload, Term};
use quorate_raft::{Boot, Message};

#[cfg(test)]
mod tests;

/// The term of a log's first entry. No leader is elected in it, so a node that is still in this
/// term has never voted and has stored nothing for a leader.
pub const FIRST_TERM: Term = Term(1);

/// The result of an attempt to connect to a listed node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The peer accepts this node as a member of its cluster.
    Accepted,
    /// The peer belongs to another cluster, or knows this node's id as removed or with another
    /// disk.
    Refused,
    /// The peer is running, but a TLS, secret or version mismatch prevents comparing clusters.
    Unverified,
    /// No node answered.
    Silent,
}

/// The decision on whether an empty node may start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootstrapDecision {
    /// Take part in Raft.
    Begin,
    /// Do not vote or serve yet.
    Wait(Obstacle),
    /// Exit, because the given peer has refused this node.
    End(NodeId),
}

/// Why an empty node waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The given peer refused an earlier start and has not accepted this one.
    RefusedEarlier(NodeId),
    /// The given peer is running, but its cluster could not be checked.
    Unverified(NodeId),
    /// These nodes do not answer.
    Silent(Vec<NodeId>),
}

/// The answers that an empty node has received from its listed peers.
#[derive(Clone, Debug)]
pub struct Bootstrap {
    /// Each peer's latest answer; `None` until the first attempt has ended.
    answers: BTreeMap<NodeId, Option<Answer>>,
    refused_by: BTreeSet<NodeId>,
    has_heard_leader: bool,
}

impl Bootstrap {
    /// Begins a start. `refused_by` is what [`Bootstrap::refused_by`] returned in the previous
    /// start.
    #[must_use]
    pub fn new(others: &BTreeSet<NodeId>, refused_by: &BTreeSet<NodeId>) -> Self {
        Self {
            answers: others.iter().map(|id| (*id, None)).collect(),
            refused_by: others & refused_by,
            has_heard_leader: false,
        }
    }

    /// Records an answer. A refusal is final for this start. Unlisted nodes are ignored.
    pub fn answered(&mut self, node: NodeId, answer: Answer) {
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
    }

    /// Notes a member's message. A leader was elected without this node, so its store is not new,
    /// and this node need not wait for the silent ones. A candidate proves nothing: it may be empty.
    pub fn overheard(&mut self, message: &Message) {
        self.has_heard_leader |=
            matches!(message, Message::Heartbeat { .. } | Message::AppendEntries { .. });
    }

    /// The peers that have refused this node. The caller must store them: a supervisor keeps
    /// restarting a refused node, and one day the peer with the data will be down.
    #[must_use]
    pub fn refused_by(&self) -> &BTreeSet<NodeId> {
        &self.refused_by
    }

    /// Decides whether the node begins, waits or exits.
    #[must_use]
    pub fn decision(&self) -> BootstrapDecision {
        if let Some(node) = self.first_with(Some(Answer::Refused)) {
            return BootstrapDecision::End(node);
        }
        if let Some(node) = self.refused_by.first() {
            return BootstrapDecision::Wait(Obstacle::RefusedEarlier(*node));
        }
        let missing = self.missing();
        let all_asked = self.first_with(None).is_none();
        if missing.is_empty() || all_asked && self.has_heard_leader {
            return BootstrapDecision::Begin;
        }
        let unverified = self.first_with(Some(Answer::Unverified));
        BootstrapDecision::Wait(unverified.map_or(Obstacle::Silent(missing), Obstacle::Unverified))
    }

    fn first_with(&self, answer: Option<Answer>) -> Option<NodeId> {
        self.answers.iter().find(|(_, known)| **known == answer).map(|(id, _)| *id)
    }

    fn missing(&self) -> Vec<NodeId> {
        let missing = self.answers.iter().filter(|(_, known)| **known != Some(Answer::Accepted));
        missing.map(|(id, _)| *id).collect()
    }
}

/// The bootstrap members, if the log has only the entry that the node wrote from its own list. This
/// excludes a joining node, which has no entry, and a restored node, which has a state.
#[must_use]
pub fn bootstrap_members(boot: &Boot) -> Option<BTreeSet<NodeId>> {
    let [Entry { index: Index(1), payload: Payload::Membership(members), .. }] = &*boot.entries
    else {
        return None;
    };
    (boot.hard_state.term == FIRST_TERM).then(|| members.ids().collect())
}

/// The record of a first start in the data directory.
pub trait Record: Debug + Send {
    /// Durably stores which nodes have refused this one.
    ///
    /// # Errors
    /// On a disk error, which is fatal.
    fn refused(&mut self, by: &BTreeSet<NodeId>) -> io::Result<()>;

    /// Records that the node now takes part in its cluster.
    ///
    /// # Errors
    /// On a disk error, which is fatal.
    fn begun(&mut self) -> io::Result<()>;
}
