//! When a node campaigns, and until when it must not vote.

use std::time::Duration;

use super::turns::Turns;
use crate::config::Config;
use crate::random::Random;
use crate::role::Role;
use crate::state::RaftState;
use crate::types::Moment;

/// The election timer.
#[derive(Clone, Debug)]
pub(crate) struct Timer {
    deadline: Moment,
    /// When this node last heard from the leader.
    leader_contact: Option<Moment>,
    /// With read leases, this node does not vote before this moment. That keeps the promises that
    /// it made before a restart or in an earlier term.
    no_vote_before: Moment,
    /// Set by a slow election, until a leader is known.
    turns: Option<Turns>,
}

impl Timer {
    /// The timer after a start. A cluster's only member has no leader to wait for. It waits only for
    /// the end of a read lease promise that it may have made before the restart.
    pub(super) fn start(
        now: Moment,
        config: &Config,
        state: &RaftState,
        random: &mut Random,
    ) -> Self {
        let promise = if config.lease_reads { config.election_timeout } else { Duration::ZERO };
        let no_vote_before = now + promise;
        let mut timer = Self { deadline: now, leader_contact: None, no_vote_before, turns: None };
        timer.reset(now, config, state, random);
        if state.membership().ids().eq([state.id()]) {
            timer.deadline = no_vote_before;
        }
        timer
    }

    pub(crate) fn deadline(&self) -> Moment {
        self.deadline
    }

    /// Draws the next election's timeout from `[T, 2T)` (Raft §5.2). After a slow election that this
    /// node did not win, it first waits for its turn.
    pub(super) fn reset(
        &mut self,
        now: Moment,
        config: &Config,
        state: &RaftState,
        random: &mut Random,
    ) {
        let drawn = once_to_twice(config.election_timeout, random);
        let turn = self.turns.map_or(Duration::ZERO, |turns| turns.wait(config, state, random));
        self.deadline = now + turn + drawn;
    }

    pub(super) fn postpone_to(&mut self, moment: Moment) {
        self.deadline = self.deadline.max(moment);
    }

    /// Spreads the next campaigns, because a refusal took this long to arrive.
    pub(super) fn take_turns(&mut self, config: &Config, state: &RaftState, took: Duration) {
        self.turns = Some(Turns::after(self.turns, config, state.term(), took));
    }

    pub(super) fn end_turns(&mut self) {
        self.turns = None;
    }

    pub(crate) fn leader_contact(&self) -> Option<Moment> {
        self.leader_contact
    }

    pub(super) fn hear_leader(&mut self, now: Moment) {
        self.leader_contact = Some(now);
    }

    pub(super) fn forget_leader(&mut self) {
        self.leader_contact = None;
    }

    /// Whether this node has heard from a leader within the election timeout. Always true on a
    /// leader, because check-quorum makes an isolated leader step down.
    pub(crate) fn hears_a_leader(&self, now: Moment, config: &Config, role: &Role) -> bool {
        let is_recent = |contact| now.since(contact) < config.election_timeout;
        role.is_leader()
            || (role.followed().is_some() && self.leader_contact.is_some_and(is_recent))
    }

    /// Brings the election forward because the leader's connection broke, as it does when its process
    /// exits. A live leader reconnects within a heartbeat or two, so the node waits only that long.
    /// A false alarm is harmless: nodes that still hear the leader refuse the pre-vote.
    pub(super) fn leader_silenced(&mut self, now: Moment, config: &Config, random: &mut Random) {
        // With read leases, the promise not to elect another leader must be kept to its end.
        if config.lease_reads {
            return;
        }
        self.leader_contact = None;
        self.deadline = self.deadline.min(now + once_to_twice(config.heartbeat, random));
    }

    /// Withholds votes for an election timeout after the last contact with the leader, even in a
    /// new term. That leader's read lease may last that long (dissertation §6.4.1).
    pub(super) fn keep_promise(&mut self, config: &Config) {
        if let Some(contact) = self.leader_contact
            && config.lease_reads
        {
            self.no_vote_before = self.no_vote_before.max(contact + config.election_timeout);
        }
    }

    /// Whether a leader may still hold a read lease that relies on this node not voting.
    pub(super) fn has_promised(&self, now: Moment) -> bool {
        now < self.no_vote_before
    }
}

/// A random time from `[least, 2 * least)`.
fn once_to_twice(least: Duration, random: &mut Random) -> Duration {
    let least = u64::try_from(least.as_micros()).unwrap_or(u64::MAX / 4);
    Duration::from_micros(least + random.below(least))
}

#[cfg(test)]
impl super::ElectionState {
    pub(crate) fn set_deadline(&mut self, deadline: Moment) {
        self.timer.deadline = deadline;
    }
}
