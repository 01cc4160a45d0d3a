//! Splits long work into time slices, so that the other tasks of a thread never wait long.

use std::time::{Duration, Instant};

/// The time that one piece of work may take.
#[derive(Clone, Copy, Debug)]
pub struct Slice(Instant);

impl Slice {
    /// Starts a slice. That is progress, even on a thread whose mailbox is never empty.
    #[must_use]
    pub fn start() -> Self {
        Self::of(Duration::from_millis(2))
    }

    /// Starts a slice of another length.
    pub(crate) fn of(length: Duration) -> Self {
        super::thread_progress::progress();
        Self(Instant::now() + length)
    }

    /// Whether the work may go on.
    #[must_use]
    pub fn has_time(self) -> bool {
        Instant::now() < self.0
    }
}
