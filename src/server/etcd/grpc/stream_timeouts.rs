//! Time limits for the streams of one connection. They share a link, so on a slow one all of them
//! are late together. A stream fails only if none of them makes progress.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

/// When some stream of a connection last made progress in one direction.
pub(super) struct StreamTimeouts(Cell<Instant>);

impl StreamTimeouts {
    pub(super) fn new() -> Self {
        Self(Cell::new(Instant::now()))
    }

    pub(super) fn made(&self) {
        self.0.set(Instant::now());
    }

    /// Waits for `step`. Returns `None` once there has been no progress for `max_wait`.
    pub(super) async fn within<T>(
        &self,
        max_wait: Duration,
        step: impl Future<Output = T>,
    ) -> Option<T> {
        let mut step = pin!(step);
        // Most steps are ready at once, and need no timer.
        if let Poll::Ready(done) = poll_fn(|context| Poll::Ready(step.as_mut().poll(context))).await
        {
            return Some(done);
        }
        let mut since = Instant::now();
        loop {
            if let Ok(done) = Box::pin(timeout_at(since + max_wait, &mut step)).await {
                return Some(done);
            }
            since = Some(self.0.get()).filter(|last| *last > since)?;
        }
    }
}
