//! When a node needs its next tick. The simulator checks that no deadline passes before then.

use crate::ProgressState;
use crate::leader::Leader;
use crate::leader::progress::Progress;
use crate::node::{Node, Role};
use crate::types::{Index, MemberRole, Moment};

impl Node {
    /// When the next drain is needed if no input arrives; `None` while work is in progress.
    ///
    /// The delay is at most one heartbeat or a quarter of the election timeout, whichever is
    /// longer. A much longer gap would be mistaken for a pause of this process. A gap slightly
    /// longer than a heartbeat saves a wake-up, because the next heartbeat causes a drain anyway.
    #[must_use]
    pub fn rests_until(&self, now: Moment) -> Option<Moment> {
        if self.awaits_answers() { None } else { self.waits_until(now) }
    }

    /// How long a rest that has already begun may go on. Ordinary writes and reads do not end it:
    /// an input causes each of their steps, and their timeouts are longer than a rest.
    #[must_use]
    pub fn waits_until(&self, now: Moment) -> Option<Moment> {
        let due = match &self.role {
            _ if self.has_timed_work() => None,
            Role::Follower => Some(self.election_deadline),
            Role::Leader(leader) => self.leader_waits_until(leader),
            Role::PreCandidate(_) | Role::Candidate(_) => None,
        };
        let longest = self.config.heartbeat.max(self.config.election_timeout / 4);
        due.map(|due| due.min(now + longest))
    }

    /// Whether the disk, the state machine or a peer has yet to answer.
    fn awaits_answers(&self) -> bool {
        let last = self.log.last().index;
        let lags = |it: &Progress| it.connected && it.match_index != last;
        let awaits_followers = |it: &Leader| !it.reads.is_empty() || it.progress.values().any(lags);
        self.log.durable() != last
            || self.applying.applied != last
            || !self.disk.outstanding.is_empty()
            || !self.asking.is_empty()
            || matches!(&self.role, Role::Leader(leader) if awaits_followers(leader))
    }

    fn has_timed_work(&self) -> bool {
        self.loading.asked.is_some()
            || self.applying.handed < self.commit
            || self.state_pace.is_silent
            || self.handed_over.is_some()
            || self.awaits_state()
            || self.wants_checkpoint()
    }

    fn leader_waits_until(&self, leader: &Leader) -> Option<Moment> {
        let last = self.log.last().index;
        let learns = |role| self.config.promote_learners && role == MemberRole::Learner;
        let is_busy = leader.transfer.is_some()
            || !leader.reads.queued.is_empty()
            || self.membership.is_joint()
            || self.log.membership_index() > self.applying.applied
            || !self.membership.votes(self.config.id)
            || self.membership.members.iter().any(|member| learns(member.role))
            || leader.progress.values().any(|progress| self.owes_announcement(progress))
            || !leader.progress.values().all(|progress| needs_nothing(progress, last));
        let alone = self.contact().map(|heard| heard + self.config.election_timeout);
        let due = alone.map_or(leader.heartbeat_due, |alone| alone.min(leader.heartbeat_due));
        (!is_busy).then_some(due)
    }
}

/// Whether a follower was sent all entries or is disconnected, and no disk read is pending for it.
fn needs_nothing(progress: &Progress, last: Index) -> bool {
    let is_served = progress.state == ProgressState::Replicate
        && progress.next_index > last
        && !progress.wants_snapshot;
    progress.fetching.is_none() && (!progress.connected || is_served)
}
