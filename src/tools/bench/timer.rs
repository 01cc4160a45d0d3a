//! A precise timer for the open loop. The runtime's own timer fires up to a millisecond late, which
//! would be counted as the cluster's latency.

use std::io;
use std::time::Duration;

#[cfg(target_os = "linux")]
pub(super) use kernel::Timer;
#[cfg(not(target_os = "linux"))]
pub(super) use runtime::Timer;

/// A timer based on timerfd, which is only tens of microseconds late.
#[cfg(target_os = "linux")]
mod kernel {
    use std::os::fd::OwnedFd;

    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
        timerfd_settime,
    };
    use tokio::io::unix::AsyncFd;

    use super::{Duration, io};

    /// A one-shot timer.
    pub(in super::super) struct Timer(AsyncFd<OwnedFd>);

    impl Timer {
        /// # Errors
        /// If the kernel cannot create the timer.
        pub(in super::super) fn new() -> io::Result<Self> {
            let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
            let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
            #[expect(
                deprecated,
                reason = "its replacement is unsafe, as `AsFd` may lie; OwnedFd's does not"
            )]
            let registered = AsyncFd::new(timer)?;
            Ok(Self(registered))
        }

        /// Sets the timer, replacing any earlier time.
        pub(in super::super) fn set(&mut self, after: Duration) -> io::Result<()> {
            // A zero duration would disarm the timer.
            let value = Timespec::try_from(after.max(Duration::from_nanos(1)));
            let it_value = value.map_err(io::Error::other)?;
            let it_interval = Timespec { tv_sec: 0, tv_nsec: 0 };
            let times = Itimerspec { it_interval, it_value };
            timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &times)?;
            Ok(())
        }

        /// Waits until the timer fires. Dropping the future leaves the timer set.
        pub(in super::super) async fn fired(&mut self) -> io::Result<()> {
            loop {
                let mut guard = self.0.readable().await?;
                let mut count = [0; 8];
                let read = guard.try_io(|fd| Ok(rustix::io::read(fd, &mut count)?));
                match read {
                    Ok(read) => return read.map(drop),
                    // The timer was reset after it became readable.
                    Err(_) => continue,
                }
            }
        }
    }
}

/// A fallback to the runtime's timer, for systems without timerfd.
#[cfg(not(target_os = "linux"))]
mod runtime {
    use super::{Duration, io};

    pub(in super::super) struct Timer(tokio::time::Instant);

    impl Timer {
        pub(in super::super) fn new() -> io::Result<Self> {
            Ok(Self(tokio::time::Instant::now()))
        }

        pub(in super::super) fn set(&mut self, after: Duration) -> io::Result<()> {
            self.0 = tokio::time::Instant::now() + after;
            Ok(())
        }

        pub(in super::super) async fn fired(&mut self) -> io::Result<()> {
            tokio::time::sleep_until(self.0).await;
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[tokio::test]
    async fn it_rings_not_before_its_time_and_can_be_set_again() {
        let mut timer = Timer::new().unwrap();
        for after in [Duration::ZERO, Duration::from_micros(300), Duration::from_millis(3)] {
            let set = Instant::now();
            timer.set(after).unwrap();
            timer.fired().await.unwrap();
            assert!(set.elapsed() >= after, "{:?} after {after:?}", set.elapsed());
        }
        timer.set(Duration::from_secs(3_600)).unwrap();
        let waiting = tokio::time::timeout(Duration::from_millis(5), timer.fired());
        assert!(waiting.await.is_err());
        timer.set(Duration::from_micros(100)).unwrap();
        timer.fired().await.unwrap();
    }
}
