//! The thread that notices when another is stuck, by the rules of
//! [`stuck_threads`](quorate_core::health::stuck_threads). Any thread of the node can ask for its
//! finding.
//!
//! It restarts nothing, because a stuck thread may go on. That is left to the program that asks
//! the liveness probe or runs the watchdog.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate_core::health::stuck_threads::{Loss, ROUND, Stuck, Watch};
use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_raft::Trouble;
use tokio::time::{sleep, timeout};

use super::fatal::{ShutdownHandle, exit, fatal, with_supervised};
use super::thread_progress::{SUPERVISOR, SupervisedThreads, progress};
use super::{procfs, tasks};

/// How long a stuck node tries to stop in order.
const STOP_TIME: Duration = Duration::from_secs(5);

/// Starts the supervisor. Call it on the node's first thread, once the actors have started.
pub fn start() {
    tasks::spawn_thread(SUPERVISOR, || {
        let shutdown = ShutdownHandle::current();
        let mut watch = Watch::default();
        loop {
            let signs = shutdown.supervised().take_signs();
            shutdown.supervised().publish(watch.round(&signs, procfs::samples));
            shutdown.supervised().is_state_silent.store(watch.is_state_silent(&signs), Relaxed);
            if !tasks::pause(ROUND) {
                return;
            }
        }
    });
    tasks::spawn(log_stuck_threads());
}

/// The logger has locks, so the supervisor leaves this to the node's first thread.
async fn log_stuck_threads() {
    let _supervised = ShutdownHandle::current().supervised().add_current("main");
    let mut logged = None;
    loop {
        sleep(ROUND).await;
        progress();
        let cause = stuck().map(|stuck| stuck.cause());
        match &cause {
            _ if cause == logged => {}
            Some(cause) => log::warn!("supervisor: this node {cause}"),
            None => log::info!("supervisor: all threads make progress again"),
        }
        logged = cause;
    }
}

/// The stuck threads of the calling thread's node. With any, the node is not ready.
#[must_use]
pub fn stuck() -> Option<Stuck> {
    with_supervised(|supervised| supervised.stuck(supervised.clock.now())).flatten()
}

/// Why the node fails its liveness probes.
#[must_use]
pub fn not_alive() -> Option<String> {
    stuck().filter(|stuck| stuck.needs_restart).map(|stuck| stuck.reason())
}

/// How poor a leader its stuck threads make the node.
pub(crate) fn trouble() -> Trouble {
    stuck().map_or(Trouble::None, |stuck| stuck.trouble())
}

/// See [`Watch::is_state_silent`].
pub(crate) fn is_state_silent() -> bool {
    with_supervised(|supervised| supervised.is_state_silent.load(Relaxed)) == Some(true)
}

/// Whether the supervisor has found a stuck thread. It is cheap enough for each request.
pub(super) fn is_any_stuck() -> bool {
    with_supervised(SupervisedThreads::is_any_stuck) == Some(true)
}

/// The error that sends a client to another node, if a write or a linearizable read would wait
/// for a stuck thread.
#[must_use]
pub fn refusal() -> Option<Failure> {
    let stuck = is_any_stuck().then(stuck)?.filter(|it| it.loss == Loss::AllRequests)?;
    let text = format!("this node has {stuck}: nothing was done, use another node");
    Some(Failure::new(ErrorCode::NoLeader, text))
}

/// Runs the node's orderly stop. Halts a stuck node, whose threads would be awaited for ever.
pub async fn bound_stop(stop: impl Future<Output = ()>) {
    let mut stop = std::pin::pin!(stop);
    loop {
        let has_stopped = timeout(STOP_TIME, &mut stop).await.is_ok();
        if let Some(stuck) = stuck() {
            fatal(exit::INTERNAL, format_args!("this node stops without waiting for {stuck}"));
        }
        if has_stopped {
            return;
        }
    }
}
