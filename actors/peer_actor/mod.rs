//! PeerActor owns the outgoing connection to one other member, which a task dials (`link.rs`). It
//! limits the queued bytes, and drops messages while disconnected, because Raft resends them.
//! Messages from the peer arrive at the server, on a connection that the peer dials. Only the
//! peer's fast heartbeats arrive on the outgoing connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use actix::prelude::*;
use bytes::Bytes;
use quorate_protocol::types::NodeId;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;

use crate::messages::{
    Connected, Disconnected, DropBacklog, LinkDown, LinkUp, Received, Retire, Transmit,
};
use crate::runtime::tasks;

pub mod dial_address;
pub mod dial_errors;
pub mod handshake;
mod hello;
pub mod link;
pub mod pings;
pub(crate) mod reconnect_check;

use dial_address::Dial;

/// A backlog of at least this size is dropped by reconnecting. A smaller one is not worth that.
const BACKLOG_BYTES: usize = 64 << 10;

/// The actor that sends to one peer.
pub struct PeerActor {
    peer: NodeId,
    above: Above,
    dial: Option<Dial>,
    link: Option<mpsc::UnboundedSender<Bytes>>,
    /// Bytes handed to the link and not yet written.
    queued: Arc<AtomicUsize>,
    queue_bytes: usize,
    /// Makes the task drop its connection, and dial again.
    hang_up: Arc<Notify>,
    /// The task that dials.
    dialling: Option<JoinHandle<()>>,
}

/// The recipients of a PeerActor's events.
#[derive(Clone)]
pub struct Above {
    /// Notified when the connection is established.
    pub connected: Recipient<Connected>,
    /// Notified when the connection is lost.
    pub disconnected: Recipient<Disconnected>,
    /// Receives the peer's fast heartbeats.
    pub received: Recipient<Received>,
}

impl PeerActor {
    /// Creates the actor, which begins dialling when it is started.
    pub fn new(peer: NodeId, above: Above, dial: Dial, queue_bytes: usize) -> Self {
        let queued = Arc::clone(&dial.queued);
        Self {
            peer,
            above,
            dial: Some(dial),
            link: None,
            queued,
            queue_bytes,
            hang_up: Arc::default(),
            dialling: None,
        }
    }
}

impl Actor for PeerActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        if let Some(dial) = self.dial.take() {
            let address = ctx.address();
            self.dialling = Some(tasks::spawn(link::keep_connected(
                dial,
                address.clone().recipient(),
                address.recipient(),
                self.above.received.clone(),
                Arc::clone(&self.hang_up),
            )));
        }
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        if let Some(dialling) = self.dialling.take() {
            dialling.abort();
        }
    }
}

impl Handler<Transmit> for PeerActor {
    type Result = ();
    fn handle(&mut self, Transmit(frames): Transmit, _: &mut Self::Context) {
        let Some(link) = &self.link else { return };
        for frame in frames {
            let bytes = frame.len();
            let queued = self.queued.fetch_add(bytes, Ordering::Relaxed) + bytes;
            if queued > self.queue_bytes || link.send(frame).is_err() {
                // The task sees its channel close, and dials again.
                self.link = None;
                return;
            }
        }
    }
}

impl Handler<DropBacklog> for PeerActor {
    type Result = ();
    fn handle(&mut self, _: DropBacklog, _: &mut Self::Context) {
        if self.queued.load(Ordering::Relaxed) >= BACKLOG_BYTES {
            self.hang_up.notify_waiters();
        }
    }
}

impl Handler<Retire> for PeerActor {
    type Result = ();
    fn handle(&mut self, _: Retire, ctx: &mut Self::Context) {
        ctx.stop();
    }
}

impl Handler<LinkUp> for PeerActor {
    type Result = ();
    fn handle(&mut self, LinkUp(link): LinkUp, _: &mut Self::Context) {
        self.link = Some(link);
        self.above.connected.do_send(Connected { peer: self.peer });
    }
}

impl Handler<LinkDown> for PeerActor {
    type Result = ();
    fn handle(&mut self, _: LinkDown, _: &mut Self::Context) {
        self.link = None;
        self.above.disconnected.do_send(Disconnected { peer: self.peer });
    }
}
