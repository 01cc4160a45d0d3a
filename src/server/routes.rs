//! The routes of the client and the peer address, and the guards in front of them.

use std::rc::Rc;
use std::sync::Arc;

use actix_web::body::BoxBody;
use actix_web::dev::{AppService, HttpServiceFactory, ServiceRequest, ServiceResponse};
use actix_web::http::ConnectionType;
use actix_web::http::header::ORIGIN;
use actix_web::middleware::{Next, from_fn};
use actix_web::{Error, HttpResponse, web};
use quorate_actors::gateway::auth::first_tokens;
use quorate_actors::lifecycle::Actors;
use quorate_actors::runtime::sockets::websocket::Arriving;
use quorate_actors::runtime::supervisor;
use quorate_actors::runtime::tasks;
use quorate_actors::settings::Settings;
use quorate_core::wire::forward::FORWARD_PATH;
use quorate_core::wire::peer::{PICTURE_PATH, RAFT_PATH, SNAPSHOT_PATH};

use crate::accept::{Connections, OnConnection};
use crate::browsers;
use crate::browsers::origin::{self, client_addresses};
use crate::etcd::{self, Api, json};
use crate::http::{self, Web, overloaded};
use crate::native::{self, Clients};
use crate::peers::{self, Acceptor, Lane};
use crate::ui::{Collector, Reporter};

/// The state that the server's handlers need.
#[derive(Clone)]
pub(crate) struct Parts {
    /// The node's settings.
    pub settings: Arc<Settings>,
    /// The node's actors.
    pub actors: Actors,
    /// The context for peer connections.
    pub acceptor: Acceptor,
    /// Collects the nodes' reports for the web UI.
    pub collector: Collector,
    /// The connections of clients.
    pub clients: Clients,
    /// The node's TCP connections.
    pub connections: Connections,
    /// What the calls of etcd's API share.
    pub etcd: Arc<etcd::Shared>,
}

impl Parts {
    pub(crate) fn of(actors: Actors, connections: Connections) -> Self {
        let Actors { gateway, dialler, raft, snapshots, background, .. } = actors.clone();
        let settings = Arc::clone(&dialler.settings);
        let own = Arc::clone(&gateway);
        background.call(|| {
            tasks::spawn(first_tokens::require(Arc::clone(&own)));
            tasks::spawn(etcd::require_logins(own));
        });
        let reporter = Reporter {
            gateway: gateway.clone(),
            node_status: Arc::clone(&actors.node_status),
            process: settings.process,
            background,
        };
        let arriving = Arriving::new(settings.queues.arriving_bytes);
        Self {
            collector: Collector::new(reporter.clone(), dialler.clone()),
            clients: Clients::new(gateway, Arc::clone(&settings), arriving.clone()),
            acceptor: Acceptor {
                reporter,
                settings: dialler.settings,
                node_status: dialler.node_status,
                raft,
                snapshots,
                complained: Arc::default(),
            },
            etcd: Arc::new(etcd::Shared::new(arriving, &settings)),
            settings,
            actors,
            connections,
        }
    }

    /// The same parts, for another thread that serves clients.
    pub(crate) fn for_this_thread(&self) -> Self {
        let actors = self.actors.for_this_thread();
        let clients = self.clients.through(Arc::clone(&actors.gateway));
        Self { actors, clients, ..self.clone() }
    }
}

/// One of a node's listeners.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Address {
    Peers,
    Clients,
    /// `listen.http`.
    Http,
    /// `metrics.address`.
    Probes,
}

impl Address {
    pub(crate) fn is_for_clients(self) -> bool {
        matches!(self, Self::Clients | Self::Http)
    }
}

/// The routes of one listener. No spelling of a path can reach the other listener's routes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Routes {
    /// Who is served here.
    pub address: Address,
    /// Whether the routes for keys are served.
    pub keys: bool,
    /// Whether the web UI is served.
    pub page: bool,
    /// Whether etcd's API is served.
    pub etcd: bool,
    /// Whether its JSON calls are served.
    pub json: bool,
}

/// The answer to a client that was given a node's peer address.
async fn not_for_clients() -> actix_web::HttpResponse {
    let message = "this is a peer address, where nodes talk to each other: use the client address";
    actix_web::HttpResponse::NotFound()
        .json(serde_json::json!({"code": "not_found", "message": message}))
}

/// Names the stuck threads for `status`, when no thread that serves clients can.
async fn stuck_threads() -> HttpResponse {
    HttpResponse::Ok().json(serde_json::json!({"stuck": supervisor::stuck().map(|it| it.cause())}))
}

impl HttpServiceFactory for Routes {
    fn register(self, config: &mut AppService) {
        if self.address == Address::Peers {
            let peers = web::scope("")
                .route(RAFT_PATH, peers::lane(Lane::Raft))
                .route(SNAPSHOT_PATH, peers::lane(Lane::Snapshot))
                .route(PICTURE_PATH, peers::lane(Lane::Report))
                .route(FORWARD_PATH, peers::lane(Lane::Forward))
                .route("/v1/members", web::get().to(peers::members::list))
                .route("/v1/takeover", web::get().to(peers::takeover::stage))
                .route("/raft/stream/{kind}/{member}", web::get().to(peers::takeover::of_etcd))
                .route("/v1/threads", web::get().to(stuck_threads))
                .default_service(web::to(not_for_clients));
            return peers.wrap(from_fn(no_pages)).register(config);
        }
        let probes = self.etcd.then(json::probes).into_iter().flatten();
        for probe in probes.chain(http::health()) {
            let probe = probe.wrap(from_fn(http::options_like_get));
            probe.wrap(from_fn(by_any_name)).wrap(from_fn(above_limit)).register(config);
        }
        let metrics = http::metrics_route(self.address == Address::Probes);
        metrics.wrap(from_fn(by_any_name)).wrap(from_fn(above_limit)).register(config);
        if self.json && self.address.is_for_clients() {
            json::calls().wrap(from_fn(by_any_name)).wrap(from_fn(within_limit)).register(config);
        }
        if self.address != Address::Clients {
            return;
        }
        let for_operators = http::top_clients::routes().into_iter().chain(http::events::routes());
        for resource in [http::node_status()].into_iter().chain(for_operators) {
            resource.wrap(from_fn(by_known_name)).wrap(from_fn(above_limit)).register(config);
        }
        if self.page {
            http::ui::front_page().wrap(from_fn(admitted)).register(config);
            for file in http::ui::files::routes() {
                file.wrap(from_fn(for_any_page)).wrap(from_fn(above_limit)).register(config);
            }
        }
        if self.etcd {
            let signpost = http::signpost(self.keys, self.page);
            json::other_versions(&signpost).wrap(from_fn(admitted)).register(config);
        }
        let others = http::others(self.keys, self.page, web::get().to(native::upgrade));
        others.wrap(from_fn(admitted)).register(config);
    }
}

/// Registers the handlers' shared state.
pub(crate) fn configure(config: &mut web::ServiceConfig, parts: &Parts, web: Web, api: Rc<Api>) {
    config
        .app_data(web::Data::new(api))
        .app_data(web::Data::new(parts.acceptor.clone()))
        .app_data(web::Data::new(web))
        .app_data(web::Data::new(parts.clients.clone()))
        .app_data(web::Data::new(parts.clone()));
}

/// Refuses requests from web pages on the peer address.
async fn no_pages(request: ServiceRequest, next: Next<BoxBody>) -> Result<ServiceResponse, Error> {
    if request.headers().contains_key(ORIGIN) {
        return Ok(
            request.into_response(origin::forbidden("web pages may not connect to a peer address"))
        );
    }
    next.call(request).await
}

/// Answers on a connection over the limit, then closes it to make room for the next health check.
async fn above_limit(
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse, Error> {
    let is_surplus = request.surplus().is_some();
    let mut answer = next.call(request).await?;
    if is_surplus {
        answer.response_mut().head_mut().set_connection_type(ConnectionType::Close);
    }
    Ok(answer)
}

/// Middleware for the routes of status and top: refuses requests from foreign web pages.
async fn by_known_name(
    parts: web::Data<Parts>,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse, Error> {
    match origin_refusal(&parts, &request, true) {
        Some(refused) => Ok(request.into_response(refused)),
        None => browsers::answered(request, next).await,
    }
}

/// Middleware for the other routes: enforces the connection limit and refuses foreign web pages.
/// [`http::FastPath`] must give back every request that this refuses.
async fn admitted(
    parts: web::Data<Parts>,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse, Error> {
    let surplus = surplus(&parts, &request);
    let refused =
        surplus.map(|why| overloaded(&why)).or_else(|| origin_refusal(&parts, &request, false));
    match refused {
        Some(refused) => Ok(request.into_response(refused)),
        None => browsers::answered(request, next).await,
    }
}

/// Middleware for health checks, metrics and etcd's paths, whose clients often use a service's host
/// name. A request without `Origin` may name any host, unless it looks like a browser's. This is
/// safe: only POSTs and websockets reach data here, and a browser sends `Origin` with those.
async fn by_any_name(
    parts: web::Data<Parts>,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse, Error> {
    if (request.headers().contains_key(ORIGIN) || browsers::is_browser(request.headers()))
        && let Some(refused) = origin_refusal(&parts, &request, false)
    {
        return Ok(request.into_response(refused));
    }
    browsers::answered(request, next).await
}

/// Middleware for the web UI's files, which are the same on every node and hold no data. They load
/// under any host name and origin, so that the page can explain why its other requests are refused.
/// Only an allowed origin gets the CORS headers.
async fn for_any_page(
    parts: web::Data<Parts>,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse, Error> {
    if let Some(why) = browsers::refusal(request.path(), request.headers()) {
        return Ok(request.into_response(origin::forbidden(why)));
    }
    match origin_fault(&parts, &request, false) {
        Some(_) => next.call(request).await,
        None => browsers::answered(request, next).await,
    }
}

/// Middleware for etcd's calls: enforces the connection limit.
async fn within_limit(
    parts: web::Data<Parts>,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse, Error> {
    match surplus(&parts, &request) {
        Some(why) => Ok(request.into_response(json::overloaded(&why))),
        None => next.call(request).await,
    }
}

/// Logs and returns the reason if the request's connection is over the limit.
fn surplus(parts: &Parts, request: &ServiceRequest) -> Option<String> {
    let why = request.surplus().filter(|_| !request.is_repair())?;
    parts.clients.log_refusal(request.request(), &why);
    Some(why)
}

fn origin_fault(parts: &Parts, request: &ServiceRequest, nameless: bool) -> Option<String> {
    let clients = || client_addresses(&parts.actors.node_status);
    origin::refusal(request.uri(), request.headers(), &parts.settings.web, nameless, clients)
}

fn origin_refusal(parts: &Parts, request: &ServiceRequest, nameless: bool) -> Option<HttpResponse> {
    let why = origin_fault(parts, request, nameless)?;
    parts.clients.log_refusal(request.request(), &why);
    Some(origin::forbidden(&why))
}
