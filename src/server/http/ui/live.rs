//! The web UI's websocket. It sends the full state first, then only changes.
//!
//! A browser cannot add a token to a websocket request, so the first message carries the token.

use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use actix_ws::{CloseCode, Message, MessageStream, Session};
use futures_util::StreamExt;
use quorate_actors::runtime::tasks;
use quorate_actors::shared::jwt;
use quorate_protocol::wire::client::{ErrorCode, Failure, MemberInfo, Op};
use serde::Deserialize;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::crowded;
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

pub(super) async fn live(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> Result<HttpResponse, actix_web::Error> {
    let (response, session, stream) = match actix_ws::handle(&request, body) {
        Ok(upgraded) => upgraded,
        Err(error) => {
            let failure = Failure::new(ErrorCode::BadRequest, error.to_string());
            return Ok(respond(Err(failure)));
        }
    };
    tasks::spawn(show(request, web, session, stream.max_frame_size(LONGEST)));
    Ok(response)
}

async fn show(
    request: HttpRequest,
    web: web::Data<Web>,
    mut session: Session,
    mut stream: MessageStream,
) {
    let ended = show_until(&request, &web, &mut session, &mut stream).await;
    if let Err(failure) = ended {
        drop(session.text(refusal(&failure, &[])).await);
    }
    drop(session.close(Some(CloseCode::Normal.into())).await);
}

/// The last message to a page that is not served. It may try the `members` instead.
fn refusal(failure: &Failure, members: &[MemberInfo]) -> String {
    let mut refused = json!({"code": failure.code.as_str(), "message": failure.message});
    if !members.is_empty() {
        refused["members"] = json!(members);
    }
    json!({"refused": refused}).to_string()
}

async fn show_until(
    request: &HttpRequest,
    web: &Web,
    session: &mut Session,
    stream: &mut MessageStream,
) -> Result<(), Failure> {
    let Ok(Some(Ok(Message::Text(first)))) = timeout(TIMEOUT, stream.next()).await else {
        return Err(Failure::new(ErrorCode::BadRequest, "the first message must carry the token"));
    };
    let greeting: Greeting = serde_json::from_str(&first)
        .map_err(|error| Failure::new(ErrorCode::BadRequest, error.to_string()))?;
    let client = web.client_with_token(&Head::of(request), greeting.token.as_deref()).await?;
    client.may(&Op::Status).await?;
    let Some(mut feed) = PageUpdates::open(&web.collector) else {
        drop(session.text(refusal(&crowded(), &web.gateway.node_status.members())).await);
        return Ok(());
    };
    web.collector.await_first_reports(&web.gateway.node_status).await;
    loop {
        client.may(&Op::Status).await?;
        let changes = feed.changes(&web.gateway.node_status).unwrap_or_else(|| json!({}));
        if session.text(changes.to_string()).await.is_err() {
            return Ok(());
        }
        tokio::select! {
            () = sleep(PAUSE) => {}
            heard = stream.next() => match heard {
                Some(Ok(Message::Ping(bytes))) => drop(session.pong(&bytes).await),
                Some(Ok(Message::Pong(_) | Message::Text(_))) => {}
                _ => return Ok(()),
            },
        }
    }
}
