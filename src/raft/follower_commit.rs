//! Lets followers count a majority themselves, which saves a round trip. `docs/design/raft.md` explains
//! why this is safe.
//!
//! For writes, the leader reports what its disk has, and followers count the copies. They never
//! commit beyond that report, so the leader knows the highest index that its reads must see. It
//! reports only entries that it has sent to a majority, so a read waits at most for a follower's
//! sync.
//!
//! For reads, a follower asks the voters to confirm the term while it waits for the leader's read
//! index. If a majority is still in this term after the read arrived, no later leader was elected
//! before the read.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::leader::progress::ProgressState;
use crate::message::Message;
use crate::node::{Node, Role};
use crate::quorum::reached;
use crate::types::{Index, NodeId, Position};

/// The content of a [`Message::Shortcut`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub enum Shortcut {
    /// The sender's disk has the leader's log up to this entry, which is of the message's term.
    #[serde(rename = "s")]
    Stored(Index),
    /// Are you still in this term? The number identifies the question and is never reused.
    #[serde(rename = "a")]
    Ask(u64),
    /// A follower's answer to that question.
    #[serde(rename = "c")]
    Confirm(u64),
    /// The leader's answer to that question.
    #[serde(rename = "o")]
    Offer(u64, Box<Offer>),
}

/// A read index that becomes valid once a majority has confirmed the term.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub struct Offer {
    /// See [`Node::read_index`].
    pub index: Index,
    /// The leader's commit index.
    pub commit: Index,
    /// The leader's voters. The follower's own list may be out of date.
    pub voters: Vec<NodeId>,
}

impl Shortcut {
    pub(super) fn largest_number(&self) -> u64 {
        match self {
            Shortcut::Stored(index) => index.0,
            Shortcut::Ask(id) | Shortcut::Confirm(id) => *id,
            Shortcut::Offer(id, offer) => offer.index.max(offer.commit).0.max(*id),
        }
    }
}

impl Node {
    /// Handles a message of the current term.
    pub(super) fn shortcut_received(&mut self, from: NodeId, step: Shortcut) {
        match step {
            Shortcut::Stored(index) => self.stored_reported(from, index),
            Shortcut::Ask(id) => self.asked_directly(from, id),
            Shortcut::Confirm(id) => self.term_confirmed(from, id),
            Shortcut::Offer(id, offer) => self.index_offered(from, id, *offer),
        }
    }

    pub(super) fn send_shortcut(&mut self, to: NodeId, step: Shortcut) {
        self.send(to, Message::Shortcut { term: self.term(), step });
    }

    /// Whether this node leads, has committed in its term, and is not changing the members.
    pub(super) fn is_settled_leader(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        self.commit >= leader.term_start && !self.change_under_way()
    }

    /// Whether these two nodes alone form a quorum.
    pub(super) fn are_a_quorum(&self, pair: [NodeId; 2]) -> bool {
        self.membership.reached(|id| pair.contains(&id))
    }
}

/// Nothing is reported while more than this many bytes are uncommitted. Reads wait for reported
/// entries, and on a low-bandwidth link that would take far longer than the saved round trip.
const BACKLOG_BYTES: usize = 256 << 10;

/// The nodes' reports of the entries that they have stored. Reports of earlier terms are ignored.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Reports {
    /// The last entry that a distant member waits for.
    wanted: Position,
    /// The latest report of each node, including this one.
    stored: BTreeMap<NodeId, Position>,
}

impl Node {
    /// On a leader that has committed in its term: the highest index that any node may have
    /// committed up to that term.
    #[must_use]
    pub fn read_index(&self) -> Index {
        self.commit.max(self.reported_by(self.config.id))
    }

    /// Makes the leader report its current entries to the followers once they are durable.
    pub(crate) fn expedite(&mut self) {
        // Skip this with read leases: lease reads would have to wait for a commit, and so gain
        // nothing.
        if matches!(self.role, Role::Leader(_)) && !self.config.lease_reads {
            self.reports.wanted = self.log.last();
        }
    }

    pub(super) fn stored_reported(&mut self, from: NodeId, index: Index) {
        let position = Position { term: self.term(), index };
        let known = self.reports.stored.entry(from).or_default();
        *known = position.max(*known);
    }

    /// Runs in each drain, after a leader has sent its appends.
    pub(crate) fn commit_early(&mut self) {
        match self.leader {
            Some(leader) if leader == self.config.id => self.report_as_leader(),
            Some(leader) => self.count_copies(leader),
            None => {}
        }
    }

    fn report_as_leader(&mut self) {
        let Role::Leader(leader) = &self.role else { return };
        let wanted = self.reports.wanted;
        let known = self.reported_by(self.config.id).max(self.commit);
        let is_wanted = wanted.term == self.term() && wanted.index > known;
        if !is_wanted || leader.uncommitted_bytes > BACKLOG_BYTES || !self.is_settled_leader() {
            return;
        }
        // Report only entries that were sent to a majority. For entries that flow control still
        // holds back, reads would need a second round trip.
        let sent = self.membership.reached(|id| match leader.progress.get(&id) {
            Some(it) if it.state == ProgressState::Replicate => it.next_index.previous(),
            Some(it) => it.match_index,
            None => wanted.index,
        });
        let index = wanted.index.min(sent).min(self.log.durable());
        if index > known {
            self.report(index, self.others());
        }
    }

    fn count_copies(&mut self, leader: NodeId) {
        let own = self.config.id;
        let stored = self.reported_by(leader).min(self.log.durable());
        // Only an entry of this term shows that the log matches the leader's up to there.
        // A snapshot's entries are committed already, and may not be in the log on disk.
        if stored <= self.log.base().index || self.log.term_at(stored) != Some(self.term()) {
            return;
        }
        if stored > self.reported_by(own) && self.membership.votes(own) {
            let mut peers = self.others();
            peers.retain(|peer| *peer != leader && !self.are_a_quorum([leader, *peer]));
            self.report(stored, peers);
        }
        if stored > self.commit && self.log.membership_index() <= stored {
            let copy = |id| if id == own { stored } else { self.reported_by(id) };
            self.set_commit(self.membership.reached(copy).min(stored));
        }
    }

    fn report(&mut self, index: Index, peers: Vec<NodeId>) {
        if !self.takes_shortcuts {
            return;
        }
        self.stored_reported(self.config.id, index);
        for peer in peers {
            self.send_shortcut(peer, Shortcut::Stored(index));
        }
    }

    fn reported_by(&self, node: NodeId) -> Index {
        let report = self.reports.stored.get(&node).filter(|report| report.term == self.term());
        report.map_or(Index(0), |report| report.index)
    }
}

/// The replies to one question.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Replies {
    confirmed_by: BTreeSet<NodeId>,
    offer: Option<Offer>,
    /// The offered index, once a majority has confirmed the term.
    pub(crate) index: Option<Index>,
}

impl Node {
    /// Sends the question to the leader, and to the other voters if they are needed.
    pub(crate) fn ask_directly(&mut self, leader: NodeId, id: u64) {
        self.send_shortcut(leader, Shortcut::Ask(id));
        if !self.are_a_quorum([leader, self.config.id]) {
            for voter in self.other_voters().into_iter().filter(|voter| *voter != leader) {
                self.send_shortcut(voter, Shortcut::Ask(id));
            }
        }
    }

    pub(super) fn asked_directly(&mut self, from: NodeId, id: u64) {
        if !matches!(self.role, Role::Leader(_)) {
            // A node that lost its disk may have voted in a later term.
            if !self.is_blank() {
                self.send_shortcut(from, Shortcut::Confirm(id));
            }
            return;
        }
        let is_settled = self.is_settled_leader();
        if is_settled {
            let voters = self.membership.voters().collect();
            let offer = Offer { index: self.read_index(), commit: self.commit, voters };
            self.send_shortcut(from, Shortcut::Offer(id, Box::new(offer)));
        }
        // The follower may be unable to reach the other voters, so run a round of heartbeats as
        // well.
        if !is_settled || !self.are_a_quorum([self.config.id, from]) {
            self.read_index_asked(from, id);
        }
    }

    pub(super) fn index_offered(&mut self, from: NodeId, id: u64, offer: Offer) {
        self.leader_committed(offer.commit);
        if let Some(question) = self.asking.sent.get_mut(&id) {
            question.replies.offer.get_or_insert(offer);
            self.term_confirmed(from, id);
        }
    }

    pub(super) fn term_confirmed(&mut self, from: NodeId, id: u64) {
        let Some(question) = self.asking.sent.get_mut(&id) else { return };
        let Replies { confirmed_by, offer, index } = &mut question.replies;
        confirmed_by.extend([self.config.id, from]);
        let Some(offer) = offer else { return };
        let mut votes: Vec<_> = offer.voters.iter().map(|id| confirmed_by.contains(id)).collect();
        if reached(&mut votes) {
            *index = Some(offer.index);
        }
    }

    /// Releases the confirmed reads whose index is committed. Until then the entry could be lost
    /// with its leader, and the caller would wait for an index that may never be applied.
    pub(crate) fn release_direct_reads(&mut self) {
        let commit = self.commit.max(self.reported_commit.index);
        self.asking.sent.retain(|_, question| {
            let Some(index) = question.replies.index.filter(|index| *index <= commit) else {
                return true;
            };
            self.out.reads.extend(question.tickets.iter().map(|ticket| (*ticket, index)));
            false
        });
    }
}
