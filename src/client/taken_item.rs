//! An item of a work queue that this program has taken.

use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::wire::client::{KeyValue, LeaseOp};

use crate::lock_guard::{Held, LockError};
use crate::{Committed, Error, Txn};

/// The value of the claim on an item that waits.
pub(crate) const DELAYED: &str = "delayed";

/// An item that this program has taken. Dropping it unacknowledged returns it to the queue, after the
/// queue's [`retry_delay`](crate::Queue::retry_delay).
#[derive(Debug)]
#[must_use = "dropping the item returns it to the queue"]
pub struct Taken {
    /// `None` only while a method consumes the item.
    held: Option<Held>,
    entry: KeyValue,
    retry_delay: Duration,
}

impl Taken {
    pub(crate) fn new(held: Held, entry: KeyValue, retry_delay: Duration) -> Self {
        Self { held: Some(held), entry, retry_delay }
    }

    /// How many times the item has been taken, including this time.
    #[must_use]
    pub fn attempts(&self) -> u64 {
        self.entry.version - 1
    }

    /// The item's value.
    #[must_use]
    pub fn value(&self) -> &Bytes {
        &self.entry.value
    }

    /// The guard that reserves the item. Use it to detect that the item is lost, and to cancel
    /// work.
    #[expect(clippy::missing_panics_doc, reason = "no caller can see an item without its guard")]
    pub fn held(&self) -> &Held {
        self.held.as_ref().expect("only a method that consumes the item takes its guard")
    }

    fn into_held(mut self) -> Held {
        self.held.take().expect("only this method and `drop` take the guard")
    }

    /// Marks the item as done and removes it from the queue.
    ///
    /// # Errors
    /// [`LockError::Lost`] if the claim was lost, so that another worker may have the item.
    pub async fn acknowledge(self) -> Result<(), LockError> {
        self.acknowledge_with(Txn::new()).await.map(drop)
    }

    /// Removes the item and executes `txn` atomically, and returns the result of `txn`. The item is
    /// removed even if the conditions of `txn` are false; see [`Taken::acknowledge_if`].
    ///
    /// # Errors
    /// See [`acknowledge`](Self::acknowledge); nothing was written then.
    pub async fn acknowledge_with(self, txn: Txn) -> Result<Committed, LockError> {
        let both = Txn::new().delete(&self.entry.key).delete(self.held().key()).transaction(txn);
        let done = self.held().transaction(both).await?;
        drop(self.into_held());
        Ok(done.nested().unwrap_or(done))
    }

    /// Executes `txn`, and removes the item in the same step only if the conditions of `txn` hold.
    /// Otherwise the item returns to the queue. Use this with [`Held::guard`] to record a result
    /// under a lock.
    ///
    /// # Errors
    /// See [`acknowledge_with`](Self::acknowledge_with). A false condition is not an error: check
    /// [`Committed::succeeded`].
    pub async fn acknowledge_if(self, txn: Txn) -> Result<Committed, LockError> {
        let txn = txn.on_success().delete(&self.entry.key).delete(self.held().key());
        let mut done = self.held().transaction(txn).await?;
        if done.succeeded {
            // The two deletes are not the caller's operations.
            done.results.truncate(done.results.len().saturating_sub(2));
            drop(self.into_held());
        } else if self.retry_delay.is_zero() {
            self.into_held().leave().await;
        } else {
            // The caller's result is known, and the item returns in any case.
            self.give_back().await.ok();
        }
        Ok(done)
    }

    /// Returns the item to the queue, where it waits for the queue's
    /// [`retry_delay`](crate::Queue::retry_delay). Dropping it does the same without waiting.
    ///
    /// # Errors
    /// See [`Client::call`](crate::Client::call). The item then returns when its lease expires.
    pub async fn give_back(self) -> Result<(), Error> {
        let delay = self.retry_delay;
        self.give_back_after(delay).await
    }

    /// Like [`give_back`](Self::give_back), with another delay. Zero is none, and any other lasts at
    /// least a second.
    ///
    /// # Errors
    /// See [`give_back`](Self::give_back).
    pub async fn give_back_after(self, delay: Duration) -> Result<(), Error> {
        give_back(self.into_held(), delay).await
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        if let Some(held) = self.held.take().filter(|_| !self.retry_delay.is_zero()) {
            held.client().runtime().clone().spawn(give_back(held, self.retry_delay));
        }
    }
}

/// The time to live of the lease that delays an item.
pub(crate) fn delaying_ttl(delay: Duration) -> Duration {
    delay.max(Duration::from_millis(LeaseOp::SHORTEST_MS))
}

/// Gives the claim to a lease that nobody renews. The key is deleted first, so that the old claim ends.
async fn give_back(held: Held, delay: Duration) -> Result<(), Error> {
    let mut delayed = Ok(());
    if !delay.is_zero() && !held.is_lost() {
        let taker = held.key();
        let wait =
            |lease| Txn::new().if_held(&held).delete(taker).put_on(lease, taker, DELAYED).into();
        delayed = held.client().write_expiring(delaying_ttl(delay), wait).await.map(drop);
    }
    held.release().await.and(delayed)
}
