//! The accepting side of a peer's connection: proves who dials, then hands its messages to
//! raft. One task for each connection; it ends with its socket.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use actix::Addr;
use actix_web::http::header::{HeaderName, HeaderValue};
use actix_web::{HttpRequest, HttpResponse, Route, web};
use actix_ws::{AggregatedMessage, AggregatedMessageStream, CloseCode, CloseReason, Session};
use futures_util::StreamExt;
use quorate_core::wire::peer::{
    HANDSHAKE_BYTES, Handshake, PeerHello, decode_messages, encode_handshake,
};

use crate::messages::{Introduced, Received, Silenced};
use crate::peer::complaints::plain_end;
use crate::peer::handshake::Incarnations;
use crate::peer::link::LONGEST_HANDSHAKE;
use crate::raft::RaftActor;
use crate::server::connections::Shown;
use crate::server::snapshots;
use crate::shared::first_start;
use crate::shared::guard::{FrameLimit, guarded};
use crate::shared::levels;
use crate::shared::repeated::Repeated;
use crate::shared::settings::{Settings, peer_frame_bytes};
use crate::shared::view::View;
use crate::snapshot::SnapshotActor;
use crate::ui::Artist;

/// What the accepting side shares.
#[derive(Clone)]
pub struct Acceptor {
    /// The node's settings.
    pub settings: Arc<Settings>,
    /// Who the members are.
    pub view: Arc<View>,
    /// Whose disks are known.
    pub incarnations: Arc<Mutex<dyn Incarnations>>,
    /// Who gets the messages.
    pub raft: Addr<RaftActor>,
    /// Who gets the snapshots.
    pub snapshots: Addr<SnapshotActor>,
    /// Who draws this node.
    pub artist: Artist,
    /// What was last said about a refusal.
    pub complained: Arc<Mutex<Repeated>>,
}

/// How often a silent peer's membership is looked at.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// The same during a first start, so that the peer's disk is remembered as soon as that is over.
const LOOK_SOON: Duration = Duration::from_millis(10);

/// What comes in over a connection.
#[derive(Clone, Copy)]
pub(super) enum Lane {
    Raft,
    Snapshot,
    Picture,
}

/// The peers' websocket for one of these.
pub(super) fn lane(lane: Lane) -> Route {
    let upgrade = move |request, body, acceptor: web::Data<Acceptor>| async move {
        open(request, body, &acceptor, lane).await
    };
    web::get().to(upgrade)
}

async fn open(
    request: HttpRequest,
    body: web::Payload,
    acceptor: &Acceptor,
    lane: Lane,
) -> Result<HttpResponse, actix_web::Error> {
    let limit = FrameLimit::new(HANDSHAKE_BYTES);
    let body = guarded(&request, body, limit.clone()).await?;
    let (mut response, session, stream) = actix_ws::handle(&request, body)?;
    let name = HeaderName::from_static(levels::HEADER);
    let level = request.headers().get(&name).cloned();
    response.headers_mut().insert(name, levels::LEVEL.into());
    let most = peer_frame_bytes(&acceptor.settings);
    let stream = stream.max_frame_size(most).aggregate_continuations().max_continuation_size(most);
    let from = request.peer_addr().map(|address| address.to_string()).unwrap_or_default();
    let is_empty = request.headers().contains_key(first_start::HEADER);
    let shown = request.conn_data::<Shown>().cloned();
    let from = From { address: from, level, shown, is_empty };
    actix_rt::spawn(serve(acceptor.clone(), session, stream, limit, from, lane));
    Ok(response)
}

/// Who dials, as far as that is known before he says anything.
struct From {
    address: String,
    level: Option<HeaderValue>,
    shown: Option<Shown>,
    /// Whether it says that this is its first start.
    is_empty: bool,
}

async fn serve(
    acceptor: Acceptor,
    mut session: Session,
    mut stream: AggregatedMessageStream,
    limit: FrameLimit,
    From { address, level, shown, is_empty }: From,
    lane: Lane,
) {
    let shaking = acceptor.shake_hands(shown.as_ref(), is_empty, &mut session, &mut stream);
    let hello = match tokio::time::timeout(LONGEST_HANDSHAKE, shaking).await {
        Ok(Ok(hello)) => hello,
        Ok(Err(refusal)) => {
            acceptor.complain(&address, &refusal.reason);
            let bytes = encode_handshake(&Handshake::Refused(refusal));
            drop(session.binary(bytes).await);
            drop(session.close(Some(CloseCode::Policy.into())).await);
            return;
        }
        Err(_) => return drop(session.close(Some(CloseCode::Policy.into())).await),
    };
    limit.set(peer_frame_bytes(&acceptor.settings));
    let peer = hello.from;
    acceptor.view.levels.learn(peer, level.as_ref().map(HeaderValue::as_bytes));
    let ended = match lane {
        Lane::Raft => {
            log::info!("peer: node {peer} connected from {address}");
            acceptor.raft.do_send(Introduced { peer, address: hello.address.clone() });
            let ended = acceptor.receive(&hello, &mut session, &mut stream).await;
            acceptor.raft.do_send(Silenced { peer });
            ended
        }
        Lane::Snapshot if acceptor.view.first_start.is_closed() => {
            "not ready for a snapshot".to_owned()
        }
        Lane::Snapshot => {
            snapshots::receive(peer, &acceptor.snapshots, &mut session, &mut stream).await
        }
        Lane::Picture => acceptor.artist.sit_for(&mut session, &mut stream).await,
    };
    let ended = limit.exceeded().map_or(ended, |bytes| format!("a frame of {bytes} bytes"));
    log::info!("peer: node {peer} disconnected: {}", plain_end(&ended));
    let reason = CloseReason { code: CloseCode::Normal, description: Some(ended) };
    drop(session.close(Some(reason)).await);
}

impl Acceptor {
    /// Hands over what comes in until the connection ends; says why it ended.
    async fn receive(
        &self,
        hello: &PeerHello,
        session: &mut Session,
        stream: &mut AggregatedMessageStream,
    ) -> String {
        let peer = hello.from;
        let gate = &self.view.first_start;
        // No disk is remembered while the gate is closed, which it may have been in the handshake.
        let mut judged = None;
        loop {
            let pause = if judged.is_none() { LOOK_SOON } else { LOOK_AGAIN };
            let next = tokio::time::timeout(pause, stream.next()).await;
            if gate.is_closed()
                && let Ok(Some(Ok(AggregatedMessage::Binary(frame)))) = &next
            {
                gate.overheard(self.view.clock.now(), &decode_messages(frame).unwrap_or_default());
            }
            // Who was removed meanwhile, and may have nothing to say, is told so when it dials
            // again. Nothing of it is heard any more: it may have been added again since then.
            let changed = (!gate.is_closed()).then(|| self.view.members_changed());
            if changed != judged && self.judge_disk(hello).is_err() {
                return "it was removed, or came back with another disk".to_owned();
            }
            judged = changed;
            let Ok(next) = next else { continue };
            let Some(message) = next else { return "connection lost".to_owned() };
            match message {
                Ok(AggregatedMessage::Binary(frame)) => match decode_messages(&frame) {
                    // Raft sends again what is dropped.
                    Ok(_) if gate.is_closed() => {}
                    Ok(messages) => self.raft.do_send(Received { from: peer, messages }),
                    Err(error) => return format!("a frame that does not decode: {error}"),
                },
                Ok(AggregatedMessage::Ping(bytes)) => drop(session.pong(&bytes).await),
                Ok(AggregatedMessage::Pong(_)) => {}
                Ok(AggregatedMessage::Text(_)) => return "a text frame".to_owned(),
                Ok(AggregatedMessage::Close(_)) => return "closed".to_owned(),
                Err(error) => return error.to_string(),
            }
        }
    }

    /// One line a minute for each host and reason.
    fn complain(&self, address: &str, reason: &str) {
        let mut said = self.complained.lock().unwrap_or_else(PoisonError::into_inner);
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        if said.is_due(&format!("{host} {reason}")) {
            log::warn!("peer: refused a connection from {address}: {reason}");
        }
    }
}
