//! Proposes the advances of the cluster's clock, when the [`ClockProposer`] says so. Each carries
//! the pending renewals of leases.

use std::time::Duration;

use super::pending_requests::Waiting;
use super::raft_with_requests::RaftWithRequests;
use super::setup_entries::SetupEntries;
use super::{Applied, Host, Proposal};
use crate::gateway::DuplicateChecks;
use quorate_protocol::types::Moment;
use quorate_state::kv::{ClockProposer, Command, Timed};

/// The most leases that one advance renews. Others wait for the next one.
const MOST_RENEWED: usize = 20_000;

type Held<H> = DuplicateChecks<Proposal<<H as Host>::Reply>>;

/// What the next advance depends on.
pub(super) struct ClockAdvances<H: Host> {
    pub(super) proposer: ClockProposer,
    interval: Duration,
    timed: Timed,
    /// The leases to renew, each with its waiting request.
    renewals: Vec<(u64, H::Question)>,
}

impl<H: Host> ClockAdvances<H> {
    pub(super) fn new(interval: Duration) -> Self {
        let proposer = ClockProposer::new(interval);
        Self { proposer, interval, timed: Timed::default(), renewals: Vec::new() }
    }

    pub(super) fn applied(&mut self, now: Moment, applied: Applied) {
        self.timed = applied.timed;
        if applied.moved_clock {
            self.proposer.applied_clock(now, applied.position.term);
        }
    }

    pub(super) fn settled(&mut self) {
        self.proposer.settled();
    }

    pub(super) fn gather(&mut self, renewals: Vec<(u64, H::Question)>) {
        self.renewals.extend(renewals);
    }

    pub(super) fn has_renewals(&self) -> bool {
        !self.renewals.is_empty()
    }

    pub(super) fn take_renewals(&mut self) -> impl Iterator<Item = H::Question> {
        self.renewals.drain(..).map(|(_, question)| question)
    }

    /// Advances the clock if sessions, leases, renewals or held writes need that.
    pub(super) fn propose_if_due(
        &mut self,
        raft: &mut RaftWithRequests<H>,
        entries: &mut SetupEntries,
        duplicate_checks: &mut Held<H>,
    ) {
        self.proposer.follow(raft.now, raft.node.serving_term(), self.timed);
        let count = self.renewals.len().min(MOST_RENEWED);
        // All held writes together wait for an advance as one more renewal would.
        let needs_round = duplicate_checks.asks_for_round(raft.now);
        let waiting = count + usize::from(needs_round);
        if let Some(advance_ms) = self.proposer.due(raft.now, waiting) {
            self.propose(advance_ms, count, raft, entries, duplicate_checks);
        }
    }

    /// Brings the clock up to date, because clients' commands set their sessions' deadlines by it.
    pub(super) fn propose_before_commands(
        &mut self,
        raft: &mut RaftWithRequests<H>,
        entries: &mut SetupEntries,
        duplicate_checks: &mut Held<H>,
    ) {
        self.proposer.follow(raft.now, raft.node.serving_term(), self.timed);
        if let Some(advance_ms) = self.proposer.before_commands(raft.now) {
            self.propose(advance_ms, 0, raft, entries, duplicate_checks);
        }
    }

    /// Proposes an advance with the first `count` renewals.
    fn propose(
        &mut self,
        advance_ms: u64,
        count: usize,
        raft: &mut RaftWithRequests<H>,
        entries: &mut SetupEntries,
        duplicate_checks: &mut Held<H>,
    ) {
        // The advance may end leases, which removes keys, so propose the time first. Allow for
        // earlier advances that are still in flight.
        let soon = Duration::from_millis(advance_ms) + self.interval;
        if self.timed.next_end.is_some_and(|end| end <= soon) {
            entries.propose_time(raft);
        }
        let (mut renewed, questions): (Vec<u64>, Vec<_>) = self.renewals.drain(..count).unzip();
        renewed.sort_unstable();
        renewed.dedup();
        let ticket = raft.tickets.add(Waiting::Advance(questions));
        duplicate_checks.advance_proposed(ticket);
        if !raft.propose_own(ticket, &Command::Clock { advance_ms, renewed }) {
            self.proposer.advance_refused();
        }
    }
}
