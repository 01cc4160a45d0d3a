//! Schedules ticks. A busy node ticks every few milliseconds. An idle node ticks only at its next
//! deadline, so it uses almost no processor time.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, Thread};
use std::time::Duration;

use quorate_core::types::Moment;

use super::clock::Clock;
use super::tasks;

/// The tick interval of a busy node.
const TICK: Duration = Duration::from_millis(10);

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
    pub(crate) fn rest(&self, until: Moment) {
        self.rests_until.store(until.0, Ordering::Release);
    }

    /// Resumes ticks at once.
    pub(crate) fn wake(&self) {
        self.rests_until.store(0, Ordering::Release);
        if let Some(clock) = self.clock.get() {
            clock.unpark();
        }
    }
}
