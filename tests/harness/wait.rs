//! Waits for conditions with a deadline.

use std::time::{Duration, Instant};

/// Polls until the closure returns a value. Panics after the deadline.
pub async fn wait_for<T>(
    what: &str,
    time: Duration,
    mut look: impl AsyncFnMut() -> Option<T>,
) -> T {
    let deadline = Instant::now() + time;
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(Instant::now() < deadline, "no {what} within {time:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Polls until `done` returns true. Blocks, so it needs no async runtime.
///
/// # Panics
/// If that takes over 20 s.
pub fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !done() {
        assert!(Instant::now() < deadline, "no {what} within 20 s");
        std::thread::yield_now();
    }
}
