//! Timers that work under any executor. They use the caller's tokio runtime. Callers without one
//! share a background thread, which starts on first use.
//!
//! Tasks do not belong here: each runs on [its client's runtime](crate::Client::runtime).

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::time::{Instant, Sleep, Timeout};

static BACKGROUND: LazyLock<Handle> = LazyLock::new(|| {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("the system has descriptors for a runtime");
    let handle = runtime.handle().clone();
    let thread = std::thread::Builder::new().name("quorate-client".to_owned());
    thread.spawn(move || runtime.block_on(pending::<()>())).expect("the system allows a thread");
    handle
});

/// The runtime of the background thread. It lasts until the process exits, which does not wait for it.
pub(crate) fn background() -> &'static Handle {
    &BACKGROUND
}

/// Where a client's tasks run.
#[derive(Clone, Debug)]
pub(crate) enum Home {
    Program(Handle),
    Background,
}

impl Home {
    /// The caller's runtime, if it has one.
    pub(crate) fn of_caller() -> Self {
        Handle::try_current().map_or(Self::Background, Self::Program)
    }

    pub(crate) fn handle(&self) -> &Handle {
        match self {
            Self::Program(handle) => handle,
            Self::Background => background(),
        }
    }
}

/// Runs `act` in the caller's tokio runtime, or else in the background one. A timer or socket keeps
/// the runtime that it was made in.
fn within<T>(act: impl FnOnce() -> T) -> T {
    let _entered = Handle::try_current().is_err().then(|| BACKGROUND.enter());
    act()
}

pub(crate) fn sleep(time: Duration) -> Sleep {
    within(|| tokio::time::sleep(time))
}

pub(crate) fn timeout<F: Future>(time: Duration, work: F) -> Timeout<F> {
    within(|| tokio::time::timeout(time, work))
}

pub(crate) fn timeout_at<F: Future>(end: Instant, work: F) -> Timeout<F> {
    within(|| tokio::time::timeout_at(end, work))
}

/// Awaits a socket or a timer on a thread that may block. The caller's runtime is not used, because
/// nothing may be driving it.
pub(crate) fn block_on<F: Future>(work: F) -> F::Output {
    BACKGROUND.block_on(work)
}

/// Awaits a future that opens sockets.
pub(crate) async fn with_io<F: Future>(work: F) -> F::Output {
    let mut work = pin!(work);
    poll_fn(|context| within(|| work.as_mut().poll(context))).await
}
