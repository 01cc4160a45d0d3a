//! The write-ahead log, which stores a node's entries, term and vote on disk.
//!
//! The log is a directory of consecutively numbered segments. Each starts with a header that
//! identifies the node and the log position. Records follow; each is written once, in order:
//!
//! ```text
//!  log/00000000000000000001.wal
//!  ┌────────────┬────────┬────────┬─────┬──────┬────────────────────────┐
//!  │ header 4096│ record │ record │ ... │ seal │ zeros, or old bytes    │
//!  └────────────┴────────┴────────┴─────┴──────┴────────────────────────┘
//!  record:  length 4 │ kind 1 │ 0 3 │ chain 8 │ synced 8 │ checksum 8 │ payload, padded to 8
//! ```
//!
//! * Integers are little-endian, and checksums are 64-bit xxh3. Record checksums are seeded with
//!   the disk's random incarnation and the segment's number, so a client's value cannot be mistaken
//!   for a record.
//! * The *header* contains: magic, format, cluster, node, incarnation, the segment's number, the
//!   last entry before it, the term and vote at its start, whether the file is reused, and a
//!   checksum. The header and the file's name are durable before the segment is used. The header is
//!   never rewritten.
//! * A *record* is an entry, a truncation, a term and vote, a seal, a mark or a reset.
//! * `chain` is the checksum of the previous record, or of the header for the first record. A
//!   record is therefore valid only after its original predecessor.
//! * `synced` is the offset up to which the segment was durable when the record was written. It
//!   distinguishes a torn tail from damage. A hole *below* a later record's `synced` is lost data;
//!   a hole above all of them was never durable.
//! * A *mark* changes nothing, and a stored one may have no payload. One is written, but not synced,
//!   if no other record follows a sync soon. So even the last batch usually has a later record that
//!   shows it was durable. That mark repeats the last entry's position, the term and the vote.
//!   Another mark follows each record of over 4 KiB, and helps to find a flipped bit in it.
//! * A *seal* ends a full segment, and is synced before the next segment is created.
//! * A *reset* records that a snapshot was installed. Earlier entries are obsolete, and the log
//!   continues after the snapshot's last entry.
//! * The last record is followed by an empty record header of 32 zeros. In a new file more zeros
//!   follow, written in advance so that a sync changes no metadata. In a reused file the old
//!   segment's data follows, whose checksums are invalid under the new seed. Up to three trimmed
//!   files are kept for reuse as `NUMBER.spare`, because zero-filling writes every byte twice.
//! * Once the log has been *trimmed*, the file `log/first` names the first segment. It is replaced
//!   durably before any segment is removed. Segments left by a crash during a trim are therefore
//!   ignored, and a missing first segment is detected. Files are removed in small steps, because
//!   removing a whole segment would delay syncs by many milliseconds.
//!
//! # Guarantees
//!
//! * After `sync` returns, everything staged before it survives a power loss.
//! * Each `sync` costs one write and one `fdatasync`, however much is staged. It costs nothing if
//!   nothing is staged, and two more of each when a segment is full.
//! * Recovery returns everything that was synced, possibly followed by a prefix of the later
//!   changes. Otherwise it reports the damage and its location. It drops no synced data, except
//!   entries that the checkpoint covers.
//! * One flipped bit in a record, a header or the file `first` is corrected in place
//!   (`correction.rs`): by a start, by a fetch, and when the [`Scrub`] meets it.
//! * A start passes over wider damage if the checkpoint covers it (`log_state.rs`). An open log
//!   seals a damaged segment, so that a checkpoint and a trim remove it (`repair.rs`).
//! * After an error every later call returns the same error, because the kernel may have dropped
//!   the pages that it could not write.
//!
//! # Limitations
//!
//! * Trimming removes only whole segments, and keeps a segment as long as a later one truncates
//!   entries in it. On a disk that is low on space, a segment is therefore sealed before it is full.
//! * The log alone cannot show that its end is gone: the last segment, or the last records together
//!   with their mark. The [startup check](crate::file_consistency) compares it with the node's other
//!   files.

mod correction;
mod fetch;
mod format;
mod log_state;
mod offset_index;
mod reader;
mod recover;
mod repair;
mod replay;
mod salvage;
mod scrub;
mod segment;
mod terms;
#[cfg(test)]
mod tests;
mod write;

use std::fmt;

use quorate_protocol::store::StoreError;
use quorate_protocol::types::{
    ClusterId, Entry, HardState, Index, NodeId, Position, Settled, Term, Unloaded,
};

pub use format::{decode_entry, encode_entry};
pub use recover::{Scan, recover as scan};
pub use replay::{Keep, Replay, Replayed};
pub use salvage::{Salvaged, owner, salvage};
pub use scrub::{Scrub, ScrubStep};
pub use terms::Terms;
pub(crate) use terms::assert_contiguous;
pub use write::Wal;

/// The owner of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The node's id.
    pub node: NodeId,
    /// The incarnation of the node's disk.
    pub incarnation: u64,
}

impl Identity {
    /// Explains to this node that a log belongs to `owner`.
    #[must_use]
    pub fn mismatch(&self, owner: &Self) -> String {
        let words = |Self { cluster, node, incarnation }: &Self| {
            format!("node {node} in cluster {cluster:016x}, incarnation {incarnation:x}")
        };
        format!("it belongs to {}; this is {}", words(owner), words(self))
    }
}

/// The log's settings.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The approximate size at which a segment is sealed. A single batch may exceed it.
    pub segment_bytes: u64,
    /// Segments grow by this many bytes of zeros at a time, so that most syncs change no
    /// metadata.
    pub preallocate_bytes: u64,
    /// The owner of the log.
    pub identity: Identity,
}

/// The data that recovery found on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The newest term and vote.
    pub hard_state: HardState,
    /// The last entry that was trimmed or that the checkpoint covers; zero if there is none.
    pub base: Position,
    /// The entries after `base` that were left on disk.
    pub unloaded: Unloaded,
    /// The entries after those.
    pub entries: Vec<Entry>,
    /// The number and size of the entries on disk up to `base`.
    pub settled: Settled,
    /// The incomplete tail that was cut off, if any.
    pub torn: Option<TornTail>,
    /// The damage that has cost nothing.
    pub flaws: Vec<Flaw>,
}

impl Recovered {
    /// The last entry, or `base`.
    #[must_use]
    pub fn last(&self) -> Position {
        self.entries.last().map(Entry::position).or(self.unloaded.last()).unwrap_or(self.base)
    }

    /// The last entry that is no longer on disk; 0 if the log has all.
    #[must_use]
    pub fn trimmed(&self) -> Index {
        Index(self.base.index.0 - self.settled.entries)
    }

    /// The term of an entry from `base` on.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        if index <= self.base.index {
            return (index == self.base.index).then_some(self.base.term);
        }
        let loaded = self.entries.iter().find(|entry| entry.index == index);
        loaded.map(|entry| entry.term).or_else(|| self.unloaded.term_at(index))
    }
}

/// Reads a log as [`Wal::open`] does, and changes nothing.
///
/// # Errors
/// The same as for [`Wal::open`].
pub fn inspect(fs: &dyn crate::fs::Fs, options: &Options) -> Result<Recovered, StoreError> {
    recover::recover(fs, options, Keep::ALL).map(|found| found.recovered)
}

/// An incomplete write from when the node stopped, unless the startup check shows otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The file.
    pub path: String,
    /// Where it was cut.
    pub offset: u64,
}

/// Damage in a log that does not keep its node from starting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// One bit was flipped.
    Corrected {
        /// The file.
        path: String,
        /// The byte with that bit.
        offset: u64,
    },
    /// Records cannot be read, but the checkpoint and the later records replace them.
    PassedOver(StoreError),
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Corrected { path, offset } => {
                write!(f, "{path} has a flipped bit at byte {offset}, which the node corrects")
            }
            Self::PassedOver(damage) => write!(f, "{damage}. The checkpoint covers that part"),
        }
    }
}
