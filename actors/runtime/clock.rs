//! The node's clock, which measures only elapsed time.
//!
//! It keeps running while the machine is suspended, because the other nodes keep running too: a
//! heartbeat or read lease from before the suspension is out of date. `std::time::Instant` does not
//! guarantee this, and on Linux it stops (clock_gettime(2), `CLOCK_MONOTONIC`).

use std::time::{Duration, UNIX_EPOCH};

use quorate_protocol::types::Moment;
use rustix::time::{ClockId, clock_gettime};

/// The kernel's monotonic clock that includes suspended time.
#[cfg(any(target_os = "linux", target_os = "android"))]
const EVEN: ClockId = ClockId::Boottime;
/// On macOS the monotonic clock includes suspended time (clock_gettime(3)).
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const EVEN: ClockId = ClockId::Monotonic;

/// A node's monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct Clock(Duration);

impl Clock {
    /// Starts a clock. It begins at one hour, so that earlier moments can be represented.
    #[must_use]
    pub fn start() -> Self {
        Self(since_boot())
    }

    /// The current time.
    #[must_use]
    pub fn now(&self) -> Moment {
        Moment(3_600_000_000) + self.elapsed()
    }

    /// The time since the clock was started.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        since_boot().saturating_sub(self.0)
    }
}

/// A duration in whole milliseconds.
#[must_use]
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// This machine's time, in milliseconds since 1970.
#[must_use]
pub fn unix_ms() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, millis)
}

/// Reads the kernel's clock.
fn since_boot() -> Duration {
    let now = clock_gettime(EVEN);
    let seconds = u64::try_from(now.tv_sec);
    let nanos = u32::try_from(now.tv_nsec);
    Duration::new(seconds.unwrap_or(0), nanos.unwrap_or(0))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::process::Command;

    use super::*;

    /// The child process of the test below. It checks nothing by itself.
    #[test]
    #[ignore = "the child process of another test"]
    fn child_that_tells_the_time() {
        println!("since boot: {}", since_boot().as_secs());
    }

    /// A test cannot suspend the machine. A time namespace simulates that, by advancing only the
    /// clock that includes suspended time.
    #[test]
    #[ignore = "needs root, for a time namespace"]
    fn the_time_in_which_the_machine_was_suspended_counts() {
        const NAP: u64 = 1_000_000;
        let mut child = Command::new("unshare");
        child.args(["--time", "--fork", "--boottime", &NAP.to_string()]);
        child.arg(std::env::current_exe().unwrap());
        let (_, module) = module_path!().split_once("::").unwrap();
        let teller = format!("{module}::child_that_tells_the_time");
        child.args(["--ignored", "--exact", "--nocapture", &teller]);
        let output = child.output().expect("this test needs `unshare`");
        assert!(output.status.success(), "this test needs root, for a time namespace: {output:?}");
        let said = String::from_utf8(output.stdout).unwrap();
        let told = said.split_once("since boot: ").unwrap().1.lines().next().unwrap();
        let told: u64 = told.parse().unwrap();
        assert!(told >= since_boot().as_secs() + NAP - 60, "{told} s since boot");
    }
}
