//! The TCP connections of both listeners, counted as they come and until they are gone, whatever is
//! asked over them. A few more than allowed are let in to be told so, or how the node is; beyond
//! these, and for peers at once, a connection is cut. So neither listener can take from the other what it needs.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use actix_rt::net::TcpStream;
use actix_web::dev::Extensions;
use quorate_net::Stream;
use quorate_net::tls::CertificateDer;
use socket2::SockRef;

use crate::shared::keepalive;
use crate::shared::settings::Queues;

/// How many connections of peers may stand: a few for each member.
const PEERS: usize = 128;
/// How many clients over the limit are told so.
const SPARE: usize = 16;

/// The TCP connections of a node.
#[derive(Clone, Debug)]
pub struct Connections(Arc<Bounds>);

#[derive(Debug)]
struct Bounds {
    peer_address: SocketAddr,
    clients: AtomicUsize,
    peers: AtomicUsize,
    most_clients: usize,
    patience: Duration,
}

/// What a connection's addresses begin with.
#[derive(Clone, Copy, Debug)]
pub struct Scheme(pub &'static str);

/// The certificate of whoever is at the other end.
#[derive(Clone, Debug)]
pub struct Shown(pub CertificateDer<'static>);

/// One connection; counts until it is dropped, with its socket.
#[derive(Debug)]
pub struct Counted {
    bounds: Arc<Bounds>,
    of_peer: bool,
    number: usize,
}

impl Connections {
    /// No connections yet, at a listener for clients and one for peers.
    #[must_use]
    pub fn new(peer_address: SocketAddr, queues: &Queues) -> Self {
        Self(Arc::new(Bounds {
            peer_address,
            clients: AtomicUsize::new(0),
            peers: AtomicUsize::new(0),
            most_clients: queues.connections,
            patience: queues.client_patience,
        }))
    }

    /// How many may stand in all: more than are kept, so that accepting never stops.
    #[must_use]
    pub fn most(&self) -> usize {
        self.0.most_clients + 2 * SPARE + 2 * PEERS
    }

    /// A place for a connection that has yet to be encrypted, among the others.
    ///
    /// # Errors
    /// When there is none.
    pub(super) fn enter(&self, stream: &TcpStream) -> io::Result<Counted> {
        let counted = self.count(stream.local_addr().is_ok_and(|own| self.is_for_peers(own)));
        let surplus = || io::Error::new(io::ErrorKind::ConnectionReset, "more than are let in");
        if counted.is_cut() { Err(surplus()) } else { Ok(counted) }
    }

    /// A connection was accepted; its place is kept with it, and the certificate that it has shown.
    pub fn accepted(&self, stream: &Stream, kept: &mut Extensions) {
        kept.insert(Scheme(if stream.is_encrypted() { "https" } else { "http" }));
        if let Some(certificate) = stream.certificate() {
            kept.insert(Shown(certificate.clone()));
        }
        let stream = stream.tcp();
        let counted = self.count(stream.local_addr().is_ok_and(|own| self.is_for_peers(own)));
        if counted.is_cut() {
            log::debug!("node: cut connection {}, more than are let in", counted.number);
            let _ = SockRef::from(stream).shutdown(Shutdown::Both);
        } else {
            keepalive::watch(stream, (!counted.of_peer).then_some(self.0.patience));
        }
        kept.insert(counted);
    }

    fn is_for_peers(&self, own: SocketAddr) -> bool {
        let listening = self.0.peer_address;
        own.port() == listening.port()
            && (own.ip().to_canonical() == listening.ip().to_canonical()
                || listening.ip().is_unspecified())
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
    /// Why nothing is answered over this connection; `None` where all is.
    #[must_use]
    pub fn surplus(&self) -> Option<String> {
        let most = self.bounds.most_clients;
        (!self.of_peer && self.number > most).then(|| {
            format!(
                "{} connections are open, the limit is {most} (limits.connections)",
                self.number - 1
            )
        })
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
        Connections::new(SocketAddr::from(([0, 0, 0, 0], 7201)), &queues)
    }

    #[test]
    fn clients_over_the_limit_are_told_so_and_beyond_a_few_cut() {
        let all = connections(2);
        let mut open: Vec<Counted> = (0..2 + SPARE).map(|_| all.count(false)).collect();
        assert!(open[..2].iter().all(|one| one.surplus().is_none()));
        assert!(open[2..].iter().all(|one| one.surplus().is_some() && !one.is_cut()));
        assert!(all.count(false).is_cut());
        open.truncate(1);
        assert!(all.count(false).surplus().is_none());
    }

    #[test]
    fn clients_take_no_place_of_a_peer() {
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
        let one = Connections::new(at([10, 0, 0, 1], 7201), &Queues::default());
        assert!(!one.is_for_peers(at([127, 0, 0, 1], 7201)));
    }
}
