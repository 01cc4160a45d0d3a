//! Opens the sockets on which a node listens.

use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};

use quorate_actors::shared::settings::{FurtherAddress, Web};
use socket2::{Domain, Socket, Type};

use crate::routes::Address;
use crate::run::NodeError;

/// The sockets of a node's own two addresses.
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

/// A socket, and what is served on it.
pub(crate) struct Listener {
    pub(crate) socket: TcpListener,
    pub(crate) address: Address,
    /// Whether it stays without TLS regardless of `tls.mode`.
    pub(crate) is_plain: bool,
}

/// All sockets of a node, by the threads that serve them.
pub(crate) struct Sockets {
    pub(crate) clients: Vec<Listener>,
    pub(crate) peers: Vec<Listener>,
    pub(crate) probes: Vec<Listener>,
}

impl Sockets {
    /// Opens the further addresses.
    pub(crate) fn open(
        Listeners { clients, peers }: Listeners,
        web: &Web,
    ) -> Result<Self, NodeError> {
        let all = |address, own: Option<TcpListener>, further: &[FurtherAddress]| {
            let listener = |socket, is_plain| Listener { socket, address, is_plain };
            let further =
                further.iter().map(|it| Ok(listener(listen(it.key, &it.address)?, it.is_plain)));
            let own = own.map(|own| Ok(listener(own, false)));
            own.into_iter().chain(further).collect::<Result<Vec<_>, NodeError>>()
        };
        let mut clients = all(Address::Clients, Some(clients), &web.client_addresses)?;
        clients.extend(all(Address::Http, None, &web.http_addresses)?);
        Ok(Self {
            clients,
            peers: all(Address::Peers, Some(peers), &web.peer_addresses)?,
            probes: all(Address::Probes, None, &web.probe_addresses)?,
        })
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
