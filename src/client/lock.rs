//! Distributed locks and semaphores.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use crate::lock_guard::{Held, LockError};
use crate::store::copied;
use crate::wait_limits::Limit;
use crate::wait_queue::{Contender, WaitQueue};
use crate::{Client, Error};

/// A named lock that one program holds at a time; see [`Client::lock`].
///
/// ```no_run
/// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::LockError> {
/// use quorate_client::Txn;
///
/// let written = client.lock("report").run_fallible(async |held| {
///     // Cancelled if the lock is lost.
///     held.transaction(Txn::new().put("report", "done")).await
/// }).await?;
/// println!("at revision {}", written.revision);
/// # Ok(())
/// # }
/// ```
///
/// [`acquire`](Self::acquire) waits until its future is dropped,
/// [`acquire_within`](Self::acquire_within) waits for a given time, and
/// [`try_acquire`](Self::try_acquire) does not wait.
///
/// The lock is fair: waiters get it in order of arrival, and a release wakes only one. A waiter
/// that is disconnected for longer than its time to live moves to the end of the queue. See
/// [`Held`] for the guarantees and their limits.
///
/// The lock `report` is stored under `lock/report/…`, one key per holder or waiter.
#[derive(Clone, Debug)]
#[must_use = "nothing is locked before it is acquired"]
pub struct Lock {
    queue: WaitQueue,
    holder: Bytes,
}

impl Client {
    /// Returns the lock with this name, shared by all clients that use the name.
    pub fn lock(&self, name: impl AsRef<str>) -> Lock {
        let queue = WaitQueue::new(self.clone(), format!("lock/{}/", name.as_ref()));
        Lock { queue, holder: format!("process {}", std::process::id()).into() }
    }

    /// Acquires several locks and returns them sorted by name. They are always acquired in that
    /// order, so programs that need the same locks cannot deadlock.
    ///
    /// ```no_run
    /// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::Error> {
    /// use quorate_client::Txn;
    ///
    /// let locks = client.lock_all(["account/bob", "account/ann"]).await?;
    /// let transfer = Txn::new().increment("ann", -30).increment("bob", 30);
    /// let transfer = locks.iter().fold(transfer, Txn::if_held);
    /// assert!(client.transaction(transfer).await?.succeeded);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Lock::acquire`].
    pub async fn lock_all<N: AsRef<str>>(
        &self,
        names: impl IntoIterator<Item = N>,
    ) -> Result<Vec<Held>, Error> {
        let names: BTreeSet<String> =
            names.into_iter().map(|name| name.as_ref().to_owned()).collect();
        loop {
            let mut all = Vec::with_capacity(names.len());
            for name in &names {
                all.push(self.lock(name).acquire().await?);
            }
            // The first locks may have been lost while waiting for the others.
            if !all.iter().any(Held::is_lost) {
                return Ok(all);
            }
        }
    }
}

impl Lock {
    /// Sets the holder's name that other clients see. Default: the process id.
    pub fn holder(mut self, name: impl AsRef<[u8]>) -> Self {
        self.holder = copied(name);
        self
    }

    /// Makes the lock a semaphore with `count` holders at once. Acquiring fails with
    /// `bad_request` while the lock is held with another number. Default: 1.
    pub fn slots(mut self, count: usize) -> Self {
        self.queue.slots = count;
        self
    }

    /// Sets how long other clients wait for a dead holder. Default: 10 s,
    /// [`LEASE_TTL`](crate::LEASE_TTL).
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.queue.ttl = ttl;
        self
    }

    /// Acquires the lock, runs `work`, and releases the lock. If the lock is lost first, `work` is
    /// cancelled at its current `await`.
    ///
    /// # Errors
    /// [`LockError::Lost`] if the lock was lost; [`LockError::Client`] if the work never started.
    pub async fn run<T>(&self, work: impl AsyncFnOnce(&Held) -> T) -> Result<T, LockError> {
        Ok(self.acquire().await?.run(work).await?)
    }

    /// Like [`run`](Self::run) for work that can fail, with one error type for everything. The work
    /// can use `?` on any call of this crate.
    ///
    /// # Errors
    /// The error of `work`, or else see [`run`](Self::run).
    pub async fn run_fallible<T>(
        &self,
        work: impl AsyncFnOnce(&Held) -> Result<T, LockError>,
    ) -> Result<T, LockError> {
        self.run(work).await?
    }

    /// Like [`run_fallible`](Self::run_fallible), for work that fails with the program's own error, so
    /// that `?` works on any call.
    ///
    /// # Errors
    /// The error of `work`, or else that of [`run`](Self::run), converted.
    pub async fn try_run<T, E: From<LockError>>(
        &self,
        work: impl AsyncFnOnce(&Held) -> Result<T, E>,
    ) -> Result<T, E> {
        self.run(work).await?
    }

    /// Waits for the lock without a time limit. Dropping the future leaves the queue, so in a loop
    /// with `select!`, pin one future and poll it each time.
    ///
    /// # Errors
    /// If joining the queue fails; see [`Client::call`]. After joining, the call waits through
    /// outages. `too_large` if the node is at its limit of waits. The error is never
    /// [`Error::Unknown`].
    pub async fn acquire(&self) -> Result<Held, Error> {
        self.queue.acquire(&self.holder).await
    }

    /// Waits up to `time` for the lock, and returns `None` on timeout. A free lock is acquired
    /// however short `time` is, so joining and leaving the queue may each take up to a second. Zero
    /// is the same as [`try_acquire`](Self::try_acquire).
    ///
    /// # Errors
    /// See [`acquire`](Self::acquire).
    pub async fn acquire_within(&self, time: Duration) -> Result<Option<Held>, Error> {
        if time.is_zero() {
            return self.try_acquire().await;
        }
        self.queue.acquire_until(&self.holder, Limit::after(time)).await
    }

    /// Takes the lock if it is free and has no waiters. Returns `None` otherwise.
    ///
    /// # Errors
    /// See [`acquire`](Self::acquire).
    pub async fn try_acquire(&self) -> Result<Option<Held>, Error> {
        self.queue.try_acquire(&self.holder).await
    }

    /// Lists the holders and waiters, in the order in which they get the lock.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn contenders(&self) -> Result<Vec<Contender>, Error> {
        self.queue.contenders().await
    }
}
