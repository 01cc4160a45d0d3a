//! Reads entries from sled while the log is in use, for a follower that lacks entries that are no
//! longer in the leader's memory.

use bytes::Bytes;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Entry, Index};
use quorate_raft::Fetched;

use super::SledLog;
use super::format::{Extent, Item, next_item, parse_record};
use super::scan::damaged;
use crate::sled_db::Db;

impl SledLog {
    /// Reads entries in `(after, to]`: as many as fit the limits, but at least one.
    pub(super) fn read_back(
        &self,
        after: Index,
        to: Index,
        most: usize,
        most_bytes: usize,
    ) -> Result<Option<Fetched>, StoreError> {
        if after < self.terms.begin().index || after >= to.min(self.terms.last().index) {
            return Ok(None);
        }
        // Any copy of the next entry in an earlier record has since been truncated.
        let first = self.extents.iter().rposition(|extent| extent.base.index <= after);
        let Some(first) = first else { return Ok(None) };
        let prev = self.terms.at(after);
        let mut found = Vec::<Entry>::new();
        let mut wanted = after.next();
        let mut bytes = 0;
        for extent in self.extents.range(first..) {
            let mut payload = payload(&self.db, *extent)?;
            while let Some(item) = next_item(&mut payload) {
                let Item::Entry(entry) = item else { continue };
                // Skip replaced entries, which have a different term.
                if entry.index != wanted || entry.term != self.terms.at(wanted).term {
                    continue;
                }
                bytes += entry.weight();
                let full = found.len() >= most || bytes > most_bytes;
                if wanted > to || full && !found.is_empty() {
                    return Ok(Some(Fetched { prev, entries: found }));
                }
                found.push(entry);
                wanted = wanted.next();
            }
        }
        Ok((!found.is_empty()).then_some(Fetched { prev, entries: found }))
    }
}

/// Reads and verifies a record's payload.
fn payload(db: &Db, extent: Extent) -> Result<Bytes, StoreError> {
    let mut whole = Vec::new();
    for key in extent.keys() {
        let piece = db.db.get(key).map_err(|error| db.failed("read", error))?;
        whole.extend_from_slice(&piece.unwrap_or_default());
    }
    let parsed = parse_record(extent.number, &whole.into());
    let payload = parsed.map(|(_, _, payload)| payload);
    payload.ok_or_else(|| damaged(&db.path, format!("record {} is unreadable", extent.number)))
}
