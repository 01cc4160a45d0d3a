//! The signals that would end this process, and leave its place in the line or its job without a lock.

use std::future::poll_fn;
use std::task::Poll;

use signal_hook::consts::{
    SIGABRT, SIGALRM, SIGHUP, SIGINT, SIGPROF, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGVTALRM,
    SIGXCPU, SIGXFSZ,
};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Requests to stop. They count even after a shell's `&`, which starts commands with two of them ignored.
const ALWAYS: [i32; 3] = [SIGINT, SIGQUIT, SIGTERM];

/// These count unless the process was started to ignore them, as by `nohup`.
const OTHERS: [i32; 9] =
    [SIGHUP, SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGXCPU, SIGXFSZ, SIGABRT];

/// One listener from the first request to the release, so that no signal falls between two steps.
pub(super) struct Endings(Vec<(i32, Signal)>);

impl Endings {
    pub(super) fn listen() -> Self {
        let ignored = crate::unfinished::ignored();
        let others = OTHERS.into_iter().chain(of_this_system());
        let others = others.filter(|number| ignored >> (number - 1) & 1 == 0);
        // The C library keeps some real-time signals for itself.
        let listen = |number| Some((number, signal(SignalKind::from_raw(number)).ok()?));
        Self(ALWAYS.into_iter().chain(others).filter_map(listen).collect())
    }

    /// The number of the next signal.
    pub(super) async fn next(&mut self) -> i32 {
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
