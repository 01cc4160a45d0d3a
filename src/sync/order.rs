//! The order of all locks, and its check in debug builds.

use std::cell::Cell;

/// A thread may take a lock only if it comes later here than each lock that the thread holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rank {
    /// The replicated state.
    State,
    /// A sync of the files of large values.
    ValueSync,
    /// Every other lock. No lock is taken under it.
    Leaf,
}

thread_local! {
    /// One bit for each rank that the thread holds.
    static HELD: Cell<u32> = const { Cell::new(0) };
    static MAY_LOCK: Cell<bool> = const { Cell::new(true) };
}

/// In debug builds, the calling thread panics if it takes any lock from now on.
pub fn forbid_locks() {
    MAY_LOCK.set(false);
}

/// Records that the thread holds a lock of this rank.
#[derive(Debug)]
pub(crate) struct Held(Rank);

impl Held {
    /// Call it before waiting for the lock, so that a deadlock cannot hide the panic.
    #[inline]
    #[track_caller]
    pub(crate) fn begin(rank: Rank) -> Self {
        if cfg!(debug_assertions) {
            let (held, bit) = (HELD.get(), 1 << rank as u32);
            assert!(MAY_LOCK.get(), "this thread must not wait for a lock");
            assert!(held < bit, "wrong order of locks: {rank:?} under the same or a later rank");
            HELD.set(held | bit);
        }
        Self(rank)
    }
}

impl Drop for Held {
    #[inline]
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
            HELD.set(HELD.get() & !(1 << self.0 as u32));
        }
    }
}
