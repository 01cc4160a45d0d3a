//! Internal to Quorate: how its threads share what they cannot send as a message.
//!
//! Prefer a [`Published`] value, for which nobody waits. Use a [`Mutex`] or [`RwLock`] only where a
//! copy costs too much. Debug builds check each use of a lock against the [order](Rank), so a wrong
//! nesting panics the first time that it runs, without a race.

mod locks;
mod order;
mod published;
#[cfg(test)]
mod tests;

pub use locks::{Guard, Mutex, MutexGuard, Poisoned, RwLock, RwLockReadGuard, RwLockWriteGuard};
pub use order::{Rank, forbid_locks};
pub use published::{Current, Published};
