//! Collects the entries that can still be read from a damaged log, for `quorate recover`. A node
//! never starts from them.

use std::collections::{BTreeMap, BTreeSet};

use super::Identity;
use super::correction::{self, Effort};
use super::format::{self, HEADER, Header, Kind, LogRecord, RECORD, io};
use super::reader::Reader;
use crate::fs::Fs;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Entry, Index, Position};

/// Entries that may have gaps between them. Add the records in the order in which they were written.
#[derive(Clone, Debug, Default)]
pub struct Salvaged {
    entries: BTreeMap<Index, Entry>,
    /// The entries that directly follow unreadable records, which may have replaced earlier entries.
    after_holes: BTreeSet<Index>,
    is_in_hole: bool,
}

impl Salvaged {
    /// Adds an entry, in place of any from its index on.
    pub fn append(&mut self, entry: Entry) {
        self.truncate_from(entry.index);
        if std::mem::take(&mut self.is_in_hole) {
            self.after_holes.insert(entry.index);
        }
        self.entries.insert(entry.index, entry);
    }

    /// Removes the entry at `from` and all after it.
    pub fn truncate_from(&mut self, from: Index) {
        if from <= self.last().index {
            self.entries.split_off(&from);
            self.is_in_hole |= !self.after_holes.split_off(&from).is_empty();
        }
    }

    /// Notes that some records cannot be read.
    pub fn skip(&mut self) {
        self.is_in_hole = true;
    }

    /// The last entry that was found, or zero.
    #[must_use]
    pub fn last(&self) -> Position {
        self.entries.values().next_back().map(Entry::position).unwrap_or_default()
    }

    /// The entries that continue a state without a gap. There are none if the log conflicts with the
    /// state, because it predates a snapshot.
    pub fn after(&self, state: Position) -> impl Iterator<Item = &Entry> {
        let conflicts = self.entries.get(&state.index).is_some_and(|it| it.term != state.term);
        let mut last = state;
        self.entries.range(state.index.next()..).map(|(_, entry)| entry).take_while(move |entry| {
            let before = std::mem::replace(&mut last, entry.position());
            let follows = entry.index == before.index.next() && entry.term >= before.term;
            // Neighbours of one term come from one leader's log, whatever was lost between them.
            let is_linked = if self.after_holes.contains(&entry.index) {
                entry.term == before.term || before == state
            } else {
                !conflicts || before != state
            };
            follows && is_linked
        })
    }

    fn take(&mut self, record: &LogRecord) {
        let payload = &record.payload;
        let taken = match record.kind {
            Kind::Entry => format::decode_entry(payload).map(|entry| self.append(entry)),
            Kind::Truncate => format::decode_index(payload).map(|from| self.truncate_from(from)),
            Kind::Reset => format::decode_position(payload).map(|_| *self = Self::default()),
            Kind::HardState | Kind::Seal | Kind::Mark => Some(()),
        };
        self.is_in_hole |= taken.is_none();
    }

    fn read_segment(&mut self, mut file: Reader, seed: u64) -> Result<(), StoreError> {
        let mut offset = HEADER;
        let mut end_of_record = HEADER;
        while offset < file.length {
            let record = match file.record(offset, seed)? {
                None if offset == end_of_record => {
                    correction::of_record(&mut file, offset, seed, Effort::Thorough)?
                        .map(|(record, _)| record)
                }
                found => found,
            };
            let Some(record) = record else {
                offset += 8;
                continue;
            };
            // Replacing an entry takes two records.
            self.is_in_hole |= offset - end_of_record > 2 * RECORD;
            if matches!(record.kind, Kind::Seal) {
                return Ok(());
            }
            self.take(&record);
            offset += record.size;
            end_of_record = offset;
        }
        self.skip();
        Ok(())
    }
}

impl FromIterator<Entry> for Salvaged {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        let mut all = Self::default();
        entries.into_iter().for_each(|entry| all.append(entry));
        all
    }
}

/// Reads every record that is intact or has one flipped bit, also in segments that are trimmed but
/// still there.
///
/// # Errors
/// Any I/O error.
pub fn salvage(fs: &dyn Fs, owner: &Identity) -> Result<Salvaged, StoreError> {
    let mut found = Salvaged::default();
    let mut expected = 1;
    for (sequence, path) in segments(fs)? {
        found.is_in_hole |= sequence != expected;
        found.read_segment(Reader::open(fs, &path)?, format::seed(owner, sequence))?;
        expected = sequence.saturating_add(1);
    }
    Ok(found)
}

/// The owner that the newest readable segment names.
#[must_use]
pub fn owner(fs: &dyn Fs) -> Option<Identity> {
    segments(fs).ok()?.values().rev().find_map(|path| {
        let mut file = Reader::open(fs, path).ok()?;
        Some(Header::decode(file.bytes(0, HEADER).ok()?).ok()?.identity)
    })
}

/// The paths of the segments and spares, by number.
fn segments(fs: &dyn Fs) -> Result<BTreeMap<u64, String>, StoreError> {
    let names = fs.list(format::DIR).map_err(|error| io("list", format::DIR, &error))?;
    let numbered = |name: &String| {
        let sequence = format::sequence_of(name).or_else(|| format::spare_sequence_of(name))?;
        Some((sequence, format!("{}/{name}", format::DIR)))
    };
    Ok(names.iter().filter_map(numbered).collect())
}
