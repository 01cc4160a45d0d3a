//! The time limit for input that has begun to arrive. Each layer that buffers a message has its own,
//! because the layers above it see nothing until the message is complete.
//!
//! A limit on pauses alone would let one byte now and then hold a buffer for ever.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

/// This many bytes, or the rest of the message, must arrive within each time limit.
pub const STEP_BYTES: usize = 1 << 10;

/// How far the current message has come, and by when it must go on.
#[derive(Debug)]
pub struct Pace {
    limit: Duration,
    /// The bytes of the current step that have arrived.
    bytes: usize,
    /// Set by the first wait of a step.
    deadline: Option<Instant>,
}

impl Pace {
    /// Allows `limit` for each [`STEP_BYTES`].
    #[must_use]
    pub fn new(limit: Duration) -> Self {
        Self { limit, bytes: 0, deadline: None }
    }

    /// Counts bytes of the message.
    pub fn arrived(&mut self, bytes: usize) {
        self.bytes += bytes;
        if self.bytes >= STEP_BYTES {
            self.restart();
        }
    }

    /// Begins a new step, as after the end of a message.
    pub fn restart(&mut self) {
        (self.bytes, self.deadline) = (0, None);
    }

    /// Waits for more of the message. Returns `None` if it is late.
    pub async fn wait<F: Future>(&mut self, more: F) -> Option<F::Output> {
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + self.limit);
        timeout_at(deadline, more).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const LIMIT: Duration = Duration::from_millis(100);

    /// Whether ten pieces of this size are in time, if each takes a third of the limit.
    async fn is_in_time(piece_bytes: usize) -> bool {
        let mut pace = Pace::new(LIMIT);
        for _ in 0..10 {
            if pace.wait(sleep(LIMIT / 3)).await.is_none() {
                return false;
            }
            pace.arrived(piece_bytes);
        }
        true
    }

    #[actix_rt::test]
    async fn a_message_may_take_longer_than_the_limit_but_may_not_trickle() {
        assert!(is_in_time(STEP_BYTES).await);
        assert!(!is_in_time(1).await);
    }
}
