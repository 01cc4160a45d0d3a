//! Makes a client of the gateway for a request, from its token (RFC 6750 §2.1) and from whether it
//! asks to be relayed.

use std::ops::Deref;
use std::sync::Arc;

use actix_http::RequestHead;
use actix_web::HttpRequest;
use actix_web::http::header::{AUTHORIZATION, HeaderName, ORIGIN, USER_AGENT};
use quorate_actors::gateway::auth::caller::Caller;
use quorate_actors::gateway::auth::origin::Origin;
use quorate_actors::gateway::{Client, Gateway};
use quorate_actors::monitoring::client_stats::Meter;
use quorate_core::gateway::Way;
use quorate_protocol::wire::client::{Failure, Status};

use super::Web;
use super::params::bad_request;
use crate::accept::OnConnection;
use crate::browsers::is_browser;
use crate::browsers::origin::{client_addresses, is_addressed_to};

/// The header by which a client asks not to be redirected.
static RELAY: HeaderName = HeaderName::from_static("quorate-relay");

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
        let is_welcome_only_here =
            token.is_none() && self.gateway.settings.web.exposure.is_closed();
        let is_relayed = wants_relay(request)? || is_welcome_only_here || self.is_detour(request);
        let way = if is_relayed { self.gateway.relayed_http() } else { Way::Http };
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

    /// Whether a request has reached a follower by an address that the cluster does not advertise,
    /// as through a tunnel. From there, the leader's address may lead to another cluster.
    fn is_detour(&self, request: &RequestHead) -> bool {
        let node_status = &self.gateway.node_status;
        !node_status.leads()
            && !is_addressed_to(&request.uri, request.headers(), &client_addresses(node_status))
    }
}

/// The meter of a request's connection, which learns the program's name from the request.
pub(crate) fn meter(gateway: &Gateway, request: &RequestHead) -> Option<Arc<Meter>> {
    let meter = gateway.client_stats.meter(request.peer_addr)?;
    meter.introduce(|| request.headers().get(USER_AGENT).map(AsRef::as_ref));
    Some(meter)
}

/// A browser would follow a redirect to another node without its token and with `Origin: null`,
/// which is refused.
fn wants_relay(request: &RequestHead) -> Result<bool, Failure> {
    let headers = request.headers();
    if !headers.get_all(&RELAY).all(|value| value == "always") {
        return Err(bad_request("`Quorate-Relay` must be `always`, or be left out"));
    }
    Ok(headers.contains_key(&RELAY) || headers.contains_key(ORIGIN) || is_browser(headers))
}

/// The request's bearer token. Other schemes are meant for a proxy in front of the node.
fn bearer(request: &RequestHead) -> Option<&str> {
    let shown = request.headers().get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = shown.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}
