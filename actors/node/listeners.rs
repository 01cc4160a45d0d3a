//! A node's two listening sockets.

use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};

use socket2::{Domain, Socket, Type};

use super::NodeError;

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
