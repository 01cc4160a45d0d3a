//! Distinguishes HTTP/2 from HTTP/1.1 by a connection's first bytes.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;

use actix_server::GracefulShutdownSignal;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use crate::accept::hangup::Observed;
use crate::etcd::Api;
use crate::etcd::grpc::{self, WebServer};
use crate::listen::REQUEST;

/// The start of HTTP/2's preface (RFC 9113 §3.4).
const PREFACE: &[u8] = b"PRI ";
/// The web server's answer to a connection that sends no request.
const TIMED_OUT: &[u8] =
    b"HTTP/1.1 408 Request Timeout\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

/// Serves an HTTP/2 connection to its end. Returns any other connection, for the web server.
pub(crate) async fn serve_http2(
    api: Rc<Api>,
    web: WebServer,
    mut socket: Observed,
    from: Option<SocketAddr>,
    stops: &GracefulShutdownSignal,
) -> io::Result<Option<Observed>> {
    let is_http2 = tokio::select! {
        biased;
        is_http2 = timeout(REQUEST, socket.starts_with(PREFACE)) => is_http2,
        () = stops.notified() => return Ok(None),
    };
    let Ok(is_http2) = is_http2 else {
        socket.write_all(TIMED_OUT).await?;
        return socket.shutdown().await.map(|()| None);
    };
    if !is_http2? {
        return Ok(Some(socket));
    }
    // Boxed, so that this large future does not enlarge that of every other connection.
    Box::pin(grpc::serve(api, web, socket, from)).await;
    Ok(None)
}
