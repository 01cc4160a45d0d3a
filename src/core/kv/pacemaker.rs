//! Decides when the leader proposes to advance the cluster clock.
//!
//! Sessions expire through the log, never by a node's own clock (dissertation §6.3). Otherwise
//! replicas would expire a session at different log positions. One would execute a write that
//! another refuses, and their states would diverge. So the leader measures the elapsed time and
//! proposes `Clock { advance_ms }`. At that entry, every replica advances the cluster clock and
//! expires the same sessions.
//!
//! The cluster clock may run slow, but it must leave clients enough time to keep their sessions
//! alive. Three rules ensure this, and each can only make a session live longer:
//!
//! * An advance is at most two intervals, however long ago the last one was. So an outage, a paused
//!   process or a failover counts as little time.
//! * Only one proposal is in flight at a time. So advances cannot pile up while nothing commits,
//!   and then expire sessions all at once. A proposal counts as lost after eight intervals.
//! * The clock stops while there are no sessions or leases, so that this idle time does not count
//!   against the first new one.

use std::time::Duration;

use crate::types::Moment;

/// How often the cluster clock advances by default. The interval bounds how late a session may
/// expire. Each advance costs one small log entry.
pub const DEFAULT_CLOCK_INTERVAL: Duration = Duration::from_millis(1_000);

/// The longest advance, in intervals.
const MAX_ADVANCE_INTERVALS: u32 = 2;

/// How long a proposal may go without being applied, in intervals.
const PATIENCE_INTERVALS: u32 = 8;

/// If a renewal or an expiry is pending, the clock may advance after `1 / SOONEST` of an interval.
const SOONEST: u32 = 10;

/// A summary of the sessions and leases that depend on the cluster clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timed {
    /// How many sessions and leases there are.
    pub count: usize,
    /// The cluster-clock time until the next lease might expire.
    pub next_end: Option<Duration>,
    /// Whether lease renewals are waiting for the next advance.
    pub has_renewals: bool,
}

/// Decides when this node proposes a `Clock` command. It is local to the node and does no I/O.
#[derive(Clone, Debug)]
pub struct Pacemaker {
    interval: Duration,
    /// The moment that the next advance is measured from: when this node last applied a `Clock`, or
    /// when it first needed the clock as leader.
    since: Option<Moment>,
    /// When this leader proposed the `Clock` that is still in flight.
    proposed: Option<Moment>,
    /// When this leader proposed the commands that initialize the store.
    named: Option<Moment>,
}

impl Default for Pacemaker {
    fn default() -> Self {
        Self::new(DEFAULT_CLOCK_INTERVAL)
    }
}

impl Pacemaker {
    /// Creates a pacemaker that advances the clock every `interval` (at least one millisecond).
    #[must_use]
    pub fn new(interval: Duration) -> Self {
        let interval = interval.max(Duration::from_millis(1));
        Self { interval, since: None, proposed: None, named: None }
    }

    /// Records that this node applied a `Clock` entry, from any leader.
    pub fn applied_clock(&mut self, now: Moment) {
        self.since = Some(now);
        self.proposed = None;
    }

    /// Returns the milliseconds to advance the clock by, if an advance is due. Every node calls
    /// this at every tick. Set `leading` only on a leader that has applied all entries of earlier
    /// terms, because those may already advance the clock.
    pub fn due(&mut self, now: Moment, leading: bool, timed: Timed) -> Option<u64> {
        if !leading {
            self.proposed = None;
        }
        let is_idle = timed.count == 0 && !timed.has_renewals;
        if is_idle {
            self.since = None;
        }
        if !leading || is_idle {
            return None;
        }
        let since = *self.since.get_or_insert(now);
        let elapsed = now.since(since);
        if elapsed < self.wait(timed) || self.awaits(self.proposed, now) {
            return None;
        }
        self.proposed = Some(now);
        let advance = elapsed.min(self.interval * MAX_ADVANCE_INTERVALS);
        Some(u64::try_from(advance.as_millis()).unwrap_or(u64::MAX))
    }

    /// Records that the proposed advance was refused, for example under overload. It will be
    /// proposed again soon.
    pub fn advance_refused(&mut self) {
        self.proposed = None;
    }

    /// The time between two advances. It is shorter if a renewal or an expiry is pending.
    fn wait(&self, timed: Timed) -> Duration {
        let soon = if timed.has_renewals { Some(Duration::ZERO) } else { timed.next_end };
        soon.map_or(self.interval, |soon| soon.clamp(self.interval / SOONEST, self.interval))
    }

    /// Whether this node should now propose the commands that initialize the store: its number and
    /// its history size. `is_lacking` means that the local state lacks one of them. Call this at
    /// every tick and before any other proposal, so that these commands precede all client commands
    /// in a new store's log.
    pub fn founds_store(&mut self, now: Moment, leading: bool, is_lacking: bool) -> bool {
        if !leading {
            self.named = None;
        }
        let due = leading && is_lacking && !self.awaits(self.named, now);
        if due {
            self.named = Some(now);
        }
        due
    }

    /// Records that the initializing commands were refused, for example under overload. They will
    /// be proposed again at once.
    pub fn founding_refused(&mut self) {
        self.named = None;
    }

    /// Whether a proposal made at `proposed` still counts as in flight.
    fn awaits(&self, proposed: Option<Moment>, now: Moment) -> bool {
        let patience = self.interval * PATIENCE_INTERVALS;
        proposed.is_some_and(|proposed| now.since(proposed) < patience)
    }
}
