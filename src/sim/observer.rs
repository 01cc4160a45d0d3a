//! Observes a run: passes each fact to the invariants, the counters, the trace hash and the story.

use std::collections::BTreeMap;

use quorate_protocol::types::{Index, MemberRole, Membership, NodeId, Term};
use quorate_protocol::wire::client::{ErrorCode, OpResult};
use quorate_raft::{
    AppendOutcome, Message, Note, Persist, Refusal, RoleKind, StepDownReason, TransferCause,
};

use crate::coverage::limits_in_recovery::LimitsInRecovery;
use crate::coverage::{Coverage, Sometimes};
use crate::facts::Fact;
use crate::global_state::GlobalState;
use crate::invariants::{Invariants, Violation, is_checked};
use crate::run_log::Story;

/// The counters of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Events of the simulation.
    pub events: u64,
    /// Facts that the invariants checked.
    pub facts: u64,
    /// Messages that left a node.
    pub messages: u64,
    /// Messages that were lost.
    pub lost: u64,
    /// Messages that were duplicated.
    pub doubled: u64,
    /// Old messages that were delivered again.
    pub replayed: u64,
    /// Clients' calls that ended as done.
    pub done: u64,
    /// Clients' calls that ended otherwise.
    pub not_done: u64,
    /// Entries committed.
    pub committed: u64,
    /// Starts of nodes.
    pub starts: u64,
    /// Faults of the plan, by kind and by the role of the node they struck.
    pub faults: BTreeMap<(&'static str, &'static str), u64>,
}

impl Tally {
    /// Adds the counters of another run.
    pub fn add(&mut self, other: &Tally) {
        self.events += other.events;
        self.facts += other.facts;
        self.messages += other.messages;
        self.lost += other.lost;
        self.doubled += other.doubled;
        self.replayed += other.replayed;
        self.done += other.done;
        self.not_done += other.not_done;
        self.committed += other.committed;
        self.starts += other.starts;
        for (kind, count) in &other.faults {
            *self.faults.entry(*kind).or_default() += count;
        }
    }

    /// How many of the plan's faults were injected.
    #[must_use]
    pub fn fault_count(&self) -> u64 {
        self.faults.values().sum()
    }
}

/// The observer of one run.
pub struct Observer {
    invariants: Invariants,
    meetings: LimitsInRecovery,
    /// How often each coverage situation occurred.
    pub coverage: Coverage,
    /// The counters of a run.
    pub tally: Tally,
    /// A hash of everything that happened, in order.
    pub trace: u64,
    /// The first claim that did not hold.
    pub violation: Option<Violation>,
    /// The readable log of the run, if one was requested.
    pub story: Option<Story>,
    leaders: BTreeMap<NodeId, Term>,
    campaigned: BTreeMap<NodeId, u64>,
}

impl Observer {
    /// Creates an observer. If `story` is set, it also keeps a readable log.
    #[must_use]
    pub fn new(story: bool) -> Self {
        Self {
            invariants: Invariants::new(),
            meetings: LimitsInRecovery::default(),
            coverage: Coverage::default(),
            tally: Tally::default(),
            trace: 0,
            violation: None,
            story: story.then(Story::default),
            leaders: BTreeMap::new(),
            campaigned: BTreeMap::new(),
        }
    }

    /// Records that the store was recreated, and resets all invariants except those that span
    /// stores.
    pub fn store_recreated(&mut self, now: u64) {
        self.tell(now, &Fact::StoreRecreated);
        self.invariants.reset();
        self.leaders.clear();
        self.campaigned.clear();
    }

    /// Records that the recreated store begins with a backup up to `index`.
    pub fn store_restored(&mut self, now: u64, index: Index) {
        self.invariants.keep_those_for_restored_stores();
        self.tell(now, &Fact::StoreRestored { index });
    }

    /// What the invariants know.
    #[must_use]
    pub fn known(&self) -> &crate::global_state::GlobalState {
        self.invariants.known()
    }

    /// Counts one occurrence of a coverage situation.
    pub fn sometimes(&mut self, what: Sometimes) {
        self.coverage.hit(what);
        self.meetings.note(self.invariants.known().now, what, &mut self.coverage);
    }

    /// Ignores the violations of all other claims.
    pub fn check_only(&mut self, claim: &str) {
        self.invariants.sole = Some(claim.to_owned());
    }

    /// Stops checking these invariants.
    pub fn ignore(&mut self, ids: &[&str]) {
        self.invariants.ignore(ids);
    }

    /// Whether a violation of this claim would be recorded now.
    pub(crate) fn checks(&self, claim: &str) -> bool {
        self.violation.is_none() && is_checked(self.invariants.sole.as_ref(), claim)
    }

    /// Records a violation. Only the first one is kept.
    pub fn violated(&mut self, invariant: &str, what: impl Into<String>) {
        if self.checks(invariant) {
            let violation = Violation { invariant: invariant.to_owned(), what: what.into() };
            self.violation = Some(violation);
        }
    }

    /// Mixes a number into the trace.
    pub fn mix(&mut self, number: u64) {
        let mixed = (self.trace ^ number).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        self.trace = mixed ^ (mixed >> 29);
    }

    /// Records and checks a fact that happened at the true time `now`.
    pub fn tell(&mut self, now: u64, fact: &Fact<'_>) {
        if self.violation.is_some() {
            return;
        }
        self.tally.facts += 1;
        // The trace already has the entry that this answer reports.
        if !matches!(fact, Fact::MembersChanged { .. }) {
            self.mix(now);
            self.mix(mark(fact));
        }
        // Ticks would crowd everything else out of the story.
        let is_tick = matches!(fact, Fact::Ticked { .. } | Fact::LimitsTended { .. });
        if let Some(story) = self.story.as_mut().filter(|_| !is_tick) {
            story.fact(now, fact);
        }
        if let Fact::Staged { node, persist } = fact {
            self.cover_truncation(*node, persist);
        }
        match self.invariants.observe(now, fact) {
            Ok(()) => self.cover(fact),
            Err(violation) => self.violation = Some(violation),
        }
    }

    /// Runs the final checks. `whole` lists the nodes that have healed.
    pub fn end(&mut self, whole: &[NodeId]) {
        if self.violation.is_none() {
            self.violation = self.invariants.end(whole).err();
        }
    }

    fn cover(&mut self, fact: &Fact<'_>) {
        match fact {
            Fact::Sent { message, .. } => self.cover_message(message),
            Fact::Refused { why: Refusal::Overloaded, .. } => {
                self.sometimes(Sometimes::Overloaded);
            }
            Fact::Drained { node, status, .. } => {
                if status.role == RoleKind::Leader {
                    self.leaders.insert(*node, status.term);
                    if self.leaders.values().any(|term| *term != status.term) {
                        self.sometimes(Sometimes::TwoLeadersAlive);
                    }
                } else {
                    self.leaders.remove(node);
                }
                self.cover_members();
            }
            Fact::Stopped { node, .. } => {
                self.leaders.remove(node);
                self.campaigned.remove(node);
            }
            Fact::Recalled { .. } => self.sometimes(Sometimes::RepeatRecalled),
            Fact::MembersChanged { .. } => self.sometimes(Sometimes::ChangeDone),
            Fact::Done { .. } => self.sometimes(Sometimes::LeadershipTransferred),
            Fact::Applied { result, .. } => self.cover_execution(*result),
            Fact::Replaced { .. } => self.sometimes(Sometimes::NodeReplaced),
            Fact::Refused { why: Refusal::Change(_), .. } => {
                self.sometimes(Sometimes::ChangeRefused);
            }
            _ => {}
        }
    }

    /// Counts coverage for the memberships that the newest fact committed.
    fn cover_members(&mut self) {
        let GlobalState { committed, newly_committed: (from, to), .. } = self.invariants.known();
        if from == to {
            return;
        }
        let term = |at: &Index| committed.get(*at).map(|entry| entry.term);
        let mut hits = Vec::new();
        for (at, new) in committed.memberships().range(from.next()..=*to) {
            let Some((before, old)) = committed.memberships().range(..at).next_back() else {
                continue;
            };
            let role = |of: &Membership, id| of.member(id).map(|member| member.role);
            let became =
                |from, to| new.ids().any(|id| (role(old, id), role(new, id)) == (from, to));
            let voter = Some(MemberRole::Voter);
            hits.extend([
                (new.is_joint(), Sometimes::JointCommitted),
                (old.is_joint() && term(at) > term(before), Sometimes::ChangeCompletedByAnother),
                (became(Some(MemberRole::Learner), voter), Sometimes::LearnerPromoted),
                (became(voter, Some(MemberRole::Standby)), Sometimes::VoterDemoted),
            ]);
        }
        for (_, what) in hits.into_iter().filter(|(hit, _)| *hit) {
            self.sometimes(what);
        }
    }

    /// Counts coverage for an executed entry, such as an answered retry or an expired session.
    fn cover_execution(&mut self, result: Option<&OpResult>) {
        let oracle = &self.invariants.known().oracle;
        let newest = self.invariants.known().newly_executed.and_then(|at| oracle.at(at));
        let Some(newest) = newest else { return };
        let code = match result {
            Some(Err(failure)) => Some(failure.code),
            Some(Ok(_)) | None => None,
        };
        let repeated = newest.op.is_some() && !newest.fresh && code.is_none();
        // A retry is answered with the index of the first execution.
        let place = newest.result.as_ref().and_then(|result| result.as_ref().ok()?.place());
        let first = place.and_then(|(_, index)| oracle.at(index));
        let later = repeated && first.is_some_and(|first| first.term < newest.term);
        let opens = newest.op.is_none() && code == Some(ErrorCode::Overloaded);
        let ends_leases = oracle.expired_at(newest.index).next().is_some();
        let barred = newest.op.is_some() && !newest.fresh && code == Some(ErrorCode::BadRequest);
        let hits = [
            (ends_leases, Sometimes::LeaseExpired),
            (ends_leases && newest.raised > 0, Sometimes::KeysWentWithTheirLease),
            (barred, Sometimes::ResolvedWriteCameLate),
            (repeated, Sometimes::RetryAnswered),
            (later, Sometimes::RetryAnsweredInALaterTerm),
            (code == Some(ErrorCode::SessionExpired), Sometimes::SessionExpired),
            (opens, Sometimes::SessionsFull),
            (oracle.has_dropped_reply, Sometimes::ReplyDropped),
            (
                code == Some(ErrorCode::Overloaded) && newest.op.is_some(),
                Sometimes::PrefixQuotaRefused,
            ),
        ];
        for (_, what) in hits.into_iter().filter(|(hit, _)| *hit) {
            self.sometimes(what);
        }
    }

    fn cover_message(&mut self, message: &Message) {
        match message {
            Message::PreVoteReply { granted: false, .. } => {
                self.sometimes(Sometimes::PreVoteRefused);
            }
            Message::RequestVoteReply { granted: false, .. } => {
                self.sometimes(Sometimes::VoteRefused);
            }
            Message::AppendEntriesReply { outcome: AppendOutcome::Rejected(_), .. } => {
                self.sometimes(Sometimes::AppendRejected);
            }
            _ => {}
        }
    }

    fn cover_truncation(&mut self, node: NodeId, persist: &Persist) {
        let Some(from) = persist.truncate_from else { return };
        let Some(image) = self.invariants.known().nodes.get(&node) else { return };
        let first = image.log.get(from).map(|entry| entry.term);
        let overwritten = image.log.membership_index() >= from;
        let several = first.is_some_and(|term| term < image.log.last().term);
        let durable = image.durable_log.last().index >= from;
        if overwritten {
            self.sometimes(Sometimes::MembershipOverwritten);
        }
        if several {
            self.sometimes(Sometimes::SeveralTermsTruncated);
        }
        if durable {
            self.sometimes(Sometimes::DurableTailTruncated);
        }
    }

    /// Records a note from a node's core.
    pub fn note(&mut self, now: u64, node: NodeId, note: &Note) {
        if let Some(story) = &mut self.story {
            story.note(now, node, note);
        }
        match note {
            Note::Leads { from, .. } => {
                self.campaigned.remove(&node);
                self.sometimes(Sometimes::LeaderElected);
                if from.0 > 3 {
                    self.sometimes(Sometimes::LeaderChanged);
                }
            }
            Note::Campaigns { .. } => {
                let times = self.campaigned.entry(node).or_default();
                *times += 1;
                if *times > 1 {
                    self.sometimes(Sometimes::ElectionRepeated);
                }
            }
            Note::SteppedDown { why, unknown, .. } => {
                self.sometimes(match why {
                    StepDownReason::NoQuorum => Sometimes::NoQuorumStepDown,
                    StepDownReason::DiskStalled => Sometimes::DiskStalledStepDown,
                    StepDownReason::Asked => Sometimes::AskedStepDown,
                    StepDownReason::HigherTerm => Sometimes::HigherTermStepDown,
                    StepDownReason::Removed => Sometimes::LeaderRemovedItself,
                    StepDownReason::WrongState => Sometimes::WrongStateStepDown,
                });
                if *unknown > 0 {
                    self.sometimes(Sometimes::WritesEndedUnknown);
                }
            }
            Note::Follows { .. } => {
                self.campaigned.remove(&node);
            }
            Note::Diverged { .. } => self.violated("ASSERT", format!("node {node}: {note}")),
            // No simulated disk loses what it has acknowledged, so this is a false alarm.
            Note::WentBack { .. } => self.violated("I20", format!("node {node}: {note}")),
            Note::Truncated { .. } => self.sometimes(Sometimes::ConflictTruncated),
            Note::AsksPreVotes { .. }
            | Note::Voted { .. }
            | Note::WouldVote { .. }
            | Note::NoVote { .. }
            | Note::Serves { .. }
            | Note::Dropped { .. }
            | Note::NeedsSnapshot { .. }
            | Note::Members { .. }
            | Note::Transfers { cause: TransferCause::Asked, .. } => {}
            Note::Transfers { cause: TransferCause::Trouble | TransferCause::Stuck, .. } => {
                self.sometimes(Sometimes::SteppedAside);
            }
            Note::Transfers { .. } => self.sometimes(Sometimes::PriorityTransfer),
            Note::TransferFailed { .. } => self.sometimes(Sometimes::TransferFailed),
            Note::SnapshotSent { .. } => self.sometimes(Sometimes::SnapshotSent),
            Note::Installed { reset: true, .. } => self.sometimes(Sometimes::InstallReplacedTheLog),
            Note::Installed { reset: false, .. } => self.sometimes(Sometimes::InstallKeptTheLog),
        }
    }
}

/// A fact as a number, for the trace.
fn mark(fact: &Fact<'_>) -> u64 {
    let join = |kind: u64, a: u64, b: u64| (kind << 56) ^ (a << 40) ^ b;
    match fact {
        Fact::Started { node, hard_state, base, log, .. } => {
            join(1, node.0, hard_state.term.0 << 20 ^ base.index.0 << 30 ^ log.len() as u64)
        }
        Fact::Stopped { node, .. } => join(2, node.0, 0),
        Fact::Asked { node, ticket, .. } => join(3, node.0, ticket.0),
        Fact::Staged { node, persist } => join(4, node.0, persist.seq),
        Fact::Drained { node, status, now } => {
            let state = (status.commit.0 << 32) ^ (status.last_index.0 << 8) ^ status.role as u64;
            join(5, node.0, state ^ (now.0 << 16) ^ (status.term.0 << 50))
        }
        Fact::Durable { node, persist } => join(6, node.0, persist.seq),
        Fact::Sent { from, to, message } => {
            let kind =
                crate::run_log::kind(message).bytes().fold(0, |sum, byte| sum + u64::from(byte));
            join(7, from.0 * 256 + to.0, (message.term().0 << 12) ^ kind)
        }
        Fact::Applied { node, entry, hash, result, .. } => {
            join(8, node.0, entry.index.0 ^ hash.rotate_left(8) ^ outcome_mark(*result))
        }
        Fact::Released { node, ticket, index } => join(9, node.0, ticket.0 ^ (index.0 << 16)),
        Fact::Refused { node, ticket, .. } => join(10, node.0, ticket.0),
        Fact::Invoked { client, call, .. } => join(11, *client, *call),
        Fact::Posted { client, call, session, id, .. } => {
            join(12, *client, call ^ (session << 24) ^ (id << 32))
        }
        Fact::Completed { client, call, .. } => join(13, *client, *call),
        Fact::AskedAgain { client, call } => join(26, *client, *call),
        Fact::Noticed { connection, id, .. } => join(41, *connection, *id),
        Fact::Watched { client, token, .. } => join(21, *client, *token),
        Fact::WatchBegan { client, token, revision } => join(22, *client, token ^ (revision << 8)),
        Fact::WatchDelivered { client, token, events } => {
            join(23, *client, token ^ (events.revision << 8))
        }
        Fact::WatchEnded { client, token, .. } => join(24, *client, *token),
        Fact::Replaced { node } => join(20, node.0, 0),
        Fact::MovedBlindly { node, leader } => join(78, node.0, leader.id.0),
        Fact::Version { node, level } => join(32, node.0, *level),
        Fact::TooNew { session, id } => join(33, 0, session ^ id),
        Fact::QuotaSet { node, capacity, .. } => join(74, node.0, capacity.quota_bytes),
        Fact::QuotaHeard { node, from, .. } => join(75, node.0, from.0),
        Fact::Weighed { status, is_refused, .. } => join(76, status.id.0, (*is_refused).into()),
        Fact::Admits { status, account, .. } => join(90, status.id.0, account.total()),
        Fact::LimitsTended { status, .. } => join(91, status.id.0, 0),
        Fact::Kept { oldest, .. } => join(77, 0, *oldest),
        Fact::StoreRecreated => join(25, 0, 0),
        Fact::StoreRestored { index } => join(73, 0, index.0),
        Fact::Clock { node, rate, jumped_us } => join(26, node.0, rate ^ (jumped_us << 24)),
        Fact::Ordered { node, ticket, .. } => join(18, node.0, ticket.0),
        Fact::Recalled { node, ticket } => join(60, node.0, ticket.0),
        Fact::WentWrong { node } | Fact::Compared { node, .. } => join(61, 3, node.0),
        Fact::Frozen { nodes, .. } => join(61, 2, nodes.len() as u64),
        Fact::AllSlow(slowness) => join(61, 1, slowness.until_ms),
        Fact::OnlyNarrow { until } => join(61, 0, *until),
        Fact::PowerFailed { node } => join(70, node.0, 0),
        Fact::Served { node, index } => join(71, node.0, index.0),
        Fact::Ticked { node, term, .. } => join(72, node.0, term.0),
        Fact::MembersChanged { node, index, .. } => join(79, node.0, index.0),
        Fact::Done { node, ticket } => join(19, node.0, ticket.0),
        Fact::Members { node, membership } => join(14, node.0, membership.members.len() as u64),
        Fact::Captured { node, position } => join(15, node.0, position.index.0),
        Fact::Trimmed { node, to } => join(16, node.0, to.0),
        Fact::Installed { node, position, hash } => join(17, node.0, position.index.0 ^ hash >> 9),
    }
}

fn outcome_mark(result: Option<&OpResult>) -> u64 {
    result.map_or(0, |result| 1 + u64::from(result.is_ok()))
}
