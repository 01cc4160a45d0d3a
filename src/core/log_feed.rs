//! How a node serves its committed entries to `quorate backup follow`: what it reads from its log,
//! and the encoding of its answer. An archive (`src/backup`) stores its logs in the same encoding.
//!
//! ```text
//!   "QRTE-LOG" │ length 4 │ head (MessagePack) │ length 4 │ entry │ ... │ checksum 8
//! ```
//!
//! Entries are encoded as in the [log](crate::wal). The checksum covers every byte before it.

use bytes::{Buf, Bytes};
use quorate_protocol::wire::deserialize;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::wal::{decode_entry, encode_entry};
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Entry, Index, Position, StoreId};
use quorate_raft::LogStore;

const MAGIC: &[u8; 8] = b"QRTE-LOG";
/// The format that this version writes, and the only one that it reads.
pub const FORMAT: u64 = 1;
/// The most bytes and entries of one read. Such a read delays the log's next sync by about a
/// millisecond.
const READ_BYTES: usize = 1 << 20;
const READ_ENTRIES: usize = 8_192;

/// Why bytes are not an [`Excerpt`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExcerptError {
    /// There is no room even for the checksum.
    #[error("it is cut short")]
    CutShort,
    /// The first bytes are those of something else.
    #[error("it is not a part of Quorate's log")]
    NotALog,
    /// The bytes are damaged.
    #[error("its checksum is wrong")]
    WrongChecksum,
    /// The head is invalid.
    #[error("its head cannot be read")]
    UnreadableHead,
    /// Another version has written it, in this format.
    #[error("it has format {0}, but this version reads {ours}", ours = FORMAT)]
    OtherFormat(u64),
    /// The entry with this index is invalid or missing.
    #[error("entry {0} cannot be read")]
    UnreadableEntry(Index),
}

/// Describes a node's state at a moment when it had applied every acknowledged write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateStamp {
    /// The applied index.
    pub index: Index,
    /// The store's revision.
    pub revision: u64,
    /// The state's hash.
    pub hash: u64,
    /// The leader's clock just before that moment, in milliseconds since 1970.
    pub time_ms: u64,
}

/// Describes an excerpt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The format.
    pub format: u64,
    /// The store whose log this is.
    pub store: StoreId,
    /// The index before the first entry.
    pub after: Index,
    /// The [`fingerprint`] of the entry at that index; 0 if it is unknown.
    pub after_fingerprint: u32,
    /// In a node's answer, the node's present state. In a file, the states that result from
    /// applying the file's entries.
    pub marks: Vec<StateStamp>,
}

/// A run of consecutive log entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Excerpt {
    /// Where they belong.
    pub head: Head,
    /// The entries.
    pub entries: Vec<Entry>,
}

/// A hash that distinguishes two entries with the same index. A cluster reuses indexes if all its
/// disks were rolled back to an earlier time.
#[must_use]
pub fn fingerprint(entry: &Entry) -> u32 {
    let mut bytes = Vec::new();
    encode_entry(&mut bytes, entry);
    u32::try_from(xxh3_64(&bytes) >> 32).unwrap_or(1).max(1)
}

impl Excerpt {
    /// The index of the last entry.
    #[must_use]
    pub fn last(&self) -> Index {
        Index(self.head.after.0 + self.entries.len() as u64)
    }

    /// The excerpt's bytes.
    ///
    /// # Panics
    /// Never: writing into memory cannot fail.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.entries.iter().map(Entry::weight).sum());
        out.extend_from_slice(MAGIC);
        with_length(&mut out, |out| {
            rmp_serde::encode::write_named(out, &self.head).expect("memory can be written");
        });
        for entry in &self.entries {
            with_length(&mut out, |out| encode_entry(out, entry));
        }
        let checksum = xxh3_64(&out);
        out.extend_from_slice(&checksum.to_le_bytes());
        out
    }

    /// Reads and verifies an excerpt.
    ///
    /// # Errors
    /// If the bytes are damaged, or of another format.
    pub fn decode(bytes: &Bytes) -> Result<Self, ExcerptError> {
        let (covered, checksum) = bytes.split_last_chunk().ok_or(ExcerptError::CutShort)?;
        let rest = covered.strip_prefix(MAGIC).ok_or(ExcerptError::NotALog)?;
        if xxh3_64(covered) != u64::from_le_bytes(*checksum) {
            return Err(ExcerptError::WrongChecksum);
        }
        let mut rest = bytes.slice_ref(rest);
        let head = next_part(&mut rest).and_then(|head| deserialize::from_slice(&head).ok());
        // No log gets that far, and the indexes of the entries must not overflow.
        let head = head.filter(|head: &Head| i64::try_from(head.after.0).is_ok());
        let mut excerpt = Self { head: head.ok_or(ExcerptError::UnreadableHead)?, entries: vec![] };
        if excerpt.head.format != FORMAT {
            return Err(ExcerptError::OtherFormat(excerpt.head.format));
        }
        while !rest.is_empty() {
            let index = excerpt.last().next();
            let entry = next_part(&mut rest).as_ref().and_then(decode_entry);
            let entry = entry.filter(|entry| entry.index == index);
            excerpt.entries.push(entry.ok_or(ExcerptError::UnreadableEntry(index))?);
        }
        Ok(excerpt)
    }
}

fn with_length(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    write(out);
    let length = u32::try_from(out.len() - start - 4).unwrap_or(u32::MAX);
    if let Some(place) = out.get_mut(start..start + 4) {
        place.copy_from_slice(&length.to_le_bytes());
    }
}

fn next_part(rest: &mut Bytes) -> Option<Bytes> {
    let length = rest.try_get_u32_le().ok()? as usize;
    (length <= rest.len()).then(|| rest.split_to(length))
}

/// What a node's log has after an index.
#[derive(Debug, PartialEq, Eq)]
pub enum Found {
    /// The fingerprint of the entry at that index, and the next committed entries.
    Entries(u32, Vec<Entry>),
    /// The entries were trimmed.
    Gone,
    /// The disk is behind the state, and may have entries that were never committed.
    NotYet,
}

/// Reads entries in `(after, applied]`. The log must have nothing staged.
///
/// # Errors
/// If the read fails or finds damage.
pub fn read(log: &mut dyn LogStore, after: Index, applied: Position) -> Result<Found, StoreError> {
    if log.last_index() < applied.index {
        return Ok(Found::NotYet);
    }
    // If the log has the applied entry, all entries before it are the committed ones (Raft §5.3).
    match entry_at(log, applied.index)? {
        None => return Ok(Found::Gone),
        Some(entry) if entry.term != applied.term => return Ok(Found::NotYet),
        Some(_) => {}
    }
    let before = entry_at(log, after)?.as_ref().map_or(0, fingerprint);
    let found = log.fetch(after, applied.index, READ_ENTRIES, READ_BYTES)?;
    Ok(found.map_or(Found::Gone, |found| Found::Entries(before, found.entries)))
}

fn entry_at(log: &mut dyn LogStore, index: Index) -> Result<Option<Entry>, StoreError> {
    let found = log.fetch(Index(index.0.saturating_sub(1)), index, 1, 0)?;
    Ok(found.and_then(|found| found.entries.into_iter().next()))
}
