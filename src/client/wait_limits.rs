//! Time limits and retry rules shared by locks, elections and queues.

use std::time::Duration;

use tokio::time::Instant;

use crate::runtime::timeout_at;
use crate::{Error, ErrorCode};

/// The pause after a failure.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

/// How long a caller waits for the cluster to confirm a release.
pub(crate) const RELEASE_WAIT: Duration = Duration::from_secs(1);

/// The minimum time for a first attempt, so that even the shortest limit gets a free lock or item.
const FIRST_ATTEMPT: Duration = Duration::from_secs(1);

/// How many leases a call tries, if each runs out while the cluster stalls.
pub(crate) const LEASE_ATTEMPTS: usize = 3;

/// The deadline of a wait. The default is no deadline.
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

    pub(crate) fn has_passed(self) -> bool {
        self.0.is_some_and(|end| end <= Instant::now())
    }

    /// The result of the work; `None` if the limit came first.
    pub(crate) async fn run<T>(self, work: impl Future<Output = T>) -> Option<T> {
        match self.0 {
            Some(end) => timeout_at(end, work).await.ok(),
            None => Some(work.await),
        }
    }
}

/// Whether a waiter should retry after this error. A write with an unknown outcome is harmless,
/// because its key is deleted with its lease. `not_found` means that a lease expired before use.
pub(crate) fn is_temporary(error: &Error) -> bool {
    match error {
        Error::Unknown { .. } | Error::Unreachable { .. } | Error::Compacted { .. } => true,
        Error::NotExecuted { code, .. } => error.may_retry() || *code == ErrorCode::NotFound,
    }
}
