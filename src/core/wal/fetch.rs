//! Reads entries from the log while it is in use, for a follower that lacks entries that are no
//! longer in the leader's memory.
//!
//! After a truncation the segments may contain an index more than once. The valid copy is the one
//! with the term that the log now has at that index. That copy is in the last segment that contains
//! this index or a lower one. It comes after every point at which the log was too short to include
//! the index, so reading starts at the latest such point.
//!
//! An entry's index and term identify it, so damaged records before it can be skipped.

use bytes::Bytes;

use super::assert_contiguous;
use super::format::{self, Kind, RECORD, decode_entry, decode_record, io};
use super::write::Wal;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Entry, Index};
use quorate_raft::Fetched;

impl Wal {
    /// Reads entries in `(after, to]` from one segment: as many as fit the limits, but at least
    /// one. Corrects a flipped bit that is in the way.
    pub(super) fn read_back(
        &mut self,
        after: Index,
        to: Index,
        entries: usize,
        bytes: usize,
    ) -> Result<Option<Fetched>, StoreError> {
        if after < self.terms.begin().index || after >= to.min(self.terms.last().index) {
            return Ok(None);
        }
        let until = to.min(Index(after.0.saturating_add(entries as u64)));
        let Some((sequence, from, end)) = self.offsets.around(after.next(), until) else {
            return Ok(None);
        };
        let path = format::path(sequence);
        let file = self.fs.open(&path, false).map_err(|error| io("open", &path, &error))?;
        let length = file.len().map_err(|error| io("read", &path, &error))?;
        // Usually enough for the wanted entries and the records before them.
        let most = bytes as u64 + 2 * self.offsets.step + 2 * RECORD as u64;
        let mut window = end.map_or(most, |end| most.min(end - from));
        loop {
            let whole = from + window >= length;
            let size =
                usize::try_from(window.min(length.saturating_sub(from))).unwrap_or(usize::MAX);
            let mut buffer = vec![0; size];
            let read = file.read_at(from, &mut buffer).map_err(|e| io("read", &path, &e))?;
            buffer.truncate(read);
            let part = Bytes::from(buffer);
            let found = self.entries_in(&part, sequence, (after, to), entries, bytes);
            if !found.is_empty() {
                let prev = self.terms.at(after);
                assert_contiguous(prev, &found);
                return Ok(Some(Fetched { prev, entries: found }));
            }
            let unreadable = self.end_of_records(&part, sequence);
            if self.repair_segment(sequence, from + unreadable as u64)? {
                continue;
            }
            if whole {
                self.note_damage(sequence);
                let what = format!("entry {} is not there any more", after.next());
                return Err(StoreError::Damaged { path, offset: from, what });
            }
            window *= 4;
        }
    }

    /// The offset of the first record in a part of a segment that is damaged or incomplete, or else
    /// of the seal, after which there is none.
    fn end_of_records(&self, part: &Bytes, sequence: u64) -> usize {
        let seed = format::seed(&self.options.identity, sequence);
        let mut offset = 0;
        while let Some(record) = decode_record(part, offset, seed)
            && record.kind != Kind::Seal
        {
            offset += record.size;
        }
        offset
    }

    /// Extracts the wanted entries from the complete records in a part of a segment.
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
        while wanted <= to && found.len() < most.max(1) && offset < part.len() {
            let record = match decode_record(part, offset, seed) {
                Some(record) => record,
                None if found.is_empty() => {
                    offset += 8;
                    continue;
                }
                None => break,
            };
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
