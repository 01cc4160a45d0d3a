//! How a follower offers to lead: because it has a priority, or because its leader is in trouble.
//! `transfer` has the leader's side.
//!
//! Leadership goes only to a higher [`Rank`], and each node knows only its own rank. So leadership
//! cannot go round in circles, even if all nodes are in trouble or their configuration files
//! disagree. Elections ignore ranks, and safety does not depend on them: ranks only start an
//! ordinary transfer.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::failed_leaders::Failures;
use super::transfer::Bidder;
use crate::message::Message;
use crate::node::Node;
use crate::types::{Moment, NodeId, Term};

/// The facts from outside Raft that affect the choice of a successor. The caller provides them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Surroundings {
    /// Whether all members understand [`Message::Priority`]. Otherwise priorities have no effect.
    pub allows_priorities: bool,
    /// Whether all members understand [`Trouble`]. Otherwise a leader in trouble stays.
    pub allows_trouble: bool,
    /// Whether all members understand [`PriorityStep::Wanted`]. Otherwise no state machine counts
    /// as stuck.
    pub allows_comparing: bool,
    /// Whether this process is about to stop.
    pub is_stopping: bool,
    /// This node's trouble.
    pub trouble: Trouble,
    /// The measured round trips to the peers.
    pub round_trips: BTreeMap<NodeId, Duration>,
}

/// How serious the problems are that make a running node a poor leader.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Hash,
)]
pub enum Trouble {
    /// Nothing is wrong.
    #[default]
    #[serde(rename = "n")]
    None,
    /// The node serves, but slowly or perhaps not for long.
    #[serde(rename = "m")]
    Minor,
    /// As leader, the node refuses writes.
    #[serde(rename = "s")]
    Severe,
}

impl Trouble {
    fn is_none(&self) -> bool {
        *self == Self::None
    }

    /// The rank of a node with this trouble and priority.
    #[must_use]
    pub fn rank(self, priority: u16) -> Rank {
        (Reverse(self), priority)
    }
}

/// Orders the nodes as leaders: first by their trouble, then by their priority.
pub type Rank = (Reverse<Trouble>, u16);

/// The content of a [`Message::Priority`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Hash)]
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
    /// A leader asks for bids, because it is in trouble or its state machine is late.
    #[serde(rename = "w")]
    Wanted,
}

/// A follower's report on whether it should lead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub struct Bid {
    /// The follower's priority.
    pub priority: u16,
    /// The follower can campaign and is not stopping. It is also unfit if it has trouble that it
    /// cannot report, because some member's version would not understand the report.
    pub is_fit: bool,
    /// The follower's state is current, so it could answer requests at once.
    pub is_caught_up: bool,
    /// The voters that answered a probe within the last election timeout.
    pub reaches: Vec<NodeId>,
    /// The follower's trouble. Older versions cannot decode a bid that has this field.
    #[serde(default, skip_serializing_if = "Trouble::is_none")]
    pub trouble: Trouble,
}

/// The state for choosing leaders by priority. None of it is durable.
#[derive(Clone, Debug, Default)]
pub(crate) struct Priorities {
    pub(crate) surroundings: Surroundings,
    pub(crate) failures: Failures,
    /// The term that an operator chose this node for, and when.
    pub(super) chosen: Option<(Term, Moment)>,
    /// The term that the fields below belong to.
    term: Term,
    next_bid: Moment,
    /// Until when a leader in trouble wants bids.
    wanted_until: Moment,
    /// When each voter last answered a probe.
    echoes: BTreeMap<NodeId, Moment>,
    pub(super) bidders: BTreeMap<NodeId, Bidder>,
    /// The target of the last transfer that was abandoned, and until when it is avoided.
    pub(super) failed_target: Option<(NodeId, Moment)>,
}

impl Node {
    /// Notes who leads, and forgets the reports of earlier terms.
    pub(crate) fn track_leadership(&mut self, now: Moment) {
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
    pub(crate) fn priority_received(&mut self, now: Moment, from: NodeId, step: PriorityStep) {
        self.track_leadership(now);
        match step {
            PriorityStep::Probe if self.is_blank() => {}
            PriorityStep::Probe => self.send_priority(from, PriorityStep::Echo),
            PriorityStep::Echo => drop(self.priorities.echoes.insert(from, now)),
            PriorityStep::Bid(bid) => self.bid_received(now, from, *bid),
            PriorityStep::Chosen => self.priorities.chosen = Some((self.term().next(), now)),
            PriorityStep::Wanted => {
                self.priorities.wanted_until = now + self.config.election_timeout;
                self.state_pace.excuse(now);
            }
        }
    }

    /// This node's trouble, or `Trouble::None` if some member's version does not understand it.
    pub(crate) fn trouble(&self) -> Trouble {
        if self.priorities.surroundings.allows_trouble { self.any_trouble() } else { Trouble::None }
    }

    fn any_trouble(&self) -> Trouble {
        let space = if self.compaction.short_of_space { Trouble::Minor } else { Trouble::None };
        self.priorities.surroundings.trouble.max(space)
    }

    /// A leader asks the voters for bids if it may have to give way.
    pub(crate) fn ask_for_bids(&mut self) {
        if !self.trouble().is_none() || self.doubts_state() {
            for voter in self.other_voters() {
                self.send_priority(voter, PriorityStep::Wanted);
            }
        }
    }

    /// Reports to the leader after a heartbeat. A node that does not offer to lead reports only that
    /// it is stopping, stuck or in trouble, so that a stopping leader picks another successor.
    pub(crate) fn bid(&mut self, now: Moment, leader: NodeId) {
        let priority = self.config.priority;
        let Surroundings { allows_priorities, is_stopping, .. } = self.priorities.surroundings;
        let offers = priority > 0 || now < self.priorities.wanted_until;
        let is_unwell = self.state_pace.is_stuck() || !self.any_trouble().is_none();
        let has_news = offers || is_stopping || is_unwell;
        let is_due = allows_priorities && now >= self.priorities.next_bid;
        if !is_due || !has_news || !self.membership.votes(self.config.id) {
            return;
        }
        self.track_leadership(now);
        // Limit the rate of bids, because reads cause extra heartbeats.
        self.priorities.next_bid = now + self.config.heartbeat / 2;
        self.priorities.echoes.retain(|_, at| now.since(*at) < self.config.election_timeout);
        let trouble = self.trouble();
        let bid = Bid {
            priority,
            trouble,
            is_fit: !is_stopping && trouble == self.any_trouble() && self.may_campaign(now),
            is_caught_up: self.caught_up.is_reached_by(self.applied_index()),
            reaches: self.priorities.echoes.keys().copied().collect(),
        };
        self.send_priority(leader, PriorityStep::Bid(Box::new(bid)));
        if offers {
            for voter in self.other_voters() {
                self.send_priority(voter, PriorityStep::Probe);
            }
        }
    }

    /// Whether this node may have offered to lead and has since begun to stop.
    pub(super) fn withdraws_bid(&self, now: Moment) -> bool {
        let has_offered = self.config.priority > 0 || now < self.priorities.wanted_until;
        has_offered && self.priorities.surroundings.is_stopping
    }

    pub(super) fn send_priority(&mut self, to: NodeId, step: PriorityStep) {
        self.send(to, Message::Priority { term: self.term(), step });
    }
}
