//! The web UI's websocket. It sends the full state first, then only changes.
//!
//! A browser cannot add a token to a websocket request, so the first message carries the token.

use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use bytes::Bytes;
use quorate_actors::budget::Purpose;
use quorate_actors::jwt;
use quorate_actors::runtime::sockets::websocket::{Incoming, WebSocket};
use quorate_protocol::wire::client::{ErrorCode, Failure, MemberInfo, Op, shortened};
use serde::Deserialize;
use serde_json::json;
use tokio::time::timeout;

use super::crowded;
use crate::accept::upgrades::{self, Handshake};
use crate::http::report::whole;
use crate::http::{Head, Web, respond};
use crate::ui::PageUpdates;

/// How often an update is sent, even an empty one. Otherwise the page would switch to another node.
const PAUSE: Duration = Duration::from_millis(250);
/// How long a page has to send its token.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The size limit of the message that carries the token.
const LONGEST: usize = jwt::LONGEST_BYTES + (1 << 10);

/// The first message of a page.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Greeting {
    token: Option<String>,
}

pub(super) async fn live(request: HttpRequest, web: web::Data<Web>) -> HttpResponse {
    let handshake = match Handshake::of(&request) {
        Ok(handshake) => handshake,
        Err(why) => return respond(Err(Failure::new(ErrorCode::BadRequest, why))),
    };
    upgrades::accept(handshake, LONGEST, None, async move |mut socket: WebSocket| {
        if let Err(failure) = show(&request, &web, &mut socket).await {
            drop(socket.sender.text(&refusal(&failure, &[])).await);
        }
        socket.sender.close(Some(1000), "").await;
    })
}

/// Waits for a text message, and answers pings meanwhile. Returns `None` after anything else.
async fn next_text(socket: &mut WebSocket) -> Option<Bytes> {
    loop {
        match socket.next().await.ok()? {
            Incoming::Text(text) => return Some(text),
            Incoming::Binary(_) => return None,
            Incoming::Ping(bytes) => socket.sender.pong(&bytes).await.ok()?,
            Incoming::Pong | Incoming::Part => {}
        }
    }
}

/// The last message to a page that is not served. It may try the `members` instead.
fn refusal(failure: &Failure, members: &[MemberInfo]) -> String {
    let mut refused =
        json!({"code": failure.code.as_str(), "message": shortened(&failure.message)});
    if !members.is_empty() {
        refused["members"] = json!(members);
    }
    json!({"refused": refused}).to_string()
}

async fn show(request: &HttpRequest, web: &Web, socket: &mut WebSocket) -> Result<(), Failure> {
    let Ok(Some(first)) = timeout(TIMEOUT, next_text(socket)).await else {
        return Err(Failure::new(ErrorCode::BadRequest, "the first message must carry the token"));
    };
    let greeting: Greeting = serde_json::from_slice(&first)
        .map_err(|error| Failure::new(ErrorCode::BadRequest, error.to_string()))?;
    let client = web.client_with_token(&Head::of(request), greeting.token.as_deref()).await?;
    client.may(&Op::Status).await?;
    let Some(mut feed) = PageUpdates::open(&web.collector) else {
        drop(socket.sender.text(&refusal(&crowded(), &web.node_status.members())).await);
        return Ok(());
    };
    web.collector.await_first_reports(&web.node_status).await;
    loop {
        client.may(&Op::Status).await?;
        let json = whole(&feed.changes(&web.node_status).unwrap_or_else(|| json!({})))?;
        let unsent = client.account().charge(Purpose::Replies, json.capacity() as u64);
        if socket.sender.text(&String::from_utf8_lossy(&json)).await.is_err() {
            return Ok(());
        }
        drop((json, unsent));
        if let Ok(None) = timeout(PAUSE, next_text(socket)).await {
            return Ok(());
        }
    }
}
