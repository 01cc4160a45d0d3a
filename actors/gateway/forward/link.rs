//! The connections on which this node forwards requests. They are dialled when first needed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use actix::{Actor, Addr, Context, Handler, Recipient};
use actix_rt::task::JoinHandle;
use futures_util::{SinkExt, StreamExt};
use quorate_core::forward::{Route, TIMEOUT};
use quorate_core::tunnel::transfer_time;
use quorate_core::wire::forward::{Decoder, Encoder, Request};
use quorate_protocol::types::{Moment, NodeId};
use tokio::sync::mpsc;
use tokio_tungstenite::tungstenite::Message;

use crate::messages::{Drain, Returned};
use crate::peer_actor::dial_address::{Dial, Dialler, Socket};
use crate::peer_actor::dial_errors::Cause;
use crate::peer_actor::link::{LONGEST_HANDSHAKE, connect};
use crate::runtime::tasks;

/// The connection number in the route of a node that leads.
pub(crate) const LOCAL: u64 = 0;

/// The pause after a failed attempt to connect.
const REDIAL: Duration = Duration::from_millis(100);
/// The timeout of the first handshake. It is short, so that a second attempt fits within a call's
/// deadline.
const FIRST_HANDSHAKE: Duration = Duration::from_secs(1);

type Requests = Vec<(u64, Request)>;

/// The connections to the leader and to recent leaders. A former leader may still send answers, for
/// example to the request to hand leadership over.
pub(crate) struct Links {
    dialler: Dialler,
    owner: Owner,
    open: BTreeMap<NodeId, Link>,
    last_number: u64,
}

/// The actor that uses the links.
#[derive(Clone)]
struct Owner {
    /// Notified when a link comes up or breaks.
    changed: Recipient<Drain>,
    answers: Recipient<Returned>,
}

struct Link {
    number: u64,
    is_up: Arc<AtomicBool>,
    requests: mpsc::UnboundedSender<Requests>,
    /// When the peer was last known as the leader, or as a possible next one.
    led: Moment,
    task: JoinHandle<()>,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Links {
    pub(crate) fn new<A>(dialler: Dialler, actor: Addr<A>) -> Self
    where
        A: Actor<Context = Context<A>> + Handler<Drain> + Handler<Returned>,
    {
        let owner = Owner { changed: actor.clone().recipient(), answers: actor.recipient() };
        Self { dialler, owner, open: BTreeMap::new(), last_number: LOCAL }
    }

    /// The route to the current leader, if there is one. Starts dialling if there is no link and
    /// `is_needed` returns true.
    pub(crate) fn route(&mut self, now: Moment, is_needed: impl FnOnce() -> bool) -> Option<Route> {
        let status = self.dialler.node_status.raft();
        let leader = status.leader;
        let term = status.term;
        self.open.retain(|peer, link| {
            !link.requests.is_closed() && (leader == Some(*peer) || now.since(link.led) < TIMEOUT)
        });
        let leader = leader?;
        if leader == self.dialler.settings.id {
            return Some(Route { leader, term, connection: LOCAL });
        }
        if !self.open.contains_key(&leader) && is_needed() {
            self.dial(now, leader);
        }
        let link = self.open.get_mut(&leader)?;
        link.led = now;
        let route = Route { leader, term, connection: link.number };
        link.is_up.load(Ordering::Relaxed).then_some(route)
    }

    /// Queues requests. If the connection breaks, the next route differs and they are resent.
    pub(crate) fn send(&self, leader: NodeId, requests: Requests) {
        if let Some(link) = self.open.get(&leader) {
            drop(link.requests.send(requests));
        }
    }

    /// Keeps a link ready for the next few seconds, because dialling takes several round trips.
    pub(crate) fn prepare(&mut self, now: Moment, peer: NodeId) {
        match self.open.get_mut(&peer) {
            Some(link) => link.led = now,
            None => self.dial(now, peer),
        }
    }

    pub(crate) fn close(&mut self, route: Route) {
        self.open.retain(|_, link| link.number != route.connection);
    }

    fn dial(&mut self, now: Moment, leader: NodeId) {
        let (_, membership) = self.dialler.node_status.membership();
        let Some(member) = membership.member(leader) else { return };
        let dial = self.dialler.forward(leader, member.peer.clone());
        let (requests, queue) = mpsc::unbounded_channel();
        let is_up = Arc::default();
        let task = tasks::spawn(run(dial, queue, Arc::clone(&is_up), self.owner.clone()));
        self.last_number += 1;
        self.open
            .insert(leader, Link { number: self.last_number, is_up, requests, led: now, task });
    }
}

/// Makes one connection and uses it until it breaks.
async fn run(
    mut dial: Dial,
    queue: mpsc::UnboundedReceiver<Requests>,
    is_up: Arc<AtomicBool>,
    owner: Owner,
) {
    let mut max_wait = FIRST_HANDSHAKE;
    let socket = loop {
        match connect(&mut dial, max_wait).await {
            Ok(socket) => break socket,
            Err(error) if dial.since.elapsed() >= TIMEOUT => {
                if dial.node_status.raft().leader == Some(dial.peer) {
                    log::warn!(
                        "forward: cannot pass requests to the leader, node {}: {}",
                        dial.peer,
                        error.why
                    );
                }
                return;
            }
            Err(error) if error.cause == Cause::Late => max_wait = LONGEST_HANDSHAKE,
            Err(_) => tokio::time::sleep(REDIAL).await,
        }
    };
    is_up.store(true, Ordering::Relaxed);
    owner.changed.do_send(Drain);
    if let Err(why) = carry(socket, queue, &owner.answers).await {
        log::debug!("forward: lost the connection to node {}: {why}", dial.peer);
    }
    owner.changed.do_send(Drain);
}

/// Writes and reads at the same time, because the leader stops reading requests while this node
/// does not read its answers.
async fn carry(
    socket: Socket,
    mut queue: mpsc::UnboundedReceiver<Requests>,
    actor: &Recipient<Returned>,
) -> Result<(), String> {
    let (mut sink, mut stream) = socket.split();
    let writing = async {
        let mut encoder = Encoder::default();
        let mut batches = Vec::new();
        while queue.recv_many(&mut batches, usize::MAX).await > 0 {
            let requests: Requests = batches.drain(..).flatten().collect();
            let messages = encoder.requests(&requests).into_iter().map(Message::Binary);
            let mut messages = futures_util::stream::iter(messages.map(Ok));
            // The timeout also bounds the queue, which holds only what was added during one send.
            let bytes = requests.iter().map(|(_, request)| request.command_bytes()).sum();
            let max_wait = TIMEOUT + transfer_time(bytes);
            let sent = tokio::time::timeout(max_wait, sink.send_all(&mut messages)).await;
            sent.map_err(|_| "it reads too slowly")?.map_err(|error| error.to_string())?;
        }
        Ok(())
    };
    let reading = async {
        let mut decoder = Decoder::default();
        while let Some(message) = stream.next().await {
            match message.map_err(|error| error.to_string())? {
                Message::Binary(bytes) => {
                    let (term, answers) =
                        decoder.answers(&bytes).map_err(|error| error.to_string())?;
                    actor.do_send(Returned { term, answers });
                }
                Message::Close(_) => break,
                _ => {}
            }
        }
        Err("closed".to_owned())
    };
    tokio::select! {
        ended = writing => ended,
        ended = reading => ended,
    }
}
