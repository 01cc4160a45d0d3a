//! Slows a connection's input while the node has read all that it may before it measures its memory
//! again. Whatever clients send, they then cannot fill the memory faster than the node notices.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorate_actors::budget::Pool;
use tokio::time::{Instant, Sleep, sleep};

/// A slowed connection waits this long for each byte, so that a small request hardly waits at all.
const TIME_PER_BYTE: Duration = Duration::from_micros(64);
/// How often it looks whether the node may read again.
const INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct InputThrottle {
    pool: Arc<Pool>,
    /// When the pause ends at the latest, and the timer for the next look.
    pause: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl InputThrottle {
    pub(super) fn new(pool: &Arc<Pool>) -> Self {
        Self { pool: Arc::clone(pool), pause: None }
    }

    /// Counts the bytes of a read.
    pub(super) fn received(&mut self, bytes: usize) {
        if bytes > 0 && !self.pool.take_input(bytes) {
            let time = TIME_PER_BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
            self.pause = Some((Instant::now() + time, Box::pin(sleep(time.min(INTERVAL)))));
        }
    }

    /// Completes when the connection may be read.
    pub(super) fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<()> {
        while let Some((end, timer)) = &mut self.pause {
            ready!(timer.as_mut().poll(context));
            let now = Instant::now();
            if now >= *end || self.pool.take_input(0) {
                self.pause = None;
            } else {
                timer.as_mut().reset((now + INTERVAL).min(*end));
            }
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures_util::FutureExt;

    use super::*;

    #[actix_rt::test]
    async fn a_connection_pauses_by_the_size_of_its_read_or_until_the_next_measurement() {
        let pool = Arc::new(Pool::default());
        let mut pacing = InputThrottle::new(&pool);
        pool.allow_input(1_000);
        pacing.received(999);
        assert!(poll_fn(|context| pacing.poll_ready(context)).now_or_never().is_some());
        let began = Instant::now();
        pacing.received(200);
        poll_fn(|context| pacing.poll_ready(context)).await;
        assert!(began.elapsed() >= 200 * TIME_PER_BYTE);
        // This pause would take hours.
        pacing.received(1 << 30);
        let mut pause = poll_fn(|context| pacing.poll_ready(context));
        tokio::time::timeout(3 * INTERVAL, &mut pause).await.unwrap_err();
        pool.allow_input(1);
        tokio::time::timeout(Duration::from_secs(60), pause).await.unwrap();
    }
}
