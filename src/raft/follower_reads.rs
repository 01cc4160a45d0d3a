//! Linearizable reads at a follower.
//!
//! A follower asks its leader for the read index, with a request id that is never reused. It answers
//! the read itself once it has applied that index. This is safe because the leader's round starts
//! after the request, which is sent after the read arrived. [`crate::shortcut`] describes a faster way.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};

use crate::config::Config;
use crate::effects::Refusal;
use crate::leader::reads::commit_time_limit;
use crate::outbox::Outbox;
use crate::quorum::reached;
use crate::random::Random;
use crate::shortcut::Offer;
use crate::state::RaftState;
use crate::types::{Index, Moment, NodeId, Ticket};
use crate::write_delay::WriteDelay;

/// A follower's pending reads, which need an index from the leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct FollowerReads {
    /// Reads for which no request has been sent yet.
    queued: Vec<Ticket>,
    /// The requests in flight, by id.
    sent: BTreeMap<u64, Request>,
}

/// One request for the read index, shared by all reads that arrived since the previous one.
#[derive(Clone, Debug)]
struct Request {
    tickets: Vec<Ticket>,
    asked: Moment,
    replies: Replies,
}

/// The replies to a request that went to the voters too.
#[derive(Clone, Debug, Default, Hash)]
struct Replies {
    confirmed_by: BTreeSet<NodeId>,
    offer: Option<Offer>,
    /// The offered index, once a majority has confirmed the term.
    index: Option<Index>,
}

impl FollowerReads {
    pub(crate) fn is_empty(&self) -> bool {
        self.queued.is_empty() && self.sent.is_empty()
    }

    pub(crate) fn queue(&mut self, tickets: Vec<Ticket>) {
        self.queued.extend(tickets);
    }

    /// Puts all queued reads into one request, and returns the id under which to send it.
    pub(crate) fn next_request(&mut self, now: Moment, random: &mut Random) -> Option<u64> {
        if self.queued.is_empty() {
            return None;
        }
        // A counter would repeat its ids after a restart, so the id is random.
        let id = random.draw() >> 3;
        let tickets = std::mem::take(&mut self.queued);
        self.sent.insert(id, Request { tickets, asked: now, replies: Replies::default() });
        Some(id)
    }

    /// Releases the reads of a request that the leader has confirmed.
    pub(crate) fn answered(&mut self, id: u64, index: Index, out: &mut Outbox) {
        if let Some(request) = self.sent.remove(&id) {
            out.release_reads(request.tickets, index);
        }
    }

    /// Records the leader's offer, which also confirms the term.
    pub(crate) fn offered(&mut self, state: &RaftState, from: NodeId, id: u64, offer: Offer) {
        if let Some(request) = self.sent.get_mut(&id) {
            request.replies.offer.get_or_insert(offer);
            self.term_confirmed(state, from, id);
        }
    }

    pub(crate) fn term_confirmed(&mut self, state: &RaftState, from: NodeId, id: u64) {
        let Some(request) = self.sent.get_mut(&id) else { return };
        let Replies { confirmed_by, offer, index } = &mut request.replies;
        confirmed_by.extend([state.id(), from]);
        let Some(offer) = offer else { return };
        let mut votes: Vec<_> = offer.voters.iter().map(|id| confirmed_by.contains(id)).collect();
        if reached(&mut votes) {
            *index = Some(offer.index);
        }
    }

    /// Releases the confirmed reads whose index is committed. Until then the entry could be lost
    /// with its leader, and the caller would wait for an index that may never be applied.
    pub(crate) fn release_committed(&mut self, state: &RaftState, out: &mut Outbox) {
        self.sent.retain(|_, request| match request.replies.index {
            Some(index) if index <= state.commit_anywhere() => {
                out.release_reads(request.tickets.drain(..), index);
                false
            }
            Some(_) | None => true,
        });
    }

    /// Refuses the reads whose request or reply was lost, or whose recipient no longer leads.
    pub(crate) fn refuse_late(
        &mut self,
        now: Moment,
        config: &Config,
        delay: &WriteDelay,
        out: &mut Outbox,
    ) {
        self.sent.retain(|_, request| {
            let time_limit = match request.replies.index {
                Some(_) => commit_time_limit(config, delay),
                None => delay.time_limit(config),
            };
            let is_late = now >= request.asked + time_limit;
            if is_late {
                out.refuse(request.tickets.drain(..), Refusal::NoLeader);
            }
            !is_late
        });
    }

    /// Refuses the pending reads, because the leader has changed.
    pub(crate) fn refuse_all(&mut self, out: &mut Outbox) {
        let Self { queued, sent } = std::mem::take(self);
        out.refuse(queued, Refusal::NoLeader);
        out.refuse(sent.into_values().flat_map(|request| request.tickets), Refusal::NoLeader);
    }

    pub(crate) fn restart_timeouts(&mut self, now: Moment) {
        for request in self.sent.values_mut() {
            request.asked = now;
        }
    }

    pub(crate) fn fingerprint(&self, into: &mut impl Hasher) {
        for (id, request) in &self.sent {
            (id, &request.tickets, &request.replies).hash(into);
        }
    }
}

#[cfg(test)]
impl FollowerReads {
    pub(crate) fn confirm_all(&mut self, index: Option<Index>) {
        self.sent.values_mut().for_each(|request| request.replies.index = index);
    }
}
