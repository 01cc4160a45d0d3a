//! Recovers the log at startup. The result depends only on the disk's contents, and on how far the
//! checkpoint reaches. Every record is checked, and synced data is never dropped silently.

use std::collections::BTreeSet;

use super::correction::{self, Correction, Effort};
use super::format::{self, BadHeader, HEADER, Header, LogRecord, RECORD, Summary, io};
use super::log_state::LogState;
use super::offset_index::OffsetIndex;
use super::reader::Reader;
use super::{Flaw, Identity, Keep, Options, Recovered, Replayed, Terms, TornTail};
use crate::fs::Fs;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Index, Position};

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
    /// The flipped bits, each with its file.
    pub(super) corrections: Vec<(String, Correction)>,
    /// The segments that have a hole, or are followed by one.
    pub(super) damaged: BTreeSet<u64>,
    /// Whether the file `first` does not name the first segment that exists.
    pub(super) is_first_wrong: bool,
}

impl Scan {
    fn correct(&mut self, path: &str, correction: Correction) {
        let offset = correction.offset as u64;
        self.recovered.flaws.push(Flaw::Corrected { path: path.to_owned(), offset });
        self.corrections.push((path.to_owned(), correction));
    }

    /// Notes a hole in or after a segment, or else before the first one.
    fn lose(&mut self, segment: Option<u64>, damage: StoreError, state: &mut LogState) {
        state.lose(&damage);
        self.recovered.flaws.push(Flaw::PassedOver(damage));
        match segment {
            Some(sequence) => _ = self.damaged.insert(sequence),
            None => self.is_first_wrong = true,
        }
    }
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
    pub(super) known_durable: u64,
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
    let mut state = LogState::new(keep);
    let mut found = Scan {
        recovered: Recovered::default(),
        tail: None,
        next_sequence: 1,
        leftovers: vec![],
        segments: vec![],
        offsets: OffsetIndex::new(options.segment_bytes),
        terms: Terms::default(),
        corrections: vec![],
        damaged: BTreeSet::new(),
        is_first_wrong: false,
    };
    let first = first(fs, &options.identity, &mut state, &mut found)?;
    let (leftovers, sequences): (Vec<u64>, Vec<u64>) =
        sequences(fs)?.into_iter().partition(|s| *s < first);
    // A trimmed log has at least one segment, because the last one is never removed.
    if first > 1 && sequences.is_empty() {
        return Err(missing_before(leftovers.last().copied().unwrap_or(first)));
    }
    found.leftovers = leftovers.into_iter().map(format::path).chain(spares(fs)?).collect();
    found.next_sequence = first;
    for sequence in sequences.iter().copied() {
        let path = format::path(sequence);
        let file = Reader::open(fs, &path)?;
        let last = sequences.last() == Some(&sequence);
        let seed = format::seed(&options.identity, sequence);
        Segment { path, sequence, file, last, seed }.recover(options, &mut state, &mut found)?;
    }
    if let Some(damage) = state.obstacle() {
        return Err(damage.clone());
    }
    found.recovered.hard_state = state.hard_state;
    let Replayed { terms, base, unloaded, entries, settled } = state.log.finish();
    found.recovered = Recovered { base, unloaded, entries, settled, ..found.recovered };
    found.terms = terms;
    Ok(found)
}

/// The number of the first segment: 1, until the log is trimmed.
fn first(
    fs: &dyn Fs,
    identity: &Identity,
    state: &mut LogState,
    found: &mut Scan,
) -> Result<u64, StoreError> {
    let names = fs.list(format::DIR).map_err(|error| io("list", format::DIR, &error))?;
    if !names.iter().any(|name| format::FIRST.ends_with(&format!("/{name}"))) {
        return Ok(1);
    }
    let mut bytes = Reader::open(fs, format::FIRST)?.bytes(0, HEADER)?.to_vec();
    if format::decode_first(identity, &bytes).is_none()
        && let Some(correction) = correction::of_first(&mut bytes, identity)
    {
        found.correct(format::FIRST, correction);
    }
    let named = format::decode_first(identity, &bytes);
    if named.is_none() {
        let what = "it does not name the first segment".to_owned();
        let damage = StoreError::Damaged { path: format::FIRST.to_owned(), offset: 0, what };
        found.lose(None, damage, state);
    }
    Ok(named.unwrap_or(1))
}

fn missing_before(sequence: u64) -> StoreError {
    StoreError::Damaged {
        path: format::path(sequence),
        offset: 0,
        what: "the segment before it is missing".to_owned(),
    }
}

/// The paths of the trimmed segments that were kept for reuse.
fn spares(fs: &dyn Fs) -> Result<Vec<String>, StoreError> {
    let names = fs.list(format::DIR).map_err(|error| io("list", format::DIR, &error))?;
    let spares = names.iter().filter(|name| format::is_spare(name));
    Ok(spares.map(|name| format!("{}/{name}", format::DIR)).collect())
}

/// The segments' numbers, in order.
pub(super) fn sequences(fs: &dyn Fs) -> Result<Vec<u64>, StoreError> {
    let names = fs.list(format::DIR).map_err(|error| io("list", format::DIR, &error))?;
    let mut sequences: Vec<u64> =
        names.iter().filter_map(|name| format::sequence_of(name)).collect();
    sequences.sort_unstable();
    Ok(sequences)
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

    /// Applies the header and the records, and adds the segment to `found`.
    fn recover(
        mut self,
        options: &Options,
        state: &mut LogState,
        found: &mut Scan,
    ) -> Result<(), StoreError> {
        let sequence = self.sequence;
        let previous = found.segments.last().map(|extent| extent.sequence);
        if sequence != found.next_sequence {
            found.lose(previous, missing_before(sequence), state);
        }
        let header = self.header(options, found)?;
        match &header {
            Some(header) => self.check_continuity(previous.is_none(), header, state)?,
            // The segment's creation was interrupted, so it is empty and will be created again.
            None if self.last
                && (previous.is_some() || sequence == 1)
                && self.file.most_synced(0, self.seed)?.is_none() =>
            {
                return Ok(());
            }
            None => found.lose(Some(sequence), self.damaged(0, "its header is damaged"), state),
        }
        state.sealed = false;
        state.cuts_from = None;
        found.tail = Some(self.read(header.as_ref(), state, found)?);
        // A segment without a header is never kept as the first one, since its base is 0.
        let base = header.map(|header| header.base).unwrap_or_default();
        let bytes = self.file.length as u64;
        found.segments.push(Extent { sequence, base, bytes, cuts_from: state.cuts_from });
        found.next_sequence = sequence + 1;
        Ok(())
    }

    /// Reads the header. Returns `None` if it is damaged beyond correction, or was never written.
    fn header(
        &mut self,
        options: &Options,
        found: &mut Scan,
    ) -> Result<Option<Header>, StoreError> {
        let mut bytes = self.file.bytes(0, HEADER)?.to_vec();
        if Header::decode(&bytes) == Err(BadHeader::Damaged)
            && let Some(correction) = correction::of_header(&mut bytes)
        {
            found.correct(&self.path, correction);
        }
        let header = match Header::decode(&bytes) {
            Ok(header) => header,
            Err(BadHeader::Format(format)) => {
                let what = format!("it has format {format}, which this version does not read");
                return Err(StoreError::Foreign { path: self.path.clone(), what });
            }
            Err(BadHeader::Damaged) => return Ok(None),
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
        if state.obstacle().is_some() {
            state.resume(Summary { last: header.base, hard_state: header.hard_state });
            return Ok(());
        }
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
        Ok(())
    }

    /// Applies the segment's records, and returns the position at which writing resumes.
    fn read(
        &mut self,
        header: Option<&Header>,
        state: &mut LogState,
        found: &mut Scan,
    ) -> Result<Tail, StoreError> {
        let mut offset = HEADER;
        let mut chain = header.map_or(0, |header| checksum_of_header(&header.encode()));
        let mut synced = 0;
        let mut torn = false;
        while !state.sealed {
            if let Some(record) = self.chained_record(offset, chain, found)? {
                state.take(&record).map_err(|what| self.damaged(offset, what))?;
                if let Some(index) = format::entry_index(record.kind, &record.payload) {
                    found.offsets.pass(self.sequence, offset as u64, index);
                }
                offset += record.size;
                chain = record.checksum;
                synced = synced.max(record.synced);
                continue;
            }
            match self.judge_end(offset, header)? {
                End::Clean => break,
                End::Torn => {
                    torn = true;
                    break;
                }
                End::Hole(damage) => found.lose(Some(self.sequence), damage, state),
            }
            let Some((next, record)) = self.file.next_record(offset, self.seed)? else { break };
            offset = next;
            chain = record.chain;
        }
        let end = offset as u64;
        if torn {
            found.recovered.torn = Some(TornTail { path: self.path.clone(), offset: end });
        }
        let sequence = self.sequence;
        let length = self.file.length as u64;
        // Only a seal lets the next segment be created, even if damage hides it.
        let sealed = state.sealed || !self.last;
        Ok(Tail {
            sequence,
            sealed,
            known_durable: synced,
            end: end.min(length),
            chain,
            length,
            torn,
        })
    }

    /// The record at an offset, if it follows the one with the checksum `chain`.
    fn chained_record(
        &mut self,
        offset: usize,
        chain: u64,
        found: &mut Scan,
    ) -> Result<Option<LogRecord>, StoreError> {
        let follows = |record: &LogRecord| record.chain == chain;
        if let Some(record) = self.file.record(offset, self.seed)? {
            return Ok(Some(record).filter(follows));
        }
        let corrected = correction::of_record(&mut self.file, offset, self.seed, Effort::Thorough)?;
        let Some((record, correction)) = corrected.filter(|(record, _)| follows(record)) else {
            return Ok(None);
        };
        found.correct(&self.path, correction);
        Ok(Some(record))
    }

    /// Decides why the chain of records ends at an offset without a seal.
    fn judge_end(&mut self, offset: usize, header: Option<&Header>) -> Result<End, StoreError> {
        if !self.last {
            let what = "it ends without a seal, and another segment follows";
            return Ok(End::Hole(self.damaged(offset, what)));
        }
        let known_durable = self.file.most_synced(offset, self.seed)?;
        if let Some(known_durable) = known_durable
            && known_durable > offset as u64
        {
            let what = format!(
                "a record is unreadable, although everything up to byte {known_durable} had been synced"
            );
            return Ok(End::Hole(self.damaged(offset, what)));
        }
        // In a reused file, a clean end is followed by just one empty record header.
        let reused = header.is_some_and(|header| header.reused);
        let whole =
            reused && self.file.is_zero(offset, offset + RECORD)? && known_durable.is_none();
        let is_clean = whole || self.file.is_zero(offset, self.file.length)?;
        Ok(if is_clean { End::Clean } else { End::Torn })
    }
}

/// Why a chain of records ends.
enum End {
    /// Nothing more was written.
    Clean,
    /// A write was interrupted.
    Torn,
    /// Synced records cannot be read.
    Hole(StoreError),
}

/// The `chain` of a segment's first record.
pub(super) fn checksum_of_header(file: &[u8]) -> u64 {
    let bytes = file.get(HEADER - 8..HEADER).unwrap_or_default();
    bytes.try_into().map_or(0, u64::from_le_bytes)
}
