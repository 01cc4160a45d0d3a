//! Drops the entries that are no longer needed, and keeps those that a lagging member lacks.
//!
//! ```text
//!   the missing entries are in memory ─► sent at once
//!
//!   they are on disk only ─► fetches: [after 17] ─► Fetched ─► sent
//!
//!   they are gone, or larger than the state ─► a snapshot; the log after it is kept meanwhile
//! ```
//!
//! Clients keep writing while a member receives a snapshot. Those entries must still exist when the
//! transfer ends, or the member would need one snapshot after another. They may not fit into
//! memory, so they are kept on disk. Every node keeps them, because any voter may lead next. The
//! amount is configurable. Less is kept for a member that does not answer, and nothing if the disk
//! is short of space.

use crate::config::Config;
use crate::leader::Leader;
use crate::log::applying::Applying;
use crate::log::checkpoints::Checkpoints;
use crate::log::disk::Disk;
use crate::outbox::Outbox;
use crate::state::RaftState;
use crate::types::{Index, Moment, NodeId};

/// The most entries that stay in memory when no member lacks them. A new leader may need them.
const NEWEST: u64 = 1_000;

/// A member counts as away after this many election timeouts without contact.
const AWAY: u32 = 20;

/// What this node keeps for the members that are behind.
#[derive(Clone, Debug)]
pub(crate) struct LaggingMembers {
    /// On a follower, the entries after this index are kept. The leader's heartbeats set it.
    kept_after: Index,
    /// Whether the log may have extra entries, such as those that were kept for lagging members.
    keeps_more: bool,
    /// Whether the disk is short of space. If so, no entries are kept for lagging members.
    is_short_of_space: bool,
    /// The followers last reported as needing a snapshot. `None` forces a new report.
    reported_snapshots: Option<Vec<NodeId>>,
}

impl LaggingMembers {
    pub(crate) fn new() -> Self {
        Self {
            kept_after: Index(0),
            // Extra entries may have been kept for a lagging member before the restart.
            keeps_more: true,
            is_short_of_space: false,
            reported_snapshots: Some(vec![]),
        }
    }

    /// Records the leader's word on the entries that a member lacks.
    pub(crate) fn keep_after(&mut self, index: Index) {
        self.kept_after = index;
    }

    pub(crate) fn set_short_of_space(&mut self, is_short: bool) {
        self.is_short_of_space = is_short;
    }

    /// Has the log trimmed at a heartbeat, because the next checkpoint may be far off.
    pub(crate) fn trim_soon(&mut self) {
        self.keeps_more = true;
    }

    /// The index after which entries are kept on disk for members that lack them.
    pub(crate) fn kept_after(
        &self,
        now: Moment,
        config: &Config,
        state: &RaftState,
        leader: Option<&Leader>,
    ) -> Index {
        let nobody = Index(u64::MAX);
        if self.is_short_of_space {
            return nobody;
        }
        let log = state.log();
        let within = |index: Index, most: u64| {
            let index = index.max(log.begin());
            // Usually all entries in memory are within the limit, so there is no need to sum sizes.
            let few = index >= log.before_memory().index && log.bytes() as u64 <= most;
            if few || log.bytes_after(index) <= most { index } else { nobody }
        };
        let most = config.catch_up_bytes;
        let Some(leader) = leader else { return within(self.kept_after, most) };
        // A member that has been away for long is better served by a snapshot than by a long log.
        let less = most.min(2 * config.snapshot_bytes as u64);
        let time_limit = config.election_timeout * AWAY;
        let kept = leader.followers().map(|(id, progress)| {
            let heard = now.since(progress.last_contact) < time_limit;
            within(progress.holds().max(state.addition_of(id)), if heard { most } else { less })
        });
        kept.min().unwrap_or(nobody)
    }

    /// Returns the followers that need a snapshot, if that list has changed.
    pub(crate) fn report_snapshots(&mut self, due: Vec<NodeId>) -> Option<Vec<NodeId>> {
        if self.reported_snapshots.as_ref() == Some(&due) {
            return None;
        }
        self.reported_snapshots = Some(due.clone());
        Some(due)
    }

    pub(crate) fn report_snapshots_again(&mut self) {
        self.reported_snapshots = None;
    }
}

/// Drops entries from memory and from the disk.
pub(crate) struct Trimmer<'a> {
    pub(crate) config: &'a Config,
    pub(crate) leader: Option<&'a Leader>,
    pub(crate) disk: &'a Disk,
    pub(crate) applying: &'a Applying,
    pub(crate) checkpoints: &'a Checkpoints,
    pub(crate) lagging: &'a mut LaggingMembers,
    pub(crate) state: &'a mut RaftState,
    pub(crate) out: &'a mut Outbox,
}

impl Trimmer<'_> {
    /// Drops entries from memory once they are applied and handed to the disk. The newest entries
    /// and those that a member lacks stay as long as there is room.
    pub(crate) fn free_memory(&mut self) {
        if self.applying.awaits_state(self.state.log()) {
            return;
        }
        let limit = self.applying.applied().min(self.disk.handed_last());
        let lacked_by_none = match self.leader {
            Some(leader) => leader.followers().map(|(_, it)| it.holds()).min().unwrap_or(limit),
            None => self.lagging.kept_after,
        };
        let entries = self.config.trailing_entries.min(NEWEST);
        let bytes = self.config.memory_bytes;
        // First drop entries that no member lacks. Drop more only if the rest exceeds the memory
        // limit; those entries are then sent from disk.
        self.state.log_mut().forget(limit.min(lacked_by_none), entries, bytes);
        self.state.log_mut().forget(limit, u64::MAX, bytes);
    }

    /// Drops the entries that a durable checkpoint covers, except the newest ones and those that a
    /// member still needs.
    pub(crate) fn trim(&mut self, now: Moment) {
        if self.applying.awaits_state(self.state.log()) {
            return;
        }
        let applied = self.applying.applied();
        // A snapshot may cover entries that have not been handed to the disk yet.
        let limit = self.checkpoints.newest().min(applied).min(self.disk.handed_last());
        let entries = self.config.trailing_entries;
        let bytes = self.config.snapshot_bytes as u64;
        let needless = self.state.log().before_the_tail(entries, bytes).min(limit);
        let kept = self.lagging.kept_after(now, self.config, self.state, self.leader);
        self.lagging.keeps_more = kept < needless;
        let to = needless.min(kept);
        if to >= self.state.log().first_index() {
            self.trim_through(to);
        }
    }

    /// Drops these entries from the disk, even if a member lacks them.
    pub(crate) fn trim_through(&mut self, last: Index) {
        if last >= self.state.log().first_index() {
            self.state.log_mut().compact(last);
        }
        self.out.trim(last);
    }

    /// Trims the entries that were kept for lagging members, once they are no longer needed.
    pub(crate) fn trim_kept_entries(&mut self, now: Moment) {
        if self.lagging.keeps_more {
            self.trim(now);
        }
    }
}
