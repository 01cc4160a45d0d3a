//! Decides when a session switches to a replaced token.
//!
//! A session belongs to its token, so a new token needs a new session, in which earlier writes
//! cannot be resolved. The client therefore holds new calls back for a moment, and switches when
//! none is in flight.

use std::time::Duration;

use tokio::time::Instant;

use crate::token_file::TokenFile;

/// How often the token file is read.
const INTERVAL: Duration = Duration::from_secs(1);

/// How long new calls are held back. If calls are still in flight then, the switch is tried later.
const LONGEST_DRAIN: Duration = Duration::from_millis(500);

/// How long the session is kept after an unknown outcome, so that the program can resolve it.
const TIME_TO_RESOLVE: Duration = Duration::from_secs(10);

/// The schedule for switching tokens.
pub(crate) struct Rotation {
    /// When to call [`step`](Self::step) at the latest.
    pub(crate) due: Instant,
    /// Whether new calls are held back.
    pub(crate) is_draining: bool,
}

impl Rotation {
    pub(crate) fn new() -> Self {
        Self::after(INTERVAL)
    }

    /// The schedule after a write has ended with an unknown outcome.
    pub(crate) fn postponed() -> Self {
        Self::after(TIME_TO_RESOLVE)
    }

    fn after(time: Duration) -> Self {
        Self { due: Instant::now() + time, is_draining: false }
    }

    /// Returns whether the token has been switched, so that the client must reconnect.
    pub(crate) fn step(&mut self, file: &mut TokenFile, is_idle: bool) -> bool {
        if self.due <= Instant::now() {
            self.is_draining = !self.is_draining && file.replacement().is_some();
            self.due = Instant::now() + if self.is_draining { LONGEST_DRAIN } else { INTERVAL };
        }
        let switches = self.is_draining && is_idle;
        if switches {
            file.reload();
            *self = Self::new();
        }
        switches
    }
}
