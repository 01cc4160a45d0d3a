//! The applied state, which StateMachineActor changes and the client threads read.
//!
//! Readers share the state itself under a lock. A copy for each batch would force every write to
//! copy the memory around its key, and such a copy has no hash index. Nobody holds the lock for
//! more than a few milliseconds: a long read takes a copy, and a long change leaves a copy under
//! the lock for the readers. Raft's thread never takes the lock; it reads the
//! [applied summary](quorate_core::replica::AppliedSummary).

use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_state::fair_shares::Shares;
use quorate_state::kv::{Counts, StateMachine};
use quorate_sync::{Mutex, MutexGuard, Published, Rank, RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::runtime::logging::Repeated;

mod applied_access;
mod applied_work;

pub use applied_access::AppliedAccess;
use applied_work::AppliedWork;

/// The state, and what its readers share.
#[derive(Debug)]
pub struct SharedState {
    /// The tokens and their rights. Reading them takes no lock.
    pub access: AppliedAccess,
    /// How many watches each token has.
    pub(crate) watches: Published<Shares>,
    /// What the latest entries have cost.
    pub(crate) work: AppliedWork,
    state: RwLock<StateMachine>,
    counts: Mutex<Counts>,
    compacted: Repeated,
}

impl Default for SharedState {
    fn default() -> Self {
        let state = RwLock::ranked(Rank::State, StateMachine::new());
        Self {
            access: AppliedAccess::default(),
            watches: Published::default(),
            work: AppliedWork::default(),
            state,
            counts: Mutex::default(),
            compacted: Repeated::default(),
        }
    }
}

impl SharedState {
    /// The state, for work that is brief.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, StateMachine> {
        self.state.read()
    }

    /// Like [`Self::read`], but does not wait for a change to end.
    pub(crate) fn try_read(&self) -> Option<RwLockReadGuard<'_, StateMachine>> {
        self.state.try_read()
    }

    /// Like [`Self::read`], but gives up after a quarter of a second. The thread that serves the
    /// metrics also serves the probes, so it must not wait for a stuck thread.
    pub(crate) fn read_soon(&self) -> Option<RwLockReadGuard<'_, StateMachine>> {
        for _ in 0..250 {
            if let Some(state) = self.state.try_read() {
                return Some(state);
            }
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        None
    }

    /// Only StateMachineActor calls this.
    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, StateMachine> {
        self.state.write()
    }

    /// The key counts of earlier range reads, from which the counts of later pages are derived.
    pub(crate) fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock()
    }

    /// If a client asks for a compacted revision, logs which setting helps, at most once a minute.
    /// etcd's clients match the text of that error, so the error itself cannot name the setting.
    pub(crate) fn note_failure(&self, failure: &Failure) {
        if failure.code == ErrorCode::Compacted && self.compacted.is_due("compacted") {
            log::warn!(
                "history: a client was refused ({}); unless the history was compacted on purpose, \
                 raise storage.history_bytes or storage.history_ms",
                failure.message
            );
        }
    }
}
