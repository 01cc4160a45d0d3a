//! The one clock of a node, which measures how long ago things were and nothing else.
//!
//! It goes on while the machine is suspended: the other nodes do, too. What was recent before a
//! nap of theirs is not, and neither is a promise of theirs. `std::time::Instant` leaves that open,
//! and stands still meanwhile on Linux (clock_gettime(2), `CLOCK_MONOTONIC`).

use std::time::Duration;

use quorate_core::types::Moment;
use rustix::time::{ClockId, clock_gettime};

/// Of the kernel's clocks the one that only ever goes on, also in a suspended machine.
#[cfg(any(target_os = "linux", target_os = "android"))]
const EVEN: ClockId = ClockId::Boottime;
/// On macOS this one does (its clock_gettime(3)).
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const EVEN: ClockId = ClockId::Monotonic;

/// A node's monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct Clock(Duration);

impl Clock {
    /// A clock whose origin is now. Moments start at an hour, so that "a while ago" exists.
    #[must_use]
    pub fn start() -> Self {
        Self(since_boot())
    }

    /// The moment it is.
    #[must_use]
    pub fn now(&self) -> Moment {
        Moment(3_600_000_000) + self.elapsed()
    }

    /// How long it has run.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        since_boot().saturating_sub(self.0)
    }
}

/// The kernel's reading.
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

    /// Runs as a child of the test below; by itself it says nothing.
    #[test]
    fn child_that_tells_the_time() {
        println!("since boot: {}", since_boot().as_secs());
    }

    /// A machine cannot be suspended for a test, but a namespace of time has the hour that it would
    /// have slept: only the clock that counts naps is told to be ahead.
    #[test]
    fn the_time_in_which_the_machine_was_suspended_counts() {
        const NAP: u64 = 1_000_000;
        let mut child = Command::new("unshare");
        child.args(["--time", "--fork", "--boottime", &NAP.to_string()]);
        child.arg(std::env::current_exe().unwrap());
        let (_, module) = module_path!().split_once("::").unwrap();
        let teller = format!("{module}::child_that_tells_the_time");
        child.args(["--exact", "--nocapture", &teller]);
        let output = child.output();
        let said = output.map(|output| (output.status.success(), output.stdout, output.stderr));
        let (true, said, _) = said.unwrap() else {
            return eprintln!("SKIPPED: a namespace of time needs `unshare` and its rights");
        };
        let said = String::from_utf8(said).unwrap();
        let told = said.split_once("since boot: ").unwrap().1.lines().next().unwrap();
        let told: u64 = told.parse().unwrap();
        assert!(told >= since_boot().as_secs() + NAP - 60, "{told} s since boot");
    }
}
