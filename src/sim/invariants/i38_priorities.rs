//! I38: a leadership transfer that no operator asked for goes to a node that has a higher rank and
//! is able to lead.
//!
//! Ranks rise with each such transfer, so leadership cannot go back and forth. A leader that has
//! applied nothing for three seconds may hand over to any rank.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_protocol::types::{Index, Moment, NodeId, Term, Ticket};
use quorate_raft::{Message, PriorityStep, Rank, RoleKind, Status, Trouble};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::{GlobalState, is_quorum};

/// How long a state machine must have applied nothing to count as stuck.
const STUCK: Duration = Duration::from_secs(3);

/// When a node last applied an entry, by its own clock.
#[derive(Debug, Default)]
struct Applying {
    applied: Index,
    /// The last drain that showed another applied index.
    since: Moment,
    drained: Moment,
    /// Whether the node is stuck, or was when its present transfer began.
    is_stuck: bool,
}

impl Applying {
    fn follow(&mut self, now: Moment, node: &Status) {
        if std::mem::replace(&mut self.applied, node.applied) != node.applied {
            self.since = self.drained;
        }
        self.drained = now;
        self.is_stuck &= node.transfers_to.is_some();
        self.is_stuck |= node.applied < node.commit && now.since(self.since) >= STUCK;
    }
}

/// What was sent by and to one follower in one term.
#[derive(Debug, Default)]
struct Bidder {
    /// The highest rank in the bids in which the follower said that it is fit to lead.
    rank: Option<Rank>,
    /// The worst trouble in those same bids.
    trouble: Trouble,
    echoed_by: BTreeSet<NodeId>,
}

/// Transfers that no operator asked for go to a node of higher rank.
#[derive(Debug, Default)]
pub(super) struct Priorities {
    bidders: BTreeMap<(NodeId, Term), Bidder>,
    /// The transfers that operators are waiting for.
    orders: BTreeSet<(NodeId, Ticket)>,
    /// When each term's leader began, by its own clock.
    began: BTreeMap<Term, Moment>,
    /// The worst trouble of each term's leader since its last drain without a transfer.
    troubles: BTreeMap<Term, Trouble>,
    applying: BTreeMap<NodeId, Applying>,
}

impl Priorities {
    fn check_relief(&self, leader: &Status) -> Result<(), String> {
        let Some((to, wait)) = leader.successor else { return Ok(()) };
        let bidder = self.bidders.get(&(to, leader.term));
        let is_relief = leader.trouble == Trouble::Severe
            && bidder.is_some_and(|it| it.trouble < Trouble::Severe);
        if is_relief && wait > leader.election_timeout * 6 {
            return Err(format!("node {} refuses writes, and lets node {to} wait", leader.id));
        }
        Ok(())
    }

    fn check_leader(&mut self, now: Moment, leader: &Status) -> Result<(), String> {
        let began = *self.began.entry(leader.term).or_insert(now);
        let is_asked = self.orders.iter().any(|(node, _)| *node == leader.id);
        let worst = self.troubles.entry(leader.term).or_default();
        *worst = leader.transfers_to.map_or(Trouble::None, |_| *worst).max(leader.trouble);
        let Some(to) = leader.transfers_to.filter(|_| !is_asked) else { return Ok(()) };
        let bidder = self.bidders.entry((to, leader.term)).or_default();
        let is_stuck = self.applying.get(&leader.id).is_some_and(|it| it.is_stuck);
        let fault = if bidder.rank.is_none() || !leader.membership.votes(to) {
            "is not a fit voter"
        } else if !is_stuck && bidder.rank <= Some(worst.rank(leader.priority)) {
            "has no higher rank"
        } else if !is_quorum(&leader.membership, |id| id == to || bidder.echoed_by.contains(&id)) {
            "has not reached a majority"
        } else if !is_stuck && now.since(began) < leader.election_timeout * 3 {
            "has not waited"
        } else {
            return Ok(());
        };
        Err(format!("node {} hands over to node {to}, which {fault}", leader.id))
    }
}

impl Invariant for Priorities {
    fn id(&self) -> &'static str {
        "I38"
    }

    fn claim(&self) -> &'static str {
        "a leader hands over by itself only to a better voter that can lead and reaches a majority. \
         Better means less trouble, or equal trouble and a higher priority. The leader waits first, \
         but only briefly if it refuses writes. A stuck leader may hand over at once, whatever the \
         priorities"
    }

    fn check(&mut self, _: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Drained { node, now, status } = *fact {
            self.applying.entry(node).or_default().follow(now, status);
        }
        match *fact {
            Fact::Ordered { node, ticket, changes: false } => {
                self.orders.insert((node, ticket));
            }
            Fact::Done { node, ticket } | Fact::Refused { node, ticket, .. } => {
                self.orders.remove(&(node, ticket));
            }
            Fact::Stopped { node, .. } => self.orders.retain(|(at, _)| *at != node),
            Fact::Sent { from, to, message: Message::Priority { term, step } } => match step {
                PriorityStep::Bid(bid) if bid.is_fit => {
                    let bidder = self.bidders.entry((from, *term)).or_default();
                    bidder.rank = Some(bid.trouble.rank(bid.priority)).max(bidder.rank);
                    bidder.trouble = bid.trouble.max(bidder.trouble);
                }
                PriorityStep::Echo => {
                    self.bidders.entry((to, *term)).or_default().echoed_by.insert(from);
                }
                PriorityStep::Bid(_)
                | PriorityStep::Probe
                | PriorityStep::Chosen
                | PriorityStep::Wanted => {}
            },
            Fact::Drained { now, status, .. } if status.role == RoleKind::Leader => {
                self.check_relief(status)?;
                return self.check_leader(now, status);
            }
            _ => {}
        }
        Ok(())
    }
}
