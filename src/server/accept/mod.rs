//! Counts the TCP connections of both listeners separately, so that neither can starve the other.
//!
//! A few clients over the limit are accepted, to get an error message or the health routes. Any
//! further clients, and all peers over their limit, are closed at once. gRPC clients reconnect without
//! end, so they get only half of those slots, and the rest stay free for probes and operators.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use actix_rt::net::TcpStream;
use actix_web::dev::{Extensions, ServiceRequest};
use actix_web::http::header::USER_AGENT;
use actix_web::{HttpMessage, HttpRequest};
use quorate_actors::budget::SPARE;
use quorate_actors::gateway::auth::origin::Origin;
use quorate_actors::runtime::sockets::{keepalive, kernel_buffers};
use quorate_actors::settings::Queues;
use quorate_net::Stream;
use quorate_net::tls::CertificateDer;
use quorate_protocol::client::too_many_connections;
use quorate_protocol::wire::client::REPAIR_PROGRAM;
use socket2::SockRef;

pub(crate) mod hangup;
mod input_throttle;
pub(crate) mod one_request;
pub(crate) mod request_heads;
pub(crate) mod tls_detection;
pub(crate) mod unread_bodies;
pub(crate) mod upgrades;

/// The most open peer connections. Each member needs a few, and one for each of its client threads.
const PEERS: usize = 256;
/// The most unsent bytes that the kernel takes for a client. Further events wait in the history.
const UNSENT_BYTES: u32 = 64 << 10;

/// The TCP connections of a node.
#[derive(Clone, Debug)]
pub(crate) struct Connections(Arc<Bounds>);

#[derive(Debug)]
struct Bounds {
    peer_addresses: Vec<SocketAddr>,
    clients: AtomicUsize,
    peers: AtomicUsize,
    most_clients: usize,
    max_wait: Duration,
}

/// A connection's URL scheme: `http` or `https`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scheme(pub &'static str);

/// The certificate that the other side presented.
#[derive(Clone, Debug)]
pub(crate) struct PeerCertificate(pub CertificateDer<'static>);

/// Why a connection is over the limit.
#[derive(Clone, Debug)]
pub(crate) struct Surplus(pub String);

/// A request, which knows what [`Connections::accepted`] has attached to its connection.
pub(crate) trait OnConnection: HttpMessage {
    /// Reads a value that the web server keeps for an HTTP/1 connection.
    fn of_http1<T: 'static>(&self) -> Option<&T>;

    /// Reads a value that is attached to the connection. An HTTP/2 request has its own copy,
    /// because actix keeps no values for HTTP/2 connections.
    fn of_connection<T: Clone + 'static>(&self) -> Option<T> {
        self.of_http1().cloned().or_else(|| self.extensions().get().cloned())
    }

    /// Where the connection comes from.
    fn origin(&self) -> Origin {
        self.of_connection().unwrap_or_default()
    }

    /// The error message if the connection is over the limit.
    fn surplus(&self) -> Option<String> {
        self.of_connection().map(|Surplus(why)| why)
    }

    /// Whether the request may use a spare connection, to [free a resource](REPAIR_PROGRAM).
    fn is_repair(&self) -> bool {
        let program = self.headers().get(USER_AGENT);
        program.is_some_and(|it| it.as_bytes().starts_with(REPAIR_PROGRAM.as_bytes()))
    }
}

macro_rules! on_connection {
    ($($request:ty),*) => {
        $(impl OnConnection for $request {
            fn of_http1<T: 'static>(&self) -> Option<&T> {
                self.conn_data()
            }
        })*
    };
}
on_connection!(actix_http::Request, HttpRequest, ServiceRequest);

/// Counts one connection until it is dropped along with the socket.
#[derive(Debug)]
pub(crate) struct Counted {
    bounds: Arc<Bounds>,
    of_peer: bool,
    number: usize,
}

impl Connections {
    /// Creates the counters for the client listener and the peer listener.
    #[must_use]
    pub(crate) fn new(peer_addresses: Vec<SocketAddr>, queues: &Queues) -> Self {
        Self(Arc::new(Bounds {
            peer_addresses,
            clients: AtomicUsize::new(0),
            peers: AtomicUsize::new(0),
            most_clients: queues.connections,
            max_wait: queues.client_timeout,
        }))
    }

    /// The most sockets of peers and of clients that the servers accept. Both numbers are above the
    /// connection limits, so the servers never stop accepting, unless the node may have only a few
    /// `sockets` in all.
    #[must_use]
    pub(crate) fn most(&self, sockets: usize) -> (usize, usize) {
        let clients = (self.0.most_clients + 2 * SPARE).min(sockets - SPARE);
        ((2 * PEERS).min(sockets - clients), clients)
    }

    /// Counts a connection during its TLS handshake.
    ///
    /// # Errors
    /// If the connection is over the limit.
    pub(crate) fn enter(&self, stream: &TcpStream) -> io::Result<Counted> {
        let counted = self.count(stream.local_addr().is_ok_and(|own| self.is_for_peers(own)));
        let surplus =
            || io::Error::new(io::ErrorKind::ConnectionReset, "over the connection limit");
        if counted.is_cut() { Err(surplus()) } else { Ok(counted) }
    }

    /// Counts an accepted connection, and attaches its slot, scheme and certificate to it.
    pub(crate) fn accepted(&self, stream: &Stream, kept: &mut Extensions) {
        kept.insert(Scheme(if stream.is_encrypted() { "https" } else { "http" }));
        if let Some(certificate) = stream.certificate() {
            kept.insert(PeerCertificate(certificate.clone()));
        }
        let stream = stream.tcp();
        let counted = self.count(stream.local_addr().is_ok_and(|own| self.is_for_peers(own)));
        if counted.is_cut() {
            log::debug!("node: closed connection {}: over the connection limit", counted.number);
            let _ = SockRef::from(stream).shutdown(Shutdown::Both);
        } else {
            keepalive::watch(stream, (!counted.of_peer).then_some(self.0.max_wait));
        }
        if !counted.of_peer {
            kernel_buffers::limit_unsent(stream, UNSENT_BYTES);
        }
        if let Some(why) = counted.surplus() {
            kept.insert(Surplus(why));
        }
        kept.insert(counted);
    }

    /// The share of `limits.connections` that is in use.
    #[must_use]
    pub(crate) fn used(&self) -> f64 {
        self.0.clients.load(Ordering::Relaxed) as f64 / self.0.most_clients as f64
    }

    fn is_for_peers(&self, own: SocketAddr) -> bool {
        self.0.peer_addresses.iter().any(|listening| {
            own.port() == listening.port()
                && (own.ip().to_canonical() == listening.ip().to_canonical()
                    || listening.ip().is_unspecified())
        })
    }

    fn count(&self, of_peer: bool) -> Counted {
        let bounds = Arc::clone(&self.0);
        let number = bounds.count(of_peer).fetch_add(1, Ordering::Relaxed) + 1;
        Counted { bounds, of_peer, number }
    }
}

impl Bounds {
    fn count(&self, of_peer: bool) -> &AtomicUsize {
        if of_peer { &self.peers } else { &self.clients }
    }
}

impl Counted {
    /// The error message if this client connection is over the limit.
    #[must_use]
    pub(crate) fn surplus(&self) -> Option<String> {
        let most = self.bounds.most_clients;
        (!self.of_peer && self.number > most).then(|| too_many_connections(self.number - 1, most))
    }

    /// Whether this connection has one of the slots that gRPC may not take.
    #[must_use]
    pub(crate) fn is_reserved(&self) -> bool {
        self.number > self.bounds.most_clients + SPARE / 2
    }

    fn is_cut(&self) -> bool {
        let most = if self.of_peer { PEERS } else { self.bounds.most_clients + SPARE };
        self.number > most
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.bounds.count(self.of_peer).fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connections(most: usize) -> Connections {
        let queues = Queues { connections: most, ..Queues::default() };
        Connections::new(vec![SocketAddr::from(([0, 0, 0, 0], 7201))], &queues)
    }

    #[test]
    fn a_few_clients_over_the_limit_get_an_error_and_the_rest_are_closed() {
        let all = connections(2);
        let mut open: Vec<Counted> = (0..2 + SPARE).map(|_| all.count(false)).collect();
        assert!(open[..2].iter().all(|one| one.surplus().is_none()));
        assert!(open[2..].iter().all(|one| one.surplus().is_some() && !one.is_cut()));
        assert!(all.count(false).is_cut());
        open.truncate(1);
        assert!(all.count(false).surplus().is_none());
    }

    #[test]
    fn clients_take_no_slot_of_a_peer() {
        let all = connections(1);
        let _kept: Vec<Counted> = (0..9).map(|_| all.count(false)).collect();
        let peers: Vec<Counted> = (0..PEERS).map(|_| all.count(true)).collect();
        assert!(peers.iter().all(|one| one.surplus().is_none() && !one.is_cut()));
        assert!(all.count(true).is_cut());
    }

    #[test]
    fn the_listener_tells_a_peer_from_a_client() {
        let at = |ip: [u8; 4], port| SocketAddr::from((ip, port));
        assert!(connections(1).is_for_peers(at([10, 0, 0, 1], 7201)));
        assert!(!connections(1).is_for_peers(at([10, 0, 0, 1], 7101)));
        let one = Connections::new(vec![at([10, 0, 0, 1], 7201)], &Queues::default());
        assert!(!one.is_for_peers(at([127, 0, 0, 1], 7201)));
    }
}
