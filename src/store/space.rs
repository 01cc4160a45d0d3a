//! The free space on a data directory's file system, and a reserve for restarts.
//!
//! A start may have to extend the log and sled's file, so it could fail on a completely full disk. The
//! node therefore keeps a reserve file in its data directory while there is room, and deletes it if it
//! starts on a full disk.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_protocol::store::{FreeSpace, Inodes};
use rustix::fs::FallocateFlags;

use super::sled_db::SEGMENT_BYTES;
use super::{damaged_checkpoints, inodes};

/// The size of the reserve: one segment for sled, and one for the log.
const RESERVE_BYTES: u64 = 2 * SEGMENT_BYTES as u64;

/// The file system that a data directory is on.
#[derive(Debug)]
pub struct DiskSpace {
    path: PathBuf,
    /// Whether this process has already tried to create the reserve.
    settled: AtomicBool,
    /// Whether the file system's count of inodes means anything.
    counts_inodes: bool,
    /// Whether some of the reserved inodes may be missing.
    wants_inodes: AtomicBool,
}

impl DiskSpace {
    /// The file system of an existing directory that this process has locked. Deletes the reserve
    /// if the disk is full, and frees some inodes if there are none.
    #[must_use]
    pub fn of(path: &Path) -> Self {
        let counts_inodes = inodes::are_counted(path);
        if counts_inodes {
            inodes::free_for_start(path);
        }
        let disk = Self {
            path: path.to_owned(),
            settled: AtomicBool::new(false),
            counts_inodes,
            wants_inodes: AtomicBool::new(true),
        };
        let full = disk.free_bytes().is_ok_and(|free| free < RESERVE_BYTES);
        if full && std::fs::remove_file(disk.reserve()).is_ok() {
            log::warn!(
                "disk: it is full, so the node frees its reserve of {} MiB in order to start",
                RESERVE_BYTES >> 20
            );
        }
        disk
    }

    fn reserve(&self) -> PathBuf {
        self.path.join("reserve")
    }

    fn make_reserve(&self) -> io::Result<()> {
        let mut options = OpenOptions::new();
        let options = options.write(true).create(true).truncate(false).mode(0o600);
        let file: File = options.open(self.reserve())?;
        Ok(rustix::fs::fallocate(file, FallocateFlags::empty(), 0, RESERVE_BYTES)?)
    }
}

impl FreeSpace for DiskSpace {
    /// The space available to an unprivileged process.
    fn free_bytes(&self) -> io::Result<u64> {
        let found = rustix::fs::statvfs(&self.path)?;
        Ok(found.f_bavail.saturating_mul(found.f_frsize))
    }

    fn keep_reserve(&self, spare: u64) {
        if self.settled.load(Ordering::Relaxed) || spare < RESERVE_BYTES {
            return;
        }
        self.settled.store(true, Ordering::Relaxed);
        if let Err(error) = self.make_reserve() {
            log::info!("disk: cannot reserve emergency space in {}: {error}", self.path.display());
        }
    }

    fn inodes(&self) -> Option<Inodes> {
        let found = inodes::count(&self.path).filter(|_| self.counts_inodes)?;
        self.wants_inodes.fetch_or(found.free < inodes::RESERVED, Ordering::Relaxed);
        Some(found)
    }

    fn keep_inodes(&self, spare: u64) {
        if spare > inodes::RESERVED
            && self.wants_inodes.swap(false, Ordering::Relaxed)
            && let Err(error) = inodes::reserve(&self.path)
        {
            log::info!("disk: cannot reserve inodes in {}: {error}", self.path.display());
        }
    }

    fn damaged_checkpoints(&self) -> u64 {
        damaged_checkpoints::found(&self.path.join("state")).len() as u64
    }

    fn place(&self) -> String {
        self.path.display().to_string()
    }
}
