//! Builds each listener's service like `actix_web::HttpServer::listen` (`actix-web:src/server.rs`,
//! 4.25), with a `TlsDetector` in front. `HttpServer` accepts either only plain TCP, or only TLS with HTTP/2.
//! Here a connection's first bytes choose between HTTP/1.1 and HTTP/2, with or without TLS.

use std::convert::Infallible;
use std::future::ready;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix_http::error::DispatchError;
use actix_http::{HttpService, Request};
use actix_rt::net::TcpStream;
use actix_server::{GracefulShutdownSignal, Server, ServerBuilder};
use actix_service::{
    Service, ServiceFactory, ServiceFactoryExt, apply_fn_factory, fn_factory, fn_service,
    map_config,
};
use actix_web::dev::{AppConfig, Extensions};
use futures_util::future::{LocalBoxFuture, Shared};
use futures_util::{FutureExt, TryFutureExt};
use quorate_actors::gateway::auth::origin::Origin;
use quorate_actors::monitoring::client_stats::ClientStats;
use quorate_actors::runtime::tasks::guarded;
use quorate_actors::settings::{PROBE_CONNECTIONS, Settings};
use quorate_net::Stream;

use crate::accept::hangup::Observed;
use crate::accept::one_request::{Gate, Turn};
use crate::accept::request_heads::RewrittenHeads;
use crate::accept::tls_detection::TlsDetector;
use crate::accept::{Connections, upgrades};
use crate::etcd::Api;
use crate::etcd::grpc::WebServer;
use crate::http::Web;
use crate::http2_detection::serve_http2;
use crate::routes::{Address, Parts};
use crate::routing::{Routing, app};
use crate::sockets::{Listener, Sockets};

/// How long a connection may take to shut down.
const DISCONNECT: Duration = Duration::from_secs(1);
/// The timeout for the headers of a request.
pub(crate) const REQUEST: Duration = Duration::from_secs(5);
/// How long an idle client connection stays open. Balancers and Go programs reuse theirs for up to
/// 90 s, and a request fails if the server closes the connection just then.
const IDLE: Duration = Duration::from_secs(100);

/// Gives a worker the parts of the node, once for each of its listeners.
pub(crate) type Worker = Arc<dyn Fn() -> Parts + Send + Sync>;

/// Builds the servers for the peers, the clients and any probes, in that order. The first has one
/// worker, so no client can hold it up.
///
/// # Errors
/// If a listener cannot be used.
pub(crate) fn servers(
    Sockets { clients, peers, probes }: Sockets,
    settings: &Settings,
    connections: &Connections,
    raft_thread: &Worker,
    client_thread: &Worker,
) -> io::Result<Vec<Server>> {
    let (most_peers, most_clients) = connections.most(settings.queues.sockets);
    let mut servers = Vec::new();
    for (worker, listeners, workers, most) in [
        (raft_thread, peers, 1, most_peers),
        (client_thread, clients, settings.client_threads, most_clients),
        (client_thread, probes, 1, PROBE_CONNECTIONS),
    ] {
        let server = Server::build().workers(workers).disable_signals().shutdown_timeout(1);
        let server = server.max_concurrent_connections(most.div_ceil(workers));
        let add = |server, Listener { socket, address, is_plain }| {
            let for_peers = address == Address::Peers;
            let tls = if is_plain { &None } else { &settings.tls };
            let detects_tls = address != Address::Probes || !is_plain;
            let detector =
                detects_tls.then(|| TlsDetector::new(tls, for_peers, connections.clone()));
            listen(server, socket, address, (detector, connections.clone()), Arc::clone(worker))
        };
        if !listeners.is_empty() {
            servers.push(listeners.into_iter().try_fold(server, add)?.run());
        }
    }
    Ok(servers)
}

fn listen(
    server: ServerBuilder,
    listener: TcpListener,
    address: Address,
    (detector, connections): (Option<TlsDetector>, Connections),
    start: Worker,
) -> io::Result<ServerBuilder> {
    let local = listener.local_addr()?;
    let stops = server.graceful_shutdown_signal();
    server.listen(format!("{address:?}").to_lowercase(), listener, move || {
        let parts = start();
        let gateway = Arc::clone(&parts.actors.gateway);
        let api = Rc::new(Api::new(&parts.actors, Arc::clone(&parts.etcd)));
        let web = Web {
            gateway,
            node_status: Arc::clone(&parts.actors.node_status),
            collector: parts.collector.clone(),
            connections: connections.clone(),
        };
        let app = || app(&parts, web.clone(), Rc::clone(&api), address);
        let routes = web_server(app());
        let http = http(app(), routes.clone(), address, local, stops.clone());
        let has_http2 = parts.settings.web.etcd && address == Address::Clients;
        let for_http2 = has_http2.then(|| (Rc::clone(&api), routes));
        let entrance = Entrance {
            detector: detector.clone(),
            connections: connections.clone(),
            client_stats: address.is_for_clients().then(|| web.gateway.client_stats.clone()),
            is_open: parts.settings.web.exposure.is_open,
            max_idle: max_idle(address),
            http2: None,
            stops: stops.clone(),
        };
        let opening = fn_factory(move || {
            let mut entrance = entrance.clone();
            let for_http2 = for_http2.clone();
            async move {
                if let Some((api, routes)) = for_http2 {
                    entrance.http2 = Some((api, routes.await?));
                }
                let open =
                    move |tcp| guarded(entrance.clone().open(tcp)).map_err(DispatchError::Io);
                Ok(fn_service(open))
            }
        });
        opening.and_then(apply_fn_factory(http, |opened: Option<ForHttp>, http| match opened {
            Some(opened) => guarded(Service::call(http, opened)).left_future(),
            None => ready(Ok(())).right_future(),
        }))
    })
}

/// The routes for the connections that the web server does not serve itself: HTTP/2 and upgrades.
type Routes = Shared<LocalBoxFuture<'static, Result<WebServer, ()>>>;

fn web_server(app: impl Routing) -> Routes {
    let start = async move {
        let app = app.new_service(AppConfig::default()).await?;
        let call = move |request: Request| {
            app.call(request).map(|answer| answer.unwrap_or_else(Into::into)).boxed_local()
        };
        Ok(Rc::new(call) as WebServer)
    };
    start.boxed_local().shared()
}

/// A connection as the web server takes it.
type ForHttp = (RewrittenHeads<Observed>, actix_http::Protocol, Option<SocketAddr>);

/// What a listener does with a connection before the web server gets it.
#[derive(Clone)]
struct Entrance {
    /// Absent on a plain address for probes, which has its own limit.
    detector: Option<TlsDetector>,
    connections: Connections,
    /// Present on the address for clients.
    client_stats: Option<ClientStats>,
    /// Whether other machines are treated like this one.
    is_open: bool,
    max_idle: Duration,
    /// Present if the listener serves HTTP/2.
    http2: Option<(Rc<Api>, WebServer)>,
    stops: GracefulShutdownSignal,
}

impl Entrance {
    /// Returns `None` if the connection has ended without the web server.
    async fn open(self, tcp: TcpStream) -> io::Result<Option<ForHttp>> {
        let mut data = Extensions::new();
        let from = tcp.peer_addr().ok().map(crate::sockets::unmapped);
        let stream = match self.detector {
            Some(detector) => {
                let shows_certificate = detector.shows_certificate;
                let stream = detector.open(tcp, self.http2.is_some()).await?;
                self.connections.accepted(&stream, &mut data);
                if !shows_certificate {
                    data.remove::<crate::accept::PeerCertificate>();
                }
                stream
            }
            None => Stream::Clear(tcp),
        };
        data.insert(origin(&stream, self.is_open));
        let meter =
            self.client_stats.zip(from).map(|(client_stats, from)| client_stats.accept(from));
        let socket = Observed::new(stream, data, meter.clone());
        let socket = match self.http2 {
            Some((api, web)) => serve_http2(api, web, socket, from, &self.stops).await?,
            None => Some(socket),
        };
        let heads = |socket| RewrittenHeads::new(socket).behind(Gate::new(meter, self.max_idle));
        Ok(socket.map(heads).map(|heads| (heads, actix_http::Protocol::Http1, from)))
    }
}

/// A client shows a certificate only if the node asks for one, and has then verified it.
fn origin(stream: &Stream, is_open: bool) -> Origin {
    if is_open || stream.certificate().is_some() {
        return Origin::Trusted;
    }
    match (stream.tcp().peer_addr(), stream.tcp().local_addr()) {
        (Ok(from), Ok(to)) => Origin::of_addresses(from.ip(), to.ip()),
        _ => Origin::Stranger,
    }
}

fn max_idle(address: Address) -> Duration {
    if address.is_for_clients() { IDLE } else { REQUEST }
}

fn http<A: Routing>(
    app: A,
    routes: Routes,
    address: Address,
    local: SocketAddr,
    stops: GracefulShutdownSignal,
) -> impl ServiceFactory<ForHttp, Config = (), Response = (), Error = DispatchError, InitError = ()>
+ use<A> {
    let upgrade = fn_factory(move || {
        routes.clone().map_ok(|routes| {
            fn_service(move |(request, framed)| {
                // Boxed, so that this large future does not enlarge that of every connection.
                let served = upgrades::serve(Rc::clone(&routes), request, framed).boxed_local();
                served.map(Ok::<(), Infallible>)
            })
        })
    });
    let app = apply_fn_factory(app, |request: Request, app: &A::Service| {
        let turn = Turn::of(&request);
        Service::call(app, request).map_ok(|response| turn.until_sent(response))
    });
    HttpService::build()
        .graceful_shutdown_signal(move || {
            let stops = stops.clone();
            async move { stops.notified().await }
        })
        .keep_alive(max_idle(address))
        .client_request_timeout(REQUEST)
        .client_disconnect_timeout(DISCONNECT)
        .h1_allow_half_closed(true)
        .local_addr(local)
        .on_connect_ext(|heads: &RewrittenHeads<Observed>, kept| {
            kept.extend(heads.socket.take_request_data());
            if let Some(gate) = &heads.gate {
                kept.insert(Rc::clone(gate));
            }
        })
        .upgrade(upgrade)
        .finish(map_config(app, |()| AppConfig::default()))
}
