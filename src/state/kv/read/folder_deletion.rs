//! Plans the deletion of all keys under some prefixes, as one transaction of any size.
//!
//! A user confirms the keys that were counted at some revision. Keys that were written after that are
//! *spared*: the transaction deletes the ranges between them, and only if those are still unchanged.

use bytes::Bytes;
use quorate_protocol::wire::client::{KeyRange, Relation, Target};

use crate::kv::data::Data;
use crate::kv::history::History;
use crate::kv::item::Item;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::{NoUndo, RangeCompare, Step, Transaction, WriteOp};

/// The size of a range's condition, delete and result, apart from its keys.
const RANGE_BYTES: u64 = 256;

/// The keys under some prefixes that a deletion would remove.
pub struct FolderDeletion<'a> {
    data: &'a Data,
    history: &'a History,
    size: u64,
    prefixes: &'a [Bytes],
    counted_at: Option<u64>,
}

impl<'a> FolderDeletion<'a> {
    /// The state has `size` bytes.
    pub(in crate::kv) fn new(
        data: &'a Data,
        history: &'a History,
        size: u64,
        prefixes: &'a [Bytes],
        counted_at: Option<u64>,
    ) -> Self {
        Self { data, history, size, prefixes, counted_at }
    }

    /// The keys to delete, in order.
    pub fn keys(&self) -> impl Iterator<Item = &'a [u8]> {
        self.doomed().map(|(key, _)| &key[..])
    }

    /// How many keys stay, because they were written after the count.
    #[must_use]
    pub fn spared(&self) -> usize {
        self.all().filter(|(_, item)| self.spares(item)).count()
    }

    /// Why a rollback could not bring the keys back.
    #[must_use]
    pub fn no_undo(&self) -> Option<NoUndo> {
        self.doomed().next()?;
        self.history.no_undo(self.doomed(), self.data.revision(), self.size)
    }

    /// The transaction. It is `None` if so many keys are spared that it would exceed `most_bytes`.
    #[must_use]
    pub fn write(&self, most_bytes: u64) -> Option<WriteOp> {
        // Whole prefixes make the same request on each attempt, so a session recognizes a retry.
        let ranges = match self.counted_at {
            Some(_) if self.spared() > 0 => self.unchanged_ranges(most_bytes)?,
            _ => self.prefixes.iter().cloned().map(KeyRange::Prefix).collect(),
        };
        let upfront = self.counted_at.map(|revision| {
            let is_unchanged = |keys| RangeCompare {
                keys,
                relation: Relation::Less,
                target: Target::ModRevision(revision.saturating_add(1)),
            };
            ranges.iter().cloned().map(is_unchanged).collect()
        });
        let delete = |keys| Step::Write(WriteOp::DeleteRange { keys, return_previous: false });
        let success =
            [Step::LiftLimits].into_iter().chain(ranges.into_iter().map(delete)).collect();
        Some(WriteOp::Transaction(Box::new(Transaction {
            success,
            upfront,
            ..Transaction::default()
        })))
    }

    /// The narrowest ranges that hold the keys to delete and no others. Keys that a program goes on
    /// appending to the folder then fail no condition.
    fn unchanged_ranges(&self, mut room: u64) -> Option<Vec<KeyRange>> {
        let mut ranges = Vec::new();
        for prefix in self.prefixes {
            let mut keys = self.under(prefix);
            while let Some((first, _)) = keys.find(|(_, item)| !self.spares(item)) {
                let further = keys.by_ref().take_while(|(_, item)| !self.spares(item));
                let last = further.last().map_or(first, |(key, _)| key);
                room = room.checked_sub(RANGE_BYTES + 2 * (first.len() + last.len()) as u64)?;
                let end = [&last[..], &[0]].concat().into();
                ranges.push(KeyRange::Between { start: first.bytes(), end });
            }
        }
        Some(ranges)
    }

    fn spares(&self, item: &Item) -> bool {
        self.counted_at.is_some_and(|revision| item.mod_revision > revision)
    }

    fn doomed(&self) -> impl Iterator<Item = (&'a SmallBytes, &'a Item)> {
        self.all().filter(|(_, item)| !self.spares(item))
    }

    fn all(&self) -> impl Iterator<Item = (&'a SmallBytes, &'a Item)> {
        self.prefixes.iter().flat_map(|prefix| self.under(prefix))
    }

    fn under(
        &self,
        prefix: &'a [u8],
    ) -> impl Iterator<Item = (&'a SmallBytes, &'a Item)> + use<'a> {
        let from = self.data.ranges().between(prefix, None, false);
        from.take_while(move |(key, _)| key.starts_with(prefix))
    }
}
