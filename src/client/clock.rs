//! The clock of leases. It keeps running while the machine is suspended, as the cluster's time does.

use std::time::Duration;

/// Timers stop while the machine is suspended, so a sleeper reads the clock at least this often.
const LONGEST_SLEEP: Duration = Duration::from_millis(500);

/// The time since a fixed moment in the past.
#[cfg(unix)]
pub(crate) fn now() -> Duration {
    use rustix::time::{ClockId, clock_gettime};
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let clock = ClockId::Boottime;
    // On macOS this clock includes suspended time (clock_gettime(3)).
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    let clock = ClockId::Monotonic;
    clock_gettime(clock).try_into().expect("a monotonic clock is never negative")
}

/// The time since a fixed moment in the past.
#[cfg(not(unix))]
pub(crate) fn now() -> Duration {
    use std::sync::LazyLock;
    use std::time::Instant;
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    ORIGIN.elapsed()
}

/// Waits until [`now`] has reached `end`.
pub(crate) async fn sleep_until(end: Duration) {
    while let Some(left) = end.checked_sub(now()) {
        crate::runtime::sleep(left.min(LONGEST_SLEEP)).await;
    }
}
