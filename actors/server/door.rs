//! Accepts a connection over TLS or in the clear, as `tls.mode` allows. The first byte shows which
//! of the two the other side uses.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix_rt::net::TcpStream;
use quorate_net::Stream;
use quorate_net::tls::{self, Keyring};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::server::connections::Connections;
use crate::shared::repeated::Repeated;
use crate::shared::tls::{Tls, complain};

/// The timeout of the TLS handshake, equal to the timeout for the first request's headers.
const PATIENCE: Duration = Duration::from_secs(5);
/// The first byte of a TLS handshake (RFC 8446 §5.1). No HTTP method begins with it.
const HANDSHAKE: u8 = 0x16;

/// The TLS settings of one listener.
#[derive(Clone, Debug)]
pub(super) struct Door {
    keyring: Option<Arc<Keyring>>,
    also_clear: bool,
    for_peers: bool,
    connections: Connections,
    said: Arc<Mutex<Repeated>>,
}

impl Door {
    pub(super) fn new(tls: &Tls, for_peers: bool, connections: Connections) -> Self {
        let of = |tls: &crate::shared::tls::Keyrings| {
            Arc::clone(if for_peers { &tls.peers } else { &tls.clients })
        };
        Self {
            keyring: tls.as_ref().map(of),
            also_clear: tls.as_ref().is_none_or(|tls| tls.also_clear),
            for_peers,
            connections,
            said: Arc::default(),
        }
    }

    /// Prepares an accepted connection, performing the TLS handshake if needed.
    pub(super) async fn open(self, tcp: TcpStream) -> io::Result<(Stream, Option<SocketAddr>)> {
        let from = tcp.peer_addr().ok();
        tcp.set_nodelay(true)?;
        let Some(keyring) = &self.keyring else { return Ok((Stream::Clear(tcp), from)) };
        // Connections count towards the limit even before they send anything.
        let _place = self.connections.enter(&tcp)?;
        let opened = timeout(PATIENCE, self.encrypted(tcp, keyring)).await;
        let opened = opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        if let Err(error) = &opened {
            self.log_failure(from, error);
        }
        opened.map(|stream| (stream, from))
    }

    async fn encrypted(&self, mut tcp: TcpStream, keyring: &Keyring) -> io::Result<Stream> {
        let mut first = [0];
        if tcp.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if first == [HANDSHAKE] {
            return tls::accept(tcp, keyring).await;
        }
        if self.also_clear {
            return Ok(Stream::Clear(tcp));
        }
        refuse(&mut tcp).await?;
        Err(io::Error::other("it is not encrypted, and tls.mode is \"require\""))
    }

    /// Logs a failed connection. A mere port check is harmless, and is logged at debug level.
    fn log_failure(&self, from: Option<SocketAddr>, error: &io::Error) {
        let from = from.map(|from| from.ip().to_string()).unwrap_or_default();
        let who = if self.for_peers { "peer" } else { "client" };
        let why = tls::plain(error);
        match error.kind() {
            io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::TimedOut => {
                log::debug!("{who}: a connection from {from} was not established: {why}");
            }
            _ => complain(&self.said, &format!("{who}: refused a connection from {from}: {why}")),
        }
    }
}

/// Replies in plain HTTP that TLS is required (RFC 2817 §4.2). The request is read first, because
/// closing a socket with unread bytes would discard the reply.
async fn refuse(tcp: &mut TcpStream) -> io::Result<()> {
    let mut request = [0; 4_096];
    let length = tcp.read(&mut request).await?;
    let answer = super::tls_required::response(&String::from_utf8_lossy(&request[..length]));
    tcp.write_all(answer.as_bytes()).await?;
    tcp.shutdown().await
}
