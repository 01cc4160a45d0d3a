//! The web server: the clients' address and the peers' address, on the node's one thread. A client's
//! websocket goes to `clients`, that of a peer to `peers`, and a plain request to [`http`].

use std::sync::Arc;

use actix_web::body::BoxBody;
use actix_web::dev::{AppService, HttpServiceFactory, ServiceRequest, ServiceResponse};
use actix_web::http::header::{ORIGIN, RETRY_AFTER};
use actix_web::middleware::{Next, from_fn};
use actix_web::{Error, HttpResponse, web};
use quorate_core::wire::peer::{PICTURE_PATH, RAFT_PATH, SNAPSHOT_PATH};

use crate::client_session::Shared;
use crate::http::{self, Web};
use crate::server::clients::Clients;
use crate::server::connections::Counted;
use crate::server::peers::{Acceptor, Lane};
use crate::shared::guard::Arriving;
use crate::shared::settings::Settings;
use crate::ui::Gallery;

pub mod clients;
pub mod connections;
mod door;
pub mod listening;
pub mod origin;
mod pages;
pub mod peers;
mod shaking;
mod snapshots;

/// What the server's handlers are made from.
#[derive(Clone)]
pub struct Parts {
    /// The node's settings.
    pub settings: Arc<Settings>,
    /// For clients.
    pub shared: Shared,
    /// For peers.
    pub acceptor: Acceptor,
    /// Portraits of all nodes.
    pub gallery: Gallery,
    /// The connections of clients.
    pub clients: Clients,
    /// What they may have begun to send, all together.
    pub arriving: Arriving,
}

/// The routes of a listener: its own and no others, however a path is spelt.
#[derive(Clone, Copy, Debug)]
pub struct Routes {
    /// Whether peers are served here, or clients.
    pub for_peers: bool,
    /// Whether clients have the routes for keys.
    pub keys: bool,
    /// Whether clients have the live picture.
    pub page: bool,
}

/// The answer to a client that was given a node's peer address.
async fn not_for_clients() -> actix_web::HttpResponse {
    let message = "this is a peer address, where nodes talk to each other: use the client address";
    actix_web::HttpResponse::NotFound()
        .json(serde_json::json!({"code": "not_found", "message": message}))
}

impl HttpServiceFactory for Routes {
    fn register(self, config: &mut AppService) {
        if self.for_peers {
            let peers = web::scope("")
                .route(RAFT_PATH, peers::lane(Lane::Raft))
                .route(SNAPSHOT_PATH, peers::lane(Lane::Snapshot))
                .route(PICTURE_PATH, peers::lane(Lane::Picture))
                .default_service(web::to(not_for_clients));
            return peers.wrap(from_fn(no_pages)).register(config);
        }
        for resource in http::health() {
            resource.wrap(from_fn(health)).register(config);
        }
        let others = http::others(self.keys, self.page, web::get().to(clients::upgrade));
        others.wrap(from_fn(admitted)).register(config);
    }
}

/// What the handlers share.
pub fn configure(config: &mut web::ServiceConfig, parts: &Parts) {
    let web = Web::new(parts.shared.clone(), &parts.settings, parts.gallery.clone());
    config
        .app_data(web::Data::new(parts.acceptor.clone()))
        .app_data(web::Data::new(web))
        .app_data(web::Data::new(parts.clone()));
}

/// Peers have no business with browsers' pages at all.
async fn no_pages(request: ServiceRequest, next: Next<BoxBody>) -> Result<ServiceResponse, Error> {
    if request.headers().contains_key(ORIGIN) {
        return Ok(request.into_response(origin::forbidden("peers are not web pages")));
    }
    next.call(request).await
}

/// Before anything else: whether a browser's page of elsewhere sent the request.
async fn health(
    parts: web::Data<Parts>,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse, Error> {
    match strange(&parts, &request, true) {
        Some(refused) => Ok(request.into_response(refused)),
        None => pages::answered(request, next).await,
    }
}

/// The same, and whether there is room for the connection.
async fn admitted(
    parts: web::Data<Parts>,
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse, Error> {
    let surplus = request.conn_data::<Counted>().and_then(Counted::surplus);
    let surplus = surplus.inspect(|why| parts.clients.log_refusal(request.request(), why));
    let refused = surplus.map(|why| overloaded(&why)).or_else(|| strange(&parts, &request, false));
    match refused {
        Some(refused) => Ok(request.into_response(refused)),
        None => pages::answered(request, next).await,
    }
}

fn strange(parts: &Parts, request: &ServiceRequest, nameless: bool) -> Option<HttpResponse> {
    let clients = || parts.shared.view.members().into_iter().map(|member| member.client).collect();
    let uri = request.uri();
    let headers = request.headers();
    let web = &parts.settings.web;
    let why = origin::refusal(uri, headers, web, nameless, clients);
    let why = why.inspect(|why| parts.clients.log_refusal(request.request(), why));
    why.map(|why| origin::forbidden(&why))
}

/// The answer where too many connections stand; it ends this one.
fn overloaded(why: &str) -> HttpResponse {
    let body = serde_json::json!({"code": "overloaded", "message": why});
    let mut response = HttpResponse::ServiceUnavailable();
    response.insert_header((RETRY_AFTER, "1")).force_close().json(body)
}
