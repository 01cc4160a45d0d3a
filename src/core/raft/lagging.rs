//! Who lags: for how long the log is kept for them, and how they get what memory does not hold.
//!
//! ```text
//!   memory: the newest, and what a member lacks ─► appended at once
//!
//!   disk: what a member lacks, within reason ─► fetches: [behind 17] ─► Fetched ─► appended
//!
//!   neither, or the state is shorter than that ─► a snapshot, and the log behind it is kept meanwhile
//! ```
//!
//! While a member gets a snapshot, others write on. What they write must be there when it has the
//! snapshot, or it needs the next one, and so on for as long as they write. That may be far more than
//! memory holds: so it is kept on disk, by all, because whoever leads next must have it. How much is a
//! setting, less for a member that is not heard, and nothing where the disk is short of space.

use std::time::Duration;

use super::effects::Fetch;
use super::message::Message;
use super::node::{Node, Role};
use super::notes::Note;
use super::progress::{Progress, ProgressState};
use crate::store::Fetched;
use crate::types::{Entry, Index, Moment, NodeId, Position};

/// So many entries stay in memory at most, though nobody lacks them: a new leader begins with them.
const NEWEST: u64 = 1_000;

/// A member counts as away that was not heard for so many election timeouts.
const AWAY: u32 = 20;

impl Node {
    /// Drops from memory what is applied and handed to the disk, but for a tail, and for what a member
    /// lacks, as long as there is room.
    pub(super) fn forget(&mut self) {
        if self.awaits_state() {
            return;
        }
        let limit = self.applying.applied.min(self.disk.handed_last);
        let lacked_by_none = match &self.role {
            Role::Leader(leader) => leader.progress.values().map(Progress::holds).min(),
            Role::Follower | Role::PreCandidate(_) | Role::Candidate(_) => {
                Some(self.compaction.kept_behind)
            }
        };
        let lacked_by_none = lacked_by_none.unwrap_or(limit);
        let entries = self.config.trailing_entries;
        let bytes = self.config.memory_bytes;
        let entries = entries.min(NEWEST);
        // What nobody lacks goes first, but for a tail. Only where that leaves too many bytes does more go:
        // whoever lacks it gets it from the disk.
        self.log.forget(limit.min(lacked_by_none), entries, bytes);
        self.log.forget(limit, u64::MAX, bytes);
    }

    /// The log is kept on disk behind this entry, for members that lack what follows it.
    pub(super) fn kept_behind(&self, now: Moment) -> Index {
        let nobody = Index(u64::MAX);
        if self.compaction.short_of_space {
            return nobody;
        }
        let within = |index: Index, most: u64| {
            let index = index.max(self.log.begin());
            // Most often memory has no more than that in all, and nothing need be added up.
            let few = index >= self.log.before_memory().index && self.log.bytes() as u64 <= most;
            if few || self.log.bytes_behind(index) <= most { index } else { nobody }
        };
        let most = self.config.catch_up_bytes;
        let Role::Leader(leader) = &self.role else {
            return within(self.compaction.kept_behind, most);
        };
        // One that is away for long is better off with a snapshot than with all of that.
        let less = most.min(2 * self.config.snapshot_bytes as u64);
        let patience = self.config.election_timeout * AWAY;
        let kept = leader.progress.iter().map(|(id, progress)| {
            let heard = now.since(progress.last_contact) < patience;
            // What is from before it was added it does not get.
            let added = self.membership.member(*id).map_or(Index(0), |member| member.added);
            within(progress.holds().max(added), if heard { most } else { less })
        });
        kept.min().unwrap_or(nobody)
    }

    /// The log is trimmed as soon as nobody needs any more what was kept for somebody.
    pub(super) fn trim_what_was_kept(&mut self, now: Moment) {
        if self.compaction.keeps_more {
            self.trim(now);
        }
    }

    /// The disk fills up, or has room again.
    pub(super) fn short_of_space(&mut self, now: Moment, short: bool) {
        self.compaction.short_of_space = short;
        self.trim_what_was_kept(now);
    }

    /// A follower's next entry is not in memory: it is read from the disk, if it is there, or the
    /// follower needs a snapshot. One that was away gets that also where the state is shorter than what
    /// it lacks of the log: it is less to send and to store, and far less to do, as each key comes once.
    pub(super) fn fetch_for(&mut self, now: Moment, peer: NodeId, after: Index, added: Index) {
        let begin = self.log.begin();
        let to = self.log.before_memory().index;
        let there = (begin..to).contains(&after) && after >= added;
        let shorter = |state_bytes| self.log.bytes_behind(after) > state_bytes;
        // A snapshot holds only what is applied.
        let is_long =
            after < self.log.base().index && self.compaction.state_bytes.is_some_and(shorter);
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(progress) = leader.progress.get_mut(&peer) else { return };
        let may_choose = is_long && progress.returns;
        if !there || may_choose {
            progress.has_choice = there;
            progress.state = ProgressState::Snapshot;
            self.note(Note::NeedsSnapshot { peer });
        } else if progress.fetching.is_none() {
            progress.fetching = Some((after, now));
            let entries = self.config.batch_entries;
            let bytes = self.config.batch_bytes;
            self.out.fetches.push(Fetch { peer, after, to, entries, bytes });
        }
    }

    /// How long the disk has been asked for what a follower lacks: one that does not read does not
    /// write either, though there may be nothing to write.
    pub(super) fn fetches_wait(&self, now: Moment) -> Duration {
        let Role::Leader(leader) = &self.role else { return Duration::ZERO };
        let since = leader.progress.values().filter_map(|progress| progress.fetching);
        let since = since.map(|(_, since)| since).chain(self.loading.asked);
        since.map(|since| now.since(since)).max().unwrap_or_default()
    }

    /// The disk has answered. Committed entries are as right in a later term as in the one that
    /// asked. Unloaded ones may not be committed, and are sent only if the log still has them.
    pub(super) fn fetched(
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
        assert!(prev.index == after, "entries behind {prev} instead of {after}");
        if last.index > self.log.base().index && self.log.term_at(last.index) != Some(last.term) {
            return;
        }
        let bytes = entries.iter().map(Entry::weight).sum();
        progress.sent(last.index, bytes, round, now);
        self.send(peer, Message::AppendEntries { term, prev, commit, entries });
    }
}

/// The last of some entries that follow `prev`.
fn last_of(prev: Position, entries: &[Entry]) -> Position {
    entries.iter().fold(prev, |last, entry| {
        assert!(entry.index == last.index.next(), "{} after {last}: a gap", entry.position());
        entry.position()
    })
}
