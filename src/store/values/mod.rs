//! The files of large values, in `state/values/`. Checkpoints and the history refer to a value by
//! file, offset and length, and store its checksum. So a file contains nothing but values, and
//! a [`locator`] after each long one. Stored data needs those to be optional: a file may have none.
//!
//! Files are only appended to, and a restarted node appends only to new files. A file is removed
//! once no value in it is used. If the remaining files waste too much space, a checkpoint moves the
//! values out of the emptiest ones. It also moves the values out of a damaged file, taking them
//! from memory or from what can still be read.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, IoSlice, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_core::locator;
use quorate_protocol::store::StoreError;
use quorate_state::kv::{Damage, ValueFile, ValueLocation, ValueStore, Writer};
use quorate_sync::{Mutex, Published, Rank, RwLock};

use self::file::{Folder, StoredFile};
use crate::disk::make_dir;
use crate::inodes::with_reserve;
use crate::sled_db::io_error;

mod file;
pub(crate) mod loading;
mod reclaiming;

pub use file::Halt;

/// A file is full at this size.
const FILE_BYTES: u64 = 16 << 20;
/// The most files that stay open until a checkpoint syncs them.
const MOST_UNSYNCED: usize = 12;

/// The files of one node.
#[derive(Debug)]
pub struct ValueFiles {
    folder: Arc<Folder>,
    files: Published<BTreeMap<u64, Arc<StoredFile>>>,
    next_number: AtomicU64,
    /// The file that each [`Writer`] appends to. The writer takes it out meanwhile, so that it
    /// does not hold this lock while it waits for the disk.
    heads: [Mutex<Option<Head>>; 3],
    /// The files that were written since their last sync. They stay open, because Linux may report a
    /// failed write only to a descriptor that was open then.
    unsynced: Mutex<BTreeMap<u64, Arc<File>>>,
    has_new_names: AtomicBool,
    /// Held during a sync. A failure is final: a second sync may succeed although data was lost.
    synced: RwLock<Result<(), StoreError>>,
    /// The bytes that the state machine has appended since the last checkpoint.
    spilled: AtomicU64,
    /// How many bytes may be unused in the files before values are moved.
    allowed_waste: AtomicU64,
    /// See [`ValueStore::set_least_gain`].
    least_gain: Published<Option<u64>>,
}

#[derive(Debug)]
struct Head {
    stored: Arc<StoredFile>,
    file: Arc<File>,
}

impl ValueFiles {
    /// Lists the files beside the checkpoint in `state`. Writes nothing.
    pub(crate) fn open(state: &Path) -> Result<Self, StoreError> {
        let folder = Arc::new(Folder::new(state.join("values")));
        let files = list(&folder).map_err(|error| io_error("read", &folder.path, &error))?;
        Ok(Self {
            next_number: AtomicU64::new(files.keys().next_back().map_or(1, |last| last + 1)),
            files: Published::new(files),
            folder,
            heads: Default::default(),
            unsynced: Mutex::default(),
            has_new_names: AtomicBool::new(false),
            synced: RwLock::ranked(Rank::ValueSync, Ok(())),
            spilled: AtomicU64::new(0),
            allowed_waste: AtomicU64::new(u64::MAX),
            least_gain: Published::default(),
        })
    }

    /// Sets what ends the node if a current value cannot be read. Without it, that is a panic.
    pub fn halt_with(&self, halt: Halt) {
        self.folder.halt.get_or_init(|| halt);
    }

    /// Makes the next reads come from the disk.
    pub fn forget_cached(&self) {
        for stored in self.all() {
            if let Ok(file) = File::open(self.folder.file(stored.number())) {
                forget_cached(&file, 0, stored.length());
            }
        }
    }

    /// Marks the files that another program has removed, replaced or truncated as damaged.
    pub(crate) fn check(&self) {
        for file in self.all().iter().filter(|file| !file.is_damaged.load(Ordering::Acquire)) {
            let is_in_use = |_: &String| self.files.get().contains_key(&file.number());
            if let Some(fault) = file.fault().filter(is_in_use) {
                file.give_up(&fault);
            }
        }
    }

    /// Makes all that was appended durable.
    pub(crate) fn sync(&self) -> Result<(), StoreError> {
        let mut synced = self.synced.write();
        synced.clone()?;
        let files = std::mem::take(&mut *self.unsynced.lock());
        let path = &self.folder.path;
        let sync_all = || {
            files.values().try_for_each(|file| file.sync_data())?;
            if self.has_new_names.swap(false, Ordering::AcqRel) {
                File::open(path)?.sync_all()?;
            }
            Ok(())
        };
        *synced = sync_all().map_err(|error| io_error("sync", path, &error));
        synced.clone()
    }

    fn create(&self) -> io::Result<Head> {
        if !self.folder.path.exists() {
            make_dir(&self.folder.path)?;
        }
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let path = self.folder.file(number);
        let file = Arc::new(with_reserve(&path, || crate::permissions::create_new(&path))?);
        self.has_new_names.store(true, Ordering::Release);
        let stored = Arc::new(StoredFile::new(&self.folder, number, 0));
        stored.is_head.store(true, Ordering::Release);
        self.files.update(|files| files.insert(number, Arc::clone(&stored)));
        Ok(Head { stored, file })
    }

    fn append_to(&self, head: &Head, values: &[&[u8]]) -> io::Result<Vec<ValueLocation>> {
        let start = head.stored.length();
        let locators: Vec<Vec<u8>> = values.iter().map(|value| locator_of(value)).collect();
        let pairs = || values.iter().zip(&locators);
        let parts: Vec<&[u8]> = pairs().flat_map(|(value, locator)| [*value, locator]).collect();
        write_all(&mut &*head.file, &parts)?;
        // Otherwise one large sync would delay the log's syncs, and the unwritten pages would count
        // towards a cgroup's memory limit.
        forget_cached(&head.file, start, parts.iter().map(|part| part.len() as u64).sum());
        self.unsynced.lock().insert(head.stored.number(), Arc::clone(&head.file));
        let mut end = start;
        let places = pairs().map(|(value, locator)| {
            let offset = end;
            end += (value.len() + locator.len()) as u64;
            ValueLocation::new(Arc::clone(&head.stored) as _, offset, value.len() as u64)
        });
        let places = places.collect::<Option<_>>().ok_or(ErrorKind::FileTooLarge)?;
        head.stored.length.store(end, Ordering::Release);
        Ok(places)
    }
}

impl Drop for Head {
    fn drop(&mut self) {
        self.stored.is_head.store(false, Ordering::Release);
    }
}

impl ValueStore for ValueFiles {
    fn append(&self, writer: Writer, values: &[&[u8]]) -> Result<Vec<ValueLocation>, StoreError> {
        let failed = |error| io_error("write", &self.folder.path, &error);
        let slot = &self.heads[writer as usize];
        // After a failure the file's length is unknown, so the file is not appended to again.
        let head = slot.lock().take().filter(|head| !head.stored.usage().is_retired());
        let head = head.map_or_else(|| self.create(), Ok).map_err(failed)?;
        let places = self.append_to(&head, values).map_err(failed)?;
        *slot.lock() = Some(head).filter(|head| head.stored.length() < FILE_BYTES);
        if writer == Writer::State {
            let bytes: usize = values.iter().map(|value| value.len()).sum();
            self.spilled.fetch_add(bytes as u64, Ordering::Relaxed);
        }
        if self.unsynced.lock().len() > MOST_UNSYNCED {
            self.sync()?;
        }
        Ok(places)
    }

    fn find(&self, file: u64, offset: u64, length: u64) -> Option<ValueLocation> {
        // A new file must not get the number of a missing file that the checkpoint still refers to.
        // The largest number is reserved to mean "no file".
        self.next_number.fetch_max(file.checked_add(1)?, Ordering::Relaxed);
        let file = Arc::clone(self.files.get().get(&file)?);
        let is_within = offset.checked_add(length)? <= file.length();
        ValueLocation::new(file, offset, length).filter(|_| is_within)
    }

    fn bytes(&self) -> u64 {
        self.files.get().values().map(|file| file.length()).sum()
    }

    fn wants_checkpoint(&self) -> bool {
        self.has_much_to_reclaim()
    }

    fn set_least_gain(&self, bytes: Option<u64>) {
        if self.least_gain.copy() != bytes {
            self.least_gain.set(bytes);
        }
        if bytes.is_some() {
            self.close_wasteful_heads();
        }
    }

    fn damage(&self) -> Damage {
        let is_needed = |file: &Arc<StoredFile>| {
            file.is_damaged.load(Ordering::Acquire) && file.is_named.load(Ordering::Relaxed)
        };
        let needs_checkpoint = self.all().iter().any(is_needed);
        Damage { needs_checkpoint, ..self.folder.damage.copy() }
    }
}

/// What follows a value in its file. It is empty if the value is short enough to try each bit.
fn locator_of(value: &[u8]) -> Vec<u8> {
    if value.len() > ValueLocation::LONGEST_SEARCHED { locator::of(value) } else { Vec::new() }
}

/// Writes the parts without joining them first.
fn write_all(to: &mut impl Write, parts: &[impl AsRef<[u8]>]) -> io::Result<()> {
    let parts = parts.iter().map(AsRef::as_ref).filter(|part| !part.is_empty());
    let mut rest = &mut parts.map(IoSlice::new).collect::<Vec<_>>()[..];
    while !rest.is_empty() {
        match to.write_vectored(rest) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(written) => IoSlice::advance_slices(&mut rest, written),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn list(folder: &Arc<Folder>) -> io::Result<BTreeMap<u64, Arc<StoredFile>>> {
    let entries = match std::fs::read_dir(&folder.path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(BTreeMap::new()),
        entries => entries?,
    };
    let mut files = BTreeMap::new();
    for entry in entries {
        let entry = entry?;
        let number = entry.file_name().to_str().and_then(|name| name.parse().ok());
        if let Some(number) = number.filter(|number| folder.file(*number) == entry.path()) {
            let file = StoredFile::new(folder, number, entry.path().metadata()?.len());
            files.insert(number, Arc::new(file));
        }
    }
    Ok(files)
}

/// Makes Linux drop these pages from its cache, or start writing those that are not on disk yet
/// (posix_fadvise(2)).
pub(crate) fn forget_cached(file: &File, offset: u64, length: u64) {
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(file, offset, length.try_into().ok(), rustix::fs::Advice::DontNeed);
    #[cfg(not(target_os = "linux"))]
    let _ = (file, offset, length);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Linux takes at most 1,024 parts in one call (writev(2)).
    #[test]
    fn a_short_write_goes_on_and_one_without_room_fails() {
        let values: Vec<Arc<[u8]>> = (0..3_000_u32).map(|n| n.to_le_bytes().into()).collect();
        let file = tempfile::NamedTempFile::new().unwrap();
        write_all(&mut file.as_file(), &values).unwrap();
        assert_eq!(std::fs::read(file.path()).unwrap(), values.concat());
        assert!(write_all(&mut &mut [0; 11_999][..], &values).is_err());
    }

    /// In a debug build, the order of locks also checks that the sync holds no head.
    #[test]
    fn a_writer_syncs_when_too_many_files_are_unsynced() {
        let state = tempfile::tempdir().unwrap();
        let files = ValueFiles::open(state.path()).unwrap();
        for unsynced in (1..=MOST_UNSYNCED).chain([0]) {
            files.append(Writer::State, &[b"value"]).unwrap();
            files.all().iter().for_each(|file| file.usage().retire());
            assert_eq!(files.unsynced.lock().len(), unsynced);
        }
    }
}
