//! Answers the other members at the peer addresses, before the node itself runs. During a takeover,
//! it also tells clients why this member does not serve.

use std::convert::Infallible;
use std::fs::File;
use std::future::ready;
use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use actix_http::body::{BoxBody, SizedStream};
use actix_http::{HttpMessage, HttpService, KeepAlive, Request, Response, StatusCode};
use actix_service::{Service, ServiceFactory, fn_service};
use bytes::Bytes;
use quorate_actors::node_status::first_start;
use quorate_actors::runtime::sockets::tls::Tls;
use quorate_backup::etcd_directory::DATABASE;
use quorate_client::http::refusal::{NOT_READY, TAKEOVER};
use quorate_core::wire::peer::RAFT_PATH;
use quorate_etcd::takeover::{Caller, Stage};
use quorate_net::Stream;
use quorate_net::tls::certificate::names_host;
use quorate_net::tls::{accept, names_source};
use quorate_server::run::{Listeners, listen_on, unmapped};
use quorate_sync::Published;
use subtle::ConstantTimeEq;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{sleep, timeout};

use super::Context;
use super::peers::{
    CALLER_HEADER, DATABASE_PATH, PASS_HEADER, STAGE_PATH, has_auto_tls, is_of_etcd, pass,
};
use crate::Error;
use crate::etcd_launcher::refused;

const HANDSHAKE_TIME: Duration = Duration::from_secs(5);
/// The pause after a connection could not be accepted.
const PAUSE: Duration = Duration::from_millis(100);
/// Further connections wait in the kernel, so that they cannot use up the process's descriptors.
const MOST_CONNECTIONS: usize = 64;
const CHUNK_BYTES: u64 = 1 << 20;

/// Listens until it is dropped.
pub(super) struct TakeoverServer {
    shared: Arc<Shared>,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

/// Who connects to a socket.
#[derive(Clone, Copy)]
enum Side {
    Peers,
    Clients,
}

struct Shared {
    stage: Published<Stage>,
    caller: Published<Option<IpAddr>>,
    restored_caller: Published<Option<Caller>>,
    /// Why this member does not serve.
    reason: Published<String>,
    tls: Tls,
    has_auto_tls: bool,
    members: Vec<String>,
    database: PathBuf,
    pass: String,
}

impl TakeoverServer {
    /// `members` has the known peer addresses. This also shows that the client address is free.
    pub(super) fn open(
        context: &Context<'_>,
        members: Vec<String>,
        stage: Stage,
    ) -> Result<Self, Error> {
        Self::listen(context, members, stage, false)
    }

    /// Like [`Self::open`], but also refuses each request at the client address, with the reason.
    pub(super) fn open_to_clients(
        context: &Context<'_>,
        members: Vec<String>,
        stage: Stage,
    ) -> Result<Self, Error> {
        Self::listen(context, members, stage, true)
    }

    fn listen(
        context: &Context<'_>,
        members: Vec<String>,
        stage: Stage,
        answers_clients: bool,
    ) -> Result<Self, Error> {
        let Context { config, node, .. } = context;
        let main = Listeners::bind(&node.client, &node.peer).map_err(quorate_node::Error::from)?;
        let mut peers = main.peers;
        for address in &config.listen.peers {
            let held: Vec<_> = peers.iter().filter_map(|it| it.local_addr().ok()).collect();
            if !address.parse().is_ok_and(|named| held.contains(&named)) {
                let failed = |error| refused(format!("cannot listen on {address}: {error}"));
                peers.extend(listen_on(address, &held).map_err(failed)?);
            }
        }
        let clients = if answers_clients { main.clients } else { Vec::new() };
        let clients = clients.into_iter().map(|socket| (socket, Side::Clients));
        let sockets = peers.into_iter().map(|socket| (socket, Side::Peers)).chain(clients);
        let shared = Arc::new(Shared {
            stage: Published::new(stage),
            caller: Published::new(None),
            restored_caller: Published::new(None),
            reason: Published::new("asking the other members".to_owned()),
            tls: context.tls.clone(),
            has_auto_tls: has_auto_tls(config),
            members,
            database: node.data_dir.join(DATABASE),
            pass: pass(config),
        });
        let (stop, stopped) = oneshot::channel();
        let for_thread = Arc::clone(&shared);
        let thread = std::thread::spawn(move || {
            actix_rt::System::new().block_on(async {
                for (socket, side) in sockets {
                    actix_rt::spawn(listen(socket, side, Arc::clone(&for_thread)));
                }
                drop(stopped.await);
            });
        });
        Ok(Self { shared, running: Some((stop, thread)) })
    }

    pub(super) fn show(&self, stage: Stage) {
        self.shared.stage.set(stage);
    }

    /// Sets the reason that clients get. Returns whether it has changed.
    pub(super) fn explain(&self, reason: &str) -> bool {
        let has_changed = self.shared.reason.copy() != reason;
        self.shared.reason.set(reason.to_owned());
        has_changed
    }

    /// The last node that has said that it was restored alone.
    pub(super) fn restored_caller(&self) -> Option<Caller> {
        self.shared.restored_caller.copy()
    }

    /// The address of a member with data that has connected, be it etcd or Quorate.
    pub(super) fn caller(&self) -> Option<IpAddr> {
        self.shared.caller.copy()
    }
}

impl Drop for TakeoverServer {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            drop(thread.join());
        }
    }
}

async fn listen(socket: std::net::TcpListener, side: Side, shared: Arc<Shared>) -> io::Result<()> {
    let socket = TcpListener::from_std(socket)?;
    let permits = Arc::new(Semaphore::new(MOST_CONNECTIONS));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let Ok((tcp, from)) = socket.accept().await else {
            sleep(PAUSE).await;
            continue;
        };
        let serving = serve(tcp, unmapped(from), side, Arc::clone(&shared));
        actix_rt::spawn(async move {
            serving.await;
            drop(permit);
        });
    }
    Ok(())
}

async fn serve(tcp: TcpStream, from: SocketAddr, side: Side, shared: Arc<Shared>) -> Option<()> {
    let stream = match side {
        Side::Peers => timeout(HANDSHAKE_TIME, shared.admit(tcp, from.ip())).await,
        Side::Clients => timeout(HANDSHAKE_TIME, shared.admit_client(tcp)).await,
    };
    let stream = stream.ok()??;
    let answer = fn_service(move |request: Request| {
        ready(Ok::<_, Infallible>(match side {
            Side::Peers => shared.answer(&request, from.ip()),
            Side::Clients => shared.not_ready(),
        }))
    });
    let http = HttpService::<Stream, _, _>::build().keep_alive(KeepAlive::Disabled).h1(answer);
    http.new_service(()).await.ok()?.call((stream, Some(from))).await.ok()
}

impl Shared {
    async fn admit_client(&self, tcp: TcpStream) -> Option<Stream> {
        match self.tls.as_ref().and_then(|it| it.clients.as_ref()) {
            Some(keyring) => accept(tcp, keyring, false).await.ok(),
            None => Some(Stream::Clear(tcp)),
        }
    }

    /// The answer of a node's `/readyz`, at every path. Nothing here speaks HTTP/2, so a client of
    /// gRPC fails to connect, and tries another member.
    fn not_ready(&self) -> Response<BoxBody> {
        let text = format!("{NOT_READY}{TAKEOVER}{}\n", self.reason.copy());
        Response::with_body(StatusCode::SERVICE_UNAVAILABLE, BoxBody::new(text))
    }

    /// Asks as much of a certificate as the running node does.
    async fn admit(&self, tcp: TcpStream, from: IpAddr) -> Option<Stream> {
        let Some((tls, keyring)) = self.tls.as_ref().and_then(|it| Some((it, it.peers.as_ref()?)))
        else {
            return Some(Stream::Clear(tcp));
        };
        let stream = accept(tcp, keyring, false).await;
        if self.has_auto_tls && stream.as_ref().is_err_and(is_of_etcd) {
            self.caller.set(Some(from));
        }
        let stream = stream.ok()?;
        let shown = stream.certificate()?;
        let is_welcome = !tls.checks_source
            || self.members.iter().any(|member| names_host(shown, member))
            || names_source(shown, from, &self.members).await;
        is_welcome.then_some(stream)
    }

    fn answer(&self, request: &Request, from: IpAddr) -> Response<BoxBody> {
        let path = request.path();
        let is_of_member = [STAGE_PATH, RAFT_PATH].contains(&path) || path.starts_with("/raft/");
        if is_of_member && !request.headers().contains_key(first_start::HEADER) {
            self.caller.set(Some(from));
        }
        let shown = request.headers().get(PASS_HEADER);
        let is_allowed = shown.is_some_and(|it| it.as_bytes().ct_eq(self.pass.as_bytes()).into());
        if let Some(caller) = caller_in(request).filter(|_| is_allowed) {
            self.restored_caller.set(Some(caller));
        }
        let body = match path {
            STAGE_PATH | DATABASE_PATH if !is_allowed => {
                return Response::new(StatusCode::FORBIDDEN);
            }
            STAGE_PATH => serde_json::to_vec(&self.stage.copy()).ok().map(BoxBody::new),
            DATABASE_PATH => File::open(&self.database).and_then(contents).ok(),
            _ => None,
        };
        // etcd would take 403 for its own removal (`etcd:server/etcdserver/api/rafthttp/util.go`).
        let status = if body.is_some() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        Response::with_body(status, body.unwrap_or_else(|| BoxBody::new(())))
    }
}

fn caller_in(request: &Request) -> Option<Caller> {
    let (name, address) = request.headers().get(CALLER_HEADER)?.to_str().ok()?.split_once(' ')?;
    Some(Caller { name: name.to_owned(), address: address.to_owned() })
}

fn contents(file: File) -> io::Result<BoxBody> {
    let size = file.metadata()?.len();
    let chunks = (0..size.div_ceil(CHUNK_BYTES)).map(move |_| {
        let mut chunk = Vec::new();
        (&file).take(CHUNK_BYTES).read_to_end(&mut chunk).map(|_| Bytes::from(chunk))
    });
    Ok(BoxBody::new(SizedStream::new(size, futures_util::stream::iter(chunks))))
}
