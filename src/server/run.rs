//! Runs a node: starts its actors and its listeners, and stops them in order.

use std::io;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::thread::ThreadId;
use std::time::Duration;

use actix_web::dev::{Server, ServerHandle};
use futures_util::future::{LocalBoxFuture, join_all, try_join_all};
use quorate_actors::lifecycle::{self, Start};
use quorate_actors::node_status::first_start::FirstStart;
use quorate_actors::runtime::fatal::{ShutdownHandle, guard};
use quorate_actors::runtime::{supervisor, tasks};
use quorate_sync::Mutex;
use tokio::time::{sleep, timeout};

use crate::accept::Connections;
pub use crate::embedded_queries::{Alive, Probe};
use crate::listen::{self, Worker};
use crate::routes::Parts;
use crate::sockets::Sockets;
pub use crate::sockets::{Listeners, listen as listen_on, separates_families, unmapped};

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

/// Runs a node until `stop` completes. It then sends its clients away, answers the requests in
/// flight, syncs the log and closes the connections; [`ShutdownHandle::join_threads`] ends the rest. Call it inside an actix
/// system, on the thread of [`ShutdownHandle::begin`]. Pass `first_start` for a node without data, which must
/// ask the others before it takes part. `probe` must be new.
///
/// # Errors
/// If the server fails. If the node halts, this returns after the [`ShutdownHandle`] has reported why.
///
/// # Panics
/// If the thread has no [`ShutdownHandle`].
pub fn run<'a>(
    start: Start,
    first_start: Option<FirstStart>,
    listeners: Listeners,
    probe: &'a Probe,
    stop: LocalBoxFuture<'a, ()>,
) -> LocalBoxFuture<'a, Result<(), NodeError>> {
    // Behind a box, it is compiled once, here, and not again by each caller.
    Box::pin(serve(start, first_start, listeners, probe, stop))
}

async fn serve(
    start: Start,
    first_start: Option<FirstStart>,
    listeners: Listeners,
    probe: &Probe,
    stop: LocalBoxFuture<'_, ()>,
) -> Result<(), NodeError> {
    let settings = Arc::new(start.settings.clone());
    let sockets = Sockets::open(listeners, &settings.web)?;
    let of_peers: io::Result<_> = sockets.peers.iter().map(|it| it.socket.local_addr()).collect();
    let connections = Connections::new(of_peers.map_err(NodeError::Server)?, &settings.queues);
    let starting = Mutex::new(Some((start, first_start, lifecycle::state_thread())));
    let running = Arc::clone(&probe.0);
    let shutdown = ShutdownHandle::current();
    let raft_thread = {
        let running = Arc::clone(&running);
        let shutdown = shutdown.clone();
        let connections = connections.clone();
        move || {
            let start_actors = || {
                shutdown.adopt_worker("raft");
                tasks::supervise("raft");
                let start = starting.lock().take();
                let (start, first_start, thread) = start.expect("the one worker starts once");
                guard(|| {
                    Parts::of(lifecycle::start(start, first_start, thread), connections.clone())
                })
            };
            running.get_or_init(start_actors).clone()
        }
    };
    let client_thread = client_worker(Arc::clone(&running), shutdown.clone());
    let servers = {
        let raft_thread: Worker = Arc::new(raft_thread);
        listen::servers(sockets, &settings, &connections, &raft_thread, &client_thread)
    };
    let servers = servers.map_err(NodeError::Server)?;
    let handles: Vec<_> = servers.iter().map(Server::handle).collect();
    handles.iter().for_each(|handle| shutdown.close_on_halt(handle));
    log::info!(
        "node: node {} serves clients at {} and peers at {}",
        settings.id,
        settings.client_address,
        settings.peer_address
    );
    let stopping = async {
        supervisor::start();
        stop.await;
        supervisor::bound_stop(end(&running, &handles, settings.close_wait)).await;
    };
    // The servers do not run inside `guard`, because they must close the listeners of a node that
    // has halted.
    let ended = tokio::select! {
        // The first poll of the peers' server starts the actors, which the others wait for.
        biased;
        ended = try_join_all(servers) => ended.map(drop).map_err(NodeError::Server),
        () = stopping => Ok(()),
    };
    shutdown.await_report();
    log::info!("node: stopped");
    ended
}

/// Gives each thread that serves clients one gateway, however many listeners it has.
fn client_worker(running: Arc<OnceLock<Parts>>, shutdown: ShutdownHandle) -> Worker {
    let threads = Mutex::new(Vec::<(ThreadId, Parts)>::new());
    Arc::new(move || {
        let own = std::thread::current().id();
        if let Some((_, parts)) = threads.lock().iter().find(|(thread, _)| *thread == own) {
            return parts.clone();
        }
        shutdown.adopt_worker("clients");
        tasks::supervise("clients");
        let parts = guard(|| running.wait().for_this_thread());
        threads.lock().push((own, parts.clone()));
        parts
    })
}

async fn end(running: &OnceLock<Parts>, servers: &[ServerHandle], close_wait: Duration) {
    log::info!("node: stopping");
    if let Some(parts) = running.get() {
        let shutdown_stage = &parts.actors.node_status.shutdown_stage;
        parts.actors.announce_stop();
        sleep(parts.settings.web.stop_delay).await;
        shutdown_stage.leave();
        parts.etcd.unfinished_calls.finish().await;
        parts.actors.stop().await;
        parts.clients.close_all();
        parts.actors.save_event_log().await;
    }
    let mut stopped = pin!(join_all(servers.iter().map(|server| server.stop(true))));
    if timeout(close_wait, &mut stopped).await.is_err() {
        ShutdownHandle::current().stop_workers();
        stopped.await;
    }
}
