//! Shows a waiting client that its node is slow, not gone. A ping from the client could not show
//! that: on a slow link it would queue behind the large requests that the client is waiting for.

use std::time::Duration;

use super::transfer_time;

/// For how long a client gets keepalives without any progress. This is long, because another
/// node would be no faster.
const DIRECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The same on a relayed connection, where the follower may be at fault.
const RELAYED_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a node whose state machine hangs waits for the answers that do not need it.
const HUNG_TIMEOUT: Duration = Duration::from_millis(500);

/// Decides when a connection gets an empty message.
#[derive(Debug, Default)]
pub struct Keepalives {
    /// Whether nothing was sent since the last check.
    is_quiet: bool,
    /// The time since a request was answered or a part of one arrived.
    stalled: Duration,
}

impl Keepalives {
    /// How often to call [`Self::is_due`] while the client waits.
    pub const CHECK_EVERY: Duration = Duration::from_millis(125);

    /// Notes that answers were sent.
    pub fn answered(&mut self) {
        *self = Self::default();
    }

    /// Notes that a part of a long request has arrived.
    pub fn arrived(&mut self) {
        self.stalled = Duration::ZERO;
    }

    /// Whether to close the connection, so that the client resends its requests to another node.
    /// Nothing else can end the requests that a hanging state machine holds.
    #[must_use]
    pub fn should_disconnect(&self, state_hangs: bool) -> bool {
        state_hangs && self.stalled >= HUNG_TIMEOUT
    }

    /// Whether to send a keepalive now. On a relayed connection, `relayed_bytes` are in the tunnel.
    pub fn is_due(&mut self, relayed_bytes: Option<usize>, write_delay: Duration) -> bool {
        let relayed = |bytes| RELAYED_TIMEOUT + transfer_time(bytes) + write_delay * 2;
        self.stalled += Self::CHECK_EVERY;
        let is_due = self.is_quiet && self.stalled <= relayed_bytes.map_or(DIRECT_TIMEOUT, relayed);
        self.is_quiet = !is_due;
        is_due
    }
}
