//! Replicates the leader's log: sends appends, handles their replies, and probes again after a
//! rejection or a lost connection (Raft §5.3).
//!
//! # Narrow links
//!
//! A heartbeat follows the appends on the same connection, so its reply reveals a lost append.
//! While appends are backed up, the leader also sends a *fast heartbeat* on another connection.
//! Parts of a long message count as contact too, but confirm no read and give no read lease.
//!
//! A follower answers fast heartbeats only while bytes arrive on the connection of the appends.
//! Otherwise a leader whose large packets are lost would stay for ever, and commit nothing.

use std::time::Duration;

use crate::events::Note;
use crate::leader::progress::ProgressState;
use crate::message::{AppendOutcome, Message};
use crate::node::{Node, Role};
use crate::types::{Entry, Index, Moment, NodeId, Position};

impl Node {
    /// Sends as many appends as the follower's in-flight limits allow.
    pub(super) fn replicate_to(&mut self, now: Moment, peer: NodeId) {
        let term = self.term();
        let last = self.log.last().index;
        let Role::Leader(leader) = &mut self.role else { return };
        let round = leader.round;
        let Some(progress) = leader.progress.get_mut(&peer) else { return };
        let config = &self.config;
        // No commit waits for a non-voter, and fewer, larger appends put less load on the voters.
        let hurries = self.membership.votes(peer);
        let pause = config.learner_pause;
        if !hurries && progress.may_wait(now, pause, last, config.batch_entries) {
            return;
        }
        while progress.may_send(config.inflight_batches, config.inflight_bytes) {
            let behind = progress.next_index <= last;
            // Send nothing to an up-to-date follower.
            if !behind
                && (progress.state == ProgressState::Replicate || progress.match_index == last)
            {
                break;
            }
            let prev_index = progress.next_index.previous();
            // Never send a member the entries from before it was added. Those entries may list an
            // earlier node with the same id as a voter, and the member would mistake itself for
            // that node.
            let added = self.membership.member(peer).map_or(Index(0), |member| member.added);
            let known = self.log.term_at(prev_index).filter(|_| prev_index >= added);
            let in_memory = prev_index >= self.log.before_memory().index;
            let Some(prev_term) = known.filter(|_| in_memory) else {
                self.fetch_for(now, peer, prev_index, added);
                break;
            };
            let prev = Position { term: prev_term, index: prev_index };
            let most = config.batch_entries;
            let most_bytes = config.batch_bytes;
            let entries = self.log.slice(prev_index, last, most, most_bytes);
            let sent_last = entries.last().map_or(prev_index, |entry| entry.index);
            let bytes = entries.iter().map(Entry::weight).sum();
            progress.sent(sent_last, bytes, round, now);
            let commit = self.commit;
            self.out.messages.push((peer, Message::AppendEntries { term, prev, commit, entries }));
        }
    }

    /// Handles the reply to an append. Accepted entries are durable on the follower and may now be
    /// committed (Raft §5.3, §5.4.2). After a rejection the leader probes further back, guided by
    /// the follower's hint. If the hint is before the start of the log, the follower needs a
    /// snapshot (Raft §7). Stale rejections are ignored.
    pub(crate) fn append_answered(
        &mut self,
        now: Moment,
        from: NodeId,
        prev: Index,
        outcome: AppendOutcome,
    ) {
        let last = self.log.last().index;
        let begin = self.log.begin();
        if let AppendOutcome::Rejected(hint) = outcome
            && prev > Index(0)
            && self.lost_its_log(from, hint.index)
        {
            return;
        }
        let Some(progress) = self.contacted(now, from) else { return };
        match outcome {
            AppendOutcome::Accepted(index) => {
                assert!(
                    index <= last,
                    "node {from} acknowledges {index}, beyond this log's {last}"
                );
                progress.accepted(index);
                // The log has all remaining entries, so the follower no longer needs a snapshot.
                if progress.state == ProgressState::Snapshot && progress.match_index >= begin {
                    progress.snapshot_installed(index);
                }
                self.advance_commit();
            }
            AppendOutcome::Rejected(hint) => {
                if !progress.is_current_rejection(prev) {
                    return;
                }
                let base = self.log.base().index;
                // The terms of entries that are only on disk are unknown here. Probe the hint
                // first. If that fails, go halfway to the log's start: each probe costs a disk
                // read.
                let known = match hint.index {
                    index if index >= base => self.log.last_at_or_below(hint).index,
                    index if prev >= base => index,
                    index => Index(u64::midpoint(begin.0, index.0.max(begin.0))),
                };
                let compacted = hint.index < begin;
                let Some(progress) = self.contacted(now, from) else { return };
                progress.probe_from(known.max(begin).next());
                if compacted {
                    progress.state = ProgressState::Snapshot;
                    self.note(Note::NeedsSnapshot { peer: from });
                }
            }
        }
    }

    /// Handles a new connection to a peer. Messages on the old one may be lost, so a leader probes
    /// the peer and a candidate repeats its unanswered vote request.
    pub(crate) fn peer_connected(&mut self, peer: NodeId) {
        self.connected.insert(peer, true);
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&peer)
        {
            progress.connected = true;
            progress.reconnected = true;
            if progress.state != ProgressState::Snapshot {
                progress.probe_from(progress.next_index);
            }
        }
        self.ask_for_vote(peer);
    }

    /// Handles a broken connection. The peer gets no appends until it reconnects.
    pub(crate) fn peer_disconnected(&mut self, peer: NodeId) {
        self.connected.insert(peer, false);
        let base = self.log.base().index;
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&peer)
        {
            progress.connected = false;
            let next = progress.match_index.next();
            let unknown = progress.match_index == Index(0);
            match progress.state {
                // The match index may still be unknown. Probing from there would send a needless
                // snapshot, or entries from before the member was added.
                ProgressState::Probe if unknown || next <= base => {
                    progress.probe_from(progress.next_index);
                }
                // The appends in flight may be lost.
                ProgressState::Probe | ProgressState::Replicate => progress.probe_from(next),
                ProgressState::Snapshot => {}
            }
        }
    }
}

/// How long a leader keeps its followers when only its fast heartbeats arrive. TCP needs a few
/// round trips to repair a loss. This must be well below the time after which a stuck connection is
/// replaced.
const LONGEST_STALL: Duration = Duration::from_millis(2_500);

/// How long a congested link may be silent. A full queue drops packets of every connection, and
/// makes TCP slow to send them again.
const CONGESTED_SILENCE: Duration = Duration::from_secs(2);

/// What a follower knows about the link from its leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct Congestion {
    /// When the last ordinary heartbeat arrived on the connection that carries the appends.
    pub(crate) last_heartbeat: Moment,
    until: Moment,
}

impl Node {
    /// How much longer than usual a follower waits for its leader.
    pub(crate) fn extra_time_limit(&self, now: Moment) -> Duration {
        if now >= self.congestion.until {
            return Duration::ZERO;
        }
        CONGESTED_SILENCE.saturating_sub(self.config.election_timeout)
    }

    /// Handles a follower's report that bytes are arriving. If its appends are backed up,
    /// check-quorum waits longer.
    pub(super) fn bytes_reported(&mut self, now: Moment, from: NodeId) {
        let heard = self.contact().unwrap_or(now).min(now);
        let sent_before = now - self.config.heartbeat / 2;
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get(&from)
            && progress.is_backed_up(self.config.backlog_bytes, sent_before)
        {
            leader.grace = leader.grace.max(heard + CONGESTED_SILENCE);
        }
    }

    /// Repeats the newest round for the followers whose appends are backed up.
    pub(super) fn send_fast_heartbeats(&mut self, now: Moment) {
        let term = self.term();
        let Role::Leader(leader) = &self.role else { return };
        let round = leader.round;
        let sent_before = now - self.config.heartbeat / 4;
        for (peer, progress) in &leader.progress {
            if progress.is_backed_up(self.config.backlog_bytes, sent_before) {
                let commit = self.commit.min(progress.match_index);
                self.out.messages.push((*peer, Message::FastHeartbeat { term, commit, round }));
            }
        }
    }

    /// Whether appends from this peer still get through.
    pub(crate) fn gets_bytes_from(&self, now: Moment, peer: NodeId) -> bool {
        let timeout = self.config.election_timeout;
        let longest = LONGEST_STALL.saturating_sub(timeout).max(timeout / 4);
        self.bytes_arrived.get(&peer).is_some_and(|arrived| now.since(*arrived) < longest)
    }

    /// Handles a fast heartbeat of this term.
    pub(crate) fn fast_heartbeat(&mut self, now: Moment, from: NodeId, commit: Index, round: u64) {
        // A blank node does not reply, because a fast reply cannot report that the log is lost.
        if self.is_blank() {
            return;
        }
        let term = self.term();
        self.hear_leader(now, from, term);
        self.set_commit(commit.min(self.log.last().index));
        self.send(from, Message::FastHeartbeatReply { term, round });
    }

    /// Handles a part of a long message.
    pub(crate) fn bytes_arrive(&mut self, now: Moment, from: NodeId) {
        self.bytes_arrived.insert(from, now);
        self.contacted(now, from);
        if matches!(self.role, Role::Follower) && self.leader == Some(from) {
            if now.since(self.congestion.last_heartbeat) > self.config.heartbeat * 3 / 2 {
                self.congestion.until = now + CONGESTED_SILENCE;
            }
            let term = self.term();
            self.hear_leader(now, from, term);
            // Leaders of every version take round 0 as contact, and as nothing more.
            let last = self.log.last().index;
            self.send(from, Message::HeartbeatReply { term, round: 0, last });
        }
    }
}
