//! A run: the records that one checkpoint writes, split into pieces and never modified.
//!
//! ```text
//!   tree state-GENERATION.NUMBER.PART
//!     NUMBER PIECE   → checksum 8 │ the next piece of the run
//!   a run:  1 │ lengths 4, 4 │ name │ value      a record
//!           0 │ length 4 │ name                  a deleted record
//!           2 │ count 8                          the end
//! ```
//!
//! A part is a tree of eight pieces. sled rewrites a whole tree node after ten changes, and twice
//! more when it splits a node of more than sixteen entries. In a single large tree each piece would
//! be written three times, and held in memory three times for a while. Pieces grow from part to
//! part to keep the number of trees low, because sled rewrites its list of trees whenever one is
//! added or removed.

use std::time::{Duration, Instant};

use quorate_state::kv::Record;
use xxhash_rust::xxh3::Xxh3;

use super::eviction::{Evictor, free_garbage};
use crate::sled_db::{Db, PIECE, ROUNDED, SEGMENT_BYTES};

/// The number of pieces in a part.
const PART: u32 = 8;

/// The piece size doubles with each part, at most this many times.
const DOUBLED: u32 = 2;

/// The size of the largest parts.
const PART_BYTES: usize = piece_bytes(DOUBLED) * PART as usize;

/// A part is one sled node. It must stay within half the size at which sled would move it to a
/// separate file, which sled never syncs.
const _: () = assert!(PART_BYTES <= SEGMENT_BYTES / 4 / 2);

/// The length of a part's pieces. Each is just short of a power of two, as [`PIECE`] is.
const fn piece_bytes(part: u32) -> usize {
    let doubled = if part < DOUBLED { part } else { DOUBLED };
    ((PIECE + ROUNDED) << doubled) - ROUNDED
}

/// The number of bytes between syncs. Without them sled's buffers grow without limit if the disk is
/// slower than the writer. sled also overwrites segments whose pages it assumes are safe elsewhere.
const SYNC_EVERY: usize = 2 << 20;

/// The longest rest after a sync.
const LONGEST_REST: Duration = Duration::from_millis(100);

const GONE: u8 = 0;
const RECORD: u8 = 1;
const END: u8 = 2;

/// Identifies a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Run {
    pub(super) generation: u64,
    pub(super) number: u64,
}

/// One part of a run, stored as one sled tree. Parts sort in the order in which they are written.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Part {
    pub(super) run: Run,
    pub(super) number: u32,
}

impl Part {
    fn tree_name(&self) -> String {
        format!("state-{}.{}.{}", self.run.generation, self.run.number, self.number)
    }

    /// Parses a tree's name; `None` if the tree is not a part.
    pub(super) fn of_tree(name: &[u8]) -> Option<Self> {
        let mut numbers = std::str::from_utf8(name).ok()?.strip_prefix("state-")?.split('.');
        let generation = numbers.next()?.parse().ok()?;
        let run = Run { generation, number: numbers.next()?.parse().ok()? };
        Some(Self { run, number: numbers.next()?.parse().ok()? })
    }
}

/// Writes a run.
pub(super) struct Writer<'a> {
    db: &'a Db,
    evictor: &'a Evictor,
    run: Run,
    /// The part that is being written.
    tree: Option<sled::Tree>,
    piece: u32,
    buffer: Vec<u8>,
    /// A buffer for a piece and its checksum, kept to reuse its allocation.
    stored: Vec<u8>,
    records: u64,
    bytes: u64,
    /// The bytes written since the last sync.
    unsynced: usize,
    rests: Rests,
}

/// Makes a writer pause half of the time, to free the disk and the CPU. Holds the time at which the
/// last pause ended, or `None` if the writer never pauses.
pub(super) struct Rests(Option<Instant>);

impl Rests {
    pub(super) fn new(rests: bool) -> Self {
        Self(rests.then(Instant::now))
    }

    pub(super) fn rest(&mut self) {
        if let Some(rested) = &mut self.0 {
            std::thread::sleep(rested.elapsed().min(LONGEST_REST));
            *rested = Instant::now();
        }
    }
}

impl<'a> Writer<'a> {
    /// Creates a writer. If `rests` is set, it pauses as [`Rests`] describes.
    pub(super) fn new(db: &'a Db, evictor: &'a Evictor, run: Run, rests: bool) -> Self {
        Self {
            db,
            evictor,
            run,
            tree: None,
            piece: 0,
            buffer: Vec::new(),
            stored: Vec::new(),
            records: 0,
            bytes: 0,
            unsynced: 0,
            rests: Rests::new(rests),
        }
    }

    pub(super) fn put(&mut self, Record { name, value }: &Record) -> Result<(), sled::Error> {
        self.buffer.push(RECORD);
        self.buffer.extend_from_slice(&length(name).to_le_bytes());
        self.buffer.extend_from_slice(&length(value).to_le_bytes());
        self.buffer.extend_from_slice(name);
        self.buffer.extend_from_slice(value);
        self.added()
    }

    pub(super) fn gone(&mut self, name: &[u8]) -> Result<(), sled::Error> {
        self.buffer.push(GONE);
        self.buffer.extend_from_slice(&length(name).to_le_bytes());
        self.buffer.extend_from_slice(name);
        self.added()
    }

    /// Ends the run and returns the number of bytes written.
    pub(super) fn finish(mut self) -> Result<u64, sled::Error> {
        self.buffer.push(END);
        self.buffer.extend_from_slice(&self.records.to_le_bytes());
        self.write_full()?;
        let rest = std::mem::take(&mut self.buffer);
        if !rest.is_empty() {
            self.write(&rest)?;
        }
        self.evictor.count(self.unsynced)?;
        Ok(self.bytes)
    }

    fn added(&mut self) -> Result<(), sled::Error> {
        self.records += 1;
        self.write_full()
    }

    /// Writes the pieces that are full.
    fn write_full(&mut self) -> Result<(), sled::Error> {
        let mut buffer = std::mem::take(&mut self.buffer);
        let mut written = 0;
        while let Some(piece) = buffer.get(written..written + piece_bytes(self.piece / PART)) {
            self.write(piece)?;
            written += piece.len();
        }
        buffer.drain(..written);
        self.buffer = buffer;
        Ok(())
    }

    /// Inserts one piece, without a batch. sled keeps the data that a batch replaces in memory
    /// beyond the batch's end, which can cost hundreds of megabytes.
    fn write(&mut self, piece: &[u8]) -> Result<(), sled::Error> {
        let key = key(self.run.number, self.piece);
        let mut stored = std::mem::take(&mut self.stored);
        stored.clear();
        stored.extend_from_slice(&checksum(&key, piece).to_le_bytes());
        stored.extend_from_slice(piece);
        self.tree()?.insert(key, stored.as_slice())?;
        self.stored = stored;
        self.piece += 1;
        self.bytes += 8 + piece.len() as u64;
        self.unsynced += piece.len();
        if self.unsynced >= SYNC_EVERY {
            self.db.make_durable()?;
            self.evictor.count(std::mem::take(&mut self.unsynced))?;
            free_garbage();
            self.rests.rest();
        }
        Ok(())
    }

    /// The tree that the next piece belongs to.
    fn tree(&mut self) -> Result<&sled::Tree, sled::Error> {
        if self.piece.is_multiple_of(PART) {
            self.tree = None;
        }
        match &mut self.tree {
            Some(tree) => Ok(tree),
            none => {
                let part = Part { run: self.run, number: self.piece / PART };
                Ok(none.insert(self.db.db.open_tree(part.tree_name())?))
            }
        }
    }
}

fn length(bytes: &[u8]) -> u32 {
    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    assert!(length as usize == bytes.len(), "a record of more than 4 GiB");
    length
}

fn key(number: u64, piece: u32) -> [u8; 12] {
    let mut key = [0; 12];
    key[..8].copy_from_slice(&number.to_be_bytes());
    key[8..].copy_from_slice(&piece.to_be_bytes());
    key
}

fn checksum(key: &[u8], piece: &[u8]) -> u64 {
    let mut hash = Xxh3::new();
    hash.update(key);
    hash.update(piece);
    hash.digest()
}

/// Whether a record may begin here: its lengths are possible, its name is of a known kind, and its
/// value begins like a MessagePack array or map.
fn looks_like_record(bytes: &[u8]) -> bool {
    let [RECORD, a, b, 0, 0, _, _, _, 0..16, ref rest @ ..] = *bytes else { return false };
    let value = rest.get(usize::from(u16::from_le_bytes([a, b])));
    matches!((rest.first(), value), (Some(2..=6), Some(0x80..=0x9f | 0xdc | 0xdd)))
}

/// Why a run cannot be read.
pub(super) enum Unreadable {
    Sled(sled::Error),
    Damaged(String),
}

impl From<&str> for Unreadable {
    fn from(what: &str) -> Self {
        Unreadable::Damaged(what.to_owned())
    }
}

/// A record's name, and its value unless it is deleted.
type Stored<'a> = (&'a [u8], Option<&'a [u8]>);

/// Reads a run.
pub(super) struct Reader {
    evictor: Evictor,
    run: Run,
    /// The parts that have not been started yet.
    parts: std::vec::IntoIter<sled::Tree>,
    part: Option<sled::Iter>,
    piece: u32,
    buffer: Vec<u8>,
    /// Where the next record begins in the buffer.
    at: usize,
    /// How many records came before it; `None` once some were skipped.
    records: Option<u64>,
    bytes: u64,
    /// The piece that was found in place of the expected one.
    unexpected: Option<(sled::IVec, sled::IVec)>,
}

impl Reader {
    /// A reader for a run that is stored in these parts, in order.
    pub(super) fn new(run: Run, parts: Vec<sled::Tree>, evictor: Evictor) -> Self {
        let parts = parts.into_iter();
        let part = None;
        let buffer = vec![];
        let unexpected = None;
        Self {
            evictor,
            run,
            parts,
            part,
            piece: 0,
            buffer,
            at: 0,
            records: Some(0),
            bytes: 0,
            unexpected,
        }
    }

    /// The bytes that were read.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The next `count` bytes.
    fn take(&mut self, count: usize) -> Result<&[u8], Unreadable> {
        while self.buffer.len() - self.at < count {
            let (found, stored) = self.next_piece()?.ok_or("a checkpoint is cut short")?;
            let (written, piece) = stored.split_at_checked(8).ok_or("a piece is cut short")?;
            let key = key(self.run.number, self.piece);
            if *found != key || checksum(&key, piece).to_le_bytes() != written {
                self.unexpected = Some((found, stored));
                return Err("a piece is missing or its checksum is wrong".into());
            }
            self.buffer.drain(..std::mem::take(&mut self.at));
            self.buffer.extend_from_slice(piece);
            self.piece += 1;
            self.bytes += stored.len() as u64;
            self.evictor.count(stored.len()).map_err(Unreadable::Sled)?;
        }
        let start = self.at;
        self.at += count;
        self.buffer.get(start..self.at).ok_or("a checkpoint is cut short".into())
    }

    /// The next piece, from the current part or the one after it.
    fn next_piece(&mut self) -> Result<Option<(sled::IVec, sled::IVec)>, Unreadable> {
        if let Some(piece) = self.unexpected.take() {
            return Ok(Some(piece));
        }
        loop {
            if let Some(next) = self.part.as_mut().and_then(Iterator::next) {
                return next.map(Some).map_err(Unreadable::Sled);
            }
            let Some(part) = self.parts.next() else { return Ok(None) };
            self.part = Some(part.iter());
        }
    }

    /// After an error, goes to the next record in the next intact piece. Returns whether there is one.
    pub(super) fn skip_damage(&mut self) -> bool {
        while let Ok(Some((key, stored))) = self.next_piece() {
            let Some((written, piece)) = stored.split_at_checked(8) else { continue };
            let is_intact = checksum(&key, piece).to_le_bytes() == written;
            let first = (0..piece.len()).find(|offset| looks_like_record(&piece[*offset..]));
            if let (true, Some(number), Some(first)) = (is_intact, key.last_chunk(), first) {
                self.piece = u32::from_be_bytes(*number) + 1;
                self.buffer = piece.to_vec();
                self.at = first;
                self.records = None;
                return true;
            }
        }
        false
    }

    fn number<const N: usize>(&mut self) -> Result<[u8; N], Unreadable> {
        self.take(N)?.try_into().map_err(|_| "a checkpoint is cut short".into())
    }

    /// The next record; `None` at the end, after which it must not be called again.
    pub(super) fn record(&mut self) -> Result<Option<Stored<'_>>, Unreadable> {
        let [kind] = self.number()?;
        if kind == END {
            let count = u64::from_le_bytes(self.number()?);
            let over = self.at == self.buffer.len() && self.next_piece()?.is_none();
            if self.records.is_some_and(|read| read != count) || !over {
                return Err("a checkpoint has the wrong length".into());
            }
            return Ok(None);
        }
        self.records = self.records.map(|read| read + 1);
        match kind {
            GONE => {
                let name = u32::from_le_bytes(self.number()?) as usize;
                Ok(Some((self.take(name)?, None)))
            }
            RECORD => {
                let name = u32::from_le_bytes(self.number()?) as usize;
                let value = u32::from_le_bytes(self.number()?) as usize;
                let (name, value) = self.take(name.saturating_add(value))?.split_at(name);
                Ok(Some((name, Some(value))))
            }
            _ => Err("a record of an unknown kind".into()),
        }
    }
}
