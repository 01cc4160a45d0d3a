//! Decides when the leader proposes to advance the cluster clock.
//!
//! Sessions expire through the log, never by a node's own clock (dissertation §6.3). Otherwise
//! replicas would expire a session at different log positions. One would execute a write that
//! another refuses, and their states would diverge. So the leader measures the elapsed time and
//! proposes `Clock { advance_ms }`. At that entry, every replica advances the cluster clock and
//! expires the same sessions.
//!
//! An advance is the time from one proposal to the next, so the time that a commit takes counts
//! too. The clock runs slow in three cases, each of which only makes a session or lease live longer:
//!
//! * The uncommitted advances add up to two intervals at most. So an outage, a paused process or a
//!   failover counts as little time, and does not expire all sessions at once.
//! * A new leader counts from when it applied the last advance, which is later than when that
//!   advance was proposed.
//! * The clock stops while there are no sessions or leases, so that this idle time does not count
//!   against the first new one.
//!
//! | the clock advances | so that |
//! |---|---|
//! | once an interval | a failover loses little time |
//! | when a lease was granted, or something expires | nothing ends late |
//! | when a renewal arrives; a crowd of them is gathered for up to 20 ms | a renewal takes one commit |
//! | before a client's command, if half an interval has passed | no session ends early |

use std::collections::VecDeque;
use std::time::Duration;

use quorate_protocol::types::{Moment, Term};

/// How often the cluster clock advances by default. Each advance costs one small log entry.
pub const DEFAULT_CLOCK_INTERVAL: Duration = Duration::from_millis(1_000);

/// The most time that uncommitted advances may add up to, in intervals.
const MAX_ADVANCE_INTERVALS: u32 = 2;

/// How many intervals to wait for the commands that initialize a store to be applied.
const TIMEOUT_INTERVALS: u32 = 8;

/// If an expiry is pending, the clock may advance after `1 / SOONEST` of an interval.
const SOONEST: u32 = 10;

/// The longest time for which renewals are gathered.
const LONGEST_GATHERING: Duration = Duration::from_millis(20);

/// The unit of the cluster clock.
const MILLISECOND: Duration = Duration::from_millis(1);

/// How long a session must last on the cluster clock to last `ttl_ms` in real time. A command sets
/// its session's deadline from the previous advance, which may be half an interval old.
#[must_use]
pub fn session_lifetime_ms(ttl_ms: u64, interval: Duration) -> u64 {
    ttl_ms.saturating_add(millis(interval / 2))
}

/// How soon the next session or lease may expire, and the next item is due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timed {
    /// The cluster-clock time until the next session or lease might expire; `None` if there are
    /// none.
    pub next_end: Option<Duration>,
    /// When the next delayed item of a queue is due, in milliseconds since 1970.
    pub next_due_ms: Option<u64>,
}

/// Decides when this node proposes a `Clock` command. It is local to the node and does no I/O.
///
/// Call [`follow`](Self::follow) at every tick and before any other method that returns an advance.
/// Propose each advance at once, and call [`settled`](Self::settled) when its request is answered.
#[derive(Clone, Debug)]
pub struct ClockProposer {
    interval: Duration,
    timed: Timed,
    /// The term in which this node leads and has applied all earlier entries.
    leading: Option<Term>,
    /// The moment that the next advance is measured from.
    since: Option<Moment>,
    /// The term in which this node proposed the last advance that it knows of.
    advanced_in: Option<Term>,
    /// The values of `since` and `advanced_in` before the newest advance.
    before_advance: (Option<Moment>, Option<Term>),
    /// The advances that are not settled, oldest first.
    in_flight: VecDeque<Advance>,
    /// When the last advance with renewals was proposed, and how many it had.
    renewed: (Moment, u32),
    /// When this leader proposed the commands that initialize the store.
    named: Option<Moment>,
}

#[derive(Clone, Copy, Debug)]
struct Advance {
    by: Duration,
    has_renewals: bool,
}

impl Default for ClockProposer {
    fn default() -> Self {
        Self::new(DEFAULT_CLOCK_INTERVAL)
    }
}

impl ClockProposer {
    /// Creates a clock proposer that advances the clock every `interval` (at least one
    /// millisecond).
    #[must_use]
    pub fn new(interval: Duration) -> Self {
        Self {
            interval: interval.max(MILLISECOND),
            timed: Timed::default(),
            leading: None,
            since: None,
            advanced_in: None,
            before_advance: (None, None),
            in_flight: VecDeque::new(),
            renewed: (Moment(0), 0),
            named: None,
        }
    }

    /// Records that this node applied a `Clock` entry, or installed a snapshot. `term` is that of
    /// the last applied entry.
    pub fn applied_clock(&mut self, now: Moment, term: Term) {
        if self.advanced_in != Some(term) {
            self.advanced_in = None;
            self.since = Some(now);
        }
    }

    /// Notes the state of this node. `leading` is its term if it leads and has applied all entries
    /// of earlier terms. Those entries matter because they may advance the clock too.
    pub fn follow(&mut self, now: Moment, leading: Option<Term>, timed: Timed) {
        self.leading = leading;
        self.timed = timed;
        if timed.next_end.is_none() {
            self.since = None;
            self.advanced_in = None;
        } else if leading.is_some() {
            self.since.get_or_insert(now);
        }
    }

    /// Returns the milliseconds to advance the clock by, if an advance is due. `renewals` is the
    /// number of waiting renewals, and the advance must carry them.
    pub fn due(&mut self, now: Moment, renewals: usize) -> Option<u64> {
        let soonest = self.interval / SOONEST;
        let wait = self.timed.next_end.unwrap_or(self.interval).clamp(soonest, self.interval);
        let is_periodic = self.in_flight.is_empty() && self.elapsed(now) >= wait;
        let is_renewing = renewals > 0 && self.gathers_for(now).is_zero();
        (is_periodic || is_renewing).then(|| self.advance(now, renewals))?
    }

    /// How much longer new renewals are gathered. A single renewal does not wait. The pause grows
    /// with the number of renewals in the previous batch.
    fn gathers_for(&self, now: Moment) -> Duration {
        let (proposed, count) = self.renewed;
        let is_pending = self.in_flight.iter().any(|advance| advance.has_renewals);
        let crowd = MILLISECOND * count.saturating_sub(1);
        let pause = if is_pending { LONGEST_GATHERING } else { crowd.min(LONGEST_GATHERING) };
        pause.saturating_sub(now.since(proposed))
    }

    /// Returns an advance that must precede the commands that clients send now. Later advances then
    /// include at most half an interval from before these commands, as [`session_lifetime_ms`]
    /// assumes.
    pub fn before_commands(&mut self, now: Moment) -> Option<u64> {
        let excess = self.elapsed(now).checked_sub(self.interval / 2)?;
        let advance_ms = self.advance(now, 0);
        if advance_ms.is_none() {
            self.since = self.since.map(|since| since + excess);
        }
        advance_ms
    }

    /// Records that an advance was committed or refused, or that its outcome is unknown.
    pub fn settled(&mut self) {
        self.in_flight.pop_front();
    }

    /// Records that the advance that was just proposed is refused, for example under overload. The
    /// next advance then includes the refused time. Call this before any other proposal, or not at
    /// all.
    pub fn advance_refused(&mut self) {
        (self.since, self.advanced_in) = self.before_advance;
    }

    fn elapsed(&self, now: Moment) -> Duration {
        self.since.map_or(Duration::ZERO, |since| now.since(since))
    }

    fn advance(&mut self, now: Moment, renewals: usize) -> Option<u64> {
        let term = self.leading?;
        let pending: Duration = self.in_flight.iter().map(|advance| advance.by).sum();
        let room = (self.interval * MAX_ADVANCE_INTERVALS).saturating_sub(pending);
        let elapsed = self.elapsed(now);
        // Other nodes notice an advance only if it moves the clock. So an advance may be empty only
        // if this term's previous one is less than a millisecond old, or if no lease exists.
        let may_be_empty = self.advanced_in == Some(term) || self.timed.next_end.is_none();
        if room < MILLISECOND || (elapsed < MILLISECOND && !may_be_empty) {
            return None;
        }
        let advance_ms = millis(elapsed.min(room));
        let by = Duration::from_millis(advance_ms);
        self.before_advance = (self.since, self.advanced_in);
        // Fractions of a millisecond count towards the next advance.
        self.since = self.since.map(|since| if elapsed > room { now } else { since + by });
        self.advanced_in = Some(term);
        self.in_flight.push_back(Advance { by, has_renewals: renewals > 0 });
        if renewals > 0 {
            self.renewed = (now, u32::try_from(renewals).unwrap_or(u32::MAX));
        }
        Some(advance_ms)
    }

    /// Whether this node should now propose the commands that initialize the store: its number and
    /// its history size. `is_lacking` means that the local state lacks one of them. Call this at
    /// every tick and before any other proposal, so that these commands precede all client commands
    /// in a new store's log.
    pub fn bootstraps_store(&mut self, now: Moment, leading: bool, is_lacking: bool) -> bool {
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
    pub fn bootstrap_refused(&mut self) {
        self.named = None;
    }

    /// Whether a proposal made at `proposed` still counts as in flight.
    fn awaits(&self, proposed: Option<Moment>, now: Moment) -> bool {
        let time_limit = self.interval * TIMEOUT_INTERVALS;
        proposed.is_some_and(|proposed| now.since(proposed) < time_limit)
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
