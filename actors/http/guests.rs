//! Who asks over HTTP, and what they may: `Authorization: Bearer TOKEN` (RFC 6750 §2.1).

use std::net::IpAddr;
use std::sync::Arc;

use actix_web::HttpRequest;
use actix_web::http::header::AUTHORIZATION;
use quorate_core::types::Index;
use quorate_core::wire::client::{ErrorCode, Failure, Op};
use tokio::sync::OwnedSemaphorePermit;

use super::Web;
use crate::messages::{Question, Read};
use crate::shared::audit::Act;
use crate::shared::caller::Caller;

/// Somebody who is let in: one of few at a time, until the request is answered.
pub(super) struct Guest {
    caller: Caller,
    from: Option<IpAddr>,
    _place: OwnedSemaphorePermit,
}

/// The right to ask an actor for something.
pub(super) struct Permit<'guest>(&'guest Guest);

impl Web {
    /// Lets somebody in, before anything of the request is held.
    pub(super) async fn guest(&self, request: &HttpRequest) -> Result<Guest, Failure> {
        self.guest_showing(request, bearer(request)).await
    }

    /// Lets somebody in who shows a token otherwise than in the request's head.
    pub(super) async fn guest_showing(
        &self,
        request: &HttpRequest,
        token: Option<&str>,
    ) -> Result<Guest, Failure> {
        let place = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            let text = "too many HTTP requests wait: nothing was done, retry after a pause";
            Failure::new(ErrorCode::Overloaded, text)
        })?;
        let from = request.peer_addr().map(|address| address.ip());
        let mut caller = Caller::showing(token);
        let view = &self.shared.view;
        let strangers = &self.shared.strangers;
        if caller.look(view).is_err() {
            strangers.admit(from, view.clock.now())?;
            // The token may be newer than this node's state.
            let newest = |reply| self.shared.raft.do_send(Read(vec![Question::Status { reply }]));
            self.outcome(newest).await?.result?;
            caller.look(view).inspect_err(|_| strangers.failed(from, view.clock.now()))?;
        }
        Ok(Guest { caller, from, _place: place })
    }
}

/// The token that a request shows. Other schemes are for whoever stands before the node.
fn bearer(request: &HttpRequest) -> Option<&str> {
    let shown = request.headers().get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = shown.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

impl Guest {
    /// The right to do that.
    pub(super) fn permit(&self, op: &Op) -> Result<Permit<'_>, Failure> {
        self.caller.may(op).map(|()| Permit(self))
    }

    /// Tells the log of an act.
    pub(super) fn tell(&self, act: &str, refused: Option<&Failure>) {
        let act = Act::named(act, &self.caller, self.from);
        act.ended(Index(0), refused.map_or(Ok(()), Err));
    }
}

impl Permit<'_> {
    /// The token's number, for the log.
    pub(super) fn token(&self) -> u64 {
        self.0.caller.token()
    }

    /// Whether the token counts still, now that there is an answer: this node may have been behind.
    pub(super) fn holds(&self, web: &Web) -> Result<(), Failure> {
        self.0.caller.clone().look(&web.shared.view)
    }
}
