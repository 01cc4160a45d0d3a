//! The task of a PeerActor. It dials the peer, performs the handshake and sends frames. When the
//! connection fails, it pauses and dials again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use actix::Recipient;
use bytes::{Bytes, BytesMut};
use futures_util::{SinkExt, StreamExt};
use quorate_core::bootstrap::Answer;
use quorate_core::wire::forward::{ANSWERS_BYTES, FORWARD_PATH};
use quorate_core::wire::peer::{HANDSHAKE_BYTES, PICTURE_PATH, RAFT_PATH, decode_messages};
use quorate_protocol::types::StoreId;
use quorate_raft::{self as raft, Random};
use tokio::io::BufWriter;
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::client_async_with_config;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::client::Response;
use tokio_tungstenite::tungstenite::http::HeaderValue;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;

use super::dial_address::{Dial, Socket};
use super::dial_errors::{Cause, DialErrors, NoConnection, not_upgraded, plain, plain_end};
use super::handshake::{STORE_HEADER, judge_certificate, store_in, store_ping};
use super::hello::{require_level, shake_hands};
use super::pings::Pings;
use crate::messages::{LinkDown, LinkUp, Received};
use crate::node_status::first_start;
use crate::node_status::level_exchange;
use crate::runtime::sockets::keepalive;
use crate::runtime::sockets::tls::to_peers;

/// The size of the read buffer. It is small because replies are short, and because the whole buffer
/// is zeroed before each poll, which happens after every sent frame.
const READ_BYTES: usize = 1 << 10;
/// The size of the read buffer for the answers to forwarded requests, which can contain values.
const ANSWERS_READ_BYTES: usize = 8 << 10;
/// The size of the write buffer, which accepts most frames in one piece. After each partial write
/// the websocket library moves the rest of the frame, which is slow for large frames.
const WRITE_BYTES: usize = 2 << 20;

/// Messages are packed together only up to this size.
const PACK_BYTES: usize = 256 << 10;
/// The size limit of a peer's report. A report about its clients may have several hundred rows.
const REPORT_BYTES: usize = 2 << 20;
/// The acknowledgement of a snapshot's piece contains a key. Another node may have admitted that
/// key, so this is the highest `limits.key_bytes` of any node.
const LONGEST_KEY_BYTES: usize = 64 << 10;
const SHORTEST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// The longest pause at a first start, when the whole cluster waits for this connection.
const FIRST_START_PAUSE: Duration = Duration::from_millis(80);
/// The first handshake timeout. A proxy can lose a message, so the handshake is then restarted.
/// Later attempts get more time, for slow links.
const SHORTEST_HANDSHAKE: Duration = Duration::from_secs(1);
/// The longest timeout for opening a websocket. The handshake on it then gets the same time.
pub const LONGEST_HANDSHAKE: Duration = Duration::from_secs(4);

/// Keeps a connection to the peer open, dialling again after each failure.
pub(crate) async fn keep_connected(
    mut dial: Dial,
    up: Recipient<LinkUp>,
    down: Recipient<LinkDown>,
    received: Recipient<Received>,
    hang_up: Arc<Notify>,
) {
    let mut random = Random::new(dial.seed);
    let mut pause = SHORTEST_PAUSE;
    let mut max_wait = SHORTEST_HANDSHAKE;
    let mut said = DialErrors::default();
    loop {
        let started = Instant::now();
        let ended = match connect(&mut dial, max_wait).await {
            Ok(socket) => {
                log::info!("peer: connected to node {} at {}", dial.peer, dial.way.address);
                pause = SHORTEST_PAUSE;
                max_wait = SHORTEST_HANDSHAKE;
                said = DialErrors::default();
                dial.report(Answer::Accepted, "");
                dial.queued.store(0, Ordering::Relaxed);
                let (sender, frames) = mpsc::unbounded_channel();
                up.do_send(LinkUp(sender));
                let pings = Pings::new(dial.peer, &dial.node_status);
                let deliver = |messages| received.do_send(Received { from: dial.peer, messages });
                let ended = tokio::select! {
                    biased;
                    ended = carry(socket, frames, &dial, pings, deliver) => ended,
                    () = hang_up.notified() => "the queued entries are outdated".to_owned(),
                };
                log::info!(
                    "peer: lost the connection to node {}: {}",
                    dial.peer,
                    plain_end(&ended)
                );
                ended
            }
            Err(error) => {
                dial.report(error.answer, &error.why);
                said.say(&dial, &error.why);
                if error.cause == Cause::Late {
                    max_wait = (max_wait * 2).min(LONGEST_HANDSHAKE);
                }
                error.why
            }
        };
        log::trace!("peer: node {}: {ended} after {:?}", dial.peer, started.elapsed());
        down.do_send(LinkDown);
        dial.node_status.peers.traffic.of(dial.peer).failures.inc();
        let millis = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
        sleep(pause / 2 + Duration::from_millis(random.below(millis))).await;
        let waits = dial.node_status.first_start.is_closed();
        pause = (pause * 2).min(if waits { FIRST_START_PAUSE } else { LONGEST_PAUSE });
    }
}

/// Opens a websocket within `max_wait`, and then completes the handshake within another `max_wait`.
/// On a slow link the two together take five round trips.
///
/// # Errors
/// If the peer cannot be reached in time, or refuses this node.
pub async fn connect(dial: &mut Dial, max_wait: Duration) -> Result<Socket, NoConnection> {
    dial.begin();
    let late = |_| {
        let why = format!("no answer within {} s", max_wait.as_secs_f64());
        NoConnection { why, answer: Answer::Silent, cause: Cause::Late }
    };
    let opened = timeout(max_wait, open(dial)).await.map_err(late).flatten();
    let is_down = opened.as_ref().is_err_and(|error| error.cause == Cause::NothingListens);
    dial.node_status.peers.traffic.of(dial.peer).is_down.store(is_down, Ordering::Relaxed);
    let (mut socket, response) = opened?;
    let store = response.headers().get(STORE_HEADER).map(|it| store_in(it.as_bytes()));
    dial.announced_store = store.and(dial.announced_store);
    let shaking = async {
        let header = level_exchange::level_header(&response);
        let level = require_level(dial, &mut socket, header).await?;
        shake_hands(dial, &mut socket, store.unwrap_or_default()).await.map(|()| level)
    };
    let level = timeout(max_wait, shaking).await.map_err(late)??;
    dial.reached();
    dial.node_status.learn_level(dial.peer, level);
    Ok(socket)
}

async fn open(dial: &mut Dial) -> Result<(Socket, Response), NoConnection> {
    let security = to_peers(&dial.settings.tls);
    let dialled = quorate_net::tls::dial(&dial.way.address, dial.way.turn, &security).await;
    let stream = dialled.map_err(plain)?;
    keepalive::watch(stream.tcp(), None);
    if dial.path == RAFT_PATH {
        // A backlog must stay in this process. The kernel would go on sending it after a crash, and
        // the followers would think that the leader is alive.
        crate::runtime::sockets::kernel_buffers::limit_unsent(stream.tcp(), 128 << 10);
    }
    if let Some(certificate) = stream.certificate() {
        judge_certificate(
            &dial.settings,
            &dial.node_status,
            certificate,
            (dial.peer, &dial.way.address),
        )
        .map_err(NoConnection::unverified)?;
    }
    let has_answers = dial.path == FORWARD_PATH;
    let most = match dial.path {
        FORWARD_PATH => ANSWERS_BYTES,
        PICTURE_PATH => REPORT_BYTES,
        _ => 4 * HANDSHAKE_BYTES + LONGEST_KEY_BYTES,
    };
    let config = WebSocketConfig::default()
        .max_message_size(Some(most))
        .max_frame_size(Some(most))
        .read_buffer_size(if has_answers { ANSWERS_READ_BYTES } else { READ_BYTES })
        .write_buffer_size(0)
        .max_write_buffer_size(usize::MAX);
    let no_peer = not_upgraded;
    let mut request = level_exchange::upgrade(&dial.way.address, dial.path).map_err(no_peer)?;
    let store = dial.node_status.shared.store_number().number();
    dial.announced_store = Some(store);
    request.headers_mut().insert(STORE_HEADER, store.0.into());
    if dial.is_empty() {
        request.headers_mut().insert(first_start::HEADER, 1.into());
    }
    if let Some(hash) = dial.settings.restored_history {
        request.headers_mut().insert(super::handshake::RESTORED_HEADER, hash.into());
    }
    if let Ok(name) = HeaderValue::from_bytes(dial.settings.web.etcd_name.as_bytes())
        && !name.is_empty()
    {
        request.headers_mut().insert(super::handshake::NAME_HEADER, name);
    }
    let stream = BufWriter::with_capacity(WRITE_BYTES, stream);
    let upgraded = client_async_with_config(request, stream, Some(config)).await;
    upgraded.map_err(no_peer)
}

/// Writes frames until either side closes the connection. Returns the reason.
async fn carry(
    mut socket: Socket,
    mut frames: mpsc::UnboundedReceiver<Bytes>,
    dial: &Dial,
    mut pings: Pings<'_>,
    deliver: impl Fn(Vec<raft::Message>),
) -> String {
    // Bootstrap members connect before their store has an id. The peer gets it before any later
    // message.
    let mut owes_store = dial.announced_store == Some(StoreId::UNKNOWN);
    loop {
        tokio::select! {
            biased;
            frame = frames.recv() => {
                let Some(first) = frame else {
                    return "the send queue is full, or this node is stopping".to_owned();
                };
                let packed = pack(first, &mut frames);
                let store = owes_store.then(|| dial.node_status.shared.store_number().number());
                if let Some(store) = store.filter(|store| store.is_known()) {
                    owes_store = false;
                    if let Err(error) = socket.feed(Message::Ping(store_ping(store))).await {
                        return error.to_string();
                    }
                }
                let bytes = packed.len();
                pings.traffic.sent_bytes.inc_by(bytes as u64);
                let sent = socket.send(Message::Binary(packed)).await;
                dial.queued.update(Ordering::Relaxed, Ordering::Relaxed, |now| {
                    now.saturating_sub(bytes)
                });
                if let Err(error) = sent {
                    return error.to_string();
                }
            }
            heard = socket.next() => match heard {
                Some(Ok(Message::Close(frame))) => {
                    return frame.map_or("closed".to_owned(), |frame| frame.reason.to_string());
                }
                Some(Ok(Message::Pong(payload))) => pings.answered(&payload),
                Some(Ok(Message::Binary(frame))) => deliver(fast_heartbeats(&frame)),
                Some(Ok(_)) => {}
                Some(Err(error)) => return error.to_string(),
                None => return "closed".to_owned(),
            },
            payload = pings.due() => {
                if let Err(error) = socket.send(Message::Ping(payload)).await {
                    return error.to_string();
                }
            }
        }
    }
}

/// Decodes what the accepting side sends. Anything else is ignored.
fn fast_heartbeats(frame: &[u8]) -> Vec<raft::Message> {
    let mut messages = decode_messages(frame).unwrap_or_default();
    messages.retain(|message| matches!(message, raft::Message::FastHeartbeat { .. }));
    messages
}

/// Joins the queued frames into one websocket message, up to a size limit.
fn pack(first: Bytes, frames: &mut mpsc::UnboundedReceiver<Bytes>) -> Bytes {
    if first.len() >= PACK_BYTES {
        return first;
    }
    let Ok(second) = frames.try_recv() else { return first };
    let mut packed = BytesMut::with_capacity(first.len() + second.len());
    packed.extend_from_slice(&first);
    packed.extend_from_slice(&second);
    while packed.len() < PACK_BYTES
        && let Ok(next) = frames.try_recv()
    {
        packed.extend_from_slice(&next);
    }
    packed.freeze()
}
