//! Proposes the entries that make the delayed items of queues ready.
//!
//! Due times are times of day, so that they pass during outages and survive an export. The state
//! machine has no clock. So the leader puts its own in the log, once the earliest of them has passed.

use super::raft_with_requests::RaftWithRequests;
use super::setup_entries::{SetupEntries, propose};
use super::{Applied, Host};
use quorate_protocol::types::{Index, Term};
use quorate_state::kv::Command;

/// A leader does not rest if an item is due this soon. That is longer than any rest.
const SOON_MS: u64 = 250;

/// What the next such entry depends on.
#[derive(Default)]
pub(super) struct DueItems {
    next_due_ms: Option<u64>,
    /// The entry that this node has proposed and not yet applied.
    proposed: Option<(Term, Index)>,
}

impl DueItems {
    pub(super) fn applied(&mut self, applied: Applied) {
        self.next_due_ms = applied.timed.next_due_ms;
        self.proposed.take_if(|(_, index)| *index <= applied.position.index);
    }

    pub(super) fn needs_ticks<H: Host>(&self, raft: &RaftWithRequests<H>) -> bool {
        self.next_due_ms
            .is_some_and(|due_ms| raft.node.leads() && due_ms <= unix_ms(raft) + SOON_MS)
    }

    /// Call it at each tick. One entry is in flight at a time, so a crowd of due items leaves room
    /// for clients' writes.
    pub(super) fn propose_if_due<H: Host>(
        &mut self,
        raft: &mut RaftWithRequests<H>,
        entries: &mut SetupEntries,
    ) {
        let Some((due_ms, term)) = self.next_due_ms.zip(raft.node.serving_term()) else { return };
        let unix_ms = unix_ms(raft);
        // Times are rounded down, so an item could be early within the millisecond of its time.
        if unix_ms <= due_ms || self.proposed.is_some_and(|(proposed_in, _)| proposed_in == term) {
            return;
        }
        entries.propose_time(raft);
        if propose(&Command::Due { unix_ms: unix_ms - 1 }, raft) {
            self.proposed = Some((term, raft.node.status().last_index));
        }
    }
}

fn unix_ms<H: Host>(raft: &RaftWithRequests<H>) -> u64 {
    raft.host.unix_us() / 1_000
}
