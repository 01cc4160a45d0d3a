//! What Raft needs from the disk that holds its log. The write-ahead log in `src/core/wal/` is the
//! default implementation.

use crate::store::StoreError;
use crate::types::{Entry, HardState, Index, Position};

/// Storage for a node's log and hard state, owned by one LogStoreActor or one simulated node.
///
/// Changes are staged in memory until `sync` makes them durable together, in order. After an error
/// the log is unusable and the process must exit. Never retry a sync: the kernel may have dropped
/// the pages that it failed to write.
pub trait LogStore: Send {
    /// Stages entries after the last one.
    ///
    /// # Errors
    /// Any I/O error. It is fatal.
    ///
    /// # Panics
    /// When `entries` do not follow the last entry without a gap.
    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError>;

    /// Stages the removal of the entry at `from` and of all after it.
    ///
    /// # Errors
    /// Any I/O error. It is fatal.
    fn truncate_from(&mut self, from: Index) -> Result<(), StoreError>;

    /// Stages a new term and vote.
    ///
    /// # Errors
    /// Any I/O error. It is fatal.
    fn save_hard_state(&mut self, hard_state: HardState) -> Result<(), StoreError>;

    /// Stages the removal of all entries, after a snapshot was installed. The next entry follows
    /// `base`. The term and vote do not change.
    ///
    /// # Errors
    /// Any I/O error. It is fatal.
    fn reset(&mut self, base: Position) -> Result<(), StoreError>;

    /// Drops entries up to and including `through`, which a durable checkpoint covers. Some of them
    /// may be kept. The change is not staged, and is crash-safe. The disk space may only be freed
    /// by [`LogStore::reclaim`].
    ///
    /// # Errors
    /// Any I/O error. It is fatal.
    fn trim(&mut self, through: Index) -> Result<(), StoreError>;

    /// Frees up to `most` bytes of trimmed files, and returns whether more remain. Removing a large
    /// file is slow and would delay syncs, so the caller works in small steps. Set `all` if the
    /// disk is short of space, to free the files that are kept for reuse too.
    ///
    /// # Errors
    /// Any I/O error. It is fatal.
    fn reclaim(&mut self, _most: u64, _all: bool) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Reads the entries in `(after, to]`, which must be durable and safe from truncation. Returns
    /// at least one entry, and at most `entries` entries and about `bytes` bytes. Returns `None` if
    /// the range is empty or starts before the log does.
    ///
    /// # Errors
    /// If the read fails or finds damage. The log remains usable.
    fn fetch(
        &mut self,
        after: Index,
        to: Index,
        entries: usize,
        bytes: usize,
    ) -> Result<Option<Fetched>, StoreError>;

    /// Makes all staged changes durable with one write and one `fdatasync`. Does nothing if no
    /// change is staged.
    ///
    /// # Errors
    /// Any I/O error. It is fatal.
    fn make_durable(&mut self) -> Result<(), StoreError>;

    /// Records on disk that the last batch is durable. Replies need not wait for this. It lets
    /// recovery distinguish damage from an incomplete write.
    ///
    /// # Errors
    /// Any I/O error. It is fatal.
    fn mark_durable(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Calls [`LogStore::make_durable`] and then [`LogStore::mark_durable`].
    ///
    /// # Errors
    /// Any I/O error. It is fatal.
    fn sync(&mut self) -> Result<(), StoreError> {
        self.make_durable()?;
        self.mark_durable()
    }

    /// Looks at a place that a scrub could not read, and corrects it if it can. A place that is not
    /// in use is ignored. [`LogStore::findings`] has the result.
    ///
    /// # Errors
    /// If a write fails. It is fatal.
    fn repair(&mut self, _place: LogPlace) -> Result<(), StoreError> {
        Ok(())
    }

    /// The damage that the log knows of.
    fn findings(&mut self) -> LogFindings {
        LogFindings::default()
    }

    /// Makes sure that a trim can remove all damaged files, and returns the entry through which it
    /// must reach. Staged changes may become durable.
    ///
    /// # Errors
    /// Any I/O error. It is fatal.
    fn seal_off_damage(&mut self) -> Result<Option<Index>, StoreError> {
        Ok(None)
    }

    /// For a disk that is low on space. If a trim of all present entries would free at least
    /// `least_gain` bytes, makes sure that it can, and returns the entry through which it must reach.
    /// That may need a new file, for which the disk has `free` bytes. Staged changes may become
    /// durable.
    ///
    /// # Errors
    /// Any I/O error. It is fatal.
    fn seal_for_space(
        &mut self,
        _least_gain: u64,
        _free: u64,
    ) -> Result<Option<Index>, StoreError> {
        Ok(None)
    }

    /// The index of the last entry, staged ones included; 0 when there is none.
    fn last_index(&self) -> Index;

    /// The bytes that the log occupies on disk.
    fn bytes(&self) -> u64;

    /// The number of `fdatasync` calls since the log was opened.
    fn syncs(&self) -> u64;
}

/// Entries that were read back from the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    /// The entry before the first of them.
    pub prev: Position,
    /// The entries, without a gap.
    pub entries: Vec<Entry>,
}

/// A place in a log's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogPlace {
    /// The file that says where the log begins.
    Beginning,
    /// Where a header or a record begins.
    Segment {
        /// The segment's number.
        sequence: u64,
        /// The offset in its file.
        offset: u64,
    },
}

/// The damage that an open log has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogFindings {
    /// A sentence for each repair that has not been reported yet.
    pub repaired: Vec<String>,
    /// The files that stay damaged until they are trimmed.
    pub damaged: Vec<String>,
}
