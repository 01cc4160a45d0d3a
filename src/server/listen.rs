//! Builds each listener's service like `actix_web::HttpServer::listen` (`actix-web:src/server.rs`,
//! 4.18), with a `Door` in front. `HttpServer` accepts either only plain TCP, or only TLS with HTTP/2.
//! Here a connection's first bytes choose between HTTP/1.1 and gRPC, with or without TLS.

use std::future::ready;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix_http::error::DispatchError;
use actix_http::{HttpService, Request, Response};
use actix_rt::net::TcpStream;
use actix_server::{GracefulShutdownSignal, Server, ServerBuilder};
use actix_service::{
    IntoServiceFactory, Service, ServiceFactory, ServiceFactoryExt, apply_fn_factory, fn_service,
    map_config,
};
use actix_web::body::BoxBody;
use actix_web::dev::{AppConfig, Extensions};
use actix_web::middleware::from_fn;
use actix_web::{App, Error};
use futures_util::{FutureExt, TryFutureExt};
use quorate_actors::runtime::tasks::guarded;
use quorate_actors::settings::Settings;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use crate::accept::Connections;
use crate::accept::door::Door;
use crate::accept::hangup::Observed;
use crate::etcd::{Api, grpc, json};
use crate::http::{Shortcut, Web, middleware};
use crate::routes::{Parts, Routes, configure};

/// How long a connection may take to shut down.
const DISCONNECT: Duration = Duration::from_secs(1);
/// The timeout for the headers of a connection's first request.
const REQUEST: Duration = Duration::from_secs(5);
/// How long an idle client connection stays open. Balancers and Go programs reuse theirs for up to
/// 90 s, and a request fails if the server closes the connection just then.
const IDLE: Duration = Duration::from_secs(100);

/// Builds the server for the peers and the one for the clients, in that order. The first has one
/// worker, so no client can hold it up. Each worker calls its function when it starts.
///
/// # Errors
/// If a listener cannot be used.
pub(crate) fn servers(
    clients: TcpListener,
    peers: TcpListener,
    settings: &Settings,
    raft_thread: impl Fn() -> Parts + Send + Sync + 'static,
    client_thread: impl Fn() -> Parts + Send + Sync + 'static,
) -> io::Result<[Server; 2]> {
    let connections = Connections::new(peers.local_addr()?, &settings.queues);
    let (most_peers, most_clients) = connections.most(settings.queues.sockets);
    let server = |workers: usize, most: usize| {
        let server = Server::build().workers(workers).disable_signals().shutdown_timeout(1);
        server.max_concurrent_connections(most.div_ceil(workers))
    };
    let door =
        |for_peers| (Door::new(&settings.tls, for_peers, connections.clone()), connections.clone());
    let peers = listen(server(1, most_peers), peers, true, door(true), Arc::new(raft_thread))?;
    let threads = server(settings.client_threads, most_clients);
    let clients = listen(threads, clients, false, door(false), Arc::new(client_thread))?;
    Ok([peers.run(), clients.run()])
}

fn listen(
    server: ServerBuilder,
    listener: TcpListener,
    for_peers: bool,
    (door, connections): (Door, Connections),
    start: Arc<dyn Fn() -> Parts + Send + Sync>,
) -> io::Result<ServerBuilder> {
    let address = listener.local_addr()?;
    let stops = server.graceful_shutdown_signal();
    let name = if for_peers { "peers" } else { "clients" };
    server.listen(name, listener, move || {
        let parts = start();
        let web = Web { gateway: parts.actors.gateway.clone(), collector: parts.collector.clone() };
        let api = Rc::new(Api::new(Arc::clone(&web.gateway), Arc::clone(&parts.etcd)));
        let grpc = (parts.settings.web.etcd && !for_peers).then(|| Rc::clone(&api));
        let http = http(&parts, web, api, for_peers, address, stops.clone());
        let entrance = Entrance {
            door: door.clone(),
            connections: connections.clone(),
            grpc,
            stops: stops.clone(),
        };
        let opening =
            fn_service(move |tcp| guarded(entrance.clone().open(tcp)).map_err(DispatchError::Io));
        opening.and_then(apply_fn_factory(http, |opened: Option<ForHttp>, http| match opened {
            Some(opened) => guarded(Service::call(http, opened)).left_future(),
            None => ready(Ok(())).right_future(),
        }))
    })
}

/// A connection as the web server takes it.
type ForHttp = (Observed, actix_http::Protocol, Option<SocketAddr>);

/// What a listener does with a connection before the web server gets it.
#[derive(Clone)]
struct Entrance {
    door: Door,
    connections: Connections,
    /// Present if the listener serves gRPC.
    grpc: Option<Rc<Api>>,
    stops: GracefulShutdownSignal,
}

impl Entrance {
    /// Returns `None` if the connection has ended without the web server.
    async fn open(self, tcp: TcpStream) -> io::Result<Option<ForHttp>> {
        let (stream, from) = self.door.open(tcp).await?;
        let mut data = Extensions::new();
        self.connections.accepted(&stream, &mut data);
        let socket = Observed::new(stream, data);
        let socket = match self.grpc {
            Some(api) => serve_grpc(api, socket, from, &self.stops).await?,
            None => Some(socket),
        };
        Ok(socket.map(|socket| (socket, actix_http::Protocol::Http1, from)))
    }
}

fn http(
    parts: &Parts,
    web: Web,
    api: Rc<Api>,
    for_peers: bool,
    address: SocketAddr,
    stops: GracefulShutdownSignal,
) -> impl ServiceFactory<ForHttp, Config = (), Response = (), Error = DispatchError, InitError = ()>
+ use<> {
    let enabled = &parts.settings.web;
    let routes = Routes { for_peers, keys: enabled.http, page: enabled.page, etcd: enabled.etcd };
    let calls = (routes.etcd && !for_peers).then(|| json::Shortcut(Rc::clone(&api)));
    let keys = (routes.keys && !for_peers).then(|| Shortcut::new(&web, &parts.settings));
    let app = App::new()
        .wrap(from_fn(middleware))
        .configure(|config| configure(config, parts, web, api))
        .service(routes)
        .into_factory()
        .map_err(|error: Error| error.error_response());
    let app = apply_fn_factory(app, move |mut request: Request, app| {
        if let Some(response) = calls.as_ref().and_then(|calls| calls.serve(&mut request)) {
            return response.map(Ok).left_future();
        }
        if let Some(keys) = &keys {
            match keys.serve(request) {
                Ok(response) => return response.map(Ok).left_future(),
                Err(unserved) => request = unserved,
            }
        }
        Service::call(app, request).map_ok(Response::<BoxBody>::from).right_future()
    });
    HttpService::build()
        .graceful_shutdown_signal(move || {
            let stops = stops.clone();
            async move { stops.notified().await }
        })
        .keep_alive(if for_peers { REQUEST } else { IDLE })
        .client_request_timeout(REQUEST)
        .client_disconnect_timeout(DISCONNECT)
        .h1_allow_half_closed(true)
        .local_addr(address)
        .on_connect_ext(move |observed: &Observed, kept| {
            kept.insert(observed.hangup());
            kept.extend(observed.data.take());
        })
        .finish(map_config(app, |()| AppConfig::default()))
}

/// The start of HTTP/2's preface (RFC 9113 §3.4).
const PREFACE: &[u8] = b"PRI ";
/// The web server's answer to a connection that sends no request.
const TIMED_OUT: &[u8] =
    b"HTTP/1.1 408 Request Timeout\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

/// Serves a gRPC connection to its end. Returns the connection if it is one for the web server.
pub(super) async fn serve_grpc(
    api: Rc<Api>,
    mut socket: Observed,
    from: Option<SocketAddr>,
    stops: &GracefulShutdownSignal,
) -> io::Result<Option<Observed>> {
    let is_http2 = tokio::select! {
        biased;
        is_http2 = timeout(REQUEST, socket.starts_with(PREFACE)) => is_http2,
        () = stops.notified() => return Ok(None),
    };
    let Ok(is_http2) = is_http2 else {
        socket.write_all(TIMED_OUT).await?;
        return socket.shutdown().await.map(|()| None);
    };
    if !is_http2? {
        return Ok(Some(socket));
    }
    // Boxed, so that other connections do not pay for its size.
    Box::pin(grpc::serve(api, socket, from, stops.notified())).await;
    Ok(None)
}
