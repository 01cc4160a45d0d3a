//! Reads the database of a running etcd as it was at one transaction, without a lock.
//!
//! bbolt never changes a page that the newest transaction uses, but it reuses the pages of older
//! ones (`bbolt:internal/freelist/shared.go`). etcd commits ten times a second, which is too often
//! to read a large file in between. But most of the file is the leaves of the bucket `key`. etcd
//! only appends to that bucket, so all leaves but the last stay where they are until a compaction.
//! Only the other pages must be copied between two commits.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;

use super::ReadAt;
use super::read::{Bolt, transactions};
use crate::file::schema::COMPACTIONS;

/// How often to look for a pause between two commits.
const ATTEMPTS: usize = 20;

/// A file that etcd may change, with copies of the pages that any write replaces.
#[derive(Debug)]
pub struct Frozen<R> {
    file: R,
    copies: Copies,
    moment: Moment,
}

/// Parts of a file, by their offsets.
#[derive(Debug, Default)]
struct Copies(BTreeMap<u64, Bytes>);

/// Copies all that is read through it.
struct Copying<'a, R> {
    file: &'a R,
    copies: &'a RefCell<Copies>,
}

#[derive(Debug)]
struct Moment {
    transaction: u64,
    /// The last compaction that has finished, and the last that was scheduled.
    compactions: [Option<Bytes>; 2],
}

impl<R: ReadAt> Frozen<R> {
    /// Returns `None` if etcd commits too often. The size of `file` must follow its growth.
    ///
    /// # Errors
    /// If the file is damaged or cannot be read.
    pub fn of(file: R) -> Result<Option<Self>, String> {
        let copied = between_commits(&file, |bolt| {
            bolt.read_all_but_early_leaves_of("key")?;
            Moment::of(bolt)
        });
        Ok(copied.transpose()?.map(|(moment, copies)| Self { file, copies, moment }))
    }

    /// Whether all reads so far have seen the same transaction. If not, their results mean nothing,
    /// be they errors or data.
    pub fn is_whole(&self) -> bool {
        #[expect(clippy::redundant_closure, reason = "the function must suit every lifetime")]
        let Some(Ok((now, _))) = between_commits(&self.file, |bolt| Moment::of(bolt)) else {
            return false;
        };
        let [finished, scheduled] = &now.compactions;
        now.transaction == self.moment.transaction
            || scheduled == finished && now.compactions == self.moment.compactions
    }
}

impl<R: ReadAt> ReadAt for Frozen<R> {
    fn size(&self) -> u64 {
        self.file.size()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), String> {
        if self.copies.fill(buffer, offset) { Ok(()) } else { self.file.read_at(buffer, offset) }
    }
}

impl<R: ReadAt> ReadAt for Copying<'_, R> {
    fn size(&self) -> u64 {
        self.file.size()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), String> {
        let mut copies = self.copies.borrow_mut();
        if !copies.fill(buffer, offset) {
            self.file.read_at(buffer, offset)?;
            copies.0.insert(offset, Bytes::copy_from_slice(buffer));
        }
        Ok(())
    }
}

impl Copies {
    /// Returns whether one copy has all those bytes.
    fn fill(&self, buffer: &mut [u8], offset: u64) -> bool {
        let nearest = self.0.range(..=offset).next_back();
        nearest.is_some_and(|(start, copy)| copy.read_at(buffer, offset - start).is_ok())
    }
}

impl Moment {
    fn of(bolt: &Bolt<impl ReadAt>) -> Result<Self, String> {
        let [finished, scheduled] = COMPACTIONS.map(|name| bolt.get("meta", name));
        Ok(Self { transaction: bolt.transaction(), compactions: [finished?, scheduled?] })
    }
}

/// Repeats `read` until etcd has committed nothing meanwhile. Also returns the bytes that it read.
fn between_commits<R: ReadAt>(
    file: &R,
    read: impl Fn(&Bolt<Copying<'_, R>>) -> Result<Moment, String>,
) -> Option<Result<(Moment, Copies), String>> {
    (0..ATTEMPTS).find_map(|_| {
        let before = transactions(file);
        let copies = RefCell::default();
        let moment = Bolt::open(Copying { file, copies: &copies }).and_then(|bolt| read(&bolt));
        (transactions(file) == before).then(|| moment.map(|moment| (moment, copies.take())))
    })
}
