//! Runs the [scrub](Scrub) of the log's segments on a node's real disk, pass after pass.

use std::fs::File;
use std::path::Path;

use quorate_core::wal::{Identity, Scrub, ScrubStep};

use crate::disk::Disk;
use crate::values::forget_cached;

/// Reads the log of a running node. A log in sled has no segments, so its passes end at once.
pub struct LogScrub {
    disk: Disk,
    owner: Identity,
    pass: Option<Scrub>,
}

impl LogScrub {
    /// For the log in this data directory.
    #[must_use]
    pub fn new(data_dir: &Path, owner: Identity) -> Self {
        Self { disk: Disk::read_only(data_dir), owner, pass: None }
    }

    /// Reads a little more. The step after the end of a pass begins the next one.
    pub fn step(&mut self) -> ScrubStep {
        let pass = self.pass.get_or_insert_with(|| Scrub::new(&self.disk, self.owner));
        let step = pass.step(&self.disk);
        match &step {
            ScrubStep::Opened(path) => drop(forget_if_idle(&self.disk.root.join(path))),
            // A `Disk` remembers each segment that it has seen.
            ScrubStep::End => *self = Self::new(&self.disk.root, self.owner),
            ScrubStep::Part | ScrubStep::Doubt(_) => {}
        }
        step
    }
}

/// Makes the next reads come from the disk, since the cache would hide damage there. A file that was
/// written lately stays cached: a write to an uncached page would have to read it first.
fn forget_if_idle(path: &Path) -> std::io::Result<()> {
    const IDLE_SECONDS: u64 = 600;
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    if metadata.modified()?.elapsed().is_ok_and(|idle| idle.as_secs() >= IDLE_SECONDS) {
        forget_cached(&file, 0, metadata.len());
    }
    Ok(())
}
