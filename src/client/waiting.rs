//! What all waiting shares: its time limit, and which failures it outlasts.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::{Error, ErrorCode};

/// The pause after a failure.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

/// How long a caller that is done waits for the release of its place.
pub(crate) const PARTING: Duration = Duration::from_secs(1);

/// The least time for a first attempt, so that even the shortest limit takes what is free.
const FIRST_ATTEMPT: Duration = Duration::from_secs(1);

/// When waiting ends; never by default.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Limit(Option<Instant>);

impl Limit {
    pub(crate) fn after(time: Duration) -> Self {
        Self(Instant::now().checked_add(time))
    }

    /// The limit for a first attempt that begins now.
    pub(crate) fn for_first_attempt(self) -> Self {
        Self(self.0.map(|end| end.max(Instant::now() + FIRST_ATTEMPT)))
    }

    /// The result of the work; `None` if the limit came first.
    pub(crate) async fn run<T>(self, work: impl Future<Output = T>) -> Option<T> {
        match self.0 {
            Some(end) => timeout_at(end, work).await.ok(),
            None => Some(work.await),
        }
    }
}

/// Whether a waiter tries again. An unknown write goes with its lease, and `not_found` is a lease
/// that ended before it was used.
pub(crate) fn is_temporary(error: &Error) -> bool {
    match error {
        Error::Unknown { .. } | Error::Unreachable { .. } | Error::Compacted { .. } => true,
        Error::NotExecuted { code, .. } => error.may_retry() || *code == ErrorCode::NotFound,
    }
}
