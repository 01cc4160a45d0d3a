//! The entries by which a leader sets the store up: its number, the limits of its history and its
//! replies, and the time of day, with which the history shows when changes were made.

use std::time::Duration;

use super::pending_requests::Waiting;
use super::raft_with_requests::RaftWithRequests;
use super::{AppliedSummary, Config, Host, Observation};
use crate::capacity;
use quorate_protocol::types::{Moment, StoreId};
use quorate_state::feature_levels::of_command;
use quorate_state::kv::{ClockProposer, Command, Summary, due_time, first_revision};

/// How long a proposed limit may take to be applied before it is proposed again.
const LIMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The time is proposed only if Raft has this many bytes free, so that the change itself still fits.
const ROOM_FOR_TIME: usize = 256;

/// Tracks which of these entries this node has proposed, and which it should propose.
pub(super) struct SetupEntries {
    config: Config,
    last_time_ms: Option<u64>,
    retention_proposed: Option<Moment>,
    /// When the last limit on replies was proposed, and its bytes.
    reply_limit_proposed: Option<(Moment, u64)>,
}

impl SetupEntries {
    pub(super) fn new(config: Config) -> Self {
        Self { config, last_time_ms: None, retention_proposed: None, reply_limit_proposed: None }
    }

    /// Proposes the store id and the rules of its history, if it lacks them.
    pub(super) fn bootstrap_store<H: Host>(
        &self,
        raft: &mut RaftWithRequests<H>,
        proposer: &mut ClockProposer,
    ) {
        let applied = raft.shared.applied_summary();
        let lacks_number = !applied.store.is_known();
        let bytes = self.config.history_bytes;
        let keep = Command::KeepHistory { bytes, stores_prefixes: true };
        let lacks_history =
            applied.history.bound != Some(bytes) || !applied.history.stores_prefixes;
        // The published role changes only at the next drain, and commands may come before that.
        if !(lacks_number || lacks_history)
            || !proposer.bootstraps_store(raft.now, raft.node.leads(), true)
        {
            return;
        }
        let name = lacks_number.then(|| naming(&applied, &mut raft.host));
        if !name.into_iter().chain(lacks_history.then_some(keep)).all(|it| propose(&it, raft)) {
            proposer.bootstrap_refused();
        }
    }

    /// Proposes the limits that follow from the members' capacities, if the store needs them. Also
    /// empties a compacted history for which a disk has no room.
    pub(super) fn propose_retention<H: Host>(&mut self, raft: &mut RaftWithRequests<H>) {
        let is_awaited =
            self.retention_proposed.is_some_and(|at| raft.now.since(at) < LIMIT_TIMEOUT);
        // Until earlier terms are applied, the log may have a newer retention than the state.
        let is_current = raft.node.has_applied_earlier_terms();
        if !self.config.retains || is_awaited || !is_current {
            return;
        }
        let AppliedSummary { summary, history, .. } = raft.shared.applied_summary();
        let wanted = raft.shared.wanted_retention(&history);
        let command = Command::Retain(wanted);
        if capacity::is_due(&wanted, summary.size_bytes, &history) {
            self.retention_proposed = propose(&command, raft).then_some(raft.now);
        } else if capacity::must_empty_history(&wanted, summary.revision, &history) {
            // A history that was disabled begins empty. If Raft takes only the first of these entries,
            // `bootstrap_store` proposes the second again.
            let mut keep =
                |bytes| propose(&Command::KeepHistory { bytes, stores_prefixes: true }, raft);
            let is_proposed = keep(0) && keep(self.config.history_bytes);
            self.retention_proposed = is_proposed.then_some(raft.now);
        }
    }

    /// Proposes the limit on replies. A store gets its first limit only when the replies exceed it.
    pub(super) fn propose_reply_limit<H: Host>(&mut self, raft: &mut RaftWithRequests<H>) {
        if !raft.node.has_applied_earlier_terms() {
            return;
        }
        let summary = raft.shared.applied_summary().summary;
        let quota_bytes = raft.shared.quota_bytes();
        let usual = raft.shared.capacities().reply_bytes(quota_bytes);
        let bytes = reply_limit(usual, &summary);
        // Memory can grow much in a second, so a lowered limit waits only for the one before it.
        let is_awaited = self.reply_limit_proposed.is_some_and(|(at, proposed)| {
            let is_urgent = bytes < usual && proposed == summary.reply_limit_bytes;
            !is_urgent && raft.now.since(at) < LIMIT_TIMEOUT
        });
        if is_awaited {
            return;
        }
        let is_needed = summary.reply_limit_bytes > 0 || summary.account.replies > bytes;
        let command = Command::LimitReplies { bytes };
        if is_needed && bytes != summary.reply_limit_bytes {
            self.reply_limit_proposed = propose(&command, raft).then_some((raft.now, bytes));
        }
    }

    /// Proposes the wall-clock time, unless that time was just proposed. Call this before proposing
    /// changes.
    pub(super) fn propose_time<H: Host>(&mut self, raft: &mut RaftWithRequests<H>) {
        if raft.node.room_bytes() < ROOM_FOR_TIME {
            return;
        }
        let due = due_time(raft.host.unix_us() / 1_000, self.last_time_ms);
        let Some(unix_ms) = due else { return };
        if propose(&Command::Time { unix_ms }, raft) {
            self.last_time_ms = Some(unix_ms);
        }
    }
}

/// Returns whether Raft has accepted the command. It gets none that a member could not read.
pub(super) fn propose<H: Host>(command: &Command, raft: &mut RaftWithRequests<H>) -> bool {
    if !raft.shared.members_reach(of_command(command)) {
        return false;
    }
    let ticket = raft.tickets.add(Waiting::Nobody);
    raft.propose_own(ticket, command)
}

/// Draws the store id. A restored store also gets its first revision, from the time of day.
fn naming(applied: &AppliedSummary, host: &mut impl Host) -> Command {
    let revision = applied.backup_revision().map_or(0, |from| {
        let now_us = host.unix_us();
        let to = first_revision(from, now_us);
        host.observe(Observation::RaisesRevision { from, to, is_by_clock: to == now_us });
        to
    });
    Command::NameStore { number: StoreId(host.draw()), revision }
}

/// The limit on the replies' counted size. It is the `usual` one, unless their uncounted memory
/// exceeds that. Then it is low enough to bring that memory to about half of it, so that all nodes of
/// all versions forget the same replies.
fn reply_limit(usual: u64, summary: &Summary) -> u64 {
    let uncounted = summary.uncounted_reply_bytes;
    if uncounted <= usual {
        return usual;
    }
    // A limit of 0 would mean none.
    (summary.account.replies.saturating_mul(usual) / uncounted / 2).min(usual).max(1)
}
