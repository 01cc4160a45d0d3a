//! The addresses and limits that all websocket sessions and HTTP handlers of a node share.

use std::sync::Arc;

use actix::Addr;
use quorate_core::kv::{Command, DEFAULT_CLOCK_INTERVAL, Page, session_lifetime_ms};
use quorate_core::watch::Bounds;
use quorate_core::wire::client::Limits;

use crate::access::strangers::Strangers;
use crate::forward::ForwardActor;
use crate::messages::Load;
use crate::metrics::Metrics;
use crate::raft::RaftActor;
use crate::state_machine::StateMachineActor;
use crate::tunnel::TunnelActor;
use crate::view::View;
use crate::view::levels::{draw, numbers_sessions};

/// The context shared by all sessions of a node.
#[derive(Clone)]
pub struct Shared {
    /// Handles writes and linearizable reads.
    pub raft: Addr<RaftActor>,
    /// Handles stale reads and status requests.
    pub state_machine: Addr<StateMachineActor>,
    /// Executes calls through the leader, whichever node that is.
    pub forward: Addr<ForwardActor>,
    /// Carries relayed connections to the leader.
    pub tunnel: Addr<TunnelActor>,
    /// What waits in the tunnel.
    pub relayed: Load,
    /// The node's newest state.
    pub view: Arc<View>,
    /// The counters.
    pub metrics: Metrics,
    /// The clients' limits.
    pub limits: Limits,
    /// How many sessions the state may have.
    pub max_sessions: u64,
    /// The size of one page of a range.
    pub page: Page,
    /// How many bytes of replies may wait for a socket.
    pub reply_bytes: usize,
    /// The limits on unsent watch events.
    pub watches: Bounds,
    /// The addresses that recently sent wrong tokens.
    pub strangers: Strangers,
}

impl Shared {
    /// Returns the command that opens a session, and the session's number. While a member is too
    /// old for random numbers, the number is 0 and the session is named by its log index.
    pub fn new_session(&self) -> (Command, u64) {
        let number = if numbers_sessions(&self.view) { draw() } else { 0 };
        let command = Command::OpenSession {
            ttl_ms: session_lifetime_ms(self.limits.session_ttl_ms, DEFAULT_CLOCK_INTERVAL),
            window: self.limits.window,
            max_sessions: self.max_sessions,
            number,
        };
        (command, number)
    }
}
