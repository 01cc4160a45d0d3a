//! What the sessions of a node have in common, also those over HTTP.

use std::sync::Arc;

use actix::Addr;
use quorate_core::kv::{Command, Page};
use quorate_core::watch::Bounds;
use quorate_core::wire::client::Limits;

use crate::raft::RaftActor;
use crate::shared::levels::{draw, numbers_sessions};
use crate::shared::metrics::Metrics;
use crate::shared::strangers::Strangers;
use crate::shared::view::View;
use crate::state_machine::StateMachineActor;

/// What every session of a node shares.
#[derive(Clone)]
pub struct Shared {
    /// Who takes writes and linearizable reads.
    pub raft: Addr<RaftActor>,
    /// Who takes stale reads and status.
    pub state_machine: Addr<StateMachineActor>,
    /// The node's newest state.
    pub view: Arc<View>,
    /// The counters.
    pub metrics: Metrics,
    /// The clients' limits.
    pub limits: Limits,
    /// How many sessions the state may have.
    pub max_sessions: u64,
    /// How much of a range is read at a time.
    pub page: Page,
    /// How many bytes of replies may wait for a socket.
    pub reply_bytes: usize,
    /// How much of what watches say may wait.
    pub watches: Bounds,
    /// Who has shown wrong tokens lately.
    pub strangers: Strangers,
}

impl Shared {
    /// The command that makes a session, and the session's number: 0 where it gets the index of its
    /// entry, which it does as long as members are there that read nothing else.
    pub(crate) fn new_session(&self) -> (Command, u64) {
        let number = if numbers_sessions(&self.view) { draw() } else { 0 };
        let command = Command::OpenSession {
            ttl_ms: self.limits.session_ttl_ms,
            window: self.limits.window,
            max_sessions: self.max_sessions,
            number,
        };
        (command, number)
    }
}
