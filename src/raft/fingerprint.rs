//! A hash of a node's state, so that the simulator's search does not visit a state twice.
//!
//! Two nodes with the same fingerprint make the same decisions as long as no time passes. The hash
//! omits moments, deadlines, the random generator and the sequence numbers of writes. It also omits
//! the outbox, which is empty between a `drain` and the next `step`. Two conditions that depend on
//! time affect how messages are handled, and are hashed as booleans: whether the leader is heard,
//! and whether reads wait for a round.

use std::hash::{Hash, Hasher};

use super::leader::Leader;
use super::leader::progress::Progress;
use super::log::disk::Applying;
use super::log::disk::Disk;
use super::node::{Node, Role};
use crate::types::Moment;

impl Node {
    /// Restarts the timeouts of a follower's reads, because the hash omits them.
    pub fn renew_questions(&mut self, now: Moment) {
        self.asking.sent.values_mut().for_each(|question| question.asked = now);
    }

    /// Hashes everything that determines this node's behaviour at `now`, except timestamps.
    pub fn fingerprint(&self, now: Moment, into: &mut impl Hasher) {
        self.config.id.hash(into);
        self.hard_state.hash(into);
        self.commit.hash(into);
        self.leader.hash(into);
        (self.takes_shortcuts, &self.reports, self.reported_commit).hash(into);
        for (id, question) in &self.asking.sent {
            (id, &question.tickets, &question.replies).hash(into);
        }
        self.hears_a_leader(now).hash(into);
        (self.has_newer_log, &self.open_ballot).hash(into);
        self.connected.hash(into);
        self.log.base().hash(into);
        self.log.durable().hash(into);
        // The entries include the memberships. The base stands for the entries that were compacted.
        self.log
            .slice(self.log.base().index, self.log.last().index, usize::MAX, usize::MAX)
            .hash(into);
        disk(&self.disk, into);
        applying(&self.applying, into);
        match &self.role {
            Role::Follower => 0u8.hash(into),
            Role::PreCandidate(votes) => (1u8, votes).hash(into),
            Role::Candidate(votes) => (2u8, votes).hash(into),
            Role::Leader(state) => {
                3u8.hash(into);
                (state.reads.are_near, state.reads.await_a_round(now)).hash(into);
                leader(state, into);
            }
        }
    }
}

fn disk(disk: &Disk, into: &mut impl Hasher) {
    (disk.handed, disk.durable, disk.handed_last, disk.outstanding.len()).hash(into);
    for outstanding in &disk.outstanding {
        (outstanding.hard_state, outstanding.last).hash(into);
    }
}

fn applying(applying: &Applying, into: &mut impl Hasher) {
    (applying.handed, applying.applied, &applying.outstanding).hash(into);
}

fn leader(leader: &Leader, into: &mut impl Hasher) {
    (leader.term_start, leader.round, leader.uncommitted_bytes, &leader.waiting).hash(into);
    leader.reads.queued.hash(into);
    leader.reads.rounds.len().hash(into);
    for round in &leader.reads.rounds {
        (round.number, round.index, &round.readers).hash(into);
    }
    leader.progress.len().hash(into);
    for (id, follower) in &leader.progress {
        id.hash(into);
        progress(follower, into);
    }
}

fn progress(progress: &Progress, into: &mut impl Hasher) {
    progress.state.as_str().hash(into);
    (progress.match_index, progress.next_index, progress.connected).hash(into);
    progress.acked_round.hash(into);
    (progress.flights.len(), progress.probe.is_some(), progress.fetching).hash(into);
    for flight in progress.flights.iter().chain(&progress.probe) {
        (flight.last, flight.round).hash(into);
    }
}
