//! What a node tells its caller between drains. None of it changes the node's decisions.

use std::hash::{Hash, Hasher};

use super::Node;
use crate::effects::Refusal;
use crate::leader::Leader;
use crate::leader::progress::{Progress, ProgressState};
use crate::log::trust::Trust;
use crate::role::Role;
use crate::status::{Follower, NEWEST_TERMS, RoleKind, Status};
use crate::types::{Index, MemberRole, Moment, Term, Ticket};

impl Node {
    /// Whether this node leads.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.role.is_leader()
    }

    /// The refusals that the next `drain` will return. The caller checks them so that later writes
    /// do not overtake a refused one.
    #[must_use]
    pub fn refused(&self) -> &[(Ticket, Refusal)] {
        self.out.refused()
    }

    /// How many more bytes may be uncommitted before this node refuses commands. There is no room
    /// while the state machine is too far behind.
    #[must_use]
    pub fn room_bytes(&self) -> usize {
        self.role.as_leader().map_or(0, |leader| leader.room_bytes(&self.config))
    }

    /// On a leader that has committed in its term: the highest index that any node may have
    /// committed up to that term.
    #[must_use]
    pub fn read_index(&self) -> Index {
        self.early_commits.read_index(&self.state)
    }

    /// Whether this node is the leader and has applied all entries of earlier terms.
    #[must_use]
    pub fn has_applied_earlier_terms(&self) -> bool {
        self.role.as_leader().is_some_and(|it| it.term_start() <= self.applying.applied())
    }

    /// This node's term, if it [has applied the earlier terms](Self::has_applied_earlier_terms) and
    /// may use its state.
    #[must_use]
    pub fn serving_term(&self) -> Option<Term> {
        let serves = self.has_applied_earlier_terms() && !self.applying.has_wrong_state();
        serves.then(|| self.state.term())
    }

    /// The latest [`Input::Trust`](crate::Input::Trust).
    #[must_use]
    pub fn trust(&self) -> Trust {
        self.applying.trust()
    }

    /// Whether a checkpoint is being made.
    #[must_use]
    pub fn is_capturing(&self) -> bool {
        self.checkpoints.is_capturing()
    }

    /// The percentage of a threshold at which a checkpoint is due now; `None` while none may begin.
    #[must_use]
    pub fn checkpoint_due_at(&self, now: Moment) -> Option<u64> {
        self.checkpoints.due_at(now, &self.state, &self.applying)
    }

    /// Whether a voter with less trouble may soon take over from this leader.
    #[must_use]
    pub fn expects_relief(&self, now: Moment) -> bool {
        self.successors().is_some_and(|successors| successors.expects_relief(now))
    }

    /// The node's current status.
    #[must_use]
    pub fn status(&self) -> Status {
        let (state, log, leader) = (&self.state, self.state.log(), self.role.as_leader());
        let (now, applied) = (self.last_drain, self.applying.applied());
        Status {
            id: state.id(),
            role: match self.role {
                Role::Follower { .. } => RoleKind::Follower,
                Role::PreCandidate { .. } => RoleKind::PreCandidate,
                Role::Candidate { .. } => RoleKind::Candidate,
                Role::Leader(_) => RoleKind::Leader,
            },
            term: state.term(),
            leader: self.role.known_leader(state.id()),
            commit: state.commit(),
            applied,
            known_commit: self.caught_up.known(),
            caught_up: self.caught_up.is_reached_by(applied),
            first_index: log.first_index(),
            last_index: log.last().index,
            last_term: log.last().term,
            applied_term: log.term_at(applied),
            newest_terms: log.newest_terms(NEWEST_TERMS),
            durable_index: log.durable(),
            disk_silent_since: self.disk.silent_since(),
            drained_at: now,
            disk_lags: leader.is_some_and(Leader::disk_lags),
            write_delay: self.write_delay.latest(),
            inability: self.symptoms().inability(now),
            membership: state.membership().clone(),
            added: state.own_addition(),
            membership_committed: state.is_membership_committed(),
            leader_contact: match leader {
                Some(leader) => Some(leader.quorum_contact(state)),
                None => self.election.timer().leader_contact(),
            },
            settled: leader.is_some_and(|it| it.has_committed(state)),
            followers: leader
                .map_or_else(Vec::new, |it| it.followers().map(Follower::of).collect()),
            checkpoint_index: self.checkpoints.newest(),
            log_bytes: log.bytes(),
            snapshot_floor: self.applying.snapshot_floor(state),
            lacks_state: self.applying.lacks_state(log),
            went_back: state.went_back(),
            disconnected: state
                .membership()
                .ids()
                .filter(|id| !self.links.is_connected(*id))
                .collect(),
            election_timeout: self.config.election_timeout,
            priority: self.config.priority,
            trouble: self.succession.trouble(),
            successor: self.successors().and_then(|it| it.next_by_rank(now)),
            transfers_to: leader.and_then(Leader::transfer).map(|it| it.target()),
        }
    }

    // ---- the next tick; the simulator checks that no deadline passes before it ----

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
            Role::Follower { .. } => Some(self.election.timer().deadline()),
            Role::Leader(leader) => self.leader_waits_until(leader),
            Role::PreCandidate { .. } | Role::Candidate { .. } => None,
        };
        let longest = self.config.heartbeat.max(self.config.election_timeout / 4);
        due.map(|due| due.min(now + longest))
    }

    /// Whether the disk, the state machine or a peer has yet to answer.
    fn awaits_answers(&self) -> bool {
        let last = self.state.last_index();
        let awaits_followers = |leader: &Leader| {
            !leader.reads().is_empty()
                || leader.followers().any(|(_, it)| it.connected && it.match_index != last)
        };
        self.state.log().durable() != last
            || self.applying.applied() != last
            || !self.disk.is_idle()
            || !self.follower_reads.is_empty()
            || self.role.as_leader().is_some_and(awaits_followers)
    }

    fn has_timed_work(&self) -> bool {
        self.applying.fetching_since().is_some()
            || self.applying.handed() < self.state.commit()
            || self.state_pace.is_silent()
            || self.handover.is_open()
            || self.applying.awaits_state(self.state.log())
            || self.checkpoints.is_wanted(&self.config, &self.applying)
    }

    fn leader_waits_until(&self, leader: &Leader) -> Option<Moment> {
        let (state, members) = (&self.state, self.state.membership());
        let learns = |role| self.config.promote_learners && role == MemberRole::Learner;
        let announces = self.config.announce_pause.is_some();
        let has_work = |it: &Progress| {
            (announces && it.awaits_announcement(state.commit()))
                || !needs_nothing(it, state.last_index())
        };
        let is_busy = leader.transfer().is_some()
            || leader.reads().has_queued()
            || members.is_joint()
            || state.log().membership_index() > self.applying.applied()
            || !state.is_voter()
            || members.members.iter().any(|member| learns(member.role))
            || leader.followers().any(|(_, progress)| has_work(progress));
        let alone = leader.quorum_contact(state) + self.config.election_timeout;
        (!is_busy).then_some(alone.min(leader.rounds().due()))
    }

    // ---- for the simulator's search, which must not visit a state twice ----

    /// Hashes everything that determines this node's behaviour at `now`, except timestamps.
    ///
    /// Two nodes with the same fingerprint make the same decisions as long as no time passes. The hash
    /// omits moments, deadlines, the random generator and the sequence numbers of writes. It also omits
    /// the outbox, which is empty between a `drain` and the next `step`. Two conditions that depend on
    /// time affect how messages are handled, and are hashed as booleans: whether the leader is heard,
    /// and whether reads wait for a round.
    pub fn fingerprint(&self, now: Moment, into: &mut impl Hasher) {
        self.state.fingerprint(into);
        self.early_commits.hash(into);
        self.follower_reads.fingerprint(into);
        self.election.timer().hears_a_leader(now, &self.config, &self.role).hash(into);
        self.election.fingerprint(into);
        self.links.fingerprint(into);
        self.disk.fingerprint(into);
        self.applying.fingerprint(into);
        std::mem::discriminant(&self.role).hash(into);
        match &self.role {
            Role::Follower { leader } => leader.hash(into),
            Role::PreCandidate { votes, open_ballot } => (votes, open_ballot).hash(into),
            Role::Candidate { votes, .. } => votes.hash(into),
            Role::Leader(leader) => leader.fingerprint(now, into),
        }
    }

    /// Restarts the timeouts of a follower's reads, because the fingerprint omits them.
    pub fn renew_questions(&mut self, now: Moment) {
        self.follower_reads.restart_timeouts(now);
    }
}

/// Whether a follower was sent all entries or is disconnected, and no disk read is pending for it.
fn needs_nothing(progress: &Progress, last: Index) -> bool {
    let is_served = progress.state == ProgressState::Replicate
        && progress.next_index > last
        && !progress.wants_snapshot;
    progress.fetching.is_none() && (!progress.connected || is_served)
}
