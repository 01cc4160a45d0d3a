//! When the process is asked to stop.
//!
//! The kernel ends a process that has no handler for SIGTERM, but not the first one of a container
//! (pid_namespaces(7)): that one hears only what it listens to. So whoever runs for long listens from
//! its first moment, on a thread of its own: a node's start is one long function that waits for
//! nobody.

use std::future::Future;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

/// SIGTERM and SIGINT (Ctrl-C), as listened to since this was made.
struct Signals {
    term: Signal,
    int: Signal,
}

impl Signals {
    fn new() -> io::Result<Self> {
        Ok(Self { term: signal(SignalKind::terminate())?, int: signal(SignalKind::interrupt())? })
    }

    /// The number of the first one.
    async fn first(mut self) -> i32 {
        tokio::select! {
            _ = self.term.recv() => SignalKind::terminate().as_raw_value(),
            _ = self.int.recv() => SignalKind::interrupt().as_raw_value(),
        }
    }
}

/// Ready at the first SIGTERM or SIGINT since the call.
///
/// # Panics
/// Outside a tokio runtime, or when the operating system has no signals to give.
pub fn stop() -> impl Future<Output = ()> {
    let signals = Signals::new().expect("signals can be listened to");
    async {
        signals.first().await;
    }
}

/// Calls `act` with the number of the first signal from now on, on a thread of its own.
fn on_first(act: impl FnOnce(i32) + Send + 'static) -> io::Result<()> {
    let runtime: Runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let signals = {
        let _inside = runtime.enter();
        Signals::new()?
    };
    let listen = move || act(runtime.block_on(signals.first()));
    std::thread::Builder::new().name("signals".into()).spawn(listen).map(drop)
}

/// Has a container's first process end at a signal, as any other would by itself.
pub fn end_as_first_process() {
    if std::process::id() == 1 {
        let ended = on_first(|number| crate::unfinished::end_by(number));
        ended.unwrap_or_else(|error| log::warn!("signals are not heard: {error}"));
    }
}

/// Listens for a node. While it starts, a signal ends the process at once: whatever is on the disk
/// then is what a crash may leave, too, and nobody has been answered yet.
pub struct Stop {
    is_starting: Arc<Mutex<bool>>,
    stop_requested: oneshot::Receiver<()>,
}

impl Stop {
    /// Listens from now on.
    ///
    /// # Errors
    /// The operating system's.
    pub fn listen() -> io::Result<Self> {
        let is_starting = Arc::new(Mutex::new(true));
        let (request_stop, stop_requested) = oneshot::channel();
        let state = Arc::clone(&is_starting);
        on_first(move |_| {
            let is_starting = state.lock().unwrap_or_else(PoisonError::into_inner);
            if *is_starting {
                log::info!("node: told to stop while it starts");
                std::process::exit(0);
            }
            let _ = request_stop.send(());
        })?;
        Ok(Self { is_starting, stop_requested })
    }

    /// The node runs from now on, and ends in order once this is ready.
    pub fn started(self) -> impl Future<Output = ()> {
        *self.is_starting.lock().unwrap_or_else(PoisonError::into_inner) = false;
        async { drop(self.stop_requested.await) }
    }
}
