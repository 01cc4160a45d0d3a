//! Disk faults that are controlled through a file. Only nodes of `quorate playground` use them.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use quorate_protocol::store::StoreError;
use quorate_protocol::store::{FreeSpace, Inodes};
use quorate_protocol::types::{Entry, HardState, Index, Position};
use quorate_raft::{Fetched, LogStore};

/// The delay added to each sync of a slow disk.
const SLOW: Duration = Duration::from_millis(200);

/// The file that names the fault: `slow`, `full` or `fails`. Without the file the disk is healthy.
#[derive(Clone, Debug)]
pub struct Trouble(pub PathBuf);

impl Trouble {
    fn is(&self, word: &str) -> bool {
        std::fs::read_to_string(&self.0).is_ok_and(|text| text.trim() == word)
    }
}

/// A log whose syncs can be made slow or made to fail.
pub struct FaultyLog {
    /// The real log.
    pub log: Box<dyn LogStore>,
    /// The file that controls the fault.
    pub trouble: Trouble,
}

impl LogStore for FaultyLog {
    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.log.append(entries)
    }

    fn truncate_from(&mut self, from: Index) -> Result<(), StoreError> {
        self.log.truncate_from(from)
    }

    fn save_hard_state(&mut self, hard_state: HardState) -> Result<(), StoreError> {
        self.log.save_hard_state(hard_state)
    }

    fn reset(&mut self, base: Position) -> Result<(), StoreError> {
        self.log.reset(base)
    }

    fn trim(&mut self, through: Index) -> Result<(), StoreError> {
        self.log.trim(through)
    }

    fn reclaim(&mut self, most: u64, all: bool) -> Result<bool, StoreError> {
        self.log.reclaim(most, all)
    }

    fn fetch(
        &mut self,
        after: Index,
        to: Index,
        entries: usize,
        bytes: usize,
    ) -> Result<Option<Fetched>, StoreError> {
        self.log.fetch(after, to, entries, bytes)
    }

    fn make_durable(&mut self) -> Result<(), StoreError> {
        if self.trouble.is("slow") {
            std::thread::sleep(SLOW);
        }
        if self.trouble.is("fails") {
            let error = io::Error::from_raw_os_error(rustix::io::Errno::IO.raw_os_error());
            let path = "the log".to_owned();
            let error = error.to_string();
            return Err(StoreError::Io { action: "sync", path, error, full: false });
        }
        self.log.make_durable()
    }

    fn mark_durable(&mut self) -> Result<(), StoreError> {
        self.log.mark_durable()
    }

    fn seal_for_space(&mut self, least_gain: u64, free: u64) -> Result<Option<Index>, StoreError> {
        self.log.seal_for_space(least_gain, free)
    }

    fn last_index(&self) -> Index {
        self.log.last_index()
    }

    fn bytes(&self) -> u64 {
        self.log.bytes()
    }

    fn syncs(&self) -> u64 {
        self.log.syncs()
    }
}

/// A disk that can be made to report no free space.
#[derive(Debug)]
pub struct FaultySpace {
    /// The real free space.
    pub space: Box<dyn FreeSpace>,
    /// The file that controls the fault.
    pub trouble: Trouble,
}

impl FreeSpace for FaultySpace {
    fn free_bytes(&self) -> io::Result<u64> {
        if self.trouble.is("full") { Ok(0) } else { self.space.free_bytes() }
    }

    fn keep_reserve(&self, spare: u64) {
        self.space.keep_reserve(spare);
    }

    fn inodes(&self) -> Option<Inodes> {
        self.space.inodes()
    }

    fn keep_inodes(&self, spare: u64) {
        self.space.keep_inodes(spare);
    }

    fn place(&self) -> String {
        self.space.place()
    }
}
