//! The clock of leases. It keeps running while the machine is suspended, as the cluster's time does.

use std::time::{Duration, Instant};

/// Timers stop while the machine is suspended, so a sleeper reads the clock at least this often.
const LONGEST_SLEEP: Duration = Duration::from_millis(500);

/// The time since a fixed moment in the past, which all processes of the machine share.
#[cfg(unix)]
#[expect(clippy::missing_panics_doc, reason = "the clock is never negative")]
#[must_use]
pub fn now() -> Duration {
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
#[must_use]
pub fn now() -> Duration {
    use std::sync::LazyLock;
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    ORIGIN.elapsed()
}

/// Waits until [`now`] has reached `end`.
pub(crate) async fn sleep_until(end: Duration) {
    while let Some(left) = end.checked_sub(now()) {
        crate::runtime::sleep(left.min(LONGEST_SLEEP)).await;
    }
}

/// Notices that the machine was suspended: [`now`] has then run further than [`Instant`].
#[derive(Debug)]
pub(crate) struct Suspends {
    running: Instant,
    total: Duration,
}

impl Suspends {
    pub(crate) fn new() -> Self {
        Self { running: Instant::now(), total: now() }
    }

    /// Whether the machine was suspended for over a second since the last call.
    pub(crate) fn has_woken_up(&mut self) -> bool {
        let before = std::mem::replace(self, Self::new());
        self.total.saturating_sub(before.total)
            > self.running - before.running + Duration::from_secs(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_that_only_the_clock_of_leases_has_counted_is_a_suspend() {
        let earlier = now().saturating_sub(Duration::from_secs(5));
        let mut suspends = Suspends { running: Instant::now(), total: earlier };
        assert!(suspends.has_woken_up());
        assert!(!suspends.has_woken_up());
    }
}
