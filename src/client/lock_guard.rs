//! The guard for a lock, a semaphore slot or a leadership, valid as long as its lease.

use std::future::Future;

use bytes::Bytes;
use quorate_protocol::wire::client::with_slots;

use crate::lease::{Lease, Lost};
use crate::lease_deadline::LeaseDeadline;
use crate::owned_task::Task;
use crate::runtime::timeout;
use crate::wait_limits::RELEASE_WAIT;
use crate::waiting::Waiting;
use crate::{Client, Committed, Error, Txn, clock};

/// Why work that needs a lock did not start or did not finish.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// The lock is no longer held.
    #[error(transparent)]
    Lost(#[from] Lost),
    /// A call to the cluster failed.
    #[error(transparent)]
    Client(#[from] Error),
    /// A queue's item was given back instead of acknowledged, because a condition was false.
    #[error("a condition is false, so the item was given back to its queue")]
    ConditionFailed,
}

/// A guard for a lock, a semaphore slot or a leadership. Dropping the guard releases the lock. If
/// the program dies, the lock is released after the lease's time to live. If the guard is dropped as the
/// program ends, that end waits up to a second for the release.
///
/// # Guarantees
/// * Every earlier holder has a lower [`fence`](Self::fence). A semaphore's holders are ordered by
///   arrival.
/// * A transaction made with [`transaction`](Self::transaction) or [`guard`](Self::guard) is
///   executed only while the lock is held, however late it arrives, because one store keeps both
///   the lock and the data.
/// * The guard reports the loss before the cluster gives the lock to another client (see
///   [`Lease`]). The exception is a lease that an operator revokes: the holder learns of that a
///   moment later.
///
/// # Limits
/// * A paused program can still write to *other* systems when it resumes. Those systems must reject
///   fencing tokens lower than one they have seen.
/// * After a restore, fencing tokens go on growing only if the clocks are right, or if the restore
///   was given a sufficient revision jump.
#[derive(Debug)]
#[must_use = "dropping this value releases the lock or the leadership"]
pub struct Held {
    client: Client,
    lease: Lease,
    key: Bytes,
    fence: u64,
    slots: usize,
    _removal: Option<Task>,
}

impl Held {
    pub(crate) fn new(client: Client, lease: Lease, key: Bytes, fence: u64) -> Self {
        Self { client, lease, key, fence, slots: 1, _removal: None }
    }

    /// Makes this the guard of one of a semaphore's slots.
    pub(crate) fn among(self, slots: usize) -> Self {
        Self { slots, ..self }
    }

    pub(crate) fn into_lease(self) -> Lease {
        self.lease
    }

    /// Goes on with the wait of this place, so that its removal is noticed before the next renewal.
    pub(crate) fn noticing_removal(mut self, waiting: Waiting) -> Self {
        let notice = notice_removal(waiting, self.key.clone(), self.lease.validity().clone());
        self._removal = Some(Task::spawn(self.client.runtime(), notice));
        self
    }

    /// The fencing token, which is higher than that of every earlier holder. It is the revision at
    /// which the holder joined the queue.
    #[must_use]
    pub fn fence(&self) -> u64 {
        self.fence
    }

    /// The key that represents this holder. It is attached to the lease.
    #[must_use]
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// Changes the value that other clients see for this lock holder or leader.
    ///
    /// # Errors
    /// See [`transaction`](Self::transaction).
    pub async fn announce(&self, value: impl AsRef<[u8]>) -> Result<(), LockError> {
        let value = with_slots(&self.key, value.as_ref(), self.slots);
        let put = Txn::new().put_on(self.lease.number(), &self.key, value);
        self.transaction(put).await.map(drop)
    }

    /// The lock's lease. Other keys attached to it are deleted when the lock is lost or released.
    #[must_use]
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Whether the lock is lost or may be lost at any moment. Sends no request.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.lease.is_lost()
    }

    /// Waits until the lock is lost or released.
    #[must_use = "a future does nothing unless it is awaited"]
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        self.lease.lost()
    }

    /// Wraps `txn` in a transaction that checks that the lock is still held. If it is not, no part
    /// of `txn` runs, not even its [`Txn::otherwise`] branch.
    pub fn guard(&self, txn: Txn) -> Txn {
        Txn::new().if_held(self).transaction(txn)
    }

    /// Like [`Client::transaction`], but executes the transaction only if the lock is still held.
    ///
    /// ```no_run
    /// # use quorate_client::{Held, LockError, Txn};
    /// # async fn example(held: &Held) -> Result<(), LockError> {
    /// let first = Txn::new().if_absent("report").put("report", "done");
    /// println!("written: {}", held.transaction(first).await?.succeeded);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`LockError::Lost`] if the lock is no longer held; nothing was executed. After an unknown
    /// outcome, `succeeded` in the result of [`Client::resolve`] says whether the lock was still
    /// held.
    pub async fn transaction(&self, txn: Txn) -> Result<Committed, LockError> {
        if self.is_lost() {
            return Err(Lost.into());
        }
        let guarded = self.client.transaction(self.guard(txn)).await?;
        guarded.nested().ok_or_else(|| {
            // The key may have been deleted while the lease is still alive.
            self.lease.validity().end();
            Lost.into()
        })
    }

    /// Runs `work`, then releases the lock. If the lock is lost first, `work` is cancelled at its
    /// current `await`, and its writes are no longer sent ([`Lease::during`]). A failed release is not
    /// an error: the work is done, and the lease will expire.
    ///
    /// # Errors
    /// [`Lost`] if the work was cancelled, blocked its thread until the lease had run out, or the
    /// release shows that the lock had been taken away. A write that the work had already sent may
    /// have been executed.
    pub async fn run<T>(self, work: impl AsyncFnOnce(&Self) -> T) -> Result<T, Lost> {
        let done = self.lease.during(work(&self)).await?;
        timeout(RELEASE_WAIT, self.finish()).await.unwrap_or(Ok(()))?;
        Ok(done)
    }

    /// Releases the lock, and reports a loss that the holder has not noticed yet. A failed release
    /// is not an error, because the lease will expire.
    ///
    /// # Errors
    /// [`Lost`] if the lock's key was gone before its lease could have expired.
    #[doc(hidden)]
    pub async fn finish(self) -> Result<(), Lost> {
        let until = self.lease.validity().until();
        match self.lease.revoke().await {
            Ok(0) if clock::now() < until => return Err(Lost),
            Ok(_) => {}
            Err(error) => {
                log::info!("could not release a lock, so it will expire: {error}");
            }
        }
        Ok(())
    }

    /// Releases the lock and waits briefly for the reply, because the program may be about to exit.
    /// A slower release continues in the background.
    pub(crate) async fn leave(self) {
        timeout(RELEASE_WAIT, self.finish()).await.ok();
    }

    /// Releases the lock to the next waiter. Dropping the guard does the same without waiting.
    ///
    /// # Errors
    /// See [`Lease::release`], which also says how long this waits without a quorum.
    pub async fn release(self) -> Result<(), Error> {
        self.lease.release().await
    }
}

/// Marks the lease as lost when the key is deleted. If the node refuses the wait, renewals still
/// notice a revoked lease.
async fn notice_removal(waiting: Waiting, key: Bytes, validity: LeaseDeadline) {
    match waiting.end().await {
        Ok(()) => validity.end(),
        Err(error) => log::warn!("a removal of {} will go unnoticed: {error}", key.escape_ascii()),
    }
}
