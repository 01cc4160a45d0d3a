//! Keeps a leader in place while its entries crawl through a narrow link.
//!
//! A heartbeat follows the appends on their connection, which is how its reply reveals a lost one.
//! While appends are backed up, the leader also sends a *fast heartbeat* on another connection.
//! Parts of a long message count as contact too, but confirm no read and give no read lease.
//!
//! A follower answers fast heartbeats only while bytes arrive on the connection of the appends.
//! Otherwise a leader whose large packets are lost would stay for ever, and commit nothing.

use std::time::Duration;

use crate::message::Message;
use crate::node::{Node, Role};
use crate::types::{Index, Moment, NodeId};

/// How long a leader stays when only its fast heartbeats arrive. TCP needs a few round trips to
/// repair a loss. It must be well below the time after which a stuck connection is replaced.
const LONGEST_STALL: Duration = Duration::from_millis(2_500);

/// How long a congested link may be silent. A full queue drops packets of every connection, and
/// makes TCP slow to send them again.
const CONGESTED_SILENCE: Duration = Duration::from_secs(2);

/// What a follower knows about the link from its leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct Congestion {
    /// When the last heartbeat arrived that had followed the appends.
    pub(crate) last_heartbeat: Moment,
    until: Moment,
}

impl Node {
    /// How much longer than usual a follower waits for its leader.
    pub(crate) fn extra_patience(&self, now: Moment) -> Duration {
        if now >= self.congestion.until {
            return Duration::ZERO;
        }
        CONGESTED_SILENCE.saturating_sub(self.config.election_timeout)
    }

    /// Handles a follower's report that bytes arrive. If they are slow, check-quorum waits longer.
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
        // The reply could not show that this node has lost its log.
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
