//! Writes entries to the disk, reads them back, and hands them to the state machine.
//!
//! Each drain hands out at most one [`Persist`]. Its entries, term and vote count only once
//! `Input::Persisted` has come back.
//!
//! # Entries that a start left on disk
//!
//! The log after the checkpoint may be far longer than what a running node holds in memory. A
//! starting node cannot apply it at once either, because the commit index is not stored. So the
//! node starts with the terms of these entries only ([`Unloaded`](crate::types::Unloaded)), which
//! is enough to vote and to compare logs. It reads the entries when it learns that they are
//! committed.
//!
//! ```text
//!   committed, on disk only ─► fetches: [for this node] ─► Fetched ─► apply ─► the next piece
//! ```

use std::collections::VecDeque;
use std::time::Duration;

use crate::effects::{Apply, Fetch, Persist};
use crate::events::Note;
use crate::log::store::Fetched;
use crate::node::{Node, Role};
use crate::types::{Entry, HardState, Index, Moment};

/// Tracks the writes that were handed to the disk.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    next_seq: u64,
    /// The hard state that was last handed out, and the one that is known to be durable.
    pub(crate) handed: HardState,
    pub(crate) durable: HardState,
    /// The last entry that was handed out.
    pub(crate) handed_last: Index,
    pub(crate) outstanding: VecDeque<Outstanding>,
    /// When the disk last completed a write, or this process resumed after a pause.
    pub(crate) answered: Moment,
}

/// A `Persist` that is not durable yet.
#[derive(Clone, Debug)]
pub(crate) struct Outstanding {
    seq: u64,
    since: Moment,
    pub(crate) hard_state: HardState,
    /// The last entry that this write makes durable. A truncation lowers it, so that a late
    /// completion never marks the replacement entries as durable.
    pub(crate) last: Index,
    /// How long it took until another voter was known to have these entries.
    others_took: Option<Duration>,
}

impl Disk {
    /// A disk on which `hard_state` and the entries up to `last` are durable.
    pub(crate) fn new(hard_state: HardState, last: Index, now: Moment) -> Self {
        Self {
            next_seq: 1,
            handed: hard_state,
            durable: hard_state,
            handed_last: last,
            outstanding: VecDeque::new(),
            answered: now,
        }
    }

    /// Whether `hard_state` is durable, and no other one is being written.
    pub(crate) fn holds(&self, hard_state: HardState) -> bool {
        self.handed == self.durable && self.handed == hard_state
    }

    /// Since when the disk has had pending writes without completing one.
    pub(crate) fn silent_since(&self) -> Option<Moment> {
        let oldest = self.outstanding.front()?;
        Some(oldest.since.max(self.answered))
    }

    /// How long the disk has had pending writes without completing one.
    pub(crate) fn silence(&self, now: Moment) -> Duration {
        self.silent_since().map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Notes that another voter has stored the entries up to `index`.
    pub(crate) fn note_stored_elsewhere(&mut self, now: Moment, index: Index) {
        let known = self.outstanding.partition_point(|write| write.others_took.is_some());
        for write in self.outstanding.range_mut(known..).take_while(|write| write.last <= index) {
            write.others_took = Some(now.since(write.since));
        }
    }

    /// How long the other voters need to store an entry; `None` if no voter has stored the first
    /// entry after `durable`. If they still lack a later entry, its wait counts too: they may have
    /// become slow as well.
    pub(crate) fn others_need(&self, now: Moment, durable: Index) -> Option<Duration> {
        let first = self.outstanding.partition_point(|write| write.last <= durable);
        let took = self.outstanding.get(first)?.others_took?;
        let known = self.outstanding.partition_point(|write| write.others_took.is_some());
        Some(self.outstanding.get(known).map_or(took, |write| took.max(now.since(write.since))))
    }

    /// Restarts the log after `base`, which is durable. Outstanding writes count only up to `base`.
    pub(super) fn reset(&mut self, base: Index) {
        self.handed_last = base;
        for outstanding in &mut self.outstanding {
            outstanding.last = outstanding.last.min(base);
        }
    }
}

impl Node {
    /// Collects the changes since the last drain, and the messages that wait for them to be
    /// durable.
    pub(crate) fn persist(&mut self, now: Moment) -> Option<Persist> {
        let last = self.log.last().index;
        let changed = self.hard_state != self.disk.handed;
        let nothing = self.out.then.is_empty()
            && self.out.truncate_from.is_none()
            && self.out.reset.is_none();
        if nothing && !changed && last == self.disk.handed_last {
            return None;
        }
        let entries = self.log.slice(self.disk.handed_last, last, usize::MAX, usize::MAX);
        let seq = self.disk.next_seq;
        self.disk.next_seq += 1;
        self.disk.handed = self.hard_state;
        self.disk.handed_last = last;
        let hard_state = self.hard_state;
        let write = Outstanding { seq, since: now, hard_state, last, others_took: None };
        self.disk.outstanding.push_back(write);
        Some(Persist {
            seq,
            hard_state: changed.then_some(hard_state),
            reset: self.out.reset.take(),
            truncate_from: self.out.truncate_from.take(),
            entries,
            then: std::mem::take(&mut self.out.then),
        })
    }

    /// Records that this `Persist` and all earlier ones are durable. Only now does a candidate
    /// count its own vote, or a leader its own copy of the entries.
    pub(crate) fn persisted(&mut self, now: Moment, seq: u64) {
        self.disk.answered = now;
        while self.disk.outstanding.front().is_some_and(|oldest| oldest.seq <= seq) {
            let done = self.disk.outstanding.pop_front().expect("the front was just looked at");
            if std::mem::replace(&mut self.disk.durable, done.hard_state) != done.hard_state {
                self.hard_state_stored(now, now.since(done.since));
            }
            self.log.set_durable(done.last);
        }
        match &self.role {
            Role::Candidate(_) => self.own_vote_durable(now),
            Role::Leader(_) => self.advance_commit(),
            Role::Follower | Role::PreCandidate(_) => {}
        }
    }

    /// Removes a conflicting tail. Never at or below the commit index.
    pub(crate) fn truncate(&mut self, from: Index) {
        assert!(from > self.commit, "conflict at {from}, at or below the commit {}", self.commit);
        let count = self.log.truncate_from(from);
        for outstanding in &mut self.disk.outstanding {
            outstanding.last = outstanding.last.min(from.previous());
        }
        if from <= self.disk.handed_last {
            self.disk.handed_last = from.previous();
            self.out.truncate_from =
                Some(self.out.truncate_from.map_or(from, |earlier| earlier.min(from)));
        }
        self.note(Note::Truncated { from, count });
        self.adopt_membership();
    }

    /// How long the oldest pending `Persist` has been waiting.
    pub(crate) fn disk_waits(&self, now: Moment) -> Duration {
        self.disk.outstanding.front().map_or(Duration::ZERO, |oldest| now.since(oldest.since))
    }
}

/// The node's progress in reading its own log from disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Loading {
    /// The last entry that was not loaded into memory at startup.
    until: Index,
    /// When the pending read was requested, if there is one.
    pub(crate) asked: Option<Moment>,
    /// Entries that were read and are applied next.
    pub(super) piece: VecDeque<Entry>,
}

impl Loading {
    pub(crate) fn until(until: Index) -> Self {
        Self { until, ..Self::default() }
    }

    /// The first entries of the piece, as many as fit into `room` bytes, but at least one.
    fn take(&mut self, room: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let fitting = self.piece.iter().take_while(|entry| {
            bytes += entry.weight();
            bytes <= room
        });
        let count = fitting.count().max(1).min(self.piece.len());
        let entries = self.piece.drain(..count).collect();
        if self.piece.is_empty() {
            self.piece.shrink_to_fit();
        }
        entries
    }
}

impl Node {
    /// The next entries to apply, up to `to`. Empty while they are being read from the disk.
    pub(crate) fn next_to_apply(&mut self, now: Moment, to: Index, room: usize) -> Vec<Entry> {
        let after = self.applying.handed;
        let on_disk = self.log.before_memory().index;
        if after >= on_disk {
            return self.log.slice(after, to, usize::MAX, room);
        }
        // New entries arrive meanwhile, and must not pile up in memory either.
        self.log.unload(to, self.config.memory_bytes);
        if self.loading.piece.is_empty() && self.loading.asked.is_none() {
            self.loading.asked = Some(now);
            let to = to.min(on_disk);
            let peer = self.config.id;
            // Read larger pieces when more entries wait in memory, to keep up with a heavy write
            // load.
            let waiting = self.log.bytes().min(self.config.memory_bytes / 4);
            let bytes = self.config.piece_bytes().max(waiting);
            self.out.fetches.push(Fetch { peer, after, to, entries: usize::MAX, bytes });
        }
        self.loading.take(room)
    }

    /// Stores a piece that was read from disk, unless a snapshot was installed meanwhile.
    pub(crate) fn loaded(&mut self, after: Index, found: Option<Fetched>) {
        self.loading.asked = None;
        if after != self.applying.handed {
            return;
        }
        let found = found.expect("the disk holds every entry that is not applied yet");
        for (index, entry) in (after.next().0..).map(Index).zip(&found.entries) {
            let position = entry.position();
            assert!(entry.index == index, "{position} was read in place of {index}");
            assert!(self.log.term_at(index) == Some(entry.term), "{position} is not in the log");
        }
        self.loading.piece = found.entries.into();
    }

    /// Whether committed entries from before the start are still to be read. No automatic
    /// checkpoint starts meanwhile, because it would pin in memory every value that these entries
    /// replace.
    pub(super) fn is_loading(&self) -> bool {
        self.applying.handed < self.loading.until.min(self.commit)
    }
}

/// Tracks the entries that were handed to the state machine.
#[derive(Clone, Debug)]
pub(crate) struct Applying {
    pub(crate) handed: Index,
    pub(crate) applied: Index,
    pub(crate) outstanding: VecDeque<(Index, usize)>,
    bytes: usize,
}

impl Applying {
    /// For a state that has applied everything up to `index`, from a checkpoint or a snapshot.
    pub(crate) fn at(index: Index) -> Self {
        Self { handed: index, applied: index, outstanding: VecDeque::new(), bytes: 0 }
    }
}

impl Node {
    /// Hands out the entries that are committed and locally durable, up to `apply_bytes`.
    pub(crate) fn apply(&mut self, now: Moment) -> Option<Apply> {
        let to = self.commit.min(self.log.durable());
        let room = self.config.apply_bytes.saturating_sub(self.applying.bytes);
        if self.applying.handed >= to || room == 0 || self.awaits_state() || self.expects_state(now)
        {
            return None;
        }
        let entries = self.next_to_apply(now, to, room);
        let last = entries.last()?.index;
        let bytes = entries.iter().map(Entry::weight).sum();
        self.applying.handed = last;
        self.applying.bytes += bytes;
        self.compaction.bytes += bytes;
        self.count_handed(&entries);
        self.applying.outstanding.push_back((last, bytes));
        Some(Apply { entries, waiting: self.take_waiting(last) })
    }

    /// Keeps the entries that wait for the state machine from filling the memory. A follower must
    /// not refuse them instead, because the others may need it for a quorum.
    pub(crate) fn unload_backlog(&mut self) {
        let ready = self.commit.min(self.log.durable());
        let most = self.config.memory_bytes.saturating_add(self.config.unapplied_bytes);
        if self.applying.handed < ready && self.log.bytes() > most {
            self.log.unload(ready, most);
        }
    }

    /// Records the applied index. This makes room for more entries and frees applied ones.
    pub(crate) fn applied(&mut self, index: Index) {
        assert!(index <= self.applying.handed, "applied {index} was never handed out");
        self.applying.applied = self.applying.applied.max(index);
        while self.applying.outstanding.front().is_some_and(|(last, _)| *last <= index) {
            let (_, bytes) = self.applying.outstanding.pop_front().expect("just looked at");
            self.applying.bytes -= bytes;
        }
        self.forget();
    }
}
