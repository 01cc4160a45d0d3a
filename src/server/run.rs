//! Runs a node: starts its actors and its listeners, and stops them in order.

use std::future::Future;
use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::pin::pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use actix_web::dev::{Server, ServerHandle};
use futures_util::future::{join_all, try_join_all};
use quorate_actors::lifecycle::{self, Start};
use quorate_actors::runtime::fatal::{Fate, guard};
use quorate_actors::view::first_start::FirstStart;
use socket2::{Domain, Socket, Type};
use tokio::time::{sleep, timeout};

use crate::accept::Connections;
use crate::listen::{self, Worker};
pub use crate::probe::{Alive, Probe};
use crate::routes::Parts;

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
/// flight, syncs the log and closes the connections; [`Fate::join_threads`] ends the rest. Call it inside an actix
/// system, on the thread of [`Fate::begin`]. Pass `first_start` for a node without data, which must
/// ask the others before it takes part. `probe` must be new.
///
/// # Errors
/// If the server fails. If the node halts, this returns after the [`Fate`] has reported why.
///
/// # Panics
/// If the thread has no [`Fate`].
pub async fn run(
    start: Start,
    first_start: Option<FirstStart>,
    listeners: Listeners,
    probe: &Probe,
    stop: impl Future<Output = ()>,
) -> Result<(), NodeError> {
    let settings = Arc::new(start.settings.clone());
    let probes = Some(&settings.web.probe_address).filter(|address| !address.is_empty());
    let probes = probes.map(|address| listen("metrics.address", address)).transpose()?;
    let peer_address = listeners.peers.local_addr().map_err(NodeError::Server)?;
    let connections = Connections::new(peer_address, &settings.queues);
    let starting = Mutex::new(Some((start, first_start, lifecycle::state_thread())));
    let running = Arc::clone(&probe.0);
    let fate = Fate::current();
    let raft_thread = {
        let running = Arc::clone(&running);
        let fate = fate.clone();
        let connections = connections.clone();
        move || {
            fate.adopt_worker("raft");
            let start = starting.lock().unwrap_or_else(PoisonError::into_inner).take();
            let (start, first_start, thread) = start.expect("the one worker starts once");
            let start_actors =
                || Parts::of(lifecycle::start(start, first_start, thread), connections.clone());
            running.get_or_init(|| guard(start_actors)).clone()
        }
    };
    let client_thread = {
        let running = Arc::clone(&running);
        let fate = fate.clone();
        move || {
            fate.adopt_worker("clients");
            guard(|| running.wait().for_this_thread())
        }
    };
    let servers = {
        let raft_thread: Worker = Arc::new(raft_thread);
        let client_thread: Worker = Arc::new(client_thread);
        listen::servers(listeners, probes, &settings, &connections, &raft_thread, &client_thread)
    };
    let servers = servers.map_err(NodeError::Server)?;
    let handles: Vec<_> = servers.iter().map(Server::handle).collect();
    handles.iter().for_each(|handle| fate.close_on_halt(handle.clone()));
    log::info!(
        "node: node {} serves clients at {} and peers at {}",
        settings.id,
        settings.client_address,
        settings.peer_address
    );
    let stopping = async {
        stop.await;
        end(&running, &handles, settings.close_wait).await;
    };
    // The servers are not guarded, because they must close the listeners of a node that has halted.
    let ended = tokio::select! {
        // The first poll of the peers' server starts the actors, which the others wait for.
        biased;
        ended = try_join_all(servers) => ended.map(drop).map_err(NodeError::Server),
        () = stopping => Ok(()),
    };
    fate.await_report();
    log::info!("node: stopped");
    ended
}

async fn end(running: &OnceLock<Parts>, servers: &[ServerHandle], close_wait: Duration) {
    log::info!("node: stopping");
    if let Some(parts) = running.get() {
        let departure = &parts.actors.gateway.view.departure;
        departure.announce();
        sleep(parts.settings.web.stop_delay).await;
        departure.leave();
        parts.etcd.unfinished.finish().await;
        parts.actors.stop().await;
        parts.clients.close_all();
    }
    let mut stopped = pin!(join_all(servers.iter().map(|server| server.stop(true))));
    if timeout(close_wait, &mut stopped).await.is_err() {
        Fate::current().stop_workers();
        stopped.await;
    }
}

/// The sockets on which a node accepts connections.
#[derive(Debug)]
pub struct Listeners {
    /// For clients.
    pub clients: TcpListener,
    /// For the other nodes.
    pub peers: TcpListener,
}

impl Listeners {
    /// Listens on both addresses. With port 0, the system chooses a free port.
    ///
    /// # Errors
    /// If an address is in use, or does not belong to this machine.
    pub fn bind(client: &str, peer: &str) -> Result<Self, NodeError> {
        Ok(Self { clients: listen("node.client", client)?, peers: listen("node.peer", peer)? })
    }
}

fn listen(what: &'static str, address: &str) -> Result<TcpListener, NodeError> {
    let failed = |error| NodeError::Bind { what, address: address.to_owned(), error };
    let mut last = io::Error::other("the name has no address");
    for address in address.to_socket_addrs().map_err(failed)? {
        match bind(address) {
            Ok(listener) => return Ok(listener),
            Err(error) => last = error,
        }
    }
    Err(failed(last))
}

/// Binds so that a node can be started again at once, while old connections still linger.
fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(1_024)?;
    Ok(socket.into())
}
