//! What a node's threads share with its supervisor: their progress, and its finding. Nothing here
//! takes a lock, so it works whatever a stuck thread holds.

use std::cell::OnceCell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};

use quorate_core::health::stuck_threads::{ROUND, Sign, Stuck};
use quorate_protocol::types::Moment;
use quorate_sync::Published;

use super::clock::Clock;
use super::procfs;

/// The name of the supervisor's own thread.
pub(super) const SUPERVISOR: &str = "supervisor";

thread_local! {
    static OWN: OnceCell<Arc<ThreadProgress>> = const { OnceCell::new() };
}

/// Shows the supervisor that the calling thread makes progress.
pub(crate) fn progress() {
    OWN.with(|own| own.get().iter().for_each(|own| own.has_progressed.store(true, Relaxed)));
}

/// The supervised threads of one node.
pub(super) struct SupervisedThreads {
    threads: Published<Vec<Arc<ThreadProgress>>>,
    stuck: Published<Option<Stuck>>,
    /// Whether the finding names a thread. Requests read only this.
    is_any_stuck: AtomicBool,
    pub(super) is_state_silent: AtomicBool,
    pub(super) clock: Clock,
    /// In how many seconds the finding has been read since it was published, and the last of them.
    missed_rounds: AtomicU32,
    counted_at: AtomicU64,
}

struct ThreadProgress {
    name: &'static str,
    id: Option<u64>,
    has_progressed: AtomicBool,
    has_ended: AtomicBool,
}

/// A thread is supervised until it drops this.
pub(super) struct Supervised(Arc<ThreadProgress>);

impl Drop for Supervised {
    fn drop(&mut self) {
        self.0.has_ended.store(true, Relaxed);
    }
}

impl SupervisedThreads {
    pub(super) fn new() -> Self {
        Self {
            threads: Published::default(),
            stuck: Published::default(),
            is_any_stuck: false.into(),
            is_state_silent: false.into(),
            clock: Clock::start(),
            missed_rounds: 0.into(),
            counted_at: 0.into(),
        }
    }

    /// Adds the calling thread, which must then show [`progress`] about once a round.
    pub(super) fn add_current(&self, name: &'static str) -> Supervised {
        let id = procfs::own_id();
        let thread =
            ThreadProgress { name, id, has_progressed: true.into(), has_ended: false.into() };
        let thread = Arc::new(thread);
        assert!(OWN.with(|own| own.set(Arc::clone(&thread)).is_ok()), "a thread is added once");
        self.threads.update(|all| all.push(Arc::clone(&thread)));
        Supervised(thread)
    }

    /// What each thread has shown since the last call.
    pub(super) fn take_signs(&self) -> Vec<Sign> {
        let sign = |it: &Arc<ThreadProgress>| Sign {
            name: it.name,
            id: it.id,
            has_progressed: it.has_progressed.swap(false, Relaxed) || it.has_ended.load(Relaxed),
        };
        self.threads.get().iter().map(sign).collect()
    }

    pub(super) fn publish(&self, stuck: Option<Stuck>) {
        self.missed_rounds.store(0, Relaxed);
        self.is_any_stuck.store(stuck.is_some(), Relaxed);
        self.stuck.set(stuck);
    }

    pub(super) fn is_any_stuck(&self) -> bool {
        self.is_any_stuck.load(Relaxed)
    }

    /// The finding, which expires if the supervisor is stuck itself. The readers count its missed
    /// rounds, because by its age alone it would also expire in a pause of the whole process.
    pub(super) fn stuck(&self, now: Moment) -> Option<Stuck> {
        let is_due = |last| (now.since(Moment(last)) >= ROUND).then_some(now.0);
        if self.counted_at.try_update(Relaxed, Relaxed, is_due).is_ok() {
            self.missed_rounds.fetch_add(1, Relaxed);
        }
        let expired = Stuck::among([(SUPERVISOR, self.missed_rounds.load(Relaxed))]);
        expired.or_else(|| self.stuck.copy())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_all_clear_expires_without_the_supervisor_but_not_in_a_pause() {
        let supervised = SupervisedThreads::new();
        let at = |seconds| supervised.stuck(Moment(0) + ROUND * seconds);
        assert_eq!(at(1), None);
        assert!((0..100).all(|_| at(3_600).is_none()));
        let first = (3_601..3_610).find_map(at).unwrap();
        assert_eq!(first.to_string(), "a stuck thread (supervisor)");
        assert!(!first.needs_restart);
        assert!((3_610..3_630).filter_map(at).any(|it| it.needs_restart));
        supervised.publish(None);
        assert_eq!(at(3_630), None);
    }
}
