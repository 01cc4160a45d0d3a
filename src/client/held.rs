//! What somebody holds alone, for as long as its lease lasts.

use std::future::Future;

use bytes::Bytes;
use quorate_core::wire::client::{EventKind, Watch, Watched};
use tokio::time::{sleep, timeout};

use crate::lease::{Lease, Lost, Term};
use crate::task::Task;
use crate::waiting::{PARTING, PAUSE, is_temporary};
use crate::{Client, Committed, Error, Txn};

/// Why something that needs a lock was not done, or not to its end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// The lock is held no longer.
    #[error(transparent)]
    Lost(#[from] Lost),
    /// The cluster did not do what was asked.
    #[error(transparent)]
    Client(#[from] Error),
}

/// A lock, a place of a semaphore or a leadership that is held. It is kept while this is there, and released when
/// it is dropped; when the program dies, after the lease's time to live.
///
/// # What it guarantees
/// * Whoever held it before has a lower [`fence`](Self::fence). (Of a semaphore's holders, who came before.)
/// * A transaction by [`transaction`](Self::transaction) or [`guard`](Self::guard) is executed only while it is held,
///   however late it arrives: the same store keeps the lock and the data.
/// * It counts as lost here before the cluster gives it to anybody else (see [`Lease`]). Only who is sent away, by an
///   operator who ends the lease, hears of it a moment later.
///
/// # What it cannot
/// * Keep a program that was stopped from writing to *other* places when it wakes up: they have to refuse a lower
///   fencing number than they have seen.
/// * Keep the fencing number from falling where the store is replaced by an older backup.
#[derive(Debug)]
#[must_use = "it is released when it is dropped"]
pub struct Held {
    client: Client,
    lease: Lease,
    key: Bytes,
    fence: u64,
    _heeding: Option<Task>,
}

impl Held {
    pub(crate) fn new(client: Client, lease: Lease, key: Bytes, fence: u64) -> Self {
        Self { client, lease, key, fence, _heeding: None }
    }

    /// Hears at once where somebody takes it away, and not with the next renewal only.
    pub(crate) fn heeding(mut self) -> Self {
        let client = self.client.clone();
        let key = self.key.clone();
        let term = self.lease.term().clone();
        self._heeding = Some(Task::spawn(heed(client, key, self.fence, term)));
        self
    }

    /// The fencing number: higher than that of everybody who held it before. It is the revision at which the holder
    /// took its place in the line.
    #[must_use]
    pub fn fence(&self) -> u64 {
        self.fence
    }

    /// The key that stands for it, on its lease.
    #[must_use]
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// Changes what the others are told of this holder: a lock's holder, or who leads.
    ///
    /// # Errors
    /// As [`transaction`](Self::transaction).
    pub async fn announce(&self, value: impl Into<Bytes>) -> Result<(), LockError> {
        let put = Txn::new().put_on(self.lease.number(), self.key.clone(), value);
        self.transaction(put).await.map(drop)
    }

    /// Its lease; further keys that hang on it go when it is lost or released.
    #[must_use]
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Whether it is held no longer, or may be lost at any moment. Asks nobody.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.lease.is_lost()
    }

    /// Waits until it is lost or released.
    #[must_use = "it waits only where it is awaited"]
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        self.lease.lost()
    }

    /// Puts a transaction under the condition that this is still held: inside, as its only operation. Nothing
    /// of it is done otherwise, not even what stands behind [`Txn::otherwise`].
    pub fn guard(&self, txn: Txn) -> Txn {
        Txn::new().if_held(self).transaction(txn)
    }

    /// Executes a transaction while this is held, or not at all. Gives what [`Client::transaction`] does.
    ///
    /// ```no_run
    /// # use quorate_client::{Held, LockError, Txn};
    /// # async fn example(held: &Held) -> Result<(), LockError> {
    /// held.transaction(Txn::new().put("report", "done").increment("reports", 1)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`LockError::Lost`] where it is not held any more: then nothing was done. Where the outcome is unknown, the
    /// transaction that [`Client::resolve`] gives tells by `succeeded` whether it was still held.
    pub async fn transaction(&self, txn: Txn) -> Result<Committed, LockError> {
        let guarded = self.client.transaction(self.guard(txn)).await?;
        guarded.nested().ok_or_else(|| {
            // Whoever removed its key left the lease alone.
            self.lease.term().end();
            Lost.into()
        })
    }

    /// Does some work while this is held, then releases it. Where it is lost first, the work is dropped where it
    /// waits. That the release fails is no error: the work is done, and the lease ends by itself.
    ///
    /// # Errors
    /// [`Lost`].
    pub async fn run<T>(self, work: impl AsyncFnOnce(&Self) -> T) -> Result<T, Lost> {
        let done = self.lease.during(work(&self)).await?;
        self.leave().await;
        Ok(done)
    }

    /// Releases it and waits a moment for that, as the program may end next. The release goes on
    /// after that moment.
    pub(crate) async fn leave(self) {
        if let Ok(Err(error)) = timeout(PARTING, self.release()).await {
            log::info!("a lock is left to its lease: {error}");
        }
    }

    /// Gives it to the next one. Dropping it does the same without waiting.
    ///
    /// # Errors
    /// As [`Client::call`]; it then ends by itself after its time to live.
    pub async fn release(self) -> Result<(), Error> {
        self.lease.release().await
    }
}

/// Ends the term when the key is removed. Where no watch is possible, renewals still notice a revoked lease.
async fn heed(client: Client, key: Bytes, fence: u64, term: Term) {
    let mut seen = fence;
    while let Err(error) = removal(&client, &key, seen).await {
        if !is_temporary(&error) {
            return;
        }
        sleep(PAUSE).await;
        // The removal may have left the history.
        if let Ok(read) = client.get(key.clone()).await {
            if read.entry.is_none_or(|entry| entry.create_revision != fence) {
                break;
            }
            seen = read.revision;
        }
    }
    term.end();
}

/// Waits until the key is removed after that revision.
async fn removal(client: &Client, key: &Bytes, revision: u64) -> Result<(), Error> {
    let filters = vec![EventKind::Delete];
    let watch =
        Watch { from_revision: revision + 1, filters, ..Watch::of(Watched::Key(key.clone())) };
    client.watch(watch).await?.next().await.map(drop)
}
