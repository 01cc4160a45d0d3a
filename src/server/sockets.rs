//! Opens the sockets on which a node listens.
//!
//! A name stands for each of its addresses that this machine has. `0.0.0.0` is IPv4 alone, because a
//! firewall may cover nothing else. `[::]` is every address, also on a machine without IPv6.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, ToSocketAddrs};

use quorate_actors::settings::{FurtherAddress, Web};
use socket2::{Domain, Socket, Type};

use crate::routes::Address;
use crate::run::NodeError;

/// The sockets of a node's own two addresses. Each has at least one.
#[derive(Debug)]
pub struct Listeners {
    /// For clients.
    pub clients: Vec<TcpListener>,
    /// For the other nodes.
    pub peers: Vec<TcpListener>,
}

impl Listeners {
    /// Listens on both addresses. With port 0, the system chooses a free port.
    ///
    /// # Errors
    /// If an address is in use, or does not belong to this machine.
    pub fn bind(client: &str, peer: &str) -> Result<Self, NodeError> {
        let clients = listen(client, &[]).map_err(failed("node.client", client))?;
        Ok(Self { clients, peers: listen(peer, &[]).map_err(failed("node.peer", peer))? })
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
        let mut opened = Opened::default();
        opened.add(clients, Address::Clients, false);
        opened.add(peers, Address::Peers, false);
        for (address, further) in [
            (Address::Clients, &web.client_addresses),
            (Address::Http, &web.http_addresses),
            (Address::Peers, &web.peer_addresses),
            (Address::Probes, &web.probe_addresses),
        ] {
            further.iter().try_for_each(|it| opened.open(it, address))?;
        }
        let mut sockets = Self { clients: Vec::new(), peers: Vec::new(), probes: Vec::new() };
        for listener in opened.first.into_iter().chain(opened.others) {
            match listener.address {
                Address::Clients | Address::Http => sockets.clients.push(listener),
                Address::Peers => sockets.peers.push(listener),
                Address::Probes => sockets.probes.push(listener),
            }
        }
        Ok(sockets)
    }
}

/// The sockets so far. A configuration may list both a name and one of its addresses.
#[derive(Default)]
struct Opened {
    /// One socket for each entry of the configuration.
    first: Vec<Listener>,
    /// The other sockets of names. They give way to an entry with their IP address.
    others: Vec<Listener>,
}

impl Opened {
    fn add(&mut self, sockets: Vec<TcpListener>, address: Address, is_plain: bool) {
        let mut all = sockets.into_iter().map(|socket| Listener { socket, address, is_plain });
        self.first.extend(all.next());
        self.others.extend(all);
    }

    fn open(&mut self, further: &FurtherAddress, address: Address) -> Result<(), NodeError> {
        let mut held = Vec::new();
        if let Ok(named) = further.address.parse() {
            self.others.retain(|it| !it.socket.local_addr().is_ok_and(|own| covers(named, own)));
        } else {
            let all = self.first.iter().chain(&self.others);
            held.extend(all.filter_map(|it| it.socket.local_addr().ok()));
        }
        let sockets = listen(&further.address, &held);
        self.add(
            sockets.map_err(failed(further.key, &further.address))?,
            address,
            further.is_plain,
        );
        Ok(())
    }
}

fn covers(wide: SocketAddr, address: SocketAddr) -> bool {
    let is_wildcard = wide.ip().is_unspecified() && wide.is_ipv4() == address.is_ipv4();
    wide.port() == address.port() && (is_wildcard || wide.ip() == address.ip())
}

fn failed(what: &'static str, address: &str) -> impl FnOnce(io::Error) -> NodeError {
    move |error| NodeError::Bind { what, address: address.to_owned(), error }
}

/// Listens on each address of `host:port` that this machine has, except where the caller already
/// listens (`held`).
///
/// # Errors
/// If no address is left, or one is in use: some clients would then reach another program.
pub fn listen(address: &str, held: &[SocketAddr]) -> io::Result<Vec<TcpListener>> {
    listen_on_all(address.to_socket_addrs()?, held)
}

fn listen_on_all(
    addresses: impl IntoIterator<Item = SocketAddr>,
    held: &[SocketAddr],
) -> io::Result<Vec<TcpListener>> {
    let mut held = held.to_vec();
    let mut sockets = Vec::new();
    let mut last = io::Error::other("the name has no address");
    for address in addresses {
        if held.iter().any(|it| covers(*it, address)) {
            last = ErrorKind::AddrInUse.into();
            continue;
        }
        match bind(address).or_else(|error| without_ipv6(address, error)) {
            Ok(socket) => {
                sockets.push(socket);
                held.push(address);
            }
            Err(error) if error.kind() == ErrorKind::AddrInUse => return Err(error),
            Err(error) => last = error,
        }
    }
    if sockets.is_empty() { Err(last) } else { Ok(sockets) }
}

/// A kernel without IPv6 refuses `[::]`, and all its addresses are then those of `0.0.0.0`.
fn without_ipv6(address: SocketAddr, error: io::Error) -> io::Result<TcpListener> {
    if address.is_ipv6() && address.ip().is_unspecified() && error.kind() != ErrorKind::AddrInUse {
        return bind((Ipv4Addr::UNSPECIFIED, address.port()).into());
    }
    Err(error)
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

/// Whether the machine's operator has made `[::]` leave out IPv4 (`bindv6only` in ipv6(7)).
#[must_use]
pub fn separates_families() -> bool {
    Socket::new(Domain::IPV6, Type::STREAM, None).and_then(|it| it.only_v6()).unwrap_or(false)
}

/// A caller's address as its own machine knows it. At `[::]`, the kernel reports a caller with IPv4
/// as `::ffff:a.b.c.d`.
#[must_use]
pub fn unmapped(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_have_foreign_and_repeated_addresses_but_none_that_is_in_use() {
        let [own, foreign] = ["127.0.0.1:0", "192.0.2.1:0"].map(|it| it.parse().unwrap());
        let sockets = listen_on_all([own, foreign, own], &[]).unwrap();
        let bound: Vec<_> = sockets.iter().map(|it| it.local_addr().unwrap()).collect();
        assert_eq!(bound.iter().filter(|it| it.ip().is_loopback()).count(), 1);
        let error = listen_on_all([own, bound[0]], &[]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::AddrInUse);
        assert_eq!(listen_on_all([bound[0], own], &bound).unwrap().len(), 1);
    }
}
