//! Runs one HTTP/2 connection and its calls.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use actix_web::dev::Extensions;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use h2::Reason;
use h2::server::{Builder, Connection};
use quorate_actors::budget::Account;
use quorate_actors::jwt;
use quorate_actors::runtime::logging::or_unknown;
use quorate_core::gateway::Way;
use quorate_net::tls::certificate::common_name;
use tokio::task::coop::unconstrained;
use tokio::time::{sleep, timeout};

use super::batched_writes::Socket;
use super::invalid_authority::AnyAuthority;
use super::keepalive_pings::{FIRST_TIMEOUT, KeepalivePings};
use super::non_grpc_requests::{Web, WebServer};
use super::response_bytes::Piece;
use super::retry_elsewhere::Elsewhere;
use super::serve_call::{Client, exchange};
use super::time_slices::Slices;
use super::unread_requests::{Intake, STREAM_WINDOW};
use super::unsent_responses::UnsentResponses;
use crate::accept::hangup::Observed;
use crate::accept::{Counted, PeerCertificate};
use crate::etcd::metrics::ClientVersion;
use crate::etcd::{Api, Credentials};

/// The memory for unread short frames. Go's client renews all its leases at once, a frame each,
/// which can fill the connection's window. Each counts as 256 bytes (`h2:src/proto/streams/counts.rs`).
const SHORT_FRAME_BYTES: usize = 40 << 20;
/// The longest JWT, and 2 KiB for the rest of a call's metadata.
const HEADER_BYTES: u32 = 18 << 10;
const _: () = assert!(jwt::LONGEST_BYTES + (2 << 10) <= HEADER_BYTES as usize);
/// A stream with this many unsent bytes produces no further response.
const STREAM_BUFFER_BYTES: usize = 64 << 10;
/// The most calls that start before the node's other tasks get a turn.
const CALLS_PER_TURN: usize = 256;
/// How many streams are allowed beyond the node's limits, so that a client gets an error instead of
/// waiting for a free stream.
const SPARE_STREAMS: usize = 16;

/// How long an idle client gets to answer `GOAWAY`. Some read their connection only during a call.
const GOAWAY_TIME: Duration = Duration::from_secs(1);

type Wire = Socket<AnyAuthority<Observed>>;

/// Serves a connection until it ends. When the node leaves, it finishes its calls and takes no new ones.
pub(crate) async fn serve(
    api: Rc<Api>,
    server: WebServer,
    socket: Observed,
    from: Option<SocketAddr>,
) {
    let _begun = api.shared.unfinished_calls.begin();
    let data: Extensions = socket.data.take();
    // Otherwise close before the HTTP/2 handshake. The client then sends no call here, and waits
    // before it tries again.
    let has_no_slot = data.get().is_some_and(Counted::is_reserved)
        || api.gateway.client_stats.meter(from).is_some_and(|meter| !meter.makes_room_for_grpc());
    if !api.node_status.shutdown_stage.is_leaving() && !has_no_slot {
        open(Rc::clone(&api), Web { server, from, data }, socket).await;
    }
}

async fn open(api: Rc<Api>, web: Web, socket: Observed) {
    let from = web.from;
    let data = &web.data;
    let meter = api.gateway.client_stats.meter(from);
    meter.iter().for_each(|meter| meter.speaks(Way::EtcdGrpc));
    let account = meter.as_ref().map(|meter| Arc::clone(meter.account()));
    let account = account.unwrap_or_else(|| Account::of(api.node_status.pool()));
    let client = Client {
        credentials: Credentials {
            certificate_name: data.get().and_then(|it: &PeerCertificate| common_name(&it.0)),
            from: from.map(|address| address.ip()),
            origin: data.get().copied().unwrap_or_default(),
            is_encrypted: socket.stream.is_encrypted(),
            way: Way::EtcdGrpc,
            socket: Some(api.gateway.new_number()),
            meter,
            token: None,
            idempotency: None,
            acked: 0,
            version: ClientVersion::default(),
            requires_leader: false,
        },
        surplus: data.get().and_then(Counted::surplus),
        backlog: UnsentResponses::new(&api, &account),
        intake: Intake::new(&api, account),
        elsewhere: Elsewhere::default(),
        api,
        web,
    };
    let socket = Socket::new(AnyAuthority::new(socket));
    let ended = match timeout(FIRST_TIMEOUT, builder(&client).handshake(socket.clone())).await {
        Ok(Ok(connection)) => run(connection, socket, &client).await,
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err("its preface is incomplete".to_owned()),
    };
    if let Err(why) = ended {
        log::debug!("grpc: the connection from {} ended: {why}", or_unknown(from));
    }
}

fn builder(Client { api, intake, .. }: &Client) -> Builder {
    let streams =
        api.settings.queues.watches.watches + api.settings.queues.http_requests + SPARE_STREAMS;
    let chosen = u32::try_from(api.settings.web.etcd_streams).ok().filter(|most| *most > 0);
    let mut builder = Builder::new();
    builder
        .max_concurrent_streams(
            u32::try_from(streams).unwrap_or(u32::MAX).min(chosen.unwrap_or(u32::MAX)),
        )
        // A client may cancel all its calls at once, while the node is busy.
        .max_pending_accept_reset_streams(streams)
        .max_header_list_size(HEADER_BYTES)
        .initial_window_size(STREAM_WINDOW)
        .initial_connection_window_size(intake.window())
        .data_frame_budget(SHORT_FRAME_BYTES)
        .max_send_buffer_size(STREAM_BUFFER_BYTES);
    builder
}

async fn run(
    mut connection: Connection<Wire, Piece>,
    socket: Wire,
    client: &Client,
) -> Result<(), String> {
    let pings = connection.ping_pong().expect("the pings are taken only here");
    let max_wait = client.api.settings.queues.client_timeout;
    let mut liveness = KeepalivePings::new(pings, client.surplus.is_none().then_some(max_wait));
    let shutdown_stage = &client.api.node_status.shutdown_stage;
    let mut stop = pin!(shutdown_stage.leaving().fuse());
    let mut unanswered = pin!(shutdown_stage.leaving().then(|()| sleep(GOAWAY_TIME)).fuse());
    let mut is_overdue = false;
    let slices = Slices::new();
    let mut calls = FuturesUnordered::new();
    let mut window = client.intake.window();
    let ended = poll_fn(|context| {
        ready!(slices.poll_start(context));
        if stop.poll_unpin(context).is_ready() {
            connection.graceful_shutdown();
        }
        advance(&mut calls, &slices, context);
        is_overdue |= unanswered.poll_unpin(context).is_ready();
        if is_overdue && calls.is_empty() && client.backlog.is_empty() {
            // The `GOAWAY` names the last call that was accepted, so the client sends later ones
            // elsewhere.
            connection.abrupt_shutdown(Reason::NO_ERROR);
            is_overdue = false;
        }
        let full = calls.len() + CALLS_PER_TURN;
        while let Poll::Ready(accepted) = connection.poll_accept(context) {
            let Some(accepted) = accepted else { return Poll::Ready(Ok(())) };
            let (request, respond) = accepted.map_err(|error| error.to_string())?;
            calls.push(slices.cut(exchange(client, request, respond)));
            liveness.heard();
            if calls.len() == full {
                slices.end(context);
                break;
            }
        }
        let is_sent = socket.poll_send(context).map_err(|error| error.to_string())?.is_ready();
        client.backlog.set_flushed(is_sent);
        advance(&mut calls, &slices, context);
        // `h2` does not wake this task for a message whose stream has no window.
        if is_sent && client.backlog.awaits_flush() {
            context.waker().wake_by_ref();
        }
        if std::mem::replace(&mut window, client.intake.window()) != window {
            connection.set_target_window_size(window);
        }
        liveness.poll_expired(context).map(|why| Err(why.to_owned()))
    })
    .await;
    // This cancels the streams. Requests that are being executed keep their slots until they end.
    drop((connection, socket));
    poll_fn(|context| {
        ready!(slices.poll_start(context));
        advance(&mut calls, &slices, context);
        if calls.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    ended
}

/// Runs the calls that can make progress. Tokio's task budget is turned off: it would split a batch
/// of responses, and [`Slices`] bounds the work already.
fn advance(
    calls: &mut FuturesUnordered<impl Future<Output = ()>>,
    slices: &Slices,
    context: &mut Context<'_>,
) {
    while unconstrained(calls.next()).poll_unpin(context) == Poll::Ready(Some(())) {
        if !slices.has_time() {
            return slices.end(context);
        }
    }
}
