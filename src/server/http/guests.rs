//! Authenticates HTTP requests by `Authorization: Bearer TOKEN` (RFC 6750 §2.1), and checks their
//! rights. The rules are in [`quorate_core::wire::client::rights`].

use std::net::IpAddr;
use std::sync::Arc;

use actix_http::RequestHead;
use actix_web::http::header::AUTHORIZATION;
use quorate_actors::access::audit::Act;
use quorate_actors::access::caller::{Caller, rights_changed};
use quorate_actors::messages::{Question, Read};
use quorate_core::types::Index;
use quorate_core::wire::client::{ErrorCode, Failure, Op};
use tokio::sync::OwnedSemaphorePermit;

use super::Web;

/// An authenticated caller. It holds one of the node's request slots until it is dropped.
pub(super) struct Guest {
    caller: Caller,
    from: Option<IpAddr>,
    is_forwarded: bool,
    _place: OwnedSemaphorePermit,
}

/// Proof that the caller's rights were checked. Only [`Guest::permit`] creates one.
pub(super) struct Permit<'guest>(&'guest Guest);

impl Web {
    /// Authenticates a request and takes a slot for it. Call this before reading the body.
    pub(super) async fn guest(&self, request: &RequestHead) -> Result<Guest, Failure> {
        self.guest_with_token(request, bearer(request)).await
    }

    /// Like [`Self::guest`], for a token that does not come from the request's headers.
    pub(super) async fn guest_with_token(
        &self,
        request: &RequestHead,
        token: Option<&str>,
    ) -> Result<Guest, Failure> {
        super::forwarding::check_header(request)?;
        let place = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            let text = "too many HTTP requests wait: nothing was done, retry after a pause";
            Failure::new(ErrorCode::Overloaded, text)
        })?;
        let from = request.peer_addr.map(|address| address.ip());
        let mut caller = Caller::with_token(token);
        let view = &self.shared.view;
        let strangers = &self.shared.strangers;
        if caller.authenticate(view).is_err() {
            strangers.admit(from, view.clock.now())?;
            // The token may be newer than this node's state.
            self.catch_up().await?;
            caller.authenticate(view).inspect_err(|_| strangers.failed(from, view.clock.now()))?;
        }
        Ok(Guest { caller, from, is_forwarded: self.should_forward(request), _place: place })
    }

    /// Authenticates a guest by the newest tokens, if the leader will trust this node's check.
    pub(super) async fn confirm(&self, guest: &mut Guest) -> Result<(), Failure> {
        if guest.is_forwarded {
            self.catch_up().await?;
        }
        guest.caller.authenticate(&self.shared.view)
    }

    async fn catch_up(&self) -> Result<(), Failure> {
        let newest = |reply| self.shared.raft.do_send(Read(vec![Question::Status { reply }]));
        self.outcome(newest).await?.result.map(drop)
    }
}

/// The request's bearer token. Other schemes are meant for a proxy in front of the node.
fn bearer(request: &RequestHead) -> Option<&str> {
    let shown = request.headers().get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = shown.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

impl Guest {
    /// Who made the request.
    pub(super) fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Checks that the caller may perform `op`.
    pub(super) fn permit(&self, op: &Op) -> Result<Permit<'_>, Failure> {
        self.caller.may(op).map(|()| Permit(self))
    }

    /// Writes an action to the audit log.
    pub(super) fn audit(&self, act: &str, refused: Option<&Failure>) {
        let act = Act::named(act, &self.caller, self.from);
        act.ended(Index(0), refused.map_or(Ok(()), Err));
    }
}

impl Permit<'_> {
    /// The token's number, for the log.
    pub(super) fn token(&self) -> u64 {
        self.0.caller.token()
    }

    /// Whether this node answers in the leader's place, instead of redirecting.
    pub(super) fn is_forwarded(&self) -> bool {
        self.0.is_forwarded
    }

    /// Checks the token again once the answer is ready: this node may have been behind at first.
    pub(super) fn holds(&self, web: &Web) -> Result<(), Failure> {
        let mut caller = self.0.caller.clone();
        caller.authenticate(&web.shared.view)?;
        if caller.is_limited() && !self.0.caller.is_limited() {
            return Err(rights_changed());
        }
        Ok(())
    }
}
