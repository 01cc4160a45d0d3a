//! Applying the entries that a start left on disk, one piece at a time.
//!
//! The log after the checkpoint may be far longer than what a running node holds in memory. A start
//! cannot apply it at once either: the commit index is not stored. So the node starts with the
//! terms of these entries only ([`Unloaded`](crate::types::Unloaded)), which is enough to vote and
//! to compare logs. It reads the entries when it learns that they are committed.
//!
//! ```text
//!   committed, on disk only ─► fetches: [for this node] ─► Fetched ─► apply ─► the next piece
//! ```

use std::collections::VecDeque;

use crate::effects::Fetch;
use crate::node::Node;
use crate::store::Fetched;
use crate::types::{Entry, Index, Moment};

/// The node's progress in reading its own log from disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Loading {
    /// The last entry that the start left on disk.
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
            // Pieces grow with the entries that wait in memory, to keep up with a heavy write load.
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
