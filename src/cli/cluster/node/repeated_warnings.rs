//! Limits how often a node logs the same warning, whichever code or library it comes from.
//!
//! Warnings count as the same if they differ only in numbers, such as ports or durations. Every
//! thread logs, so this takes no lock.

use std::hash::{DefaultHasher, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The time in which warnings are counted.
pub(super) const WINDOW: Duration = Duration::from_secs(10);
/// The most warnings of one kind in a window. It allows one about each peer of a large cluster.
const MOST: u64 = 8;
/// Kinds that share a slot share their limit, so there are far more slots than kinds.
const SLOTS: usize = 4_096;
/// A slot holds its window's number times this, plus the count in that window.
const PER_WINDOW: u64 = MOST + 2;

/// What to do with a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    Log,
    /// Log it, and say that more of its kind are left out.
    LogLast,
    Skip,
}

pub(super) struct RepeatedWarnings {
    started: Instant,
    slots: Vec<AtomicU64>,
}

impl RepeatedWarnings {
    pub(super) fn new(now: Instant) -> Self {
        Self { started: now, slots: (0..SLOTS).map(|_| AtomicU64::new(0)).collect() }
    }

    pub(super) fn count(&self, now: Instant, warning: &str) -> Turn {
        let mut kind = DefaultHasher::new();
        warning.bytes().filter(|it| !it.is_ascii_digit()).for_each(|it| kind.write_u8(it));
        let slot = &self.slots[usize::try_from(kind.finish() % SLOTS as u64).unwrap_or(0)];
        let empty = now.duration_since(self.started).as_secs() / WINDOW.as_secs() * PER_WINDOW;
        let next = |old: u64| Some(old.max(empty) + 1).filter(|new| new % PER_WINDOW <= MOST);
        match slot.try_update(Ordering::Relaxed, Ordering::Relaxed, next).map(next) {
            Ok(Some(new)) if new % PER_WINDOW == MOST => Turn::LogLast,
            Ok(_) => Turn::Log,
            Err(_) => Turn::Skip,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_that_repeats_with_other_numbers_is_limited_and_hides_no_other() {
        let start = Instant::now();
        let warnings = RepeatedWarnings::new(start);
        for now in [start, start + WINDOW] {
            let count = |port| warnings.count(now, &format!("refused port {port}"));
            let turns: Vec<Turn> = (0..100).map(count).collect();
            assert_eq!(turns, [&[Turn::Log; 7][..], &[Turn::LogLast], &[Turn::Skip; 92]].concat());
            assert_eq!(warnings.count(now, "the disk is full"), Turn::Log);
        }
    }
}
