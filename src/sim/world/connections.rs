//! The node's side of a client's connection: its state, its `hello`, its session and its end. With
//! `requests.rs` and `answers.rs`, this simulates `ClientSessionActor`.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::kv::{Command, drawn, session_lifetime_ms};
use quorate_core::replica::Shared;
use quorate_core::types::{Index, NodeId, StoreId};
use quorate_core::wire::client::{Hello, Limits, OpResult, Success, Welcome};

use super::World;
use super::ending::PROBE;
use super::queue::Event;
use crate::chance::Chance;
use crate::coverage::Sometimes;

pub(super) const CLUSTER: &str = "simulated";

/// The state of a connection at the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// No `hello` yet.
    New,
    /// `hello` is being answered. Holds the session id, or 0 if the entry's index will be the id.
    Greeting(u64),
    /// In a session.
    Open(u64),
}

/// One connection.
pub(super) struct Conn {
    pub(super) client: u64,
    pub(super) node: NodeId,
    /// The epoch of the node's process that accepted the connection.
    pub(super) epoch: u64,
    pub(super) standing: Standing,
    /// The token that the client presented; 0 for none.
    pub(super) token: u64,
    /// The ids of renewals for which the keys of the lease are read first.
    pub(super) renewing: Vec<u64>,
    /// When the session was last kept alive through the log.
    pub(super) kept_alive: u64,
    /// Whether frames to the node are dropped.
    pub(super) mute: bool,
    /// Whether frames to the client are dropped.
    pub(super) deaf: bool,
    /// The latest arrival time in each direction, which keeps frames in order.
    pub(super) last_to_node: u64,
    pub(super) last_to_client: u64,
}

impl World {
    pub(super) fn limits(&self) -> Limits {
        let window = self.plan.knobs.window;
        let session_ttl_ms = self.plan.knobs.session_ttl_ms;
        Limits { window, session_ttl_ms, ..Limits::default() }
    }

    pub(super) fn greet(&mut self, conn: u64, node: NodeId, hello: &Hello) {
        let client = self.conns.get(&conn).map_or(0, |known| known.client);
        match self.token_of(node, client) {
            Ok(token) => self.conns.entry(conn).and_modify(|known| known.token = token),
            Err(failure) => return self.answer(conn, 0, &Err(failure)),
        };
        self.bind(conn, node, hello.session, hello.relay);
    }

    /// Opens or resumes the session.
    pub(super) fn enter(&mut self, conn: u64, node: NodeId, session: Option<u64>) {
        if session == Some(0) {
            return self.greet_without_session(conn, node);
        }
        if session.is_some() && self.is_old(node) {
            self.observer.sometimes(Sometimes::ResumedAtAnOldNode);
        }
        let is_numbered = self.shared(node).is_some_and(Shared::numbers_sessions);
        let knobs = &self.plan.knobs;
        let interval = Duration::from_millis(knobs.clock_interval_ms);
        let (command, session) = match session {
            None | Some(0) => {
                let number = drawn(Chance::stream(self.plan.seed, "session", conn, 0).draw());
                let number = if is_numbered { number } else { 0 };
                // The other clients may rightly hold all sessions for ever.
                let is_probe = self.conns.get(&conn).is_some_and(|known| known.client == PROBE);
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
        if let Some(known) = self.conns.get_mut(&conn) {
            known.standing = Standing::Greeting(session);
        }
        self.propose(conn, &command, Some(0), None);
    }

    /// Answers a sessionless `hello`. Any node can do this at once.
    fn greet_without_session(&mut self, conn: u64, node: NodeId) {
        if let Some(known) = self.conns.get_mut(&conn) {
            known.standing = Standing::Open(0);
        }
        let welcome = self.welcome(0, node);
        self.answer(conn, 0, &Ok(Success::Hello(welcome)));
    }

    pub(super) fn greeted(
        &mut self,
        conn: u64,
        node: NodeId,
        session: u64,
        index: Index,
        result: OpResult,
    ) -> OpResult {
        let session = if session == 0 { index.0 } else { session };
        let state = self.machine(node).process.as_ref().map(|process| &process.state);
        // Version 0.1.0 does not say which ids were used.
        let state = state.filter(|_| !self.is_old(node));
        // The session may have expired right after its keep-alive.
        let recalls = |_| state.map_or(Ok(0), |state| state.next_id(session));
        let next_id = result.and_then(recalls);
        let now = self.now;
        if let Some(known) = self.conns.get_mut(&conn) {
            let open = next_id.is_ok();
            known.standing = if open { Standing::Open(session) } else { Standing::New };
            known.kept_alive = now;
        }
        Ok(Success::Hello(Welcome { next_id: next_id?, ..self.welcome(session, node) }))
    }

    pub(super) fn welcome(&self, session: u64, node: NodeId) -> Welcome {
        let limits = self.limits();
        let leader = self.leader_of(node);
        let cluster = CLUSTER.to_owned();
        let version = String::new();
        let store = self.store_of(node).0;
        Welcome { session, node, leader, cluster, version, limits, store, next_id: 0 }
    }

    /// The store's id according to this node.
    pub(super) fn store_of(&self, node: NodeId) -> StoreId {
        self.machine(node)
            .process
            .as_ref()
            .map_or(StoreId::UNKNOWN, |process| process.state.store())
    }

    /// Reads and pings keep a session alive. Returns a keep-alive command if one is due.
    pub(super) fn keep_alive(&mut self, conn: u64, session: u64) -> Option<Command> {
        let quarter = self.limits().keep_alive_interval();
        let now = self.now;
        let known = self.conns.get_mut(&conn)?;
        let quarter = u64::try_from(quarter.as_micros()).unwrap_or(u64::MAX);
        if now - known.kept_alive < quarter {
            return None;
        }
        known.kept_alive = now;
        Some(Command::KeepAlive { session })
    }

    /// Sends a frame from a node to a client.
    pub(super) fn send_down(&mut self, conn: u64, frame: Bytes) {
        let latency = self.latency(conn);
        let now = self.now;
        let Some(known) = self.conns.get_mut(&conn) else { return };
        known.last_to_client = known.last_to_client.max(now + latency);
        let at = known.last_to_client;
        self.queue.push(at, Event::ToClient { conn, frame });
    }

    /// Closes the connections of a stopped node. `noticed` says whether the clients find out.
    pub(super) fn close_connections(&mut self, node: NodeId, noticed: bool) {
        let conns = self.conns.iter().filter(|(_, known)| known.node == node);
        let conns: Vec<u64> = conns.map(|(conn, _)| *conn).collect();
        for conn in conns {
            let latency = self.latency(conn);
            if let Some(known) = self.conns.get_mut(&conn) {
                known.mute = true;
            }
            if noticed {
                self.queue.push(self.now + latency, Event::Lost { conn });
            }
        }
    }
}
