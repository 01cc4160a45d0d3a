//! Catches the signals that would terminate a command, so that it can first end its job and leave
//! its lock's queue.

use std::future::poll_fn;
use std::task::Poll;

use signal_hook::consts::{
    SIGABRT, SIGALRM, SIGHUP, SIGINT, SIGPROF, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGVTALRM,
    SIGXCPU, SIGXFSZ,
};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Stop signals that are always handled, even though a shell's `&` sets two of them to be ignored.
const ALWAYS: [i32; 3] = [SIGINT, SIGQUIT, SIGTERM];

/// Signals that are handled unless the process started with them ignored, as under `nohup`.
const OTHERS: [i32; 9] =
    [SIGHUP, SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGXCPU, SIGXFSZ, SIGABRT];

/// Signal listeners that live from the first request until the release, so no signal is missed.
pub(crate) struct StopSignals(Vec<(i32, Signal)>);

impl StopSignals {
    pub(crate) fn listen() -> Self {
        // The C library keeps some real-time signals for itself.
        let listen = |number| Some((number, signal(SignalKind::from_raw(number)).ok()?));
        Self(numbers().filter_map(listen).collect())
    }

    /// Waits for the next signal and returns its number.
    pub(crate) async fn next(&mut self) -> i32 {
        poll_fn(|context| {
            let mut all = self.0.iter_mut();
            let came = all.find_map(|(number, signal)| {
                signal.poll_recv(context).is_ready().then_some(*number)
            });
            came.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// The signals to catch.
pub(super) fn numbers() -> impl Iterator<Item = i32> {
    let ignored = crate::cli::shared::signal_cleanup::ignored();
    let others = OTHERS.into_iter().chain(of_this_system());
    ALWAYS.into_iter().chain(others.filter(move |number| ignored >> (number - 1) & 1 == 0))
}

/// Further signals that end a process on Linux, the real-time ones among them (signal(7)).
#[cfg(target_os = "linux")]
fn of_this_system() -> impl Iterator<Item = i32> {
    use rustix::process::Signal;
    [Signal::IO.as_raw(), Signal::POWER.as_raw()].into_iter().chain(34..=64)
}

#[cfg(not(target_os = "linux"))]
fn of_this_system() -> impl Iterator<Item = i32> {
    std::iter::empty()
}
