//! A whole node: starts the actors and the server, and stops them in order.
//!
//! | thread | owns | may block |
//! |---|---|---|
//! | the caller of [`run`] | start and stop | yes |
//! | node (the web server's one worker) | RaftActor, PeerActors, ClientSessionActors, HTTP, and StateMachineActor unless it has a thread of its own | never |
//! | log | LogStoreActor | yes: the sync |
//! | state (optional) | StateMachineActor | briefly |
//! | checkpoint | CheckpointActor | yes: for seconds |
//! | snapshot | SnapshotActor, the tasks that send snapshots | briefly |
//! | space | nothing; measures free disk space every 200 ms | yes |
//! | floor | nothing; syncs the record of the last applied entry twice a second | yes |
//! | certificates (with TLS) | nothing; reloads changed certificates every second | yes |
//! | clock | nothing; sends a tick every 10 ms, or when the next deadline is due | yes: sleeps |

use std::future::Future;
use std::io;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use actix::prelude::*;
use actix_web::dev::ServerHandle;
use quorate_core::floor::FloorStore;
use quorate_core::kv::{CheckpointStore, StateMachine};
use quorate_core::raft;
use quorate_core::store::LogStore;
use tokio::time::{sleep, timeout};

use crate::log_store::LogStoreActor;
use crate::messages::{CountWaiting, Flush, HandOver, SendProgress, Stop};
use crate::peer::handshake::Incarnations;
use crate::raft::RaftActor;
use crate::server::{Parts, listening};
use crate::shared::fatal::{Fate, guard, park_if_halted};
use crate::shared::first_start::FirstStart;
use crate::shared::settings::Settings;
use crate::shared::space::FreeSpace;

pub(crate) mod announcing;
mod listeners;
mod probe;
mod starting;

pub use listeners::Listeners;
pub use probe::{Alive, Probe};

/// Everything that is recovered before any actor starts.
pub struct Start {
    /// The node's settings.
    pub settings: Settings,
    /// The node's hard state and log entries.
    pub boot: raft::Boot,
    /// The store for the hard state and the log.
    pub log_store: Box<dyn LogStore>,
    /// The state loaded from the checkpoint.
    pub state: StateMachine,
    /// The store for checkpoints.
    pub checkpoints: Box<dyn CheckpointStore>,
    /// The store for the last applied entry.
    pub floor: Arc<dyn FloorStore>,
    /// The recorded identities of the other members' disks.
    pub incarnations: Box<dyn Incarnations>,
    /// Measures the free disk space.
    pub disk: Box<dyn FreeSpace>,
}

/// The reason that a node failed to start or to keep serving.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// An address cannot be listened on.
    #[error("cannot listen on {address} ({what}): {error}")]
    Bind {
        /// The key in config.toml.
        what: &'static str,
        /// The address.
        address: String,
        /// The operating system's error.
        error: io::Error,
    },
    /// The server ended by itself.
    #[error("the server ended: {0}")]
    Server(io::Error),
}

/// How often a stopping node checks whether it can proceed.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a stopping node waits for requests in flight.
const STOP_TIME: Duration = Duration::from_millis(1_500);

/// The actors of a running node.
#[derive(Clone)]
struct Running {
    raft: Addr<RaftActor>,
    log_store: Addr<LogStoreActor>,
    parts: Parts,
}

/// Runs a node until `stop` completes. It then answers or fails the requests in flight, syncs the
/// log and closes the connections; [`Fate::join_threads`] ends the rest. Call it inside an actix
/// system, on the thread of [`Fate::begin`]. Pass `first_start` for a node without data, which must
/// ask the others before it takes part. `probe` must be new.
///
/// # Errors
/// If the server fails. After a disk error or a panic in an actor, it never returns.
///
/// # Panics
/// If the thread has no [`Fate`].
pub async fn run(
    start: Start,
    first_start: Option<FirstStart>,
    Listeners { clients, peers }: Listeners,
    probe: &Probe,
    stop: impl Future<Output = ()>,
) -> Result<(), NodeError> {
    let settings = Arc::new(start.settings.clone());
    let starting = Arc::new(Mutex::new(Some((start, first_start))));
    let running = Arc::clone(&probe.0);
    let for_workers = Arc::clone(&running);
    let fate = Fate::current();
    let factory = move || {
        fate.adopt_worker();
        let start_actors = || {
            let start = starting.lock().unwrap_or_else(PoisonError::into_inner).take();
            let (start, first_start) = start.expect("the one worker starts the actors once");
            starting::start_actors(start, first_start)
        };
        for_workers.get_or_init(|| guard(start_actors)).parts.clone()
    };
    let server =
        listening::server(clients, peers, &settings, factory).map_err(NodeError::Server)?;
    let handle = server.handle();
    Fate::current().close_on_halt(handle.clone());
    log::info!(
        "node: node {} serves clients at {} and peers at {}",
        settings.id,
        settings.client_address,
        settings.peer_address
    );
    let stopping = async {
        stop.await;
        end(&running, &handle, settings.close_wait).await;
    };
    // The server is not guarded, because it must close the listeners of a node that has halted.
    let ended = tokio::select! {
        // Its first poll starts the actors.
        biased;
        ended = server => ended.map_err(NodeError::Server),
        () = stopping => Ok(()),
    };
    park_if_halted();
    log::info!("node: stopped");
    ended
}

async fn end(running: &OnceLock<Running>, server: &ServerHandle, close_wait: Duration) {
    log::info!("node: stopping");
    if let Some(running) = running.get() {
        let view = &running.parts.shared.view;
        hand_over(running).await;
        view.stopping.store(true, Ordering::SeqCst);
        finish_forwarded_calls(running).await;
        running.raft.do_send(Stop { now: false });
        let answered = async {
            while running.raft.send(CountWaiting).await.is_ok_and(|waiting| waiting > 0) {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(STOP_TIME, answered).await.is_err() {
            log::warn!("node: some requests are not answered in time; their outcome is unknown");
        }
        let _ = running.raft.send(Stop { now: true }).await;
        let _ = running.log_store.send(Flush).await;
        // Awaited, so that the progress reaches the connections before they close.
        let _ = running.parts.shared.state_machine.send(SendProgress).await;
        running.parts.clients.close_all();
    }
    let mut stopped = pin!(server.stop(true));
    if timeout(close_wait, &mut stopped).await.is_err() {
        Fate::current().stop_worker();
        stopped.await;
    }
}

/// Raft must still run: these calls need to find the leader, and to see their writes applied.
async fn finish_forwarded_calls(running: &Running) {
    let forward = &running.parts.shared.forward;
    let tunnel = &running.parts.shared.tunnel;
    let answered = async {
        while forward.send(CountWaiting).await.is_ok_and(|waiting| waiting > 0)
            || tunnel.send(CountWaiting).await.is_ok_and(|waiting| waiting > 0)
        {
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(STOP_TIME, answered).await.is_err() {
        log::warn!("node: some forwarded calls are not answered in time; their outcome is unknown");
    }
}

/// Transfers leadership before stopping, so that clients do not wait for an election.
async fn hand_over(running: &Running) {
    let view = &running.parts.shared.view;
    let time = running.parts.settings.transfer_on_stop;
    let alone = view.membership().1.voters().count() < 2;
    if !view.leads() || time.is_zero() || alone {
        return;
    }
    let handing = async {
        while view.leads() {
            running.raft.do_send(HandOver);
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(time, handing).await.is_err() {
        log::warn!("node: leadership was not taken over in time; the others will elect");
    }
}
