//! Accepts a connection over TLS or in the clear, as `tls.mode` allows. The first byte shows which
//! of the two the other side uses.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use actix_rt::net::TcpStream;
use quorate_actors::runtime::logging::Repeated;
use quorate_actors::runtime::sockets::tls::{Keyrings, Tls, complain};
use quorate_net::Stream;
use quorate_net::tls::certificate::common_name;
use quorate_net::tls::{self, Keyring};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::Connections;

/// The timeout of the TLS handshake, equal to the timeout for the first request's headers.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The first byte of a TLS handshake (RFC 8446 §5.1). No HTTP method begins with it.
const HANDSHAKE: u8 = 0x16;

const SEVERAL_NAMES: &str = "client: a certificate has several common names. The last can identify \
                             a user of etcd; for a token, sign it again with one name";

/// The TLS settings of one listener.
#[derive(Clone, Debug)]
pub(crate) struct TlsDetector {
    keyring: Option<Arc<Keyring>>,
    also_clear: bool,
    /// Whether the routes may use the other side's certificate as proof of its identity.
    pub(crate) shows_certificate: bool,
    for_peers: bool,
    connections: Connections,
    said: Arc<Repeated>,
}

impl TlsDetector {
    pub(crate) fn new(tls: &Tls, for_peers: bool, connections: Connections) -> Self {
        let of = |tls: &Keyrings| if for_peers { tls.peers.clone() } else { tls.clients.clone() };
        Self {
            keyring: tls.as_ref().and_then(of),
            also_clear: tls.as_ref().is_none_or(|tls| tls.also_clear),
            shows_certificate: for_peers || tls.as_ref().is_some_and(|tls| tls.certificate_logins),
            for_peers,
            connections,
            said: Arc::default(),
        }
    }

    /// Prepares an accepted connection, performing the TLS handshake if needed. If the listener
    /// `has_http2`, a client that offers HTTP/2 gets it, because it may be a proxy that forwards
    /// gRPC.
    pub(crate) async fn open(self, tcp: TcpStream, has_http2: bool) -> io::Result<Stream> {
        let from = tcp.peer_addr().ok().map(crate::sockets::unmapped);
        tcp.set_nodelay(true)?;
        let Some(keyring) = &self.keyring else { return Ok(Stream::Clear(tcp)) };
        // Connections count towards the limit even before they send anything.
        let slot = self.connections.enter(&tcp)?;
        // Over the limit, prefer HTTP/1.1: only there can a health probe be recognized.
        let prefers_http2 = has_http2 && slot.surplus().is_none();
        let opened = timeout(TIMEOUT, self.encrypted(tcp, keyring, prefers_http2)).await;
        let opened = opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        match &opened {
            Err(error) => self.log_failure(from, error),
            Ok(stream)
                if !self.for_peers
                    && stream.certificate().and_then(common_name).is_some_and(|it| !it.is_only) =>
            {
                complain(&self.said, SEVERAL_NAMES);
            }
            Ok(_) => {}
        }
        opened
    }

    async fn encrypted(
        &self,
        mut tcp: TcpStream,
        keyring: &Keyring,
        prefers_http2: bool,
    ) -> io::Result<Stream> {
        let mut first = [0];
        if tcp.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if first == [HANDSHAKE] {
            return tls::accept(tcp, keyring, prefers_http2).await;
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
    let answer = response(&String::from_utf8_lossy(&request[..length]));
    tcp.write_all(answer.as_bytes()).await?;
    tcp.shutdown().await
}

const FOR_PROGRAMS: &str = r#"{"code":"tls_required","message":"this address takes encrypted connections only: use https:// or wss://, and name the CA's file (--ca, QUORATE_CA)"}"#;

/// The whole response: a link for a browser, and JSON for other clients.
pub(crate) fn response(request: &str) -> String {
    let (content_type, body) = match page(request) {
        Some(page) => ("text/html; charset=utf-8", page),
        None => ("application/json", FOR_PROGRAMS.to_owned()),
    };
    format!(
        "HTTP/1.1 426 Upgrade Required\r\nupgrade: TLS/1.2\r\nconnection: upgrade, close\r\n\
         content-type: {content_type}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

fn page(request: &str) -> Option<String> {
    header(request, "accept").filter(|types| types.starts_with("text/html"))?;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".:-[]_".contains(&byte);
    let host = header(request, "host").filter(|host| host.bytes().all(is_plain))?;
    Some(format!(
        "<!doctype html><html lang=\"en\"><title>Quorate</title>\
         <meta name=\"viewport\" content=\"width=device-width\">\
         <meta name=\"color-scheme\" content=\"light dark\">\
         <p>This node takes encrypted connections only. \
         Open <a href=\"https://{host}/ui/\">https://{host}/ui/</a>.\
         <p>If the browser does not trust the certificate, it needs the cluster's ca.pem."
    ))
}

fn header<'a>(request: &'a str, wanted: &str) -> Option<&'a str> {
    let mut headers = request.lines().filter_map(|line| line.split_once(':'));
    headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim())
}
