//! Recovers the log at startup. The result depends only on the disk's contents. Every record is
//! checked, and synced data is never dropped silently.

use super::format::{
    self, BadHeader, HEADER, Header, Kind, LogRecord, RECORD, decode_entry, decode_hard_state,
    decode_index, decode_position, io,
};
use super::offset_index::OffsetIndex;
use super::reader::Reader;
use super::{Keep, Options, Recovered, Replay, Replayed, Terms, TornTail};
use crate::fs::Fs;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{HardState, Index, Position};

/// The contents of the segments, and the position at which writing resumes.
pub struct Scan {
    /// The contents.
    pub recovered: Recovered,
    /// The last segment, if there is one.
    pub(super) tail: Option<Tail>,
    /// The sequence number of the next new segment.
    pub(super) next_sequence: u64,
    /// All segments, the last one included, oldest first.
    pub(super) segments: Vec<Extent>,
    /// The offsets of entries in the segments.
    pub(super) offsets: OffsetIndex,
    /// The terms of all entries.
    pub(super) terms: Terms,
    /// Obsolete files: spares, and segments that a trim had not removed yet.
    pub(super) leftovers: Vec<String>,
}

/// The summary of a segment that is kept in memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub(super) sequence: u64,
    /// The last entry before it, as its header says.
    pub(super) base: Position,
    /// The size of its file.
    pub(super) bytes: u64,
    /// The lowest index from which a record in this segment truncates the log.
    pub(super) cuts_from: Option<Index>,
}

/// The last segment.
pub(super) struct Tail {
    pub(super) sequence: u64,
    /// The segment is full, so the next record goes into a new one.
    pub(super) sealed: bool,
    /// The offset up to which the segment is durable, as proved by a later record. Data after it
    /// was readable, but may exist only in the page cache.
    pub(super) vouched: u64,
    /// The offset of the next record.
    pub(super) end: u64,
    pub(super) chain: u64,
    /// The file's length.
    pub(super) length: u64,
    /// An incomplete write follows `end`, and must be cleared before writing resumes.
    pub(super) torn: bool,
}

/// Reads and checks all segments, and keeps the entries that `keep` selects in memory. Changes
/// nothing.
///
/// # Errors
/// The same as for [`Wal::open`](super::Wal::open).
pub fn recover(fs: &dyn Fs, options: &Options, keep: Keep) -> Result<Scan, StoreError> {
    let first = first(fs, options)?;
    let (leftovers, sequences): (Vec<u64>, Vec<u64>) =
        sequences(fs)?.into_iter().partition(|s| *s < first);
    check_numbers(first, &leftovers, &sequences)?;
    let log = Replay::new(Position::default(), keep);
    let mut state = LogState { log, ..LogState::default() };
    let mut found = Scan {
        recovered: Recovered::default(),
        tail: None,
        next_sequence: sequences.last().map_or(first, |last| last + 1),
        leftovers: leftovers.into_iter().map(format::path).chain(spares(fs)?).collect(),
        segments: vec![],
        offsets: OffsetIndex::new(options.segment_bytes),
        terms: Terms::default(),
    };
    for (place, sequence) in sequences.iter().enumerate() {
        let last = place + 1 == sequences.len();
        let file = Reader::open(fs, &format::path(*sequence))?;
        let bytes = file.length as u64;
        let path = format::path(*sequence);
        let sequence = *sequence;
        let seed = format::seed(&options.identity, sequence);
        let mut segment = Segment { path, sequence, file, last, seed };
        let Some(header) = segment.header(options)? else {
            if sequence == first && first > 1 {
                return Err(segment.damaged(0, "its header is damaged"));
            }
            // The segment's creation was interrupted, so it is empty and will be created again.
            found.next_sequence = sequence;
            break;
        };
        segment.check_continuity(place == 0, &header, &mut state)?;
        state.cuts_from = None;
        found.tail = Some(segment.read(header.reused, &mut state, &mut found)?);
        let base = header.base;
        let cuts_from = state.cuts_from;
        found.segments.push(Extent { sequence, base, bytes, cuts_from });
    }
    found.recovered.hard_state = state.hard_state;
    let Replayed { terms, base, unloaded, entries, settled } = state.log.finish();
    found.recovered = Recovered { base, unloaded, entries, settled, ..found.recovered };
    found.terms = terms;
    Ok(found)
}

/// The number of the first segment: 1, until the log is trimmed.
fn first(fs: &dyn Fs, options: &Options) -> Result<u64, StoreError> {
    let names = fs.list(format::DIR).map_err(|error| io("list", format::DIR, &error))?;
    if !names.iter().any(|name| format::FIRST.ends_with(&format!("/{name}"))) {
        return Ok(1);
    }
    let mut file = Reader::open(fs, format::FIRST)?;
    let bytes = file.bytes(0, HEADER)?;
    format::decode_first(&options.identity, bytes).ok_or_else(|| StoreError::Damaged {
        path: format::FIRST.to_owned(),
        offset: 0,
        what: "it does not name the first segment".to_owned(),
    })
}

/// Checks that the segment numbers start at `first` and have no gap.
fn check_numbers(first: u64, leftovers: &[u64], sequences: &[u64]) -> Result<(), StoreError> {
    let begins = sequences.first().is_none_or(|found| *found == first);
    // A trimmed log has at least one segment, because the last one is never removed.
    let there = first == 1 || !sequences.is_empty();
    let gap = sequences.windows(2).find(|pair| matches!(pair, [a, b] if a + 1 != *b));
    let after = match (begins && there, gap) {
        (true, None) => return Ok(()),
        (_, Some([_, after])) => *after,
        (_, _) => sequences.first().or(leftovers.last()).copied().unwrap_or(first),
    };
    Err(StoreError::Damaged {
        path: format::path(after),
        offset: 0,
        what: "the segment before it is missing".to_owned(),
    })
}

/// The paths of the trimmed segments that were kept for reuse.
fn spares(fs: &dyn Fs) -> Result<Vec<String>, StoreError> {
    let names = fs.list(format::DIR).map_err(|error| io("list", format::DIR, &error))?;
    let spares = names.iter().filter(|name| format::is_spare(name));
    Ok(spares.map(|name| format!("{}/{name}", format::DIR)).collect())
}

/// The segments' numbers, in order.
fn sequences(fs: &dyn Fs) -> Result<Vec<u64>, StoreError> {
    let names = fs.list(format::DIR).map_err(|error| io("list", format::DIR, &error))?;
    let mut sequences: Vec<u64> =
        names.iter().filter_map(|name| format::sequence_of(name)).collect();
    sequences.sort_unstable();
    Ok(sequences)
}

/// The log's state after the records read so far.
#[derive(Default)]
struct LogState {
    hard_state: HardState,
    log: Replay,
    sealed: bool,
    /// The lowest truncation in the current segment.
    cuts_from: Option<Index>,
}

impl LogState {
    /// Applies a record, or returns what is wrong with it.
    fn take(&mut self, record: &LogRecord) -> Result<(), &'static str> {
        match record.kind {
            Kind::Entry => self
                .log
                .append(decode_entry(&record.payload).ok_or("an entry that cannot be read")?),
            Kind::Truncate => self
                .truncate(decode_index(&record.payload).ok_or("a truncation that cannot be read")?),
            Kind::HardState => {
                let new = decode_hard_state(&record.payload).ok_or("a term that cannot be read")?;
                if new.term < self.hard_state.term {
                    return Err("the term falls");
                }
                self.hard_state = new;
                Ok(())
            }
            Kind::Seal => {
                self.sealed = true;
                Ok(())
            }
            Kind::Mark => Ok(()),
            Kind::Reset => {
                self.reset(decode_position(&record.payload).ok_or("a reset that cannot be read")?);
                Ok(())
            }
        }
    }

    fn truncate(&mut self, from: Index) -> Result<(), &'static str> {
        self.log.truncate_from(from)?;
        self.cuts_from = Some(self.cuts_from.map_or(from, |lowest| lowest.min(from)));
        Ok(())
    }

    fn reset(&mut self, base: Position) {
        self.log.restart_after(base);
    }
}

/// A segment that is being read.
struct Segment {
    path: String,
    sequence: u64,
    file: Reader,
    last: bool,
    seed: u64,
}

impl Segment {
    fn damaged(&self, offset: usize, what: impl Into<String>) -> StoreError {
        StoreError::Damaged { path: self.path.clone(), offset: offset as u64, what: what.into() }
    }

    /// Reads the header. Returns `None` for a last segment whose creation was interrupted.
    fn header(&mut self, options: &Options) -> Result<Option<Header>, StoreError> {
        let header = match Header::decode(self.file.bytes(0, HEADER)?) {
            Ok(header) => header,
            Err(BadHeader::Format(format)) => {
                let what = format!("it has format {format}, which this version does not read");
                return Err(StoreError::Foreign { path: self.path.clone(), what });
            }
            Err(BadHeader::Damaged)
                if self.last && self.file.most_synced(0, self.seed)?.is_none() =>
            {
                return Ok(None);
            }
            Err(BadHeader::Damaged) => return Err(self.damaged(0, "its header is damaged")),
        };
        if header.identity != options.identity {
            let what = options.identity.mismatch(&header.identity);
            return Err(StoreError::Foreign { path: self.path.clone(), what });
        }
        if header.sequence != self.sequence {
            return Err(
                self.damaged(0, format!("its header belongs to segment {}", header.sequence))
            );
        }
        Ok(Some(header))
    }

    /// Checks that this segment continues exactly where the previous one was sealed.
    fn check_continuity(
        &self,
        first: bool,
        header: &Header,
        state: &mut LogState,
    ) -> Result<(), StoreError> {
        if first {
            if (header.base != Position::default()) == (self.sequence == 1) {
                return Err(self.damaged(0, "it is not a valid first segment"));
            }
            state.log.restart_after(header.base);
            state.hard_state = header.hard_state;
            return Ok(());
        }
        if header.base != state.log.last() || header.hard_state != state.hard_state || !state.sealed
        {
            return Err(self.damaged(0, "it does not continue where the segment before it ends"));
        }
        state.sealed = false;
        Ok(())
    }

    /// Applies the segment's records, and returns the position at which writing resumes.
    fn read(
        &mut self,
        reused: bool,
        state: &mut LogState,
        found: &mut Scan,
    ) -> Result<Tail, StoreError> {
        let mut offset = HEADER;
        let mut chain = checksum_of_header(self.file.bytes(0, HEADER)?);
        let mut synced = 0;
        while !state.sealed
            && let Some(record) = self.file.record(offset, self.seed)?
            && record.chain == chain
        {
            state.take(&record).map_err(|what| self.damaged(offset, what))?;
            if let Some(index) = format::entry_index(record.kind, &record.payload) {
                found.offsets.pass(self.sequence, offset as u64, index);
            }
            offset += record.size;
            chain = record.checksum;
            synced = synced.max(record.synced);
        }
        let end = offset as u64;
        let sequence = self.sequence;
        let length = self.file.length as u64;
        if state.sealed {
            return Ok(Tail {
                sequence,
                sealed: true,
                vouched: synced,
                end,
                chain,
                length,
                torn: false,
            });
        }
        if !self.last {
            return Err(self.damaged(offset, "it ends without a seal, and another segment follows"));
        }
        let vouched = self.file.most_synced(offset, self.seed)?;
        if let Some(vouched) = vouched
            && vouched > offset as u64
        {
            return Err(self.damaged(
                offset,
                format!(
                    "a record is unreadable, although everything up to byte {vouched} had been \
                     synced"
                ),
            ));
        }
        // In a reused file, a clean end is followed by just one empty record header.
        let whole = reused && self.file.is_zero(offset, offset + RECORD)? && vouched.is_none();
        let torn = !whole && !self.file.is_zero(offset, self.file.length)?;
        if torn {
            found.recovered.torn =
                Some(TornTail { path: self.path.clone(), offset: offset as u64 });
        }
        Ok(Tail { sequence, sealed: false, vouched: synced, end, chain, length, torn })
    }
}

/// The `chain` of a segment's first record.
pub(super) fn checksum_of_header(file: &[u8]) -> u64 {
    let bytes = file.get(HEADER - 8..HEADER).unwrap_or_default();
    bytes.try_into().map_or(0, u64::from_le_bytes)
}
