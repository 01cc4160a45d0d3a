//! The node's side of clients' connections: `hello`, sessions and answers. This stands in for
//! `ClientSessionActor` and its socket.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::replica::Outcome;
use quorate_protocol::types::{Index, NodeId, SessionId};
use quorate_protocol::wire::client::{ErrorCode, Hello, OpResult, Success, Welcome};
use quorate_state::kv::{Command, drawn, session_lifetime_ms};

use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::world::clients::other_clusters::reply;
use crate::world::cluster::Cluster;
use crate::world::cluster::process::Reply;
use crate::world::ending::PROBE;
use crate::world::queue::Event;

mod dispatch;
mod requests;
pub(crate) mod tunnels;
mod watches;

/// The cluster as its clients' connections see it.
pub(crate) struct Server<'a> {
    pub(crate) cluster: &'a mut Cluster,
}

pub(crate) const CLUSTER: &str = "simulated";

/// The state of a connection at the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnState {
    /// No `hello` yet.
    New,
    /// `hello` is being answered. Holds the session id, or 0 if the entry's index will be the id.
    Greeting(u64),
    /// In a session.
    Open(u64),
}

/// One connection.
pub(crate) struct Conn {
    pub(crate) client: u64,
    pub(crate) node: NodeId,
    /// The epoch of the node's process that accepted the connection.
    pub(crate) epoch: u64,
    pub(crate) state: ConnState,
    /// The token that the client presented; 0 for none.
    pub(crate) token: u64,
    /// The request ids of renewals that are waiting for a read of the lease's keys.
    pub(crate) renewing: Vec<u64>,
    /// When the session was last kept alive through the log.
    pub(crate) kept_alive: u64,
    /// Whether frames to the node are dropped.
    pub(crate) mute: bool,
    /// Whether frames to the client are dropped.
    pub(crate) deaf: bool,
    /// The latest arrival time in each direction, which keeps frames in order.
    pub(crate) last_to_node: u64,
    pub(crate) last_to_client: u64,
}

impl Server<'_> {
    pub(crate) fn greet(&mut self, conn: u64, node: NodeId, hello: &Hello) {
        let client = self.cluster.conns.get(&conn).map_or(0, |known| known.client);
        match self.token_of(node, client) {
            Ok(token) => self.cluster.conns.entry(conn).and_modify(|known| known.token = token),
            Err(failure) => return self.answer(conn, 0, &Err(failure)),
        };
        self.bind(conn, node, hello.session, hello.relay);
    }

    /// Opens or resumes the session.
    pub(crate) fn enter(&mut self, conn: u64, node: NodeId, session: Option<u64>) {
        if session == Some(0) {
            return self.greet_without_session(conn, node);
        }
        let knobs = &self.cluster.plan.knobs;
        let interval = Duration::from_millis(knobs.clock_interval_ms);
        let (command, session) = match session {
            None | Some(0) => {
                let number =
                    drawn(Chance::stream(self.cluster.plan.seed, "session", conn, 0).draw());
                // The probe gets one extra session, because the other clients may hold all the rest
                // for ever.
                let is_probe =
                    self.cluster.conns.get(&conn).is_some_and(|known| known.client == PROBE);
                let command = Command::OpenSession {
                    ttl_ms: session_lifetime_ms(knobs.session_ttl_ms, interval),
                    window: knobs.window,
                    max_sessions: knobs.max_sessions + u64::from(is_probe),
                    number,
                };
                (command, number)
            }
            Some(session) => (Command::KeepAlive { session }, session),
        };
        if let Some(known) = self.cluster.conns.get_mut(&conn) {
            known.state = ConnState::Greeting(session);
        }
        self.propose(conn, &command, Some(0), None);
    }

    /// Answers a sessionless `hello`. Any node can do this at once.
    fn greet_without_session(&mut self, conn: u64, node: NodeId) {
        if let Some(known) = self.cluster.conns.get_mut(&conn) {
            known.state = ConnState::Open(0);
        }
        let welcome = self.cluster.welcome(0, node);
        self.answer(conn, 0, &Ok(Success::Hello(welcome)));
    }

    pub(crate) fn greeted(
        &mut self,
        conn: u64,
        node: NodeId,
        session: u64,
        result: OpResult,
    ) -> OpResult {
        let state = self.cluster.machine(node).process.as_ref().map(|process| &process.state);
        // The session may have expired right after its keep-alive.
        let recalls = |_| {
            state
                .zip(SessionId::new(session))
                .map_or(Ok(0), |(state, session)| state.next_id(session))
        };
        let next_id = result.and_then(recalls);
        let now = self.cluster.now;
        if let Some(known) = self.cluster.conns.get_mut(&conn) {
            let open = next_id.is_ok();
            known.state = if open { ConnState::Open(session) } else { ConnState::New };
            known.kept_alive = now;
        }
        Ok(Success::Hello(Welcome { next_id: next_id?, ..self.cluster.welcome(session, node) }))
    }

    /// Reads and pings keep a session alive. Returns a keep-alive command if one is due.
    pub(crate) fn keep_alive(&mut self, conn: u64, session: u64) -> Option<Command> {
        let quarter = self.cluster.limits().keep_alive_interval();
        let now = self.cluster.now;
        let known = self.cluster.conns.get_mut(&conn)?;
        let quarter = u64::try_from(quarter.as_micros()).unwrap_or(u64::MAX);
        if now - known.kept_alive < quarter {
            return None;
        }
        known.kept_alive = now;
        Some(Command::KeepAlive { session })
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
                    self.answer_entry(node, conn, id, result);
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

    /// Answers a request that needed a log entry.
    pub(crate) fn answer_entry(&mut self, node: NodeId, conn: u64, id: u64, result: OpResult) {
        let state = self.cluster.conns.get(&conn).map(|known| known.state);
        let result = match state {
            Some(ConnState::Greeting(session)) if id == 0 => {
                self.greeted(conn, node, session, result)
            }
            Some(ConnState::New | ConnState::Greeting(_) | ConnState::Open(_)) | None => result,
        };
        self.answer(conn, id, &result);
    }

    /// Sends a client to the leader.
    pub(crate) fn redirect(&mut self, node: NodeId, conn: u64, id: u64) {
        let Some(process) = &self.cluster.machine(node).process else { return };
        let failure = process.shared.not_leader(|| None);
        self.answer(conn, id, &Err(failure));
    }

    pub(crate) fn answer(&mut self, conn: u64, id: u64, result: &OpResult) {
        if self.send_back(conn, id, Index(0), result) {
            return;
        }
        if result.as_ref().is_err_and(|failure| failure.code == ErrorCode::NotLeader) {
            self.cluster.observer.sometimes(Sometimes::SentToLeader);
        }
        self.count_answer(conn);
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
