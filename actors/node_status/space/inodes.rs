//! Tracks the free inodes, with thresholds that work like those for free bytes.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_protocol::store::Inodes;

/// A tenth of all inodes is kept free, within these bounds. A node needs a file for each log
/// segment and for each 16 MiB of large values, so the upper bound is enough for gigabytes.
const KEPT_FREE: (u64, u64) = (16, 256);
const UNKNOWN: u64 = u64::MAX;

/// The latest count of free inodes, and whether it is low.
#[derive(Debug)]
pub(crate) struct InodeGauge {
    /// False if the operator has turned the check of free space off.
    is_checked: bool,
    free: AtomicU64,
    /// Writes are refused below this many free inodes.
    least: AtomicU64,
    low: AtomicBool,
}

impl InodeGauge {
    pub(super) fn new(is_checked: bool) -> Self {
        let free = AtomicU64::new(UNKNOWN);
        Self { is_checked, free, least: AtomicU64::new(0), low: AtomicBool::new(false) }
    }

    /// Stores a count, and raises or clears the alarm.
    pub(super) fn found(&self, inodes: Option<Inodes>) {
        let checked = inodes.filter(|_| self.is_checked);
        let least = checked.map_or(0, |it| (it.total / 10).clamp(KEPT_FREE.0, KEPT_FREE.1));
        let free = inodes.map_or(UNKNOWN, |it| it.free);
        self.least.store(least, Ordering::Relaxed);
        self.free.store(free, Ordering::Relaxed);
        let needed = if self.is_low() { self.enough() } else { least };
        self.low.store(free < needed, Ordering::Relaxed);
    }

    /// The free inodes, if the file system counts them.
    pub(crate) fn free(&self) -> Option<u64> {
        Some(self.free.load(Ordering::Relaxed)).filter(|free| *free != UNKNOWN)
    }

    pub(crate) fn least(&self) -> u64 {
        self.least.load(Ordering::Relaxed)
    }

    /// The count that clears the alarm.
    fn enough(&self) -> u64 {
        self.least() + self.least() / 8
    }

    pub(super) fn is_low(&self) -> bool {
        self.low.load(Ordering::Relaxed)
    }

    pub(super) fn is_short(&self) -> bool {
        self.free().is_some_and(|free| free < self.least() + self.least() / 2)
    }

    /// Whether a checkpoint may create files. It may use half of the inodes that are kept free.
    pub(crate) fn has_room(&self) -> bool {
        self.free().is_none_or(|free| free >= self.least() / 2)
    }

    /// How many inodes may be set aside for emergencies, without coming near the threshold.
    pub(super) fn spare(&self) -> u64 {
        self.free().map_or(0, |free| free.saturating_sub(2 * self.least()))
    }

    /// Describes the count and the threshold while the alarm is raised.
    pub(super) fn shortage(&self) -> Option<String> {
        let free = self.free().filter(|_| self.is_low())?;
        Some(format!(
            "{free} inodes left on its disk and must keep {} free (writes resume at {})",
            self.least(),
            self.enough()
        ))
    }
}
