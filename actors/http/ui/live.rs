//! The websocket of a page: all there is, then what has changed.
//!
//! A browser cannot send a token with a websocket's request, so its first message has it.

use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use actix_ws::{CloseCode, Message, MessageStream, Session};
use futures_util::StreamExt;
use quorate_core::wire::client::{ErrorCode, Failure, Op};
use serde::Deserialize;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::crowded;
use crate::http::{Web, respond};
use crate::ui::Scene;

/// How often changes are sent.
const PAUSE: Duration = Duration::from_millis(250);
/// After so many of them without a change something is said all the same: a page leaves a node that is silent.
const SILENCE: u32 = 4;
/// For so long a page may take to show its token.
const PATIENCE: Duration = Duration::from_secs(10);
/// A token and what is around it.
const LONGEST: usize = 4_096;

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
            return Ok(respond(&request, Err(failure)));
        }
    };
    actix_rt::spawn(show(request, web, session, stream.max_frame_size(LONGEST)));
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
        let told = json!({"refused": {"code": failure.code.as_str(), "message": failure.message}});
        drop(session.text(told.to_string()).await);
    }
    drop(session.close(Some(CloseCode::Normal.into())).await);
}

async fn show_until(
    request: &HttpRequest,
    web: &Web,
    session: &mut Session,
    stream: &mut MessageStream,
) -> Result<(), Failure> {
    let Ok(Some(Ok(Message::Text(first)))) = timeout(PATIENCE, stream.next()).await else {
        return Err(Failure::new(ErrorCode::BadRequest, "the first message has the token"));
    };
    let greeting: Greeting = serde_json::from_str(&first)
        .map_err(|error| Failure::new(ErrorCode::BadRequest, error.to_string()))?;
    let guest = web.guest_showing(request, greeting.token.as_deref()).await?;
    let permit = guest.permit(&Op::Status)?;
    let mut scene = Scene::open(&web.gallery).ok_or_else(crowded)?;
    let mut silent = 0;
    loop {
        permit.holds(web)?;
        let changes = scene.changes(&web.shared.view);
        silent = if changes.is_some() { 0 } else { silent + 1 };
        if changes.is_some() || silent == SILENCE {
            silent = 0;
            let changes = changes.unwrap_or_else(|| json!({}));
            if session.text(changes.to_string()).await.is_err() {
                return Ok(());
            }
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
