//! Schedules ticks. A busy node ticks every few milliseconds. An idle node ticks only at its next
//! deadline, so it uses almost no CPU time. A single request does not wake the clock's thread:
//! RaftActor ticks once by itself when it is done, which publishes the new status.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{self, Thread};
use std::time::Duration;

use quorate_protocol::types::Moment;

use super::clock::Clock;
use super::{supervisor, tasks, thread_progress};

/// The tick interval of a busy node.
const TICK: Duration = Duration::from_millis(10);

/// The longest time between ticks. Alarms and leases need ticks even if heartbeats are rare.
const LONGEST_REST: Duration = Duration::from_millis(125);

/// The state that the clock thread and RaftActor share.
#[derive(Debug, Default)]
pub struct TickSchedule {
    /// Whether a tick is in the actor's mailbox. There is at most one.
    tick_waits: AtomicBool,
    /// No tick is needed before this moment.
    rests_until: AtomicU64,
    clock: OnceLock<Thread>,
}

impl TickSchedule {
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

    /// Suspends ticks until that moment.
    fn rest(&self, until: Moment) {
        let planned = self.rests_until.swap(until.0, Ordering::AcqRel);
        if planned > until.0
            && let Some(clock) = self.clock.get()
        {
            clock.unpark();
        }
    }
}

/// RaftActor's side of the schedule: slows the ticks down while nothing is due.
pub(crate) struct IdleTicks {
    pub(crate) ticks: Arc<TickSchedule>,
    /// Whether a tick was handled since the last drain.
    has_ticked: bool,
    last_tick: Moment,
    /// The end of the current rest.
    until: Option<Moment>,
    /// When a request began during that rest.
    working_since: Option<Moment>,
}

impl IdleTicks {
    pub(crate) fn new(ticks: Arc<TickSchedule>) -> Self {
        Self { ticks, has_ticked: false, last_tick: Moment(0), until: None, working_since: None }
    }

    pub(crate) fn ticked(&mut self, now: Moment) {
        thread_progress::progress();
        (self.has_ticked, self.last_tick) = (true, now);
    }

    /// After a drain, delays the clock's next tick for as long as the replica allows. Returns whether
    /// the actor should tick now, which saves a wake-up soon after.
    pub(crate) fn schedule(
        &mut self,
        now: Moment,
        rests_until: impl FnOnce() -> Option<Moment>,
        waits_until: impl FnOnce() -> Option<Moment>,
    ) -> bool {
        if std::mem::take(&mut self.has_ticked) {
            self.set(rests_until().map(|until| until.min(now + LONGEST_REST)));
            return false;
        }
        let age = now.since(self.last_tick);
        // A node whose clock thread is stuck needs ticks to hand over its leadership.
        let Some(end) = self.until else {
            return age > LONGEST_REST / 2 && supervisor::is_any_stuck();
        };
        match rests_until() {
            Some(until) if until >= end && self.working_since.is_none() => {
                return age > LONGEST_REST / 2;
            }
            Some(_) if age >= TICK / 2 => return true,
            None if now.since(*self.working_since.get_or_insert(now)) < TICK
                && waits_until().is_some_and(|until| until >= end) => {}
            Some(_) | None => self.set(None),
        }
        false
    }

    fn set(&mut self, until: Option<Moment>) {
        (self.until, self.working_since) = (until, None);
        self.ticks.rest(until.unwrap_or_default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Drains at these milliseconds, during a rest from 0 to 100. Each drain has the replica's two
    /// answers. Returns whether the actor then ticks, and whether the clock does.
    fn after(drains: &[(u64, Option<u64>, Option<u64>)]) -> (bool, bool) {
        let at = |ms| Moment(ms * 1_000);
        let mut idle_ticks = IdleTicks::new(Arc::default());
        idle_ticks.set(Some(at(100)));
        let mut ticks = false;
        for (now, rest, wait) in drains {
            ticks = idle_ticks.schedule(at(*now), || rest.map(at), || wait.map(at));
        }
        (ticks, idle_ticks.ticks.rests_until.load(Ordering::Acquire) == 0)
    }

    #[test]
    fn only_dense_slow_or_timed_work_wakes_the_clock() {
        let end = Some(100);
        assert_eq!(after(&[(20, end, end)]), (false, false), "a heartbeat");
        assert_eq!(after(&[(20, None, end), (22, end, end)]), (true, false), "a single write");
        assert_eq!(after(&[(20, Some(90), Some(90))]), (true, false), "an earlier deadline");
        assert_eq!(after(&[(1, None, end), (3, end, end)]), (false, true), "dense");
        assert_eq!(after(&[(20, None, end), (30, None, end)]), (false, true), "slow");
        assert_eq!(after(&[(20, None, None)]), (false, true), "timed");
        assert_eq!(after(&[(20, None, Some(90))]), (false, true), "due earlier");
    }
}
