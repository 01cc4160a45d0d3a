//! Distinguishes a delay that all nodes share from the failure of a single node.
//!
//! A fixed limit on a delay would stop every node at once when all disks or links are slow. So:
//!
//! * A disk has *stalled* only if another node has stored the same entries in a fraction of the
//!   time. That cannot be true of all nodes.
//! * State machines are compared in the same way (`election/stuck_apply.rs`).
//! * Each node measures the *write delay*: how long an entry takes until the node may apply it.
//!   Every wait for a write grows with it.
//!
//! Safety depends on none of this. It decides only when a leader gives way, when a wait ends, and
//! when a node sends its clients to other nodes.

use std::time::Duration;

use super::leader::Leader;
use super::leader::progress::Progress;
use super::node::{Node, Role};
use crate::types::{Index, Moment, NodeId, Term};

/// The longest write delay that counts: two syncs of 3 s. An outage must not make waits endless.
pub(super) const LONGEST_WRITE_DELAY: Duration = Duration::from_secs(6);

/// How many times faster another node must be before this disk counts as stalled. Even on equal
/// disks, a write may wait for the previous sync, and a new segment takes a second sync.
pub(super) const FASTER_BY: u32 = 4;

/// The longest time over which the voters' campaigns are spread, in election timeouts.
const WIDEST_SPREAD: u32 = 8;

/// For how many terms the voters take turns before they fall back on random waits.
const TERMS_WITH_TURNS: u64 = 2;

/// The shortest silence of a disk that counts as a hang.
pub(super) const HANGS: Duration = Duration::from_secs(1);

/// A gap between drains that is longer than this means that the process was paused. A running node
/// drains far more often while it waits for its disk.
pub(super) const PAUSE: Duration = Duration::from_millis(500);

/// How long a node waits for a leader or a snapshot before it sends its clients to other nodes.
const SHORT_OUTAGE: Duration = Duration::from_millis(2_500);

/// Why a node cannot serve its clients, although other nodes may.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inability {
    /// The node's disk has not stored entries that other nodes stored long ago.
    DiskHangs,
    /// The node has waited several seconds for a snapshot.
    NeedsSnapshot,
    /// For several seconds, the node has reached no leader and seen no election.
    CutOff,
    /// The node's state machine has not applied entries that another node applied long ago, or it
    /// was stopped because its state is wrong.
    StateHangs,
}

impl Inability {
    /// Whether the node falls behind although other nodes are known to go on.
    #[must_use]
    pub fn is_hang(self) -> bool {
        matches!(self, Self::DiskHangs | Self::StateHangs)
    }
}

/// What a node has measured.
#[derive(Clone, Debug)]
pub(super) struct Slowness {
    /// See [`Status::write_delay`](super::Status::write_delay).
    pub(super) write_delay: Duration,
    /// The entry that is being timed, and when it arrived.
    timed: Option<(Index, Moment)>,
    /// The term and the last index at the previous drain.
    seen: (Term, Index),
    /// When this node last began to campaign.
    pub(super) campaigned: Moment,
    /// When the voters should have stored their votes, if their disks are as slow as this one.
    pub(super) votes_due: Moment,
    /// The time over which the voters' campaigns are spread, until a leader is known.
    pub(super) extra_spread: Duration,
    /// The term in which that spread began.
    spread_since: Term,
    /// When the node was last able to serve, or had a reason to expect that it soon would be.
    able_at: Moment,
}

impl Slowness {
    pub(super) fn new(now: Moment, term: Term, last: Index) -> Self {
        Self {
            write_delay: Duration::ZERO,
            timed: None,
            seen: (term, last),
            campaigned: now,
            votes_due: now,
            extra_spread: Duration::ZERO,
            spread_since: term,
            able_at: now,
        }
    }
}

impl Node {
    /// Takes the measurements of one drain. `absent` means that this process was paused.
    pub(super) fn measure_delays(&mut self, now: Moment, absent: bool) {
        let last = self.log.last().index;
        let current = (self.term(), last);
        let (term, earlier_last) = std::mem::replace(&mut self.slowness.seen, current);
        let is_new_term = term != self.term();
        if is_new_term {
            self.slowness.timed = None;
        }
        let ready = self.commit.min(self.log.durable());
        if let Some((_, since)) = self.slowness.timed.take_if(|(index, _)| *index <= ready) {
            self.set_write_delay(now.since(since));
        }
        // Time the first new entry. An older entry may be part of a sync that is about to end. A
        // later entry may be in the quorum's next sync, so the delay would be known only after the
        // first writes have timed out.
        if last > earlier_last {
            self.slowness.timed.get_or_insert((earlier_last.next(), now));
        }
        self.disk.note_stored_elsewhere(now, self.stored_elsewhere());
        let elects = self.leader.is_none() && (is_new_term || !self.disk.holds(self.hard_state));
        if absent || elects || (self.reaches_leader() && !self.waits_for_snapshot(now)) {
            self.slowness.able_at = now;
        }
    }

    /// Records how long a write or an election took. A short time counts as no delay.
    pub(super) fn set_write_delay(&mut self, took: Duration) {
        let delay = if self.is_slow(took) { took.min(LONGEST_WRITE_DELAY) } else { Duration::ZERO };
        self.slowness.write_delay = delay;
    }

    /// Handles a refused vote. If the refusal took long to arrive, the usual range of timeouts is
    /// too narrow: the next candidates would again all campaign before they hear of each other
    /// (Raft §5.2).
    pub(super) fn spread_elections(&mut self, now: Moment) {
        let took = now.since(self.slowness.campaigned);
        if self.is_slow(took) {
            if self.slowness.extra_spread.is_zero() {
                self.slowness.spread_since = self.term();
            }
            let widest = self.config.election_timeout * WIDEST_SPREAD;
            self.slowness.extra_spread = (took * 3).min(widest);
            self.reset_election_deadline(now);
        }
    }

    /// This node's part of the spread. Voters take turns, because with random parts, several slow
    /// elections in a row can be split. The order rotates with the term, because one slow disk can
    /// shift two turns onto each other. If a message takes longer than a turn, turns can split every
    /// vote, so the parts become random after a few terms.
    pub(super) fn wait_for_turn(&mut self) -> Duration {
        let spread = u64::try_from(self.slowness.extra_spread.as_micros()).unwrap_or(0);
        if spread == 0 {
            return Duration::ZERO;
        }
        if self.term().0.saturating_sub(self.slowness.spread_since.0) >= TERMS_WITH_TURNS {
            return Duration::from_micros(self.random.below(spread));
        }
        let others = self.other_voters();
        let voters = others.len() as u64 + 1;
        let lower_ids = others.iter().filter(|id| **id < self.config.id).count() as u64;
        let turn = (lower_ids + self.term().0 % voters) % voters + 1;
        Duration::from_micros(spread / voters * turn)
    }

    /// How long to wait before the turns begin. Without this wait, if an election outlasts even the
    /// widest spread, a new campaign would always begin before the winner is known, and depose the
    /// winner.
    pub(super) fn wait_for_winner(&self) -> Duration {
        let widest = self.config.election_timeout * WIDEST_SPREAD;
        if self.slowness.extra_spread < widest { Duration::ZERO } else { widest }
    }

    /// Whether this node's vote may still decide the election of its term. It then refuses
    /// pre-votes. A winner and its voters are a majority, so if their disks are equally slow, no
    /// node can start a campaign that would depose the winner at once.
    pub(super) fn awaits_election_result(&self, now: Moment) -> bool {
        let Some(vote) = self.hard_state.vote.filter(|_| self.leader.is_none()) else {
            return false;
        };
        let is_stored = self.disk.durable == self.hard_state;
        let awaits_votes = vote == self.config.id && now < self.slowness.votes_due;
        !is_stored || (awaits_votes && self.may_still_win())
    }

    /// Whether this node campaigns in its term, and the voters that have not refused it are a
    /// majority.
    fn may_still_win(&self) -> bool {
        let votes = match &self.role {
            Role::Candidate(votes) => Some(votes),
            Role::PreCandidate(_) | Role::Follower | Role::Leader(_) => self.open_ballot.as_ref(),
        };
        votes.is_some_and(|votes| self.membership.reached(|id| votes.get(&id) != Some(&false)))
    }

    /// Whether a step took so long that two of them would outlast an election timeout.
    pub(super) fn is_slow(&self, took: Duration) -> bool {
        took >= self.config.election_timeout / 2
    }

    /// How long to wait for a step that needs a disk, or a round trip. That is one election timeout,
    /// unless writes are slow.
    pub(super) fn time_limit(&self) -> Duration {
        self.config.election_timeout + self.slowness.write_delay * 3
    }

    /// The last entry that another voter is known to have stored.
    fn stored_elsewhere(&self) -> Index {
        let Role::Leader(leader) = &self.role else { return self.caught_up.known() };
        let voters = leader.progress.iter().filter(|(id, _)| self.membership.votes(**id));
        voters.map(|(_, progress)| progress.match_index).max().unwrap_or_default()
    }

    /// Whether the disk has been silent for at least `least`, and for far longer than another node
    /// needed to store the same entries.
    fn is_outrun(&self, now: Moment, least: Duration) -> bool {
        let silent = self.disk.silence(now);
        let others = || self.disk.others_need(now, self.log.durable());
        silent >= least && others().is_some_and(|needed| silent >= needed * FASTER_BY)
    }

    /// Whether a leader should give way because of its disk. The others must be able to go on
    /// without it, since this node could not even store a vote.
    pub(super) fn disk_has_stalled(&self, now: Moment, leader: &Leader) -> bool {
        let timeout = self.config.election_timeout;
        // A voter that has just connected may be silent only because it waits for entries that are
        // being read from this disk.
        let is_there = |it: &&Progress| {
            now.since(it.last_contact) < timeout || (it.connected && it.fetching.is_some())
        };
        let heard = |id: NodeId| leader.progress.get(&id).filter(is_there);
        // Voters that wait for a read from this disk cannot show how fast they are.
        let cannot_compare = || {
            let waits = |it: &Progress| it.fetching.is_some();
            self.disk.outstanding.is_empty()
                || self.membership.voters().filter_map(heard).all(waits)
        };
        let read_waits = self.fetches_wait(now).min(now.since(self.disk.answered));
        let read_hangs = read_waits >= self.time_limit() && cannot_compare();
        (read_hangs || self.is_outrun(now, timeout))
            && self.membership.reached(|id| heard(id).is_some())
    }

    fn reaches_leader(&self) -> bool {
        self.leader.is_some_and(|leader| self.connected.get(&leader) != Some(&false))
    }

    fn waits_for_snapshot(&self, now: Moment) -> bool {
        self.awaits_state() || self.expects_state(now)
    }

    /// Why this node cannot serve now. A node that is needed for a quorum keeps its clients. A
    /// leader keeps them too: if a better node existed, it would have stepped down.
    pub(super) fn inability(&self, now: Moment) -> Option<Inability> {
        if self.has_wrong_state() {
            return Some(Inability::StateHangs);
        }
        if matches!(self.role, Role::Leader(_)) {
            return None;
        }
        // Such a node still stores entries, so the others can serve even if they need it.
        if self.state_pace.is_stuck() {
            return Some(Inability::StateHangs);
        }
        // A quorum has stored this leader's term. This node sends no message until it has stored it
        // too.
        let lacks_term = self.leader.is_some() && self.disk.durable.term < self.term();
        let outage = SHORT_OUTAGE.max(self.config.election_timeout * 2);
        let is_overdue = now.since(self.slowness.able_at) >= outage + self.slowness.write_delay * 2;
        let inability = match is_overdue {
            _ if self.is_outrun(now, HANGS) => Inability::DiskHangs,
            _ if lacks_term && self.disk.silence(now) >= HANGS => Inability::DiskHangs,
            true if self.reaches_leader() => Inability::NeedsSnapshot,
            true => Inability::CutOff,
            false => return None,
        };
        self.membership.reached(|id| id != self.config.id).then_some(inability)
    }
}
