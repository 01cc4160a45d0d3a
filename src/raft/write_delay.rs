//! Distinguishes a delay that all nodes share from the failure of a single node.
//!
//! A fixed limit on a delay would stop every node at once when all disks or links are slow. So:
//!
//! * A disk has *stalled* only if another node has stored the same entries in a fraction of the
//!   time. That cannot be true of all nodes.
//! * State machines are compared in the same way (`succession/state_pace.rs`).
//! * Each node measures the *write delay*: how long an entry takes until the node may apply it.
//!   Every wait for a write grows with it.
//!
//! Safety depends on none of this. It decides only when a leader gives way, when a wait ends, and
//! when a node sends its clients to other nodes.

use std::time::Duration;

use crate::config::Config;
use crate::state::RaftState;
use crate::types::{Index, Moment, Term};

/// The longest write delay that counts: two syncs of 3 s. An outage must not make waits endless.
pub(crate) const LONGEST_WRITE_DELAY: Duration = Duration::from_secs(6);

/// How many times faster another node must be before this disk counts as stalled. Even on equal
/// disks, a write may wait for the previous sync, and a new segment takes a second sync.
pub(crate) const FASTER_BY: u32 = 4;

/// A gap between drains that is longer than this means that the process was paused. A running node
/// drains far more often while it waits for its disk.
pub(crate) const PAUSE: Duration = Duration::from_millis(500);

/// Measures how long writes take.
#[derive(Clone, Debug)]
pub(crate) struct WriteDelay {
    /// See [`Status::write_delay`](crate::Status::write_delay).
    latest: Duration,
    /// The entry that is being timed, and when it arrived.
    timed: Option<(Index, Moment)>,
    /// The term and the last index at the previous drain.
    seen: (Term, Index),
}

impl WriteDelay {
    pub(crate) fn new(state: &RaftState) -> Self {
        Self { latest: Duration::ZERO, timed: None, seen: (state.term(), state.last_index()) }
    }

    pub(crate) fn latest(&self) -> Duration {
        self.latest
    }

    /// How long to wait for a step that needs a disk, or a round trip. That is one election timeout,
    /// unless writes are slow.
    pub(crate) fn time_limit(&self, config: &Config) -> Duration {
        config.election_timeout + self.latest * 3
    }

    /// Takes the measurement of one drain.
    pub(crate) fn measure(&mut self, now: Moment, config: &Config, state: &RaftState) {
        let (earlier_term, earlier_last) = self.seen;
        self.seen = (state.term(), state.last_index());
        if earlier_term != state.term() {
            self.timed = None;
        }
        if let Some((_, since)) = self.timed.take_if(|(index, _)| *index <= state.applicable()) {
            self.record(config, now.since(since));
        }
        // Time the first new entry. An older entry may be part of a sync that is about to end. A
        // later entry may be in the quorum's next sync, so the delay would be known only after the
        // first writes have timed out.
        if state.last_index() > earlier_last {
            self.timed.get_or_insert((earlier_last.next(), now));
        }
    }

    /// Records how long a write or an election took. A short time counts as no delay.
    pub(crate) fn record(&mut self, config: &Config, took: Duration) {
        let is_slow = is_slow(config, took);
        self.latest = if is_slow { took.min(LONGEST_WRITE_DELAY) } else { Duration::ZERO };
    }
}

/// Whether a step took so long that two of them would outlast an election timeout.
pub(crate) fn is_slow(config: &Config, took: Duration) -> bool {
    took >= config.election_timeout / 2
}
