//! Reading entries back while the log is in use: for a follower that lacks what the leader's
//! memory does not hold any more.
//!
//! The segments may hold an index more than once, where a tail was replaced. What counts is the
//! one whose term the log has there now. It is in the last segment that holds an entry of that index
//! or a lower one, and lies behind every place at which the log was shorter than that: so the newest
//! such place is where reading begins.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::format::{self, HEADER, Kind, RECORD, decode_entry, decode_record, io};
use super::write::Wal;
use crate::store::{Fetched, StoreError};
use crate::types::{Entry, Index};

/// A segment has about so many places where reading may begin.
const PLACES: u64 = 256;

/// Where entries are in the segments, one of some.
#[derive(Debug)]
pub(super) struct Places {
    /// The bytes between two of a segment, at least.
    step: u64,
    segments: BTreeMap<u64, Inside>,
}

/// Where entries are in a segment.
#[derive(Debug)]
struct Inside {
    /// The lowest index in it.
    lowest: Index,
    /// The log's last index before a record, and the record's offset.
    places: Vec<(Index, u64)>,
}

impl Places {
    pub(super) fn new(segment_bytes: u64) -> Self {
        Self { step: segment_bytes / PLACES, segments: BTreeMap::new() }
    }

    /// The record at that offset bears that entry.
    pub(super) fn pass(&mut self, sequence: u64, offset: u64, index: Index) {
        let new = || Inside { lowest: index, places: Vec::new() };
        let inside = self.segments.entry(sequence).or_insert_with(new);
        inside.lowest = inside.lowest.min(index);
        let last = inside.places.last().map_or(HEADER as u64, |(_, offset)| *offset);
        if offset >= last + self.step {
            inside.places.push((index.previous(), offset));
        }
    }

    /// The segment that holds an entry, where to begin in it, and about where to end for all up to
    /// `until`, if that is known.
    fn around(&self, wanted: Index, until: Index) -> Option<(u64, u64, Option<u64>)> {
        let mut segments = self.segments.iter().rev();
        let (sequence, Inside { places, .. }) =
            segments.find(|(_, inside)| inside.lowest <= wanted)?;
        let (before, behind) = places.split_at(
            places.iter().rposition(|(last, _)| *last < wanted).map_or(0, |place| place + 1),
        );
        let from = before.last().map_or(HEADER as u64, |(_, offset)| *offset);
        let end = behind.iter().find(|(last, _)| *last >= until).map(|(_, offset)| *offset);
        Some((*sequence, from, end))
    }

    /// The segments before that one are gone.
    pub(super) fn let_go_before(&mut self, sequence: u64) {
        self.segments = self.segments.split_off(&sequence);
    }
}

impl Wal {
    /// The entries in `(after, to]` that are in one segment, as many as fit, at least one.
    pub(super) fn read_back(
        &self,
        after: Index,
        to: Index,
        entries: usize,
        bytes: usize,
    ) -> Result<Option<Fetched>, StoreError> {
        if after < self.terms.begin().index || after >= to.min(self.terms.last().index) {
            return Ok(None);
        }
        let until = to.min(Index(after.0.saturating_add(entries as u64)));
        let Some((sequence, from, end)) = self.places.around(after.next(), until) else {
            return Ok(None);
        };
        let path = format::path(sequence);
        let file = self.fs.open(&path, false).map_err(|error| io("open", &path, &error))?;
        let length = file.len().map_err(|error| io("read", &path, &error))?;
        // Most often enough for all that is wanted, and what lies before it.
        let most = bytes as u64 + 2 * self.places.step + 2 * RECORD as u64;
        let mut window = end.map_or(most, |end| most.min(end - from));
        loop {
            let whole = from + window >= length;
            let size = usize::try_from(window.min(length - from)).unwrap_or(usize::MAX);
            let mut buffer = vec![0; size];
            let read = file.read_at(from, &mut buffer).map_err(|e| io("read", &path, &e))?;
            buffer.truncate(read);
            let found = self.entries_in(&buffer.into(), sequence, (after, to), entries, bytes);
            if !found.is_empty() {
                let prev = self.terms.at(after);
                return Ok(Some(Fetched { prev, entries: found }));
            }
            if whole {
                let what = format!("entry {} is not there any more", after.next());
                return Err(StoreError::Damaged { path, offset: from, what });
            }
            window *= 4;
        }
    }

    /// The wanted entries among the whole records of a part of a segment.
    fn entries_in(
        &self,
        part: &Bytes,
        sequence: u64,
        (after, to): (Index, Index),
        most: usize,
        most_bytes: usize,
    ) -> Vec<Entry> {
        let seed = format::seed(&self.options.identity, sequence);
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut offset = 0;
        let mut wanted = after.next();
        while wanted <= to
            && found.len() < most.max(1)
            && let Some(record) = decode_record(part, offset, seed)
        {
            offset += record.size;
            let entry = (record.kind == Kind::Entry).then(|| decode_entry(&record.payload));
            let Some(entry) = entry.flatten().filter(|entry| entry.index == wanted) else {
                continue;
            };
            let replaced = entry.term != self.terms.at(wanted).term;
            if replaced {
                continue;
            }
            bytes += entry.weight();
            if bytes > most_bytes && !found.is_empty() {
                break;
            }
            found.push(entry);
            wanted = wanted.next();
        }
        found
    }
}
