//! What the sockets of clients and peers have in common: TLS, limits on memory, and keepalive.

use actix_ws::{AggregatedMessage, AggregatedMessageStream, Session};
use bytes::Bytes;
use futures_util::StreamExt;

pub mod keepalive;
pub mod kernel_buffers;
pub mod pace;
pub mod tls;
pub mod websocket_limits;

/// Returns the next binary message, or the reason why the connection ended.
///
/// # Errors
/// The reason why the connection has ended.
pub async fn next_frame(
    session: &mut Session,
    stream: &mut AggregatedMessageStream,
) -> Result<Bytes, String> {
    loop {
        let Some(message) = stream.next().await else { return Err("connection lost".to_owned()) };
        match message {
            Ok(AggregatedMessage::Binary(bytes)) => return Ok(bytes),
            Ok(AggregatedMessage::Ping(bytes)) => drop(session.pong(&bytes).await),
            Ok(AggregatedMessage::Pong(_)) => {}
            Ok(AggregatedMessage::Close(_)) => return Err("closed".to_owned()),
            Ok(AggregatedMessage::Text(_)) => return Err("a text frame".to_owned()),
            Err(error) => return Err(error.to_string()),
        }
    }
}
