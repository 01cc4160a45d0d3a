//! Counts what a stopping node waits for: connections by HTTP/2, and single calls in JSON.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::{sleep, timeout};

/// How long a stopping node waits. A call that waits for a leader ends by then.
const FINISH_TIME: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(crate) struct UnfinishedCalls(AtomicUsize);

/// Counts until it is dropped.
pub(super) struct Begun<'a>(&'a UnfinishedCalls);

impl UnfinishedCalls {
    pub(super) fn begin(&self) -> Begun<'_> {
        self.0.fetch_add(1, Ordering::SeqCst);
        Begun(self)
    }

    /// Waits until a node that is leaving has answered the calls that it had accepted.
    pub(crate) async fn finish(&self) {
        let finished = async {
            while self.0.load(Ordering::SeqCst) > 0 {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(FINISH_TIME, finished).await.is_err() {
            log::warn!("node: some calls of etcd's API have not ended in time, and may fail");
        }
    }
}

impl Drop for Begun<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::SeqCst);
    }
}
