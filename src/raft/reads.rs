//! Linearizable reads without the log: ReadIndex (dissertation §6.4).
//!
//! A read waits until the leader has committed an entry of its own term, and takes the read
//! index. It is confirmed by a round of heartbeats that **started after the read arrived**, and may
//! be answered once its index is applied. All waiting reads share one round. Reads that arrive
//! during a round wait briefly for it to end, and share the next one.
//!
//! A follower asks its leader for the index, with a request id that is never reused. It answers the
//! read itself once it has applied that index. This is safe because the leader's round starts after
//! the request, which is sent after the read arrived. `follower_commit` has a faster way.
//!
//! A **read lease** (dissertation §6.4.1; off by default) saves the round. Nodes that answer a
//! round refuse to vote for an election timeout after they receive it, so no other leader can be
//! elected for that long after the round was sent. The read lease is shorter by a margin for clock
//! drift. It also ends if leadership is transferred or this process is paused.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::effects::Refusal;
use super::follower_commit::Replies;
use super::message::Message;
use super::node::{Node, Role};
use crate::types::{Index, Moment, NodeId, Position, Term, Ticket};

/// The origin of a read that the leader must confirm.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) enum Reader {
    /// A request on this node.
    Here(Ticket),
    /// A follower, with the id of its ReadIndex request.
    Follower(NodeId, u64),
}

/// The most ReadIndex requests per follower that can wait for the leader's first commit. Older ones
/// are dropped, since the follower has long given up on them.
const QUESTIONS: usize = 64;

/// How long new reads wait for the current round to end. With one round at a time, a busy leader
/// answers 25% more gets over 32 connections.
const SHARE_FOR: Duration = Duration::from_millis(1);
/// If the previous round took longer than this, the members are far apart. Reads then do not wait,
/// and several rounds run at once.
const NEAR: Duration = Duration::from_millis(2);

/// How many election timeouts a confirmed read waits for its index to be committed.
const COMMIT_TIMEOUTS: u32 = 10;

/// A leader's pending reads.
#[derive(Clone, Debug, Default)]
pub(super) struct Reads {
    /// Reads that are not in a round yet.
    pub(super) queued: Vec<Reader>,
    /// The rounds in progress, oldest first.
    pub(super) rounds: VecDeque<Round>,
    /// Whether the last completed round took less than [`NEAR`].
    pub(super) are_near: bool,
}

/// Reads that wait for one round of heartbeats.
#[derive(Clone, Debug)]
pub(super) struct Round {
    pub(super) number: u64,
    began: Moment,
    /// The read index when the round began. Its reads see at least this index.
    pub(super) index: Index,
    pub(super) readers: Vec<Reader>,
}

/// A follower's pending reads, which need an index from the leader.
#[derive(Clone, Debug, Default)]
pub(super) struct Asking {
    /// Reads for which no request has been sent yet.
    queued: Vec<Ticket>,
    /// The requests in flight, by id.
    pub(super) sent: BTreeMap<u64, Question>,
}

/// One ReadIndex request, shared by all reads that arrived since the previous one.
#[derive(Clone, Debug)]
pub(super) struct Question {
    pub(super) tickets: Vec<Ticket>,
    pub(super) asked: Moment,
    pub(super) replies: Replies,
}

impl Asking {
    pub(super) fn is_empty(&self) -> bool {
        self.queued.is_empty() && self.sent.is_empty()
    }
}

impl Reads {
    pub(super) fn is_empty(&self) -> bool {
        self.queued.is_empty() && self.rounds.is_empty()
    }

    /// Whether a round in progress is expected to end very soon.
    pub(super) fn await_a_round(&self, now: Moment) -> bool {
        self.are_near && self.rounds.back().is_some_and(|round| now.since(round.began) < SHARE_FOR)
    }

    /// The tickets of all local reads that are pending.
    pub(super) fn into_tickets(self) -> Vec<Ticket> {
        let rounds = self.rounds.into_iter().flat_map(|round| round.readers);
        let here = |reader| match reader {
            Reader::Here(ticket) => Some(ticket),
            Reader::Follower(..) => None,
        };
        rounds.chain(self.queued).filter_map(here).collect()
    }
}

impl Node {
    /// Queues reads for a leader's next round, or for a follower's next ReadIndex request.
    pub(super) fn read(&mut self, tickets: Vec<Ticket>) {
        match (&mut self.role, self.leader) {
            (Role::Leader(leader), _) => {
                leader.reads.queued.extend(tickets.into_iter().map(Reader::Here));
            }
            (_, Some(_)) => self.asking.queued.extend(tickets),
            (_, None) => self.refuse_reads(tickets, Refusal::NoLeader),
        }
    }

    fn refuse_reads(&mut self, tickets: impl IntoIterator<Item = Ticket>, refusal: Refusal) {
        self.out.refused.extend(tickets.into_iter().map(|ticket| (ticket, refusal)));
    }

    // ---- the leader ----

    /// Puts the queued reads into a new round, unless the term has no commit yet.
    pub(super) fn start_read_round(&mut self, now: Moment) {
        let index = self.read_index();
        let commit = self.commit;
        let Role::Leader(leader) = &mut self.role else { return };
        let settled = commit >= leader.term_start;
        // Until its first commit, a leader may not know the true commit index (Raft §8).
        if leader.reads.queued.is_empty() || !settled || leader.reads.await_a_round(now) {
            return;
        }
        let readers = std::mem::take(&mut leader.reads.queued);
        let number = leader.round + 1;
        leader.reads.rounds.push_back(Round { number, began: now, index, readers });
        self.beat(now);
    }

    /// Releases the reads whose round a quorum has answered. An answer to a later round
    /// confirms the earlier ones too: leadership held after they started.
    ///
    /// Followers may have committed the read index early, so the reads also wait until this leader
    /// has committed it. If a majority of the disks has stalled, that never happens, and they are
    /// refused.
    pub(super) fn confirm_reads(&mut self, now: Moment) {
        let own = self.config.id;
        let term = self.term();
        let time_limit = self.time_limit() + self.config.election_timeout * (COMMIT_TIMEOUTS - 1);
        let Role::Leader(leader) = &mut self.role else { return };
        let confirmed = self.membership.reached(|id| match leader.progress.get(&id) {
            _ if id == own => leader.round,
            Some(progress) => progress.acked_round,
            None => 0,
        });
        while leader.reads.rounds.front().is_some_and(|round| round.number <= confirmed) {
            let waits = |it: &Round| it.index > self.commit && now.since(it.began) < time_limit;
            if leader.reads.rounds.front().is_some_and(waits) {
                break;
            }
            let round = leader.reads.rounds.pop_front().expect("the front was just looked at");
            leader.reads.are_near = now.since(round.began) < NEAR;
            let index = round.index;
            for reader in round.readers {
                match reader {
                    Reader::Here(ticket) if index > self.commit => {
                        self.out.refused.push((ticket, Refusal::NoLeader));
                    }
                    Reader::Follower(..) if index > self.commit => {}
                    Reader::Here(ticket) => self.out.reads.push((ticket, index)),
                    Reader::Follower(to, id) => {
                        self.out.messages.push((to, Message::ReadIndexReply { term, id, index }));
                    }
                }
            }
        }
    }

    /// Queues a follower's ReadIndex request. A non-leader ignores it, and the follower times out.
    pub(super) fn read_index_asked(&mut self, from: NodeId, id: u64) {
        let Role::Leader(leader) = &mut self.role else { return };
        let queued = &mut leader.reads.queued;
        let of = |reader: &Reader| matches!(reader, Reader::Follower(peer, _) if *peer == from);
        if queued.iter().filter(|reader| of(reader)).count() >= QUESTIONS
            && let Some(oldest) = queued.iter().position(of)
        {
            queued.remove(oldest);
        }
        queued.push(Reader::Follower(from, id));
    }

    /// Answers reads at once if the read lease is valid, and otherwise queues them as usual.
    pub(super) fn lease_read(&mut self, now: Moment, tickets: Vec<Ticket>) {
        if !self.holds_lease(now) {
            return self.read(tickets);
        }
        let commit = self.commit;
        self.out.reads.extend(tickets.into_iter().map(|ticket| (ticket, commit)));
    }

    /// Whether this node is the leader and has applied all entries of earlier terms.
    #[must_use]
    pub fn has_applied_earlier_terms(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.term_start <= self.applied_index())
    }

    /// This node's term, if it [has applied the earlier terms](Self::has_applied_earlier_terms) and
    /// may use its state.
    #[must_use]
    pub fn serving_term(&self) -> Option<Term> {
        (self.has_applied_earlier_terms() && !self.has_wrong_state()).then(|| self.term())
    }

    /// Whether the read lease is valid. This assumes that clock drift stays within the margin.
    fn holds_lease(&self, now: Moment) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        // During a leadership transfer, voters elect the target despite their promise.
        if !self.config.lease_reads
            || leader.transfer.is_some()
            || self.commit < leader.term_start
            || now.since(self.last_drain) > self.config.election_timeout / 2
        {
            return false;
        }
        let sent = self.membership.reached(|id| match leader.progress.get(&id) {
            _ if id == self.config.id => now,
            Some(progress) => progress.acked_sent,
            None => Moment(0),
        });
        sent >= leader.lease_from && now < sent + self.config.lease()
    }

    // ---- a follower ----

    /// Sends one ReadIndex request for all queued reads, and refuses reads whose request timed out.
    pub(super) fn ask_read_index(&mut self, now: Moment) {
        let Some(to) = self.leader.filter(|leader| *leader != self.config.id) else { return };
        if !self.asking.queued.is_empty() {
            let tickets = std::mem::take(&mut self.asking.queued);
            // A counter would repeat its ids after a restart, so the id is random.
            let id = self.random.draw() >> 3;
            let replies = Replies::default();
            self.asking.sent.insert(id, Question { tickets, asked: now, replies });
            // A node that lost its disk may have voted in a later term, so it cannot count itself.
            if self.takes_shortcuts && !self.is_blank() {
                self.ask_directly(to, id);
            } else {
                self.send(to, Message::ReadIndex { term: self.term(), id });
            }
        }
        self.release_direct_reads();
        // The request or its reply was lost, or the recipient is no longer the leader.
        let late = self.asking.sent.iter().filter(|(_, question)| {
            let timeouts = if question.replies.index.is_some() { COMMIT_TIMEOUTS } else { 1 };
            now >= question.asked
                + self.time_limit()
                + self.config.election_timeout * (timeouts - 1)
        });
        let late: Vec<u64> = late.map(|(id, _)| *id).collect();
        for id in late {
            if let Some(question) = self.asking.sent.remove(&id) {
                self.refuse_reads(question.tickets, Refusal::NoLeader);
            }
        }
    }

    /// Releases the reads of a confirmed request. They are answered once `index` is applied.
    pub(super) fn read_index_answered(&mut self, id: u64, index: Index) {
        self.leader_committed(index);
        if let Some(question) = self.asking.sent.remove(&id) {
            self.out.reads.extend(question.tickets.into_iter().map(|ticket| (ticket, index)));
        }
    }

    /// Records the commit index from the leader's reply, so that the read needs no further message.
    pub(super) fn leader_committed(&mut self, index: Index) {
        self.reported_commit = self.reported_commit.max(Position { term: self.term(), index });
    }

    /// Refuses this follower's pending reads, because its leader has changed.
    pub(super) fn stop_asking(&mut self) {
        let Asking { queued, sent } = std::mem::take(&mut self.asking);
        let sent = sent.into_values().flat_map(|question| question.tickets);
        let tickets: Vec<Ticket> = queued.into_iter().chain(sent).collect();
        self.refuse_reads(tickets, Refusal::NoLeader);
    }
}
