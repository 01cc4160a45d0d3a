//! Waits for conditions with a deadline.

use std::time::{Duration, Instant};

/// A deadline that only ends a test that hangs. It makes no claim about speed.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Polls until the closure returns a value. Panics after the deadline.
pub async fn wait_for<T>(
    what: &str,
    time: Duration,
    mut look: impl AsyncFnMut() -> Option<T>,
) -> T {
    let began = Instant::now();
    loop {
        // Read before the look, so that a test that was stalled itself looks once more.
        let waited = began.elapsed();
        if let Some(found) = look().await {
            return found;
        }
        assert!(waited < time, "no {what} within {time:?}");
        tokio::time::sleep(pause_after(waited)).await;
    }
}

/// Polls until `done` returns true. Blocks, so it needs no async runtime.
///
/// # Panics
/// If that takes longer than [`TIMEOUT`].
pub fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let began = Instant::now();
    while !done() {
        assert!(began.elapsed() < TIMEOUT, "no {what} within {TIMEOUT:?}");
        std::thread::sleep(pause_after(began.elapsed()));
    }
}

/// A look often opens connections or starts a process, so a long wait looks less often.
fn pause_after(waited: Duration) -> Duration {
    (waited / 4).clamp(Duration::from_millis(5), Duration::from_millis(150)).max(waited / 20)
}
