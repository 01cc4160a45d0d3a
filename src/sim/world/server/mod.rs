//! The node's side of clients' connections. The real [`Connection`] and `Dispatcher` decide, and this
//! module takes the place of their actors, mailboxes and sockets.
//!
//! | File | Job |
//! |---|---|
//! | `host.rs` | what a connection asks of its node, and a node that lacks room |
//! | `audit.rs` | checks that a connection keeps to its limits and its rights |
//! | `waits.rs` | checks the notices of waits |
//! | `requests.rs` | hands requests to the core's checks, and sends them on |
//! | `dispatch.rs` | the dispatcher's effects, and the answers from the state |
//! | `tunnels.rs`, `watches.rs` | the links to the leader; the delivery of events |

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_core::connection::{Connection, HelloAnswer};
use quorate_core::replica::Outcome;
use quorate_protocol::types::{Index, NodeId};
use quorate_protocol::wire::client::{ErrorCode, Failure, OpResult, Requests};
use quorate_state::watch::Notice;

use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::world::clients::other_clusters::reply;
use crate::world::cluster::Cluster;
use crate::world::cluster::process::Reply;
use crate::world::queue::Event;

pub(crate) mod audit;
mod dispatch;
mod host;
mod requests;
pub(crate) mod tunnels;
pub(crate) mod waits;
mod watches;

/// The cluster as its clients' connections see it.
pub(crate) struct Server<'a> {
    pub(crate) cluster: &'a mut Cluster,
}

pub(crate) const CLUSTER: &str = "simulated";

/// What reaches a connection at its node.
pub(crate) enum Message {
    Frame(Bytes),
    Answered(u64, OpResult),
    HelloAnswered(Result<HelloAnswer, Failure>),
    Noticed(Vec<(u64, Notice)>),
    /// The connection's tunnel has ended.
    Unbound,
    /// Time has passed, so there may be room.
    Tick,
}

/// One connection.
pub(crate) struct Conn {
    pub(crate) client: u64,
    pub(crate) node: NodeId,
    /// The epoch of the node's process that accepted the connection.
    pub(crate) epoch: u64,
    /// `None` while it handles a message.
    pub(crate) connection: Option<Box<Connection<()>>>,
    /// The messages that have arrived meanwhile.
    pub(crate) mailbox: VecDeque<Message>,
    /// The token that the client presented; 0 for none.
    pub(crate) token: u64,
    /// The leases whose renewal waits for a read, by the request's id.
    pub(crate) renewing: BTreeMap<u64, u64>,
    pub(crate) audit: audit::Audit,
    /// The open waits, by their ids.
    pub(crate) waits: BTreeMap<u64, waits::OpenWait>,
    /// Whether the node has closed the socket.
    pub(crate) is_closed: bool,
    /// Whether frames to the node are dropped.
    pub(crate) mute: bool,
    /// Whether frames to the client are dropped.
    pub(crate) deaf: bool,
    /// The latest arrival time in each direction, which keeps frames in order.
    pub(crate) last_to_node: u64,
    pub(crate) last_to_client: u64,
}

impl Server<'_> {
    /// Bytes have reached the node.
    pub(crate) fn hand_to_node(&mut self, conn: u64, frame: &Bytes) {
        let Some(known) = self.cluster.conns.get(&conn).filter(|known| !known.mute) else { return };
        let node = known.node;
        let epoch = known.epoch;
        if self.cluster.requeue_if_paused(node, || Event::ToNode { conn, frame: frame.clone() }) {
            return;
        }
        if self.cluster.machine(node).epoch != epoch || !self.cluster.machine(node).is_up() {
            return;
        }
        let requests = Requests::new(frame, &self.cluster.limits());
        if !self.breaks_when_revoked(conn) {
            return self.deliver(conn, Message::Frame(frame.clone()));
        }
        requests.for_each(|_| self.break_connection(conn));
    }

    /// Hands a message to a connection. One that a connection causes itself waits for its turn.
    pub(crate) fn deliver(&mut self, conn: u64, message: Message) {
        let Some(known) = self.cluster.conns.get_mut(&conn) else { return };
        known.mailbox.push_back(message);
        let node = known.node;
        let Some(mut connection) = known.connection.take() else { return };
        let limits = self.cluster.limits();
        let workload = &self.cluster.plan.workload;
        let may_wait = workload.strict_connections || workload.large_percent > 0;
        while let Some(message) =
            self.cluster.conns.get_mut(&conn).and_then(|it| it.mailbox.pop_front())
        {
            let host = &mut host::Host { server: self.cluster.server(), conn, node };
            // Answers come from the middle of a drain or an apply, which takes no new input.
            let is_answer = !matches!(message, Message::Frame(_) | Message::Tick);
            match message {
                Message::Frame(frame) => connection.add_frame(&frame, &limits),
                Message::Answered(id, result) => {
                    host.finish(id);
                    connection.answered(host, [(id, result)]);
                }
                Message::HelloAnswered(answer) => connection.greeted(host, answer),
                Message::Noticed(notices) => host.send_notices(&mut connection, notices),
                Message::Unbound => connection.end(1012, "the route has changed".to_owned()),
                Message::Tick => {}
            }
            if is_answer && may_wait && (connection.has_frames() || connection.awaits_room()) {
                self.cluster.queue.push(self.cluster.now, Event::Resume { conn });
            } else {
                connection.take_requests(host);
                host.rests(&connection);
            }
        }
        self.cluster.conns.entry(conn).and_modify(|known| known.connection = Some(connection));
    }

    /// Lets a connection start the requests that it has held back.
    pub(crate) fn resume(&mut self, conn: u64) {
        let Some(&Conn { node, epoch, .. }) = self.cluster.conns.get(&conn) else { return };
        if self.cluster.runs(node, epoch, || Event::Resume { conn }) {
            self.deliver(conn, Message::Tick);
        }
    }

    /// Wakes the connections of a node whose requests wait for room.
    pub(crate) fn look_for_room(&mut self, node: NodeId) {
        let waiting = self.cluster.conns.iter().filter(|(_, known)| {
            let waits = |it: &Connection<()>| it.awaits_room() || it.has_frames();
            known.node == node && known.connection.as_deref().is_some_and(waits)
        });
        for conn in waiting.map(|(conn, _)| *conn).collect::<Vec<u64>>() {
            self.resume(conn);
        }
    }

    /// Sends a frame from a node to a client.
    pub(crate) fn send_down(&mut self, conn: u64, frame: Bytes) {
        let latency = self.cluster.latency(conn);
        let now = self.cluster.now;
        let Some(known) = self.cluster.conns.get_mut(&conn) else { return };
        known.last_to_client = known.last_to_client.max(now + latency);
        let at = known.last_to_client;
        self.cluster.queue.push(at, Event::ToClient { conn, frame });
    }

    /// Closes the connections of a stopped node. `noticed` says whether the clients find out.
    pub(crate) fn close_connections(&mut self, node: NodeId, noticed: bool) {
        let conns = self.cluster.conns.iter().filter(|(_, known)| known.node == node);
        let conns: Vec<u64> = conns.map(|(conn, _)| *conn).collect();
        for conn in conns {
            let latency = self.cluster.latency(conn);
            if let Some(known) = self.cluster.conns.get_mut(&conn) {
                known.mute = true;
            }
            if noticed {
                self.cluster.queue.push(self.cluster.now + latency, Event::Lost { conn });
            }
        }
    }

    pub(crate) fn answer_write(&mut self, node: NodeId, reply: &Reply, outcome: Outcome) {
        self.cluster.note_reply(node, reply, &outcome);
        let Outcome { index, result } = outcome;
        let is_unknown = result.as_ref().is_err_and(|it| it.code == ErrorCode::UnknownOutcome);
        match *reply {
            Reply::Client { conn: (conn, _), id, .. } => {
                if !self.send_back(conn, id, index, &result) {
                    self.deliver(conn, Message::Answered(id, result));
                }
            }
            Reply::Forwarded(sender) => {
                let Some(process) = &mut self.cluster.machine_mut(node).process else { return };
                let term = process.replica.node().status().term;
                let answer = (sender, term, Outcome::at(index, result));
                process.mailbox.as_mut().expect("it has a gateway").answers.push(answer);
            }
            Reply::Checkpoint(applied) if result.is_ok() => {
                self.cluster.confirm_checkpoint(node, applied);
            }
            Reply::Change(ref asked) if index > Index(0) => {
                let done = Fact::MembersChanged { node, asked, index };
                self.cluster.observer.tell(self.cluster.now, &done);
            }
            Reply::Change(_) if is_unknown => {
                self.cluster.observer.sometimes(Sometimes::ChangeEndedUnknown);
            }
            Reply::Change(_) | Reply::Checkpoint(_) | Reply::Nobody => {}
        }
    }

    /// The error that sends a client to the leader.
    pub(crate) fn not_leader(&self, node: NodeId) -> Failure {
        self.cluster.shared(node).expect("a node that takes a request runs").not_leader(|| None)
    }

    /// Gives the result of a read or a renewal to its connection, which may be at a follower.
    pub(crate) fn answer(&mut self, conn: u64, id: u64, result: OpResult) {
        if !self.send_back(conn, id, Index(0), &result) {
            self.deliver(conn, Message::Answered(id, result));
        }
    }

    /// Sends an answer to the client.
    fn send_answer(&mut self, conn: u64, id: u64, result: &OpResult) {
        if result.as_ref().is_err_and(|failure| failure.code == ErrorCode::NotLeader) {
            self.cluster.observer.sometimes(Sometimes::SentToLeader);
        }
        self.note_sign(conn);
        let listed = if id == 0 { self.cluster.plan.machines() } else { 0 };
        let members: Vec<String> = (1..=listed).map(|node| format!("n{node}")).collect();
        let store = self.cluster.conns.get(&conn).map(|known| self.cluster.store_of(known.node));
        self.send_down(conn, reply(id, result, CLUSTER, store.unwrap_or_default(), &members));
    }

    /// A connection attempt reaches the node's address. The node may be down.
    pub(crate) fn open(&mut self, conn: u64) {
        let latency = self.cluster.latency(conn);
        let Some(known) = self.cluster.conns.get_mut(&conn) else { return };
        let node = known.node;
        if self.cluster.requeue_if_paused(node, || Event::Open { conn }) {
            return;
        }
        let machine = self.cluster.machine(node);
        let stands = machine.is_up();
        let epoch = machine.epoch;
        if let Some(known) = self.cluster.conns.get_mut(&conn) {
            known.epoch = epoch;
            self.cluster.queue.push(self.cluster.now + latency, Event::Opened { conn, stands });
        }
    }
}
