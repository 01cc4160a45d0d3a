//! I37: a follower that counts a majority itself follows the rules in `src/raft/README.md`.
//!
//! A leader offers only an index of its own term, together with its committed voters. A follower
//! uses the index only if a majority of those voters has replied to a question that was sent after
//! the read arrived. I13 detects only reads that were actually stale, and I5 checks the commits.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::types::{Index, NodeId, Term, Ticket};
use quorate_raft::{Message, Offer, RoleKind, Shortcut};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// A follower's question, and the replies that were sent.
#[derive(Debug, Default)]
struct FollowerQuestion {
    term: Term,
    /// The reads that had arrived when the question was sent, and that still wait.
    reads: BTreeSet<Ticket>,
    confirmed_by: BTreeSet<NodeId>,
    offers: Vec<Offer>,
    /// The indexes that a round of the leader confirmed, which I19 checks.
    approved: Vec<Index>,
}

impl FollowerQuestion {
    fn allows(&self, index: Index) -> bool {
        let is_confirmed = |offer: &Offer| {
            let confirmed = offer.voters.iter().filter(|id| self.confirmed_by.contains(id));
            offer.index == index && 2 * confirmed.count() > offer.voters.len()
        };
        self.approved.contains(&index) || self.offers.iter().any(is_confirmed)
    }
}

#[derive(Debug, Default)]
struct Reader {
    reads: BTreeSet<Ticket>,
    questions: BTreeMap<u64, FollowerQuestion>,
}

impl Reader {
    fn forget(&mut self, ticket: Ticket) {
        self.reads.remove(&ticket);
        self.questions.retain(|_, question| {
            question.reads.remove(&ticket);
            !question.reads.is_empty()
        });
    }
}

/// Followers' reads are confirmed.
#[derive(Debug, Default)]
pub(super) struct FollowersCount(BTreeMap<NodeId, Reader>);

impl FollowersCount {
    fn sent(&mut self, known: &GlobalState, from: NodeId, to: NodeId, message: &Message) {
        let term = message.term();
        // A snapshot is installed before the log's image shows it.
        let last = known.nodes.get(&from).map(|it| it.log.last().index.max(it.applied));
        let has_log = last > Some(Index(0));
        let witness = has_log.then_some(from);
        if let Message::ReadIndex { id, .. } | Message::Shortcut { step: Shortcut::Ask(id), .. } =
            message
        {
            let Reader { reads, questions } = self.0.entry(from).or_default();
            let new =
                || FollowerQuestion { term, reads: reads.clone(), ..FollowerQuestion::default() };
            questions.entry(*id).or_insert_with(new).confirmed_by.extend(witness);
        }
        let (Message::ReadIndexReply { id, .. }
        | Message::Shortcut { step: Shortcut::Confirm(id) | Shortcut::Offer(id, _), .. }) = message
        else {
            return;
        };
        let question = self.0.entry(to).or_default().questions.get_mut(id);
        let Some(question) = question.filter(|question| question.term == term) else { return };
        question.confirmed_by.extend(witness);
        if let Message::ReadIndexReply { index, .. } = message {
            question.approved.push(*index);
        }
        if let Message::Shortcut { step: Shortcut::Offer(_, offer), .. } = message {
            question.offers.push(Offer::clone(offer));
        }
    }

    fn released(&mut self, node: NodeId, ticket: Ticket, index: Index) -> bool {
        let reader = self.0.entry(node).or_default();
        let allows = |it: &FollowerQuestion| it.reads.contains(&ticket) && it.allows(index);
        let is_allowed = reader.questions.values().any(allows);
        reader.forget(ticket);
        is_allowed
    }
}

/// Whether the offer's commit index is of this term, and its voters are those in effect there.
fn is_settled(known: &GlobalState, leader: NodeId, term: Term, offer: &Offer) -> bool {
    let Some(image) = known.nodes.get(&leader) else { return true };
    let members = image.log.memberships().range(..=offer.commit).next_back();
    image.log.get(offer.commit).is_some_and(|entry| entry.term == term)
        && members.is_none_or(|(_, it)| !it.is_joint() && it.voters().eq(offer.voters.clone()))
}

impl Invariant for FollowersCount {
    fn id(&self) -> &'static str {
        "I37"
    }

    fn claim(&self) -> &'static str {
        "a follower answers a read only if a majority of the leader's voters was in its term after \
         the read arrived"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Asked { node, ticket, command: None, .. } => {
                self.0.entry(*node).or_default().reads.insert(*ticket);
            }
            Fact::Refused { node, ticket, .. } => self.0.entry(*node).or_default().forget(*ticket),
            Fact::Stopped { node, .. } => drop(self.0.remove(node)),
            Fact::Sent { from, to, message } => {
                if let Message::Shortcut { term, step: Shortcut::Offer(_, offer) } = message
                    && !is_settled(known, *from, *term, offer)
                {
                    return Err(format!("node {from} is not settled, and sends {offer:?}"));
                }
                self.sent(known, *from, *to, message);
            }
            Fact::Released { node, ticket, index } => {
                let role = known.nodes.get(node).and_then(|image| image.role);
                if !self.released(*node, *ticket, *index) && role != Some(RoleKind::Leader) {
                    return Err(format!("node {node} allows a read that no majority confirmed"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
