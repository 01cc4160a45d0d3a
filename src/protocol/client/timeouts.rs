//! Distinguishes a slow node from a lost one. Leaving a slow node only adds to its load, because
//! all unanswered writes are sent again.

use std::time::Duration;

use super::Session;
use super::link::Link;
use crate::types::Moment;

/// The shortest silence that is suspicious. Nodes send a keepalive every 250 ms.
const OVERDUE: Duration = Duration::from_millis(400);
/// With this many bytes in flight, silence may only mean that the link has little bandwidth.
const LARGE_BYTES: u64 = 64 << 10;
/// How many times the allowed silence may double.
const MOST_DOUBLINGS: u32 = 3;

/// What the client knows about the current wait for answers.
#[derive(Debug, Default)]
pub(super) struct Timeouts {
    /// Whether this connection has carried a keepalive.
    pub(super) has_signs: bool,
    /// An upper bound of the latest connection's round trip.
    pub(super) round_trip: Duration,
    /// How many times the client has left a node with large writes in flight, since a write last
    /// succeeded.
    pub(super) doublings: u32,
}

impl Session {
    /// Whether the node owes an answer and has been silent for unusually long.
    #[must_use]
    pub fn is_overdue(&self) -> bool {
        self.overdue_at().is_some_and(|at| at <= self.now)
    }

    pub(super) fn overdue_at(&self) -> Option<Moment> {
        let owes = match self.link {
            Link::Idle { .. } | Link::Connecting { .. } => false,
            Link::Greeting { .. } => true,
            Link::Open { .. } => self.pending.owes(),
        };
        let is_watched = owes && self.wish().is_some();
        is_watched.then(|| self.heard + OVERDUE.max(2 * self.dialing.opening))
    }

    /// How long a node may be silent while a reply is outstanding. This allows time to transfer the
    /// longest request to the node and on to a quorum, and for the round trips of a slow link.
    pub(super) fn silence(&self) -> Duration {
        let usual = self.config.silence.max(2 * self.limits().longest_transfer());
        let doublings = if self.may_be_congested() { self.time_limit.doublings } else { 0 };
        let round_trips = match self.link {
            // Opening takes three round trips, and the driver may ask other nodes first.
            Link::Idle { .. } | Link::Connecting { .. } | Link::Greeting { .. } => 5,
            Link::Open { .. } => 3,
        };
        usual.saturating_mul(1 << doublings).max(round_trips * self.time_limit.round_trip)
    }

    /// Notes that a message arrives now. The first one on a connection shows its round trip.
    pub(super) fn hear(&mut self) {
        if matches!(self.link, Link::Greeting { .. }) && !self.time_limit.has_signs {
            self.time_limit.round_trip = self.time_limit.round_trip.min(self.now.since(self.heard));
        }
        self.heard = self.now;
    }

    /// Allows more time on the next connection, if this one may only have lacked bandwidth.
    pub(super) fn extend_time_limit(&mut self) {
        if self.may_be_congested() && self.wish().is_some() {
            self.time_limit.doublings = (self.time_limit.doublings + 1).min(MOST_DOUBLINGS);
        }
    }

    fn may_be_congested(&self) -> bool {
        self.pending.bytes_in_flight() >= LARGE_BYTES
    }
}
