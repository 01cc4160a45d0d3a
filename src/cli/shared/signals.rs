//! Handles SIGTERM and SIGINT.
//!
//! SIGTERM normally terminates a process that has no handler, but PID 1 in a container only
//! receives the signals it handles (pid_namespaces(7)). Long-running commands therefore install
//! handlers first. A separate thread waits for the signals, because a node's startup is one long
//! blocking call.

use std::future::Future;
use std::io;
use std::sync::Arc;

use quorate_sync::Mutex;
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

/// Listeners for SIGTERM and SIGINT (Ctrl-C).
struct Signals {
    term: Signal,
    int: Signal,
}

impl Signals {
    fn new() -> io::Result<Self> {
        Ok(Self { term: signal(SignalKind::terminate())?, int: signal(SignalKind::interrupt())? })
    }

    /// Waits for either signal and returns its number.
    async fn first(mut self) -> i32 {
        tokio::select! {
            _ = self.term.recv() => SignalKind::terminate().as_raw_value(),
            _ = self.int.recv() => SignalKind::interrupt().as_raw_value(),
        }
    }
}

/// Returns a future that completes on the first SIGTERM or SIGINT after this call.
///
/// # Panics
/// Outside a tokio runtime, or if the signal handlers cannot be installed.
pub(crate) fn stop() -> impl Future<Output = ()> {
    let signals = Signals::new().expect("signals can be listened to");
    async {
        signals.first().await;
    }
}

/// Like [`stop`], but also completes on SIGHUP (a lost terminal), unless `nohup` has been used.
pub(crate) fn stop_or_hangup() -> impl Future<Output = ()> {
    let is_ignored = crate::cli::shared::signal_cleanup::ignored() & 1 == 1;
    let hangup = (!is_ignored).then(|| signal(SignalKind::hangup()).ok()).flatten();
    let stop = stop();
    async move {
        let Some(mut hangup) = hangup else { return stop.await };
        tokio::select! { () = stop => {}, _ = hangup.recv() => {} }
    }
}

/// Starts a thread that waits for the next signal and calls `act` with its number.
fn on_first(act: impl FnOnce(i32) + Send + 'static) -> io::Result<()> {
    let runtime: Runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let signals = {
        let _inside = runtime.enter();
        Signals::new()?
    };
    let listen = move || act(runtime.block_on(signals.first()));
    std::thread::Builder::new().name("signals".into()).spawn(listen).map(drop)
}

/// If this process is PID 1, makes it exit on SIGTERM and SIGINT like any other process.
pub(crate) fn end_as_first_process() {
    if std::process::id() == 1 {
        let ended = on_first(|number| crate::cli::shared::signal_cleanup::end_by(number));
        ended.unwrap_or_else(|error| log::warn!("cannot install signal handlers: {error}"));
    }
}

/// A node's stop signal. During startup a signal exits the process immediately. That is safe: the
/// disk looks as it would after a crash, and no request has been answered yet.
pub(crate) struct Stop {
    is_starting: Arc<Mutex<bool>>,
    stop_requested: oneshot::Receiver<()>,
}

impl Stop {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// If the handlers or their thread cannot be set up.
    pub(crate) fn listen() -> io::Result<Self> {
        let is_starting = Arc::new(Mutex::new(true));
        let (request_stop, stop_requested) = oneshot::channel();
        let state = Arc::clone(&is_starting);
        on_first(move |_| {
            let is_starting = state.lock();
            if *is_starting {
                log::info!("node: received a stop signal during startup");
                std::process::exit(0);
            }
            let _ = request_stop.send(());
        })?;
        Ok(Self { is_starting, stop_requested })
    }

    /// Marks startup as finished. The returned future completes when the node should shut down.
    pub(crate) fn started(self) -> impl Future<Output = ()> {
        *self.is_starting.lock() = false;
        async { drop(self.stop_requested.await) }
    }
}
