//! An item of a work queue that this program has taken.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::wire::client::{Op, QueueAction, QueueItem, QueueKey, QueuePart, Retries};

use crate::give_up_in_outage::OUTAGE_REASON;
use crate::guarded_block::outside_blocks;
use crate::lease::is_gone;
use crate::lock_guard::{Held, LockError};
use crate::queue::Claimed;
use crate::results::{self, QueueReply};
use crate::ttl_keys::millis;
use crate::{Committed, Error, Lease, Lost, Queue, Success, Txn};

/// The last errors that the client itself records.
const DROPPED: &str = "the worker dropped the item";
const CONDITION_FALSE: &str = "a condition is false";

/// An item that this program has taken. Dropping it unacknowledged returns it to the queue, after the
/// queue's [`retry_delay`](Queue::retry_delay).
#[derive(Debug)]
#[must_use = "dropping the item returns it to the queue"]
pub struct Taken {
    /// `None` once the claim's end is sent.
    held: Option<Held>,
    queue: Queue,
    item: QueueItem,
    value: Bytes,
    /// Whether the program has got the item. Otherwise dropping it uses no attempt.
    is_delivered: bool,
}

impl Taken {
    /// Begins to renew the claim of a take that was `sent` at that time of the lease clock.
    pub(crate) async fn adopt(
        queue: Queue,
        mut item: QueueItem,
        sent: Duration,
    ) -> Result<Self, Error> {
        let lease = Lease::adopt(&queue.client, item.lease, queue.ttl, sent).await?;
        let key = QueueKey { queue: queue.as_ref(), number: item.number, part: QueuePart::Claim };
        let held = Some(Held::new(queue.client.clone(), lease, key.to_bytes(), item.fence));
        let value = item.value.take().unwrap_or_default();
        Ok(Self { held, queue, item, value, is_delivered: false })
    }

    pub(crate) fn delivered(mut self) -> Self {
        self.is_delivered = true;
        self
    }

    /// The item's number in its queue.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.item.number
    }

    /// How many times the item has been taken, including this time.
    #[must_use]
    pub fn attempts(&self) -> u64 {
        self.item.attempts
    }

    /// The item's value.
    #[must_use]
    pub fn value(&self) -> &Bytes {
        &self.value
    }

    /// Why an earlier attempt failed, if its worker has said so.
    #[must_use]
    pub fn last_error(&self) -> Option<&str> {
        self.item.error.as_deref()
    }

    /// The guard that reserves the item. Use it to detect that the item is lost, and to cancel
    /// work.
    #[expect(clippy::missing_panics_doc, reason = "no caller can see an item without its guard")]
    pub fn held(&self) -> &Held {
        self.held.as_ref().expect("only a method that consumes the item takes its guard")
    }

    /// Marks the item as done and removes it from the queue.
    ///
    /// # Errors
    /// [`LockError::Lost`] if the claim was lost, so that another worker may have the item.
    pub async fn acknowledge(mut self) -> Result<(), LockError> {
        self.expect_end()?;
        let outcome = self.queue.client.call(self.acknowledgement(), None).await;
        self.settle(outcome).await.map(drop)
    }

    /// Removes the item and executes `txn` atomically, and returns the result of `txn`. With
    /// [`Txn::enqueue`], that hands the work on to another queue.
    ///
    /// # Errors
    /// See [`acknowledge`](Self::acknowledge); nothing was written then.
    /// [`LockError::ConditionFailed`] if a condition of `txn` is false: its
    /// [`otherwise`](Txn::otherwise) branch has run, and the item is given back.
    pub async fn acknowledge_with(self, txn: Txn) -> Result<Committed, LockError> {
        let done = self.acknowledge_if(txn).await?;
        if done.succeeded { Ok(done) } else { Err(LockError::ConditionFailed) }
    }

    /// Like [`acknowledge_with`](Self::acknowledge_with), but a false condition is not an error:
    /// check [`Committed::succeeded`]. Use this with [`Held::guard`] to record a result under a lock.
    ///
    /// # Errors
    /// See [`acknowledge`](Self::acknowledge); nothing was written then.
    pub async fn acknowledge_if(mut self, txn: Txn) -> Result<Committed, LockError> {
        self.expect_end()?;
        // Both branches check the claim, so neither runs for a worker that has lost it.
        let give_back = self.failure(Some(CONDITION_FALSE.to_owned()), None);
        let txn = txn.on_success().acknowledge(&self).otherwise().op(give_back);
        let outcome = self.queue.client.transaction(txn).await;
        let mut done = self.settle(outcome).await?;
        // The last step is not the caller's.
        if let Some(own) = done.results.pop() {
            self.queue.warn_of_dead(&results::queue(own));
        }
        Ok(done)
    }

    /// Acknowledges the item, and takes the next one in the same request if one is ready. That halves
    /// a busy worker's requests.
    ///
    /// ```no_run
    /// # async fn example(queue: &quorate_client::Queue) -> Result<(), quorate_client::LockError> {
    /// loop {
    ///     let mut next = Some(queue.take().await?);
    ///     while let Some(job) = next {
    ///         println!("{:?}", job.value());
    ///         next = job.acknowledge_and_take().await?;
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`acknowledge`](Self::acknowledge).
    pub async fn acknowledge_and_take(mut self) -> Result<Option<Self>, LockError> {
        self.expect_end()?;
        let both = Txn::new().acknowledge(&self).op(self.queue.take_op());
        match self.queue.claim(both.into(), last_step).await {
            // A full store may refuse the claim, but never the acknowledgement.
            Err(error) if error.is_out_of_space() => self.acknowledge().await.map(|()| None),
            outcome => Ok(match self.settle(outcome).await? {
                Claimed::Item(next) => Some(next.delivered()),
                Claimed::Nothing | Claimed::Unfinished | Claimed::Expired => None,
            }),
        }
    }

    /// Returns the item to the queue, where it waits for the queue's
    /// [`retry_delay`](Queue::retry_delay). Dropping it does the same without waiting.
    ///
    /// # Errors
    /// See [`Client::call`](crate::Client::call). The item then returns when its lease ends.
    pub async fn give_back(mut self) -> Result<(), Error> {
        self.end_with(self.failure(None, None)).await.map(drop)
    }

    /// Like [`give_back`](Self::give_back), with another delay.
    ///
    /// # Errors
    /// See [`give_back`](Self::give_back).
    pub async fn give_back_after(mut self, delay: Duration) -> Result<(), Error> {
        self.end_with(self.failure(None, Some(delay))).await.map(drop)
    }

    /// Like [`give_back`](Self::give_back), and records the first 512 bytes of `error`, or 128
    /// if quota is short. The next worker sees them, and so does anybody who reads the item once it is
    /// dead.
    ///
    /// # Errors
    /// See [`give_back`](Self::give_back).
    pub async fn fail(mut self, error: impl Display) -> Result<(), Error> {
        self.end_with(self.failure(Some(error.to_string()), None)).await.map(drop)
    }

    /// Returns the item at once and without using an attempt, as a worker should that is stopping.
    ///
    /// # Errors
    /// See [`give_back`](Self::give_back).
    pub async fn give_back_untried(mut self) -> Result<(), Error> {
        self.end_with(self.untried()).await.map(drop)
    }

    pub(crate) fn acknowledgement(&self) -> Op {
        let QueueItem { number, fence, .. } = self.item;
        self.queue.op(QueueAction::Acknowledge { number, fence })
    }

    fn failure(&self, error: Option<String>, delay: Option<Duration>) -> Op {
        let QueueItem { number, fence, .. } = self.item;
        let mut retries = self.queue.retries.clone();
        retries.delay_ms = delay.map(millis).or(retries.delay_ms);
        self.queue.op(QueueAction::GiveBack { number, fence, error, untried: false, retries })
    }

    fn untried(&self) -> Op {
        let QueueItem { number, fence, .. } = self.item;
        let retries = Retries::default();
        self.queue.op(QueueAction::GiveBack { number, fence, error: None, untried: true, retries })
    }

    /// Refuses a claim that is lost. A renewal that finds the claim gone from now on is no news.
    fn expect_end(&self) -> Result<(), Lost> {
        if self.held().is_lost() {
            return Err(Lost);
        }
        self.held().lease().validity().expect_end();
        Ok(())
    }

    /// Takes the outcome of a write that was to end the claim.
    async fn settle<T>(&mut self, outcome: Result<T, Error>) -> Result<T, LockError> {
        match outcome {
            Ok(done) => {
                self.held.take().into_iter().for_each(|held| held.into_lease().has_lost_its_key());
                Ok(done)
            }
            // Either the claim is gone, or something that the caller's steps need.
            Err(error) if is_gone(&error) => {
                match self.end_with(self.failure(Some(error.to_string()), None)).await {
                    Ok(false) => Err(Lost.into()),
                    Ok(true) | Err(_) => Err(error.into()),
                }
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Gives the item back, and returns whether the claim still held. Unless the node has ended the
    /// claim, dropping its guard does.
    async fn end_with(&mut self, give_back: Op) -> Result<bool, Error> {
        let Some(held) = self.held.take() else { return Ok(false) };
        if !held.is_lost() {
            held.lease().validity().expect_end();
        }
        let client = &self.queue.client;
        let pending = outside_blocks(|| client.submit(give_back, None));
        match client.unless_out_of_service(pending).await {
            Some(Ok(reply)) => {
                self.queue.warn_of_dead(&results::queue(reply));
                held.into_lease().has_lost_its_key();
                Ok(true)
            }
            Some(Err(error)) if is_gone(&error) => Ok(false),
            Some(Err(error)) => Err(error),
            None => Err(Error::Unknown { session: 0, id: 0, reason: OUTAGE_REASON.to_owned() }),
        }
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        // The guard revokes its lease after this write, which frees the item even if the write fails.
        let Some(_held) = self.held.take() else { return };
        let give_back = match self.is_delivered {
            true => self.failure(Some(DROPPED.to_owned()), None),
            false => self.untried(),
        };
        let pending = outside_blocks(|| self.queue.client.submit(give_back, None));
        let queue = self.queue.clone();
        self.queue.client.runtime().spawn(async move {
            pending.await.map(|reply| queue.warn_of_dead(&results::queue(reply)))
        });
    }
}

fn last_step(transaction: Success) -> QueueReply {
    results::queue(results::committed(transaction).results.pop().expect("it has two steps"))
}
