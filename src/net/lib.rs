//! Internal to Quorate: connections to nodes, used by other nodes and by `quorate-client`.
//!
//! A host name may have several addresses of which only one works: the others may be firewalled, or
//! belong to machines that are gone. tokio tries the next address only after the previous one has
//! failed, which takes two minutes if packets are dropped (tcp(7), `tcp_syn_retries`). [`connect`]
//! therefore tries them concurrently.
//!
//! [`tls`] encrypts connections and authenticates the other end. [`text`] reads its files, and every
//! other text file.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::sleep;

mod address;
pub mod https;
pub mod retry;
pub mod secrets;
mod stream;
pub mod text;
pub mod tls;

pub use address::{EndpointUrl, address_of, endpoint_of, without_path};
pub use stream::Stream;

/// How long to wait for one address before also trying the next (RFC 8305 §5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Connects to `host:port`, at the first of its addresses that answers. A path is ignored.
///
/// `turn` is the caller's count of attempts. Each attempt starts with a different address, because
/// the first address may belong to the wrong server.
///
/// # Errors
/// If the name has no address, or none answers. Returns the last error.
pub async fn connect(address: &str, turn: usize) -> io::Result<TcpStream> {
    connect_to(lookup_host(without_path(address)).await?.collect(), turn).await
}

/// Tries the addresses in turn, starting the next when one fails or is slow. Earlier attempts keep
/// running.
async fn connect_to(mut addresses: Vec<SocketAddr>, turn: usize) -> io::Result<TcpStream> {
    let first = turn.checked_rem(addresses.len()).unwrap_or_default();
    addresses.rotate_left(first);
    let mut waiting = addresses.into_iter();
    let mut trying = FuturesUnordered::new();
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    loop {
        trying.extend(waiting.next().map(TcpStream::connect));
        tokio::select! {
            ended = trying.next() => match ended {
                Some(Ok(stream)) => return Ok(stream),
                Some(Err(error)) => last = error,
                None => return Err(last),
            },
            () = sleep(ATTEMPT_DELAY), if waiting.len() > 0 => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use socket2::{Domain, Socket, Type};

    use super::*;

    /// Returns an address that drops packets while the returned sockets live, because its listen
    /// backlog is full (listen(2)).
    fn dropping() -> (SocketAddr, Vec<Socket>) {
        let new = || Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
        let listener = new();
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        listener.bind(&any.into()).and_then(|()| listener.listen(0)).expect("a listener");
        let bound = listener.local_addr().expect("its address");
        let mut kept = vec![listener];
        loop {
            let socket = new();
            let connected = socket.connect_timeout(&bound, Duration::from_millis(100));
            kept.push(socket);
            if connected.is_err() {
                return (bound.as_socket().expect("an address of IP"), kept);
            }
        }
    }

    fn listening() -> (SocketAddr, TcpListener) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        (listener.local_addr().expect("its address"), listener)
    }

    async fn reached(addresses: &[SocketAddr], turn: usize) -> io::Result<SocketAddr> {
        let within = Duration::from_secs(60);
        let connecting = connect_to(addresses.to_vec(), turn);
        let connected = tokio::time::timeout(within, connecting).await;
        connected.expect("an end before the kernel gives up")?.peer_addr()
    }

    /// Linux drops packets at a full backlog. Other systems may refuse them.
    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    async fn a_name_is_reached_although_its_first_addresses_drop_packets() {
        let (dead, _kept) = dropping();
        let (also_dead, _too) = dropping();
        let (alive, _listener) = listening();
        for turn in 0..4 {
            let addresses = [dead, also_dead, alive];
            assert_eq!(reached(&addresses, turn).await.expect("a connection"), alive);
        }
    }

    #[tokio::test]
    async fn each_attempt_begins_with_another_address() {
        let (one, _listener) = listening();
        let (other, _too) = listening();
        let mut found = Vec::new();
        for turn in 0..3 {
            found.push(reached(&[one, other], turn).await.expect("a connection"));
        }
        assert_eq!(found, [one, other, one]);
    }

    /// Linux refuses a connection to a port that is only bound. macOS does not answer.
    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    async fn an_unreachable_host_fails_with_the_reason() {
        // The port stays bound, so that nothing else can listen on it.
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).expect("a free port");
        let closed = socket.local_addr().expect("its address");
        let refused = reached(&[closed, closed], 0).await.expect_err("nobody listens");
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        let nowhere = reached(&[], 1).await.expect_err("there is no address");
        assert_eq!(nowhere.to_string(), "the name has no address");
    }
}
