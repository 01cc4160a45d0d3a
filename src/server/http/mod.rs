//! The HTTP interface on the client address: its routes, and the status.
//!
//! Each handler gets a client of the gateway from `Web::client`, and makes its calls through that.

use std::sync::Arc;

use actix_http::RequestHead;
use actix_web::{HttpRequest, HttpResponse, Resource, Route, Scope, web};
use bytes::Bytes;
use quorate_actors::gateway::Gateway;
use quorate_actors::node_status::NodeStatus;
use quorate_core::gateway::check_size;
use quorate_protocol::types::StoreId;
use quorate_protocol::wire::client::{Failure, SESSION_PATH};

use crate::accept::Connections;
use crate::ui::Collector;

mod authentication;
mod backups;
mod body;
mod changes;
mod conditional_writes;
mod etags;
pub(crate) mod events;
mod expiry;
mod fast_path;
mod folders;
pub(crate) mod force_move_member;
pub(crate) mod idempotency;
mod increments;
mod keys;
pub(crate) mod metrics;
mod metrics_formats;
mod middleware;
mod pages;
mod params;
mod probes;
mod queue_bodies;
mod queue_metrics;
mod queues;
mod quotas;
mod report;
mod responses;
pub(crate) mod send_in_pieces;
pub(crate) mod sessions;
pub(crate) mod top_clients;
pub(crate) mod ui;
mod usage_queries;
mod writes;

use authentication::Head;
pub(crate) use authentication::meter;
use body::nothing;
pub(crate) use fast_path::FastPath;
pub(crate) use middleware::middleware;
use params::bad_request;
pub(crate) use params::{acked, idempotency, no_params};
pub(crate) use probes::options_like_get;
pub(crate) use responses::{overloaded, respond, signpost};

/// The context shared by all HTTP handlers.
#[derive(Clone)]
pub(crate) struct Web {
    /// The way to the actors.
    pub gateway: Arc<Gateway>,
    /// What the parts of the node publish.
    pub node_status: Arc<NodeStatus>,
    /// Collects the nodes' reports for the web UI.
    pub collector: Collector,
    /// The node's TCP connections.
    pub connections: Connections,
}

type Answer = Result<HttpResponse, Failure>;

/// The health checks. They answer under any host name, and even above the connection limit, so that
/// a busy node is not restarted.
pub(crate) fn health() -> [Resource; 4] {
    [
        at("/healthz", READ).get(probes::healthz),
        at("/readyz", READ).get(probes::readyz),
        at("/leaderz", READ).get(probes::leaderz),
        at("/voterz", READ).get(probes::voterz),
    ]
}

/// The metrics, which answer wherever the health checks do. If `is_open`, they need no token.
pub(crate) fn metrics_route(is_open: bool) -> Resource {
    at("/metrics", READ)
        .get(move |request, web, api, body| metrics::serve(request, web, api, body, is_open))
}

/// The status route. It answers above the connection limit, and to requests without a `Host`.
pub(crate) fn node_status() -> Resource {
    at("/v1/status", READ).get(status)
}

/// The other client routes. `keys` is `http.enabled`, `page` is `http.ui`, and `session` handles
/// websocket upgrades.
pub(crate) fn others(keys: bool, page: bool, session: Route) -> Scope {
    let sessions = at(SESSION_PATH, "GET, HEAD, POST, OPTIONS").route(session).post(sessions::open);
    let scope = web::scope("").service(sessions);
    let scope = backups::routes().into_iter().fold(scope, Scope::service);
    let scope = scope.service(at("/v1/session/{id}", "DELETE, OPTIONS").delete(sessions::close));
    let pages = if page { ui::routes() } else { vec![] };
    let scope = pages.into_iter().fold(scope, Scope::service);
    let scope =
        usage_queries::routes().into_iter().fold(scope, Scope::service).service(quotas::route());
    let scope = scope.service(folders::route());
    let scope = scope.service(changes::route());
    let no_path = web::to(move || responses::no_path(keys, page));
    let scope = scope.service(force_move_member::route()).default_service(no_path);
    if !keys {
        let paths = ["/v1/kv", "/v1/kv/{key:.*}", "/v1/queues", "/v1/queues/{name:.*}"];
        return scope.service(web::resource(paths).to(responses::no_keys));
    }
    let scope = queues::routes().into_iter().fold(scope, Scope::service);
    let key = at("/v1/kv/{key:.*}", "GET, HEAD, PUT, POST, DELETE, OPTIONS").get(keys::get);
    let key = key.put(writes::put).post(writes::post).delete(writes::delete);
    scope.service(at("/v1/kv", READ).get(keys::list)).service(key)
}

/// The methods of a read-only path. [`middleware()`] turns HEAD into GET.
const READ: &str = "GET, HEAD, OPTIONS";

/// Creates a resource that refuses unsupported methods and lists the allowed ones.
fn at(path: &str, methods: &'static str) -> Resource {
    let refuse = move |request: HttpRequest| async move { responses::no_method(&request, methods) };
    web::resource(path).default_service(web::to(refuse))
}

impl Web {
    /// The store that entity tags name.
    fn store(&self) -> StoreId {
        self.node_status.store_or_stand_in()
    }

    /// Decodes the key of a request's path, which must not be empty or too long.
    fn key(&self, request: &RequestHead, if_empty: &str) -> Result<Bytes, Failure> {
        let key = params::key_of(request)?;
        if key.is_empty() {
            return Err(bad_request(format!("the key is empty{if_empty}")));
        }
        check_size("key", &key, self.gateway.limits.key_bytes).map(|()| key)
    }
}

async fn status(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        nothing(&request, body).await?;
        let status = match web.status_without_store(&Head::of(&request)) {
            Some(status) => status,
            None => web.client(&Head::of(&request)).await?.status().await?,
        };
        Ok(HttpResponse::Ok().json(status))
    };
    respond(web.gateway.metrics.measure("status", answer).await)
}
