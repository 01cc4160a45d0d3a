//! A websocket from the page straight to the playground, which works when no node runs.
//!
//! The page sends commands as text. It receives a reply to each, in order, and the playground's
//! state whenever that changes. The socket's path is a secret that the page gets through a node,
//! so the node's checks of origin and token also protect this socket.

use std::time::Duration;

use futures_util::stream::FuturesOrdered;
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::tungstenite::handshake::server::{
    Callback, ErrorResponse, Request, Response,
};
use tokio_tungstenite::tungstenite::http::StatusCode;
use tokio_tungstenite::tungstenite::{Error, Message};

use super::input::Controls;

/// How often to check whether the state has changed.
const INTERVAL: Duration = Duration::from_millis(250);
/// How long a new connection has to present the secret.
const HANDSHAKE_TIME: Duration = Duration::from_secs(10);

/// Starts to accept pages on loopback. Returns the secret URL.
pub(super) async fn listen(controls: Controls) -> std::io::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let mut secret = [0; 16];
    getrandom::fill(&mut secret).map_err(|error| std::io::Error::other(error.to_string()))?;
    let path = format!("/{:032x}", u128::from_le_bytes(secret));
    let url = format!("ws://{address}{path}");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, SecretPath(path.clone()), controls.clone()));
        }
    });
    Ok(url)
}

/// Refuses a handshake for any other path.
struct SecretPath(String);

impl Callback for SecretPath {
    fn on_request(self, request: &Request, response: Response) -> Result<Response, ErrorResponse> {
        if request.uri().path() == self.0 {
            return Ok(response);
        }
        let mut refusal = ErrorResponse::new(None);
        *refusal.status_mut() = StatusCode::FORBIDDEN;
        Err(refusal)
    }
}

async fn serve(stream: TcpStream, path: SecretPath, controls: Controls) -> Result<(), Error> {
    let handshake = tokio_tungstenite::accept_hdr_async(stream, path);
    let Ok(socket) = tokio::time::timeout(HANDSHAKE_TIME, handshake).await else { return Ok(()) };
    let mut socket = socket?;
    let controls = &controls;
    let mut replies = FuturesOrdered::new();
    let mut ticks = tokio::time::interval(INTERVAL);
    let mut sent = Value::Null;
    loop {
        tokio::select! {
            message = socket.next() => match message.transpose()? {
                Some(Message::Text(line)) => {
                    replies.push_back(async move { controls.execute(&line).await });
                }
                Some(_) => {}
                None => return Ok(()),
            },
            Some(mut reply) = replies.next() => {
                sent = controls.state();
                reply.state = Some(sent.clone());
                socket.send(Message::text(json!(reply).to_string())).await?;
            }
            _ = ticks.tick() => {
                let state = controls.state();
                if state != sent {
                    socket.send(Message::text(json!({"state": state}).to_string())).await?;
                    sent = state;
                }
            }
        }
    }
}
