//! How leadership moves on without an election timeout: an operator asks for it, a voter has a higher
//! priority, or the leader is in trouble. This file has the followers' offers. `successors` chooses
//! among them, and `transfers` hands over.
//!
//! Leadership goes only to a higher [`Rank`], and each node knows only its own rank. So leadership
//! cannot go round in circles, even if all nodes are in trouble or their configuration files
//! disagree. Elections ignore ranks, and safety does not depend on them: ranks only start an
//! ordinary transfer.

pub(crate) mod bid;
mod failures;
pub(crate) mod state_pace;
pub(crate) mod successors;
pub(crate) mod transfers;

use std::collections::BTreeMap;

use crate::config::Config;
use crate::outbox::Outbox;
use crate::role::Role;
use crate::state::RaftState;
use crate::types::{Moment, NodeId, Term};
#[cfg(doc)]
use bid::Rank;
use bid::{Bid, PriorityStep, Surroundings, Trouble};
use failures::Failures;

/// What a node knows about who should lead. None of it is durable.
#[derive(Clone, Debug, Default)]
pub(crate) struct Succession {
    surroundings: Surroundings,
    /// The trouble that the free space on the disk causes.
    disk_trouble: Trouble,
    failures: Failures,
    /// The term that an operator chose this node for, and when.
    chosen: Option<(Term, Moment)>,
    next_bid: Moment,
    /// Until when a leader in trouble wants bids.
    wanted_until: Moment,
    /// The term that the fields below belong to.
    term: Term,
    /// When each voter last answered a probe.
    echoes: BTreeMap<NodeId, Moment>,
    bidders: BTreeMap<NodeId, Bidder>,
    /// The target of the last transfer that was abandoned, and until when it is avoided.
    failed_target: Option<(NodeId, Moment)>,
}

/// A follower's latest bid.
#[derive(Clone, Debug)]
struct Bidder {
    bid: Bid,
    heard: Moment,
    /// Since when it has reported itself fit without a gap. Restarts if its trouble decreases.
    fit_since: Moment,
    /// Since when its bids have offered to relieve a leader in severe trouble, without a gap.
    relieves_since: Option<Moment>,
}

/// How well a follower could lead, apart from its [`Trouble`].
#[derive(Clone, Copy)]
pub(crate) struct Fitness {
    pub(crate) may_campaign: bool,
    pub(crate) is_caught_up: bool,
    pub(crate) is_stuck: bool,
}

impl Succession {
    pub(crate) fn set_surroundings(&mut self, surroundings: Surroundings) {
        self.surroundings = surroundings;
    }

    pub(crate) fn set_short_of_space(&mut self, is_short: bool) {
        self.disk_trouble = if is_short { Trouble::Minor } else { Trouble::None };
    }

    /// This node's trouble, or `Trouble::None` if some member's version does not understand it.
    pub(crate) fn trouble(&self) -> Trouble {
        if self.surroundings.allows_trouble { self.any_trouble() } else { Trouble::None }
    }

    fn any_trouble(&self) -> Trouble {
        self.surroundings.trouble.max(self.disk_trouble)
    }

    /// Notes who leads, and forgets the reports of earlier terms.
    pub(crate) fn track_leadership(
        &mut self,
        now: Moment,
        config: &Config,
        state: &RaftState,
        role: &Role,
    ) {
        let term = state.term();
        if let Some(leader) = role.known_leader(state.id()) {
            self.failures.leads(now, config.election_timeout, term, leader);
        }
        if self.term != term {
            self.term = term;
            self.echoes.clear();
            self.bidders.clear();
            self.failed_target = None;
        }
    }

    /// Records that a leader has asked `successor` to campaign in `term`.
    pub(crate) fn expect(&mut self, term: Term, successor: NodeId) {
        self.failures.expect(term, successor);
    }

    /// Records that an operator wants this node to lead in `term`.
    pub(crate) fn chosen(&mut self, now: Moment, term: Term) {
        self.chosen = Some((term, now));
    }

    /// Forgets the bid of a node whose connection has ended.
    pub(crate) fn silence(&mut self, peer: NodeId) {
        self.bidders.remove(&peer);
    }

    // ---- a follower's side ----

    /// Answers a follower that tests its link to this node.
    pub(crate) fn echo(from: NodeId, state: &RaftState, out: &mut Outbox) {
        if !state.is_blank() {
            out.send(from, PriorityStep::Echo.in_term(state.term()));
        }
    }

    pub(crate) fn echoed(&mut self, now: Moment, from: NodeId) {
        self.echoes.insert(from, now);
    }

    /// Records that the leader asks for bids.
    pub(crate) fn wanted(&mut self, now: Moment, config: &Config) {
        self.wanted_until = now + config.election_timeout;
    }

    fn offers_to_lead(&self, now: Moment, config: &Config) -> bool {
        config.priority > 0 || now < self.wanted_until
    }

    /// Whether to report to the leader after a heartbeat. A node that does not offer to lead reports
    /// only that it is stopping, stuck or in trouble, so that a stopping leader picks another
    /// successor.
    pub(crate) fn is_bid_due(
        &self,
        now: Moment,
        config: &Config,
        state: &RaftState,
        fitness: Fitness,
    ) -> bool {
        let Surroundings { allows_priorities, is_stopping, .. } = self.surroundings;
        let is_unwell = is_stopping || fitness.is_stuck || !self.any_trouble().is_none();
        let has_news = self.offers_to_lead(now, config) || is_unwell;
        allows_priorities && now >= self.next_bid && has_news && state.is_voter()
    }

    /// Reports to the leader, and probes the other voters if this node offers to lead.
    pub(crate) fn bid(
        &mut self,
        now: Moment,
        leader: NodeId,
        fitness: Fitness,
        config: &Config,
        state: &RaftState,
        out: &mut Outbox,
    ) {
        // Limit the rate of bids, because reads cause extra heartbeats.
        self.next_bid = now + config.heartbeat / 2;
        self.echoes.retain(|_, at| now.since(*at) < config.election_timeout);
        let hides_trouble = self.trouble() != self.any_trouble();
        let bid = Bid {
            priority: config.priority,
            trouble: self.trouble(),
            is_fit: fitness.may_campaign && !self.surroundings.is_stopping && !hides_trouble,
            is_caught_up: fitness.is_caught_up,
            reaches: self.echoes.keys().copied().collect(),
        };
        out.send(leader, PriorityStep::Bid(Box::new(bid)).in_term(state.term()));
        if self.offers_to_lead(now, config) {
            for voter in state.other_voters() {
                out.send(voter, PriorityStep::Probe.in_term(state.term()));
            }
        }
    }

    /// Whether this node may have offered to lead and has since begun to stop.
    pub(crate) fn withdraws_bid(&self, now: Moment, config: &Config) -> bool {
        self.offers_to_lead(now, config) && self.surroundings.is_stopping
    }
}

#[cfg(test)]
mod tests;
