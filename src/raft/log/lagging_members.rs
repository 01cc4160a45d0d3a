//! Keeps the entries that a lagging member lacks, and sends them from memory or from disk.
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

use std::time::Duration;

use crate::effects::Fetch;
use crate::events::Note;
use crate::leader::progress::{Progress, ProgressState};
use crate::log::store::Fetched;
use crate::message::Message;
use crate::node::{Node, Role};
use crate::types::{Entry, Index, Moment, NodeId, Position};

/// The most entries that stay in memory when no member lacks them. A new leader may need them.
const NEWEST: u64 = 1_000;

/// A member counts as away after this many election timeouts without contact.
const AWAY: u32 = 20;

impl Node {
    /// Drops entries from memory once they are applied and handed to the disk. The newest entries
    /// and those that a member lacks stay as long as there is room.
    pub(crate) fn forget(&mut self) {
        if self.awaits_state() {
            return;
        }
        let limit = self.applying.applied.min(self.disk.handed_last);
        let lacked_by_none = match &self.role {
            Role::Leader(leader) => leader.progress.values().map(Progress::holds).min(),
            Role::Follower | Role::PreCandidate(_) | Role::Candidate(_) => {
                Some(self.compaction.kept_after)
            }
        };
        let lacked_by_none = lacked_by_none.unwrap_or(limit);
        let entries = self.config.trailing_entries;
        let bytes = self.config.memory_bytes;
        let entries = entries.min(NEWEST);
        // First drop entries that no member lacks. Drop more only if the rest exceeds the memory
        // limit; those entries are then sent from disk.
        self.log.forget(limit.min(lacked_by_none), entries, bytes);
        self.log.forget(limit, u64::MAX, bytes);
    }

    /// The index after which entries are kept on disk for members that lack them.
    pub(crate) fn kept_after(&self, now: Moment) -> Index {
        let nobody = Index(u64::MAX);
        if self.compaction.short_of_space {
            return nobody;
        }
        let within = |index: Index, most: u64| {
            let index = index.max(self.log.begin());
            // Usually all entries in memory are within the limit, so there is no need to sum sizes.
            let few = index >= self.log.before_memory().index && self.log.bytes() as u64 <= most;
            if few || self.log.bytes_after(index) <= most { index } else { nobody }
        };
        let most = self.config.catch_up_bytes;
        let Role::Leader(leader) = &self.role else {
            return within(self.compaction.kept_after, most);
        };
        // A member that has been away for long is better served by a snapshot than by a long log.
        let less = most.min(2 * self.config.snapshot_bytes as u64);
        let time_limit = self.config.election_timeout * AWAY;
        let kept = leader.progress.iter().map(|(id, progress)| {
            let heard = now.since(progress.last_contact) < time_limit;
            // A member never gets the entries from before it was added.
            let added = self.membership.member(*id).map_or(Index(0), |member| member.added);
            within(progress.holds().max(added), if heard { most } else { less })
        });
        kept.min().unwrap_or(nobody)
    }

    /// Trims the entries that were kept for lagging members, once they are no longer needed.
    pub(crate) fn trim_kept_entries(&mut self, now: Moment) {
        if self.compaction.keeps_more {
            self.trim(now);
        }
    }

    /// Records that the disk is short of space, or has room again.
    pub(crate) fn short_of_space(&mut self, now: Moment, short: bool) {
        self.compaction.short_of_space = short;
        self.trim_kept_entries(now);
    }

    /// Handles a follower whose next entry is not in memory: reads it from disk if it is there, and
    /// sends a snapshot otherwise. A follower that was away also gets a snapshot if the state is
    /// smaller than the entries that it lacks. That is less to send, store and apply, because each
    /// key appears only once.
    pub(crate) fn fetch_for(&mut self, now: Moment, peer: NodeId, after: Index, added: Index) {
        let begin = self.log.begin();
        let to = self.log.before_memory().index;
        let there = (begin..to).contains(&after) && after >= added;
        let shorter = |state_bytes| self.log.bytes_after(after) > state_bytes;
        // A snapshot holds only applied entries, so it helps only a follower that lacks some of
        // those.
        let is_long =
            after < self.log.base().index && self.compaction.state_bytes.is_some_and(shorter);
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(progress) = leader.progress.get_mut(&peer) else { return };
        let may_choose = is_long && progress.reconnected;
        if !there || may_choose {
            progress.snapshot_is_optional = there;
            progress.state = ProgressState::Snapshot;
            self.note(Note::NeedsSnapshot { peer });
        } else if progress.fetching.is_none() {
            progress.fetching = Some((after, now));
            let entries = self.config.batch_entries;
            let bytes = self.config.batch_bytes;
            self.out.fetches.push(Fetch { peer, after, to, entries, bytes });
        }
    }

    /// How long the oldest fetch has been waiting. This detects a stalled disk even when there is
    /// nothing to write.
    pub(crate) fn fetches_wait(&self, now: Moment) -> Duration {
        let Role::Leader(leader) = &self.role else { return Duration::ZERO };
        let since = leader.progress.values().filter_map(|progress| progress.fetching);
        let since = since.map(|(_, since)| since).chain(self.loading.asked);
        since.map(|since| now.since(since)).max().unwrap_or_default()
    }

    /// Handles the result of a fetch. Committed entries are valid even if the term has changed
    /// since. Unloaded entries may be uncommitted, so they are sent only if the log still has them.
    pub(crate) fn fetched(
        &mut self,
        now: Moment,
        peer: NodeId,
        after: Index,
        found: Option<Fetched>,
    ) {
        if peer == self.config.id {
            return self.loaded(after, found);
        }
        let term = self.term();
        let commit = self.commit;
        let Role::Leader(leader) = &mut self.role else { return };
        let round = leader.round;
        let Some(progress) = leader.progress.get_mut(&peer) else { return };
        if progress.fetching.take_if(|(wanted, _)| *wanted == after).is_none() {
            return;
        }
        let config = &self.config;
        let may_send = progress.may_send(config.inflight_batches, config.inflight_bytes);
        if progress.next_index.previous() != after || !may_send {
            return;
        }
        let Some(Fetched { prev, entries }) = found.filter(|found| !found.entries.is_empty())
        else {
            progress.state = ProgressState::Snapshot;
            self.note(Note::NeedsSnapshot { peer });
            return;
        };
        let last = last_of(prev, &entries);
        assert!(prev.index == after, "entries after {prev} instead of {after}");
        if last.index > self.log.base().index && self.log.term_at(last.index) != Some(last.term) {
            return;
        }
        let bytes = entries.iter().map(Entry::weight).sum();
        progress.sent(last.index, bytes, round, now);
        self.send(peer, Message::AppendEntries { term, prev, commit, entries });
    }
}

/// The position of the last of `entries`, which must follow `prev` without a gap.
fn last_of(prev: Position, entries: &[Entry]) -> Position {
    entries.iter().fold(prev, |last, entry| {
        assert!(entry.index == last.index.next(), "{} after {last}: a gap", entry.position());
        entry.position()
    })
}
