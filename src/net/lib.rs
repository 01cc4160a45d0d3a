//! Connections to a host by its name, of which only one address may lead anywhere: another is behind a
//! firewall that drops packets, or is of a machine that is gone.
//!
//! Called by whoever dials a node: the other nodes, and programs by `quorate-client`. tokio tries the
//! next address only when the one before has failed, which takes two minutes where packets are dropped
//! (tcp(7), `tcp_syn_retries`), and nobody waits for a node that long.
//!
//! [`tls`] encrypts them, and says who is at the other end.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::sleep;

pub mod secrets;
mod stream;
pub mod tls;

pub use stream::Stream;

/// How long an address may be tried alone (RFC 8305 §5 recommends this).
const ALONE: Duration = Duration::from_millis(250);

/// Connects to `host:port`, at the first of its addresses that answers.
///
/// `turn` counts the attempts of whoever dials. Each begins with another address, for who answers at
/// the first one may be somebody else.
///
/// # Errors
/// When the name has no address, or none of them answers: what the last one said.
pub async fn connect(address: &str, turn: usize) -> io::Result<TcpStream> {
    connect_to(lookup_host(address).await?.collect(), turn).await
}

/// Begins with one address, and goes on to the next when that has failed or takes long; those before
/// may still answer meanwhile.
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
            () = sleep(ALONE), if waiting.len() > 0 => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use socket2::{Domain, Socket, Type};

    use super::*;

    /// An address that drops packets, as long as what is returned lives: as many connections wait there
    /// as may (listen(2)).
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
        let within = Duration::from_secs(5);
        let connecting = connect_to(addresses.to_vec(), turn);
        let connected = tokio::time::timeout(within, connecting).await;
        connected.expect("an end within 5 s")?.peer_addr()
    }

    #[tokio::test]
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

    #[tokio::test]
    async fn who_answers_nowhere_is_refused_with_the_reason() {
        let (closed, listener) = listening();
        drop(listener);
        let refused = reached(&[closed, closed], 0).await.expect_err("nobody listens");
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        let nowhere = reached(&[], 1).await.expect_err("there is no address");
        assert_eq!(nowhere.to_string(), "the name has no address");
    }
}
