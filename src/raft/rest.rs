//! How long an idle node can go without a tick.

use super::leader::Leader;
use super::leader::progress::{Progress, ProgressState};
use super::node::{Node, Role};
use crate::types::{Index, MemberRole, Moment};

impl Node {
    /// When the next drain is needed if no input arrives; `None` while work is in progress.
    ///
    /// The delay is at most one heartbeat or a quarter of the election timeout, whichever is
    /// longer. A much longer gap would be mistaken for a pause of this process. A slightly longer
    /// one saves a wake-up, because the next heartbeat causes a drain anyway.
    #[must_use]
    pub fn rests_until(&self, now: Moment) -> Option<Moment> {
        let due = match &self.role {
            _ if !self.is_idle() => None,
            Role::Follower => Some(self.election_deadline),
            Role::Leader(leader) => self.leader_rests_until(leader),
            Role::PreCandidate(_) | Role::Candidate(_) => None,
        };
        let longest = self.config.heartbeat.max(self.config.election_timeout / 4);
        due.map(|due| due.min(now + longest))
    }

    /// Whether all entries are durable and applied, and no checkpoint or request is pending.
    fn is_idle(&self) -> bool {
        let last = self.log.last().index;
        self.log.durable() == last
            && self.applying.applied == last
            && self.disk.outstanding.is_empty()
            && self.loading.asked.is_none()
            && self.asking.is_empty()
            && self.handed_over.is_none()
            && !self.awaits_state()
            && !self.wants_checkpoint()
    }

    fn leader_rests_until(&self, leader: &Leader) -> Option<Moment> {
        let last = self.log.last().index;
        let learns = |role| self.config.promote_learners && role == MemberRole::Learner;
        let is_busy = leader.transfer.is_some()
            || !leader.reads.is_empty()
            || self.membership.is_joint()
            || !self.membership.votes(self.config.id)
            || self.membership.members.iter().any(|member| learns(member.role))
            || leader.progress.values().any(|progress| self.owes_announcement(progress))
            || !leader.progress.values().all(|progress| rests(progress, last));
        let alone = self.contact().map(|heard| heard + self.config.election_timeout);
        let due = alone.map_or(leader.heartbeat_due, |alone| alone.min(leader.heartbeat_due));
        (!is_busy).then_some(due)
    }
}

/// Whether a follower is up to date or disconnected, and no disk read is pending for it.
fn rests(progress: &Progress, last: Index) -> bool {
    let has_all = progress.state == ProgressState::Replicate && progress.match_index == last;
    progress.fetching.is_none() && (!progress.connected || (has_all && !progress.wants_snapshot))
}
