//! The standard library's locks, each with its [`Rank`].

#![allow(clippy::disallowed_types, reason = "this is the wrapper")]

use std::ops::{Deref, DerefMut};
use std::sync::{self, PoisonError};

use crate::order::{Held, Rank};

/// A locked [`Mutex`].
pub type MutexGuard<'a, T> = Guard<sync::MutexGuard<'a, T>>;
/// An [`RwLock`] that is locked for reading.
pub type RwLockReadGuard<'a, T> = Guard<sync::RwLockReadGuard<'a, T>>;
/// An [`RwLock`] that is locked for writing.
pub type RwLockWriteGuard<'a, T> = Guard<sync::RwLockWriteGuard<'a, T>>;

/// Holds a lock until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Guard<G> {
    guard: G,
    _held: Held,
}

impl<G> Guard<G> {
    #[track_caller]
    fn take(rank: Rank, lock: impl FnOnce() -> G) -> Self {
        let held = Held::begin(rank);
        Self { guard: lock(), _held: held }
    }
}

impl<G: Deref> Deref for Guard<G> {
    type Target = G::Target;

    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<G: DerefMut> DerefMut for Guard<G> {
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

/// A lock for one thread at a time, under which no other is taken. It stores no rank, because each
/// large value has one of these.
#[derive(Debug, Default)]
pub struct Mutex<T>(sync::Mutex<T>);

impl<T> Mutex<T> {
    /// A lock of [`Rank::Leaf`].
    pub const fn new(value: T) -> Self {
        Self(sync::Mutex::new(value))
    }

    /// Waits for the lock. It ignores poisoning, because destructors lock while a node halts.
    #[track_caller]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        Guard::take(Rank::Leaf, || self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// A lock for many readers or one writer. A thread may not even read twice, because the second read
/// would wait for a writer that waits for the first.
#[derive(Debug)]
pub struct RwLock<T> {
    rank: Rank,
    inner: sync::RwLock<T>,
}

impl<T> RwLock<T> {
    /// A lock under which those of later ranks may be taken.
    pub const fn ranked(rank: Rank, value: T) -> Self {
        Self { rank, inner: sync::RwLock::new(value) }
    }

    /// Waits until no thread writes.
    #[track_caller]
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        Guard::take(self.rank, || whole(self.inner.read()))
    }

    /// Reads, unless that would wait.
    #[track_caller]
    pub fn try_read(&self) -> Option<RwLockReadGuard<'_, T>> {
        let held = Held::begin(self.rank);
        Some(Guard { guard: self.inner.try_read().ok()?, _held: held })
    }

    /// Waits until no thread reads or writes.
    #[track_caller]
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        Guard::take(self.rank, || whole(self.inner.write()))
    }
}

/// The payload with which a thread unwinds from an [`RwLock`] whose writer has panicked. The value is
/// half changed, and nobody may be answered from it.
#[derive(Debug)]
pub struct Poisoned;

fn whole<G>(locked: sync::LockResult<G>) -> G {
    locked.unwrap_or_else(|_| std::panic::resume_unwind(Box::new(Poisoned)))
}
