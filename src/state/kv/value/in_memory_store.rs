//! A [`ValueStore`] in memory, for the simulator and for tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_sync::{Mutex, MutexGuard};

use quorate_protocol::store::StoreError;

use super::files::{Usage, ValueFile, ValueLocation, ValueStore, Writer};

/// Keeps each batch as one file, and never removes any.
#[derive(Debug, Default)]
pub struct MemoryFiles(Mutex<Vec<Arc<MemoryFile>>>);

#[derive(Debug)]
struct MemoryFile {
    number: u64,
    bytes: Vec<u8>,
    is_damaged: AtomicBool,
    usage: Usage,
}

impl MemoryFiles {
    /// How many bytes were written, and how many of them are in use.
    #[must_use]
    pub fn bytes(&self) -> (u64, u64) {
        let files = self.files();
        let written = files.iter().map(|file| file.bytes.len() as u64).sum();
        (written, files.iter().map(|file| file.usage.bytes()).sum())
    }

    /// Retires all files; see [`Usage::retire`].
    pub fn retire(&self) {
        self.files().iter().for_each(|file| file.usage.retire());
    }

    /// Corrupts each value in the files that were written so far.
    pub fn spoil(&self) {
        self.files().iter().for_each(|file| file.is_damaged.store(true, Ordering::Relaxed));
    }

    fn files(&self) -> MutexGuard<'_, Vec<Arc<MemoryFile>>> {
        self.0.lock()
    }
}

impl ValueStore for MemoryFiles {
    fn append(&self, _: Writer, values: &[&[u8]]) -> Result<Vec<ValueLocation>, StoreError> {
        let mut files = self.files();
        let number = files.len() as u64;
        files.push(Arc::new(MemoryFile {
            number,
            bytes: values.concat(),
            is_damaged: AtomicBool::new(false),
            usage: Usage::default(),
        }));
        drop(files);
        let mut end = 0;
        let places = values.iter().map(|value| value.len() as u64).filter_map(|length| {
            end += length;
            self.find(number, end - length, length)
        });
        Ok(places.collect())
    }

    fn find(&self, file: u64, offset: u64, length: u64) -> Option<ValueLocation> {
        let file = Arc::clone(self.files().get(usize::try_from(file).ok()?)?);
        let is_within = offset.checked_add(length)? <= file.bytes.len() as u64;
        ValueLocation::new(file, offset, length).filter(|_| is_within)
    }
}

impl ValueFile for MemoryFile {
    fn number(&self) -> u64 {
        self.number
    }

    fn usage(&self) -> &Usage {
        &self.usage
    }

    fn read(&self, offset: u64, bytes: &mut [u8]) -> Result<(), StoreError> {
        let rest = usize::try_from(offset).ok().and_then(|offset| self.bytes.get(offset..));
        let found = rest.and_then(|rest| rest.get(..bytes.len()));
        bytes.copy_from_slice(found.expect("a place is within its file"));
        if let Some(first) = bytes.first_mut() {
            *first ^= u8::from(self.is_damaged.load(Ordering::Relaxed));
        }
        Ok(())
    }

    fn path(&self) -> String {
        format!("file {}", self.number)
    }

    fn note_damage(&self, _: &StoreError) {
        self.usage.retire();
    }

    fn fail(&self, error: &StoreError) -> ! {
        panic!("{error}")
    }
}
