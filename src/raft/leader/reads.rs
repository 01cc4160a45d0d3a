//! Linearizable reads without the log: ReadIndex (dissertation §6.4).
//!
//! A read waits until the leader has committed an entry of its own term, and takes the read
//! index. It is confirmed by a round of heartbeats that **started after the read arrived**, and may
//! be answered once its index is applied. All waiting reads share one round. Reads that arrive
//! during a round wait briefly for it to end, and share the next one.
//!
//! A **read lease** (dissertation §6.4.1; off by default) saves the round. Nodes that answer a
//! round refuse to vote for an election timeout after they receive it, so no other leader can be
//! elected for that long after the round was sent. The read lease is shorter by a margin for clock
//! drift. It also ends if leadership is transferred or this process is paused.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use crate::config::Config;
use crate::effects::Refusal;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::state::RaftState;
use crate::types::{Index, Moment, NodeId, Ticket};
use crate::write_delay::WriteDelay;

/// The origin of a read that the leader must confirm.
#[derive(Clone, Copy, Debug, Hash)]
enum Reader {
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
pub(crate) struct Reads {
    /// Reads that are not in a round yet.
    queued: Vec<Reader>,
    /// The rounds in progress, oldest first.
    rounds: VecDeque<Round>,
    /// Whether the last completed round took less than [`NEAR`].
    are_near: bool,
}

/// Reads that wait for one round of heartbeats.
#[derive(Clone, Debug)]
struct Round {
    number: u64,
    began: Moment,
    /// The read index when the round began. Its reads see at least this index.
    index: Index,
    readers: Vec<Reader>,
}

/// How long a confirmed read waits for its index to be committed.
pub(crate) fn commit_time_limit(config: &Config, write_delay: &WriteDelay) -> Duration {
    write_delay.time_limit(config) + config.election_timeout * (COMMIT_TIMEOUTS - 1)
}

impl Reads {
    pub(crate) fn is_empty(&self) -> bool {
        self.queued.is_empty() && self.rounds.is_empty()
    }

    pub(crate) fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Queues this node's reads for the next round.
    pub(crate) fn queue(&mut self, tickets: Vec<Ticket>) {
        self.queued.extend(tickets.into_iter().map(Reader::Here));
    }

    /// Queues a follower's ReadIndex request.
    pub(crate) fn queue_for(&mut self, follower: NodeId, id: u64) {
        let is_its = |it: &Reader| matches!(it, Reader::Follower(peer, _) if *peer == follower);
        if self.queued.iter().filter(|reader| is_its(reader)).count() >= QUESTIONS
            && let Some(oldest) = self.queued.iter().position(is_its)
        {
            self.queued.remove(oldest);
        }
        self.queued.push(Reader::Follower(follower, id));
    }

    /// Whether reads are queued, and should not wait for the round in progress to end.
    pub(super) fn need_a_round(&self, now: Moment) -> bool {
        self.has_queued() && !self.round_ends_soon(now)
    }

    fn round_ends_soon(&self, now: Moment) -> bool {
        self.are_near && self.rounds.back().is_some_and(|round| now.since(round.began) < SHARE_FOR)
    }

    /// Makes the queued reads wait for the round that begins now.
    pub(super) fn await_round(&mut self, now: Moment, number: u64, index: Index) {
        let readers = std::mem::take(&mut self.queued);
        self.rounds.push_back(Round { number, began: now, index, readers });
    }

    /// Releases the reads of the rounds up to `confirmed`. An answer to a later round confirms the
    /// earlier ones too: leadership held after they started.
    ///
    /// Followers may have committed the read index early, so the reads also wait until this leader
    /// has committed it. If a majority of the disks has stalled, that never happens, and they are
    /// refused after `time_limit`.
    pub(super) fn release(
        &mut self,
        now: Moment,
        confirmed: u64,
        time_limit: Duration,
        state: &RaftState,
        out: &mut Outbox,
    ) {
        let is_over = |round: &Round| {
            let has_waited = round.index <= state.commit() || now.since(round.began) >= time_limit;
            round.number <= confirmed && has_waited
        };
        while self.rounds.front().is_some_and(is_over)
            && let Some(Round { began, index, readers, .. }) = self.rounds.pop_front()
        {
            self.are_near = now.since(began) < NEAR;
            if index > state.commit() {
                // A follower gives up by itself.
                out.refuse(readers.into_iter().filter_map(Reader::ticket), Refusal::NoLeader);
                continue;
            }
            for reader in readers {
                match reader {
                    Reader::Here(ticket) => out.release_reads([ticket], index),
                    Reader::Follower(to, id) => {
                        out.send(to, Message::ReadIndexReply { term: state.term(), id, index });
                    }
                }
            }
        }
    }

    /// The tickets of all local reads that are pending.
    pub(super) fn into_tickets(self) -> impl Iterator<Item = Ticket> {
        let rounds = self.rounds.into_iter().flat_map(|round| round.readers);
        rounds.chain(self.queued).filter_map(Reader::ticket)
    }

    pub(super) fn fingerprint(&self, now: Moment, into: &mut impl Hasher) {
        (self.are_near, self.round_ends_soon(now), &self.queued, self.rounds.len()).hash(into);
        for round in &self.rounds {
            (round.number, round.index, &round.readers).hash(into);
        }
    }
}

impl Reader {
    fn ticket(self) -> Option<Ticket> {
        match self {
            Self::Here(ticket) => Some(ticket),
            Self::Follower(..) => None,
        }
    }
}
