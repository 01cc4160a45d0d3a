//! How a node with a priority offers to lead. `succession` has the leader's side.
//!
//! Each node knows only its own priority, so configuration files that disagree cannot make two
//! nodes prefer each other. Elections ignore priorities, and safety does not depend on them: they
//! only start an ordinary leadership transfer.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::failures::Failures;
use super::succession::Bidder;
use crate::raft::message::Message;
use crate::raft::node::Node;
use crate::types::{Moment, NodeId, Term};

/// What the caller knows that affects the choice of a successor.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// Whether all members understand [`Message::Priority`]. Otherwise priorities have no effect.
    pub allows_priorities: bool,
    /// Whether this process is about to stop.
    pub is_stopping: bool,
    /// The measured round trips to the peers.
    pub round_trips: BTreeMap<NodeId, Duration>,
}

/// The content of a [`Message::Priority`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "search", derive(Hash))]
pub enum PriorityStep {
    /// A follower tests its link to another voter, in both directions.
    #[serde(rename = "p")]
    Probe,
    /// The answer to a probe.
    #[serde(rename = "e")]
    Echo,
    /// A follower reports to its leader.
    #[serde(rename = "b")]
    Bid(Box<Bid>),
    /// An operator chose the receiver to lead the next term, so it ignores priorities for a while.
    #[serde(rename = "c")]
    Chosen,
}

/// A follower's report on whether it should lead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "search", derive(Hash))]
pub struct Bid {
    /// The follower's priority.
    pub priority: u16,
    /// The follower can campaign, has disk space and is not stopping.
    pub is_fit: bool,
    /// The follower's state is current, so it could answer requests at once.
    pub is_caught_up: bool,
    /// The voters that answered a probe within the last election timeout.
    pub reaches: Vec<NodeId>,
}

/// The state for choosing leaders by priority. None of it is durable.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct Priorities {
    pub(in crate::raft) surroundings: Surroundings,
    pub(in crate::raft) failures: Failures,
    /// The term that an operator chose this node for, and when.
    pub(super) chosen: Option<(Term, Moment)>,
    /// The term that the fields below belong to.
    term: Term,
    next_bid: Moment,
    /// When each voter last answered a probe.
    echoes: BTreeMap<NodeId, Moment>,
    pub(super) bidders: BTreeMap<NodeId, Bidder>,
    /// The target of the last transfer that was abandoned, and until when it is avoided.
    pub(super) failed_target: Option<(NodeId, Moment)>,
}

impl Node {
    /// Notes who leads, and forgets the reports of earlier terms.
    pub(in crate::raft) fn track_leadership(&mut self, now: Moment) {
        let term = self.term();
        let state = &mut self.priorities;
        if let Some(leader) = self.leader {
            state.failures.leads(now, self.config.election_timeout, term, leader);
        }
        if state.term != term {
            state.term = term;
            state.echoes.clear();
            state.bidders.clear();
            state.failed_target = None;
        }
    }

    /// Handles a message of the current term.
    pub(in crate::raft) fn priority_received(
        &mut self,
        now: Moment,
        from: NodeId,
        step: PriorityStep,
    ) {
        self.track_leadership(now);
        match step {
            PriorityStep::Probe if self.is_blank() => {}
            PriorityStep::Probe => self.send_priority(from, PriorityStep::Echo),
            PriorityStep::Echo => drop(self.priorities.echoes.insert(from, now)),
            PriorityStep::Bid(bid) => self.bid_received(now, from, *bid),
            PriorityStep::Chosen => self.priorities.chosen = Some((self.term().next(), now)),
        }
    }

    /// Reports to the leader after a heartbeat. A node without a priority reports only that it is
    /// stopping or short of space, so that a stopping leader picks another successor.
    pub(in crate::raft) fn bid(&mut self, now: Moment, leader: NodeId) {
        let priority = self.config.priority;
        let Surroundings { allows_priorities, is_stopping, .. } = self.priorities.surroundings;
        let declines = is_stopping || self.compaction.short_of_space;
        let is_due = allows_priorities && now >= self.priorities.next_bid;
        if !is_due || (priority == 0 && !declines) || !self.membership.votes(self.config.id) {
            return;
        }
        self.track_leadership(now);
        // Reads cause extra heartbeats.
        self.priorities.next_bid = now + self.config.heartbeat / 2;
        self.priorities.echoes.retain(|_, at| now.since(*at) < self.config.election_timeout);
        let bid = Bid {
            priority,
            is_fit: !declines && self.may_campaign(now),
            is_caught_up: self.caught_up.is_reached_by(self.applied_index()),
            reaches: self.priorities.echoes.keys().copied().collect(),
        };
        self.send_priority(leader, PriorityStep::Bid(Box::new(bid)));
        if priority > 0 {
            for voter in self.other_voters() {
                self.send_priority(voter, PriorityStep::Probe);
            }
        }
    }

    /// Whether this node may have offered to lead and has since begun to stop.
    pub(super) fn withdraws_bid(&self) -> bool {
        self.config.priority > 0 && self.priorities.surroundings.is_stopping
    }

    pub(super) fn send_priority(&mut self, to: NodeId, step: PriorityStep) {
        self.send(to, Message::Priority { term: self.term(), step });
    }
}
