//! Schedules ticks. A busy node ticks every few milliseconds. An idle node ticks only at its next
//! deadline, so it uses almost no processor time.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{self, Thread};
use std::time::Duration;

use quorate_protocol::types::Moment;

use super::clock::Clock;
use super::{supervisor, tasks, vitals};

/// The tick interval of a busy node.
const TICK: Duration = Duration::from_millis(10);

/// The longest time between ticks. Alarms and leases need ticks even if heartbeats are rare.
const LONGEST_REST: Duration = Duration::from_millis(125);

/// The state that the clock thread and RaftActor share.
#[derive(Debug, Default)]
pub struct Pace {
    /// Whether a tick is in the actor's mailbox. There is at most one.
    tick_waits: AtomicBool,
    /// No tick is needed before this moment.
    rests_until: AtomicU64,
    clock: OnceLock<Thread>,
}

impl Pace {
    /// Blocks the clock thread until a tick is due. Returns false if the node has stopped.
    pub(crate) fn wait(&self, clock: &Clock) -> bool {
        self.clock.get_or_init(thread::current);
        thread::sleep(TICK);
        while tasks::goes_on() {
            let until = Moment(self.rests_until.load(Ordering::Acquire));
            let left = until.since(clock.now());
            if left.is_zero() {
                return true;
            }
            thread::park_timeout(left);
        }
        false
    }

    /// Marks a tick as pending. Returns false if one already was, so no other should be sent.
    pub(crate) fn claim_tick(&self) -> bool {
        !self.tick_waits.swap(true, Ordering::AcqRel)
    }

    /// Records that the actor has received the tick.
    pub(crate) fn taken(&self) {
        self.tick_waits.store(false, Ordering::Release);
    }

    /// Suspends ticks until that moment, or until [`Self::wake`] is called.
    fn rest(&self, until: Moment) {
        self.rests_until.store(until.0, Ordering::Release);
    }

    /// Resumes ticks at once.
    fn wake(&self) {
        self.rests_until.store(0, Ordering::Release);
        if let Some(clock) = self.clock.get() {
            clock.unpark();
        }
    }
}

/// RaftActor's side of the pace: slows the ticks down while nothing is due.
pub(crate) struct Rests {
    pub(crate) pace: Arc<Pace>,
    /// Whether a tick was handled since the last drain.
    has_ticked: bool,
    last_tick: Moment,
    is_resting: bool,
}

impl Rests {
    pub(crate) fn new(pace: Arc<Pace>) -> Self {
        Self { pace, has_ticked: false, last_tick: Moment(0), is_resting: false }
    }

    pub(crate) fn ticked(&mut self, now: Moment) {
        vitals::progress();
        (self.has_ticked, self.last_tick) = (true, now);
    }

    /// Whether an idle node that a heartbeat has woken should tick now, to save a wake-up soon after.
    /// A node whose clock thread is stuck also needs these ticks, to hand over its leadership.
    pub(crate) fn should_tick(&self, clock: &Clock) -> bool {
        (self.is_resting || supervisor::is_any_stuck())
            && !self.has_ticked
            && clock.now().since(self.last_tick) > LONGEST_REST / 2
    }

    /// After a drain, delays the next tick for as long as the replica allows.
    pub(crate) fn schedule(&mut self, now: Moment, rests_until: impl FnOnce() -> Option<Moment>) {
        let has_ticked = std::mem::take(&mut self.has_ticked);
        if !has_ticked && !self.is_resting {
            return;
        }
        match rests_until() {
            Some(until) if has_ticked => {
                self.is_resting = true;
                self.pace.rest(until.min(now + LONGEST_REST));
            }
            None if std::mem::take(&mut self.is_resting) => self.pace.wake(),
            Some(_) | None => {}
        }
    }
}
