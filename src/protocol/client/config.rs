//! A session's settings, and their defaults.

use std::time::Duration;

use super::Learning;
use crate::wire::client::{Limits, Relay};

/// How a session behaves. All durations are measured on the caller's clock.
#[derive(Clone)]
pub struct Config {
    /// Client addresses of nodes, `host:port`, tried in turn. At least one.
    pub endpoints: Vec<String>,
    /// Stay on the given endpoints, and return `not_leader` instead of following redirects.
    pub pinned: bool,
    /// When the client adds the members' addresses to its endpoints. Never if it is pinned.
    pub learning: Learning,
    /// When a follower should serve the connection instead of redirecting it. Ignored if pinned. If
    /// this is set, the client also looks for the nearest node, and asks other nodes who leads when
    /// its own node is silent.
    pub relay: Option<Relay>,
    /// Connect without a session, so a write that may have been executed is never resent.
    pub sessionless: bool,
    /// A session to resume instead of making one.
    pub resume: Option<Resume>,
    /// Microseconds since 1970. A program that resumes a session starts its ids here, so that they
    /// differ from those of the session's earlier users.
    pub wall_clock: Option<u64>,
    /// The most unanswered writes, and the most unanswered calls in total. The node's limit applies
    /// if it is lower.
    pub window: u64,
    /// How many calls may wait to be sent; more are refused as overloaded.
    pub queue: usize,
    /// The longest message, in bytes. The node's limit applies if it is lower, as it is by default.
    pub request_bytes: u64,
    /// A bearer token for `hello`.
    pub token: Option<String>,
    /// The client's `name/version`, for the node's log.
    pub client_name: Option<String>,
    /// How long a connection may be silent while a reply is outstanding, before it is closed.
    pub silence: Duration,
    /// How long to wait for outstanding replies before leaving a node.
    pub drain: Duration,
    /// The first pause after a refusal; it doubles with each further one.
    pub backoff_min: Duration,
    /// The longest pause.
    pub backoff_max: Duration,
    /// The seed for the jitter of pauses.
    pub seed: u64,
}

impl Config {
    /// Whether the client learns at least as much as `least`.
    #[must_use]
    pub fn learns(&self, least: Learning) -> bool {
        !self.pinned && self.learning >= least
    }
}

/// Formats the configuration without the token.
impl std::fmt::Debug for Config {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Config")
            .field("endpoints", &self.endpoints)
            .field("pinned", &self.pinned)
            .field("sessionless", &self.sessionless)
            .field("resume", &self.resume)
            .field("window", &self.window)
            .field("client_name", &self.client_name)
            .finish_non_exhaustive()
    }
}

impl Default for Config {
    fn default() -> Self {
        let limits = Limits::default();
        Self {
            endpoints: Vec::new(),
            pinned: false,
            learning: Learning::Always,
            relay: None,
            sessionless: false,
            resume: None,
            wall_clock: None,
            window: limits.window,
            queue: 65_536,
            request_bytes: u64::MAX,
            token: None,
            client_name: None,
            silence: Duration::from_secs(2),
            drain: Duration::from_millis(300),
            backoff_min: Duration::from_millis(20),
            backoff_max: Duration::from_millis(500),
            seed: 0,
        }
    }
}

/// Identifies a session that an earlier process created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resume {
    /// The session's number.
    pub session: u64,
    /// An id above all ids used in the session. The node reports one too, and the higher is used.
    pub next_id: u64,
}
