//! Makes a client of the gateway for a request, from its token (RFC 6750 §2.1).

use std::ops::Deref;
use std::sync::Arc;

use actix_http::RequestHead;
use actix_web::HttpRequest;
use actix_web::http::header::{AUTHORIZATION, USER_AGENT};
use quorate_actors::gateway::auth::caller::Caller;
use quorate_actors::gateway::auth::origin::Origin;
use quorate_actors::gateway::{Client, Gateway};
use quorate_actors::monitoring::client_stats::Meter;
use quorate_protocol::wire::client::{Failure, Status};

use super::Web;
use crate::accept::OnConnection;

/// The routes that show what is wrong, and so work beyond an operator's share of the connections.
const FOR_OPERATORS: [&str; 5] = ["/v1/status", "/v1/top", "/v1/events", "/v1/holders", "/v1/time"];

/// A request's head, and where its connection comes from.
#[derive(Clone, Copy)]
pub(super) struct Head<'a> {
    pub(super) head: &'a RequestHead,
    pub(super) origin: Origin,
}

impl<'a> Head<'a> {
    pub(super) fn of(request: &'a HttpRequest) -> Self {
        Self { head: request.head(), origin: request.origin() }
    }

    fn caller(&self, token: Option<&str>) -> Caller {
        Caller::with_token(token).coming_from(self.origin)
    }
}

impl Deref for Head<'_> {
    type Target = RequestHead;

    fn deref(&self) -> &RequestHead {
        self.head
    }
}

impl Web {
    /// The node's status if it has no store, and the request may see that.
    pub(super) fn status_without_store(&self, request: &Head<'_>) -> Option<Status> {
        let status = self.gateway.status_without_store()?;
        request.caller(bearer(request)).may_see_empty_node().then_some(status)
    }

    /// Authenticates a request, and waits for a slot. Call this before reading the body.
    pub(super) async fn client(&self, request: &Head<'_>) -> Result<Client, Failure> {
        self.client_with_token(request, bearer(request)).await
    }

    /// Like [`Self::client`], for a token that does not come from the request's headers.
    pub(super) async fn client_with_token(
        &self,
        request: &Head<'_>,
        token: Option<&str>,
    ) -> Result<Client, Failure> {
        self.admit(request, token, meter(&self.gateway, request)).await
    }

    /// Like [`Self::client`], for a scrape of the metrics, which must not count its own connection.
    pub(super) async fn scraper(&self, request: &Head<'_>) -> Result<Client, Failure> {
        self.admit(request, bearer(request), None).await
    }

    async fn admit(
        &self,
        request: &Head<'_>,
        token: Option<&str>,
        meter: Option<Arc<Meter>>,
    ) -> Result<Client, Failure> {
        let way = self.gateway.http_way();
        let from = request.peer_addr.map(|address| address.ip());
        let client = Client::new(&self.gateway, way, request.caller(token), from).metered(meter);
        client.count_at_least("other");
        client.authenticate().await?;
        let is_diagnosis = FOR_OPERATORS.iter().any(|path| request.uri.path().starts_with(path));
        if !(is_diagnosis && client.is_operator()) {
            client.charge_connection()?;
        }
        client.take_slot().await?;
        Ok(client)
    }
}

/// The meter of a request's connection, which learns the program's name from the request.
pub(crate) fn meter(gateway: &Gateway, request: &RequestHead) -> Option<Arc<Meter>> {
    let meter = gateway.client_stats.meter(request.peer_addr)?;
    meter.introduce(|| request.headers().get(USER_AGENT).map(AsRef::as_ref));
    Some(meter)
}

/// The request's bearer token. Other schemes are meant for a proxy in front of the node.
fn bearer(request: &RequestHead) -> Option<&str> {
    let shown = request.headers().get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = shown.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}
