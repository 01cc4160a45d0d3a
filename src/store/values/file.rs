//! Reads one file of values. There may be thousands of files, so only the latest few stay open.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use quorate_core::locator;
use quorate_protocol::store::StoreError;
use quorate_state::kv::{Damage, Usage, ValueFile};
use quorate_sync::Published;

use crate::open_file_check::{Inode, inode};
use crate::sled_db::io_error;

/// The most files that stay open for reading.
pub(super) const MOST_OPEN: usize = 8;

/// Ends a node because of a disk error.
pub type Halt = fn(&StoreError) -> !;

/// What the files share.
#[derive(Debug)]
pub(super) struct Folder {
    pub(super) path: PathBuf,
    pub(super) halt: OnceLock<Halt>,
    pub(super) damage: Published<Damage>,
    open: Published<VecDeque<(u64, Arc<File>)>>,
}

impl Folder {
    pub(super) fn new(path: PathBuf) -> Self {
        Self {
            path,
            halt: OnceLock::new(),
            damage: Published::default(),
            open: Published::default(),
        }
    }

    pub(super) fn file(&self, number: u64) -> PathBuf {
        self.path.join(format!("{number:010}"))
    }

    fn open(&self, number: u64) -> io::Result<Arc<File>> {
        if let Some((_, file)) = self.open.get().iter().find(|(open, _)| *open == number) {
            return Ok(Arc::clone(file));
        }
        let file = Arc::new(File::open(self.file(number))?);
        self.open.update(|open| {
            open.push_front((number, Arc::clone(&file)));
            open.truncate(MOST_OPEN);
        });
        Ok(file)
    }

    pub(super) fn remove(&self, number: u64) -> Result<(), StoreError> {
        self.open.update(|files| files.retain(|(open, _)| *open != number));
        let path = self.file(number);
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(|error| io_error("remove", &path, &error)),
        }
    }
}

/// One file, and what is known about it.
#[derive(Debug)]
pub(super) struct StoredFile {
    folder: Arc<Folder>,
    number: u64,
    /// The file's inode when it was created or found.
    inode: Option<Inode>,
    usage: Usage,
    pub(super) length: AtomicU64,
    /// Whether values are still appended to it.
    pub(super) is_head: AtomicBool,
    /// Whether the durable checkpoint may refer to this file.
    pub(super) is_named: AtomicBool,
    pub(super) is_damaged: AtomicBool,
}

impl StoredFile {
    pub(super) fn new(folder: &Arc<Folder>, number: u64, length: u64) -> Self {
        Self {
            folder: Arc::clone(folder),
            number,
            inode: inode(&folder.file(number)).ok(),
            usage: Usage::default(),
            length: AtomicU64::new(length),
            is_head: AtomicBool::new(false),
            is_named: AtomicBool::new(false),
            is_damaged: AtomicBool::new(false),
        }
    }

    pub(super) fn length(&self) -> u64 {
        self.length.load(Ordering::Acquire)
    }

    /// Describes how another program has removed, replaced or truncated the file, if that happened.
    pub(super) fn fault(&self) -> Option<String> {
        let length = self.length();
        let path = self.folder.file(self.number);
        let what = match path.metadata() {
            Ok(found) if Some([found.dev(), found.ino()]) == self.inode => {
                (found.len() < length).then_some("was cut short")?
            }
            Ok(_) | Err(_) => "was removed or replaced",
        };
        Some(format!("{} {what}", path.display()))
    }

    /// Counts one case of damage, and makes the next checkpoint save what is left of the file.
    pub(super) fn give_up(&self, cause: &str) {
        let is_first = !self.is_damaged.swap(true, Ordering::AcqRel);
        if is_first {
            self.is_named.store(true, Ordering::Relaxed);
            self.usage.retire();
            log::warn!("values: {cause}");
        }
        self.folder.damage.update(|damage| {
            damage.count += 1;
            if is_first || damage.cause.is_empty() {
                cause.clone_into(&mut damage.cause);
            }
        });
    }

    /// The bytes that no value uses. It is 0 while the file still grows: they cannot be freed yet.
    pub(super) fn waste(&self) -> u64 {
        let is_head = self.is_head.load(Ordering::Acquire);
        if is_head { 0 } else { self.length().saturating_sub(self.usage.bytes()) }
    }

    /// Whether no value in memory refers to this file. Once true, it stays true.
    pub(super) fn is_unused(&self) -> bool {
        !self.is_head.load(Ordering::Acquire) && self.usage.bytes() == 0
    }
}

impl ValueFile for StoredFile {
    fn number(&self) -> u64 {
        self.number
    }

    fn usage(&self) -> &Usage {
        &self.usage
    }

    fn read(&self, offset: u64, bytes: &mut [u8]) -> Result<(), StoreError> {
        let read = self.folder.open(self.number).and_then(|file| file.read_exact_at(bytes, offset));
        read.map_err(|error| io_error("read", &self.folder.file(self.number), &error))
    }

    fn flipped_bit(&self, offset: u64, value: &[u8]) -> Option<usize> {
        let mut written = [0; locator::BYTES];
        self.read(offset + value.len() as u64, &mut written).ok()?;
        locator::flipped_bit(value, &written)
    }

    fn path(&self) -> String {
        self.folder.file(self.number).display().to_string()
    }

    fn note_damage(&self, error: &StoreError) {
        self.give_up(&error.to_string());
    }

    fn fail(&self, error: &StoreError) -> ! {
        match self.folder.halt.get() {
            Some(halt) => halt(error),
            None => panic!("{error}"),
        }
    }
}
