//! The accepting side of a peer connection. One task for each connection authenticates the peer,
//! then forwards its messages to RaftActor.

use std::sync::Arc;
use std::time::Duration;

use actix::Addr;
use actix_web::error::ErrorBadRequest;
use actix_web::http::header::{HeaderName, HeaderValue};
use actix_web::{HttpRequest, HttpResponse, Route, web};
use quorate_actors::background::snapshot::SnapshotActor;
use quorate_actors::messages::{BytesArrived, Introduced, Received, Silenced};
use quorate_actors::node_status::{NodeStatus, first_start, level_exchange};
use quorate_actors::peer_actor::handshake::{
    NAME_HEADER, RESTORED_HEADER, STORE_HEADER, admit, store_in, store_in_ping,
};
use quorate_actors::peer_actor::link::LONGEST_HANDSHAKE;
use quorate_actors::peer_actor::pings::answer_ping;
use quorate_actors::raft_actor::RaftActor;
use quorate_actors::runtime::logging::Repeated;
use quorate_actors::runtime::sockets::websocket::{Incoming, WebSocket};
use quorate_actors::settings::{Settings, peer_frame_bytes};
use quorate_core::handshake::{Disk, Peer};
use quorate_core::wire::peer::{HANDSHAKE_BYTES, Handshake, decode_messages, encode_handshake};
use quorate_protocol::types::{Moment, NodeId, StoreId};

use crate::accept::{PeerCertificate, upgrades};
use crate::ui::Reporter;

mod certificate_host;
mod handshake;
pub(crate) mod members;
mod snapshots;
pub(crate) mod takeover;

/// The context shared by all incoming peer connections.
#[derive(Clone)]
pub(crate) struct Acceptor {
    /// The node's settings.
    pub settings: Arc<Settings>,
    /// Provides the current membership.
    pub node_status: Arc<NodeStatus>,
    /// Receives Raft messages.
    pub raft: Addr<RaftActor>,
    /// Receives snapshots.
    pub snapshots: Addr<SnapshotActor>,
    /// Reports this node's state for the web UI.
    pub reporter: Reporter,
    /// The recently logged refusals.
    pub complained: Arc<Repeated>,
}

/// How often to check that a silent peer is still a member.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The interval during a first start, so that the peer's disk is recorded as soon as that start is
/// over.
const FIRST_START_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The kind of traffic that a connection carries.
#[derive(Clone, Copy)]
pub(super) enum Lane {
    Raft,
    Snapshot,
    Report,
    Forward,
}

/// The websocket route for one kind of peer traffic.
pub(super) fn lane(lane: Lane) -> Route {
    let upgrade = move |request: HttpRequest, acceptor: web::Data<Acceptor>| async move {
        open(&request, &acceptor, lane)
    };
    web::get().to(upgrade)
}

fn open(
    request: &HttpRequest,
    acceptor: &Acceptor,
    lane: Lane,
) -> Result<HttpResponse, actix_web::Error> {
    let handshake = upgrades::Handshake::of(request).map_err(ErrorBadRequest)?;
    let level = request.headers().get(level_exchange::HEADER).cloned();
    let address = request.peer_addr().map(|address| address.to_string()).unwrap_or_default();
    let headers = request.headers();
    let is_empty = headers.contains_key(first_start::HEADER);
    let shown = request.conn_data::<PeerCertificate>().cloned();
    let restored = headers.get(RESTORED_HEADER).and_then(|hash| hash.to_str().ok()?.parse().ok());
    let name = headers.get(NAME_HEADER).cloned();
    let store = headers.get(STORE_HEADER).map(|it| store_in(it.as_bytes())).unwrap_or_default();
    let upgrade = Upgrade { address, level, name, shown, is_empty, restored, store };
    let own = acceptor.node_status.shared.store_number().number();
    let acceptor = acceptor.clone();
    let run = async move |socket| serve(acceptor, socket, upgrade, lane).await;
    let mut response = upgrades::accept(handshake, HANDSHAKE_BYTES, None, run);
    let headers = response.headers_mut();
    headers.insert(HeaderName::from_static(level_exchange::HEADER), level_exchange::LEVEL.into());
    headers.insert(HeaderName::from_static(STORE_HEADER), own.0.into());
    Ok(response)
}

/// The facts known about a peer before its handshake.
struct Upgrade {
    address: String,
    level: Option<HeaderValue>,
    name: Option<HeaderValue>,
    shown: Option<PeerCertificate>,
    /// Whether the peer declares that this is its first start.
    is_empty: bool,
    /// The hash of the history that the peer was restored with.
    restored: Option<u64>,
    store: StoreId,
}

async fn serve(acceptor: Acceptor, mut socket: WebSocket, upgrade: Upgrade, lane: Lane) {
    let Upgrade { address, name, .. } = &upgrade;
    let shaking = acceptor.shake_hands(&upgrade, &mut socket);
    let (hello, level) = match tokio::time::timeout(LONGEST_HANDSHAKE, shaking).await {
        Ok(Ok(accepted)) => accepted,
        Ok(Err(refusal)) => {
            acceptor.complain(address, &refusal.reason);
            let bytes = encode_handshake(&Handshake::Refused(refusal));
            drop(socket.sender.binary(&bytes).await);
            return socket.sender.close(Some(1008), "").await;
        }
        Err(_) => return socket.sender.close(Some(1008), "").await,
    };
    socket.set_limit(peer_frame_bytes(&acceptor.settings));
    let peer = hello.from;
    let identity = Peer { disk: Disk::of(&hello), store: upgrade.store };
    acceptor.node_status.learn_level(peer, level);
    acceptor.node_status.shared.names.learn(peer, name.as_ref().map(HeaderValue::as_bytes));
    let ended = match lane {
        Lane::Raft => {
            log::info!("peer: node {peer} connected from {address}");
            acceptor.raft.do_send(Introduced { peer, address: hello.address.clone() });
            let now = acceptor.node_status.clock.now();
            acceptor.node_status.peers.duplicates.opened(now, peer, address);
            let returning =
                acceptor.node_status.peers.return_paths.serve(peer, socket.sender.clone());
            let ended = tokio::select! {
                biased;
                ended = acceptor.receive(identity, address, &mut socket) => ended,
                () = returning => "connection lost".to_owned(),
            };
            acceptor.raft.do_send(Silenced { peer });
            acceptor.node_status.peers.duplicates.closed(peer, address);
            acceptor.node_status.shared.change_capacities(|all| all.forget(peer));
            ended
        }
        Lane::Snapshot
            if acceptor.node_status.first_start.is_closed()
                || acceptor.node_status.shared.is_directory_lost() =>
        {
            "not ready for a snapshot".to_owned()
        }
        Lane::Snapshot => snapshots::receive(peer, &acceptor.snapshots, &mut socket).await,
        Lane::Forward => {
            let is_member = async || admit(&acceptor.node_status, identity).await.is_ok();
            acceptor.reporter.gateway.serve_peer(peer, &mut socket, is_member).await
        }
        Lane::Report => acceptor.reporter.answer_peer(&mut socket).await,
    };
    // Only the end of the Raft lane is news. The other lanes close whenever their work is done,
    // while the peer keeps running.
    let level = if matches!(lane, Lane::Raft) { log::Level::Info } else { log::Level::Debug };
    log::log!(level, "peer: node {peer} disconnected: {ended}");
    socket.sender.close(Some(1000), &ended).await;
}

impl Acceptor {
    /// Forwards Raft messages until the connection closes. Returns the reason.
    async fn receive(&self, mut identity: Peer, from: &str, socket: &mut WebSocket) -> String {
        let peer = identity.disk.node;
        let gate = &self.node_status.first_start;
        let received_bytes = self.node_status.peers.traffic.of(peer).received_bytes;
        // The loop below judges the peer again: nothing was recorded if `gate` was closed during
        // the handshake.
        let mut judged = None;
        let mut reported = Moment(0);
        loop {
            let pause = if judged.is_none() { FIRST_START_POLL_INTERVAL } else { POLL_INTERVAL };
            let next = tokio::time::timeout(pause, socket.next()).await;
            if gate.is_closed()
                && let Ok(Ok(Incoming::Binary(frame))) = &next
            {
                gate.overheard(
                    self.node_status.clock.now(),
                    &decode_messages(frame).unwrap_or_default(),
                );
            }
            // Disconnect a peer that is refused by now, even a silent one; it learns why when it dials
            // again. Its messages must be ignored, because its id may have been added again since.
            let changed = (!gate.is_closed()).then(|| self.judged_by(identity));
            if changed != judged && admit(&self.node_status, identity).await.is_err() {
                return "it was removed, or has another disk or store".to_owned();
            }
            judged = changed;
            let Ok(next) = next else { continue };
            match next {
                Ok(Incoming::Binary(frame)) => {
                    received_bytes.inc_by(frame.len() as u64);
                    match decode_messages(&frame) {
                        // Raft resends dropped messages.
                        Ok(_) if gate.is_closed() => {}
                        Ok(messages) => self.raft.do_send(Received { from: peer, messages }),
                        Err(error) => return format!("cannot decode a frame: {error}"),
                    }
                }
                Ok(Incoming::Ping(bytes)) => {
                    if let Some(store) = store_in_ping(&bytes) {
                        identity.store = store;
                        continue;
                    }
                    let now = self.node_status.clock.now();
                    self.node_status.peers.duplicates.pinged(now, peer, from);
                    drop(socket.sender.pong(&answer_ping(&self.node_status, peer, &bytes)).await);
                }
                Ok(Incoming::Part) if judged.is_some() => self.report_bytes(peer, &mut reported),
                Ok(Incoming::Part | Incoming::Pong) => {}
                Ok(Incoming::Text(_)) => return "a text frame".to_owned(),
                Err(error) => return error.to_string(),
            }
        }
    }

    /// Changes whenever a connected peer must be judged again.
    fn judged_by(&self, peer: Peer) -> (u64, bool, StoreId, StoreId) {
        let NodeStatus { leadership, shared, .. } = &*self.node_status;
        let own = shared.store_number().number();
        (leadership.members_changed(), shared.is_directory_lost(), own, peer.store)
    }

    /// Reports that a part of a message has arrived, at most twice per heartbeat interval.
    fn report_bytes(&self, peer: NodeId, reported: &mut Moment) {
        let now = self.node_status.clock.now();
        if now.since(*reported) >= self.settings.raft.heartbeat / 2 {
            *reported = now;
            self.raft.do_send(BytesArrived(peer));
        }
    }

    /// Logs a refusal, at most once a minute for each host and reason.
    fn complain(&self, address: &str, reason: &str) {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        if self.complained.is_due(&format!("{host} {reason}")) {
            log::warn!("peer: refused a connection from {address}: {reason}");
        }
    }
}
