//! Work queues. An item returns to its queue if the worker that took it dies.
//!
//! The nodes keep all rules of a queue. This module names the operations, and waits.

use std::time::Duration;

use quorate_protocol::wire::client::{
    ItemState, Op, QueueAction, QueueCounts, QueueItem, QueueItems, QueueOp, Queues, Retries,
};

use crate::error::stopped;
use crate::lease::{is_gone, too_slow};
use crate::results::QueueReply;
use crate::runtime::sleep;
use crate::store::copied;
use crate::ttl_keys::millis;
use crate::wait_limits::{LEASE_ATTEMPTS, Limit, PAUSE, is_temporary};
use crate::{Client, Committed, Error, Taken, Txn, clock, results};

/// A named work queue; see [`Client::queue`].
///
/// ```no_run
/// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::LockError> {
/// use quorate_client::Txn;
///
/// let queue = client.queue("mails").max_attempts(5);
/// queue.put("ann@example.org").await?;
/// loop {
///     let mail = queue.take().await?;
///     println!("to {:?}, attempt {}", mail.value(), mail.attempts());
///     // Remove the item, record the result and queue the next step, all atomically.
///     let done = Txn::new().increment("mails sent", 1).enqueue("invoices", mail.value());
///     let _ = mail.acknowledge_with(done).await?;
/// }
/// # }
/// ```
///
/// # Guarantees
/// * One worker at a time has an item, which stays in the queue until it is acknowledged. If the
///   worker dies or drops the item, it becomes available again.
/// * [`acknowledge_with`](Taken::acknowledge_with) takes effect at most once per item, because it
///   also deletes the item.
/// * Ready items are taken in the order in which they were put. A delayed item blocks no other.
///
/// # Limits
/// * A paused worker may still finish its work *outside* the store, so an item may be processed
///   twice.
/// * Delays are measured by the nodes' wall clocks.
#[derive(Clone, Debug)]
pub struct Queue {
    pub(crate) client: Client,
    name: String,
    pub(crate) ttl: Duration,
    pub(crate) retries: Retries,
}

impl Client {
    /// Returns the queue with this name, shared by all clients that use the name.
    #[must_use]
    pub fn queue(&self, name: impl AsRef<str>) -> Queue {
        let name = name.as_ref().to_owned();
        Queue { client: self.clone(), name, ttl: crate::LEASE_TTL, retries: Retries::default() }
    }

    /// Counts the items of each queue that has any, and whose name begins with `prefix`.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn queues(&self, prefix: impl AsRef<str>) -> Result<Vec<QueueCounts>, Error> {
        let mut all: Vec<QueueCounts> = Vec::new();
        loop {
            let after = all.last().map(|last| last.name.clone());
            let page = Queues::Page { prefix: prefix.as_ref().to_owned(), after };
            let (queues, more) = results::queues(self.call(Op::Queues(page), None).await?);
            all.extend(queues);
            if !more {
                return Ok(all);
            }
        }
    }

    /// Lists a queue's items by number. The `limit` counts for all pages together, and 0 is none.
    /// Each page shows the queue as it is then.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn queue_items(&self, asked: QueueItems) -> Result<Vec<QueueItem>, Error> {
        let mut all: Vec<QueueItem> = Vec::new();
        loop {
            let after = all.last().map_or(asked.after, |last| last.number);
            let limit = asked.limit.saturating_sub(all.len() as u64);
            let page = Op::QueueItems(QueueItems { after, limit, ..asked.clone() });
            let (items, more) = results::queue_items(self.call(page, None).await?);
            all.extend(items);
            if !more || (1..=all.len() as u64).contains(&asked.limit) {
                return Ok(all);
            }
        }
    }
}

/// The queue's name.
impl AsRef<str> for Queue {
    fn as_ref(&self) -> &str {
        &self.name
    }
}

impl Queue {
    /// Sets how soon a dead worker's item becomes available again. Default: 10 s,
    /// [`LEASE_TTL`](crate::LEASE_TTL).
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Sets how long an item waits after this worker has given it back or dropped it, so that the
    /// items behind it run first. Default: a second, doubled with each attempt, up to ten minutes.
    #[must_use]
    pub fn retry_delay(mut self, delay: Duration) -> Self {
        self.retries.delay_ms = Some(millis(delay));
        self
    }

    /// Sets how often an item is taken. After that, it moves to the queue [`dead`](Self::dead). An
    /// attempt also counts if its worker died. Default: no limit.
    #[must_use]
    pub fn max_attempts(mut self, count: u64) -> Self {
        self.retries.max_attempts = Some(count);
        self
    }

    /// Names the queue for the items that have used up their [attempts](Self::max_attempts). It is an
    /// ordinary queue. Default: this queue's name, followed by `/dead`.
    #[must_use]
    pub fn dead(mut self, name: impl AsRef<str>) -> Self {
        self.retries.dead = Some(name.as_ref().to_owned());
        self
    }

    /// Appends an item and returns its number.
    ///
    /// # Errors
    /// See [`Client::call`]. After an unknown outcome, [`Client::resolve`] adds the item exactly
    /// once.
    pub async fn put(&self, value: impl AsRef<[u8]>) -> Result<u64, Error> {
        self.put_after(value, Duration::ZERO).await
    }

    /// Like [`put`](Self::put), for an item that no worker takes before `delay` has passed.
    ///
    /// # Errors
    /// See [`put`](Self::put).
    pub async fn put_after(&self, value: impl AsRef<[u8]>, delay: Duration) -> Result<u64, Error> {
        let put = QueueAction::Put { value: copied(value), delay_ms: millis(delay) };
        Ok(results::queue(self.client.call(self.op(put), None).await?).number())
    }

    /// Executes `txn`, and appends an item in the same step only if the conditions of `txn` hold.
    /// With [`Txn::if_held`], a program that has lost its lock or its leadership queues nothing.
    ///
    /// ```no_run
    /// # use quorate_client::{Error, Held, Queue, Txn};
    /// # async fn example(queue: &Queue, leading: &Held) -> Result<(), Error> {
    /// let planned = Txn::new().if_held(leading).put("planned", "May");
    /// match queue.put_if("report for May", planned).await?.number {
    ///     Some(number) => println!("queued as item {number}"),
    ///     None => println!("no longer the leader: nothing was queued"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Only the conditions of `txn` itself count, not those of a transaction inside it. So prefer
    /// `if_held` to [`Held::guard`](crate::Held::guard), which nests.
    ///
    /// # Errors
    /// See [`Client::transaction`]. After an unknown outcome, `succeeded` in the result of
    /// [`Client::resolve`] says whether the item was added.
    pub async fn put_if(&self, value: impl AsRef<[u8]>, txn: Txn) -> Result<Queued, Error> {
        let mut committed = self.client.transaction(txn.on_success().enqueue(self, value)).await?;
        // The put is not the caller's operation.
        let put = if committed.succeeded { committed.results.pop() } else { None };
        Ok(Queued { number: put.map(|put| results::queue(put).number()), committed })
    }

    /// Removes an item that is ready or delayed. Returns false if it is taken or gone.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn cancel(&self, number: u64) -> Result<bool, Error> {
        let remove = self.op(QueueAction::Remove { number, force: false });
        let QueueReply { item, .. } = results::queue(self.client.call(remove, None).await?);
        Ok(item.is_some_and(|item| item.state == ItemState::Removed))
    }

    /// Takes the first ready item, waiting for one without a time limit.
    ///
    /// # Errors
    /// If the first attempt fails; see [`Client::call`]. After that, the call waits through outages.
    /// It also waits while a full store has no quota for one more claim, and logs a warning.
    pub async fn take(&self) -> Result<Taken, Error> {
        loop {
            if let Some(taken) = self.take_until(Limit::default()).await? {
                return Ok(taken);
            }
        }
    }

    /// Like [`take`](Self::take), but returns `None` after `time`. A ready item is taken however
    /// short `time` is, which may take a second. Zero is the same as [`try_take`](Self::try_take).
    ///
    /// # Errors
    /// See [`take`](Self::take). `out of space` if the store had no quota for a claim in time.
    pub async fn take_within(&self, time: Duration) -> Result<Option<Taken>, Error> {
        if time.is_zero() {
            return self.try_take().await;
        }
        self.take_until(Limit::after(time)).await
    }

    async fn take_until(&self, limit: Limit) -> Result<Option<Taken>, Error> {
        let mut is_first = true;
        let mut has_warned = false;
        while let Some(outcome) = limit.for_first_attempt().run(self.try_take()).await {
            match outcome {
                Ok(Some(taken)) => return Ok(Some(taken)),
                Ok(None) => match limit.run(self.client.wait_for_item(&self.name)).await {
                    Some(woken) => woken?,
                    None => break,
                },
                // The workers that have claims free quota.
                Err(error) if error.is_out_of_space() && !limit.has_passed() => {
                    if !std::mem::replace(&mut has_warned, true) {
                        log::warn!("queue {}: waiting for quota for a claim: {error}", self.name);
                    }
                    sleep(PAUSE).await;
                }
                Err(error) if is_first || error.is_out_of_space() || !is_temporary(&error) => {
                    return Err(error);
                }
                Err(_) if limit.has_passed() => break,
                Err(_) => sleep(PAUSE).await,
            }
            is_first = false;
        }
        Ok(None)
    }

    /// Takes the first ready item, if there is one.
    ///
    /// # Errors
    /// See [`Client::call`]. If the reply is lost, the item returns after the queue's
    /// [`ttl`](Self::ttl).
    pub async fn try_take(&self) -> Result<Option<Taken>, Error> {
        let mut expired_claims = 0;
        while expired_claims < LEASE_ATTEMPTS {
            match self.claim(self.take_op(), results::queue).await {
                Ok(Claimed::Item(taken)) => return Ok(Some(taken.delivered())),
                Ok(Claimed::Nothing) => return Ok(None),
                Ok(Claimed::Unfinished) => {}
                Ok(Claimed::Expired) => expired_claims += 1,
                Err(error) => return Err(error.before_main_write()),
            }
        }
        Err(too_slow())
    }

    /// Sends a write that ends in a take, whose reply `of_take` picks out. A task awaits it, so that
    /// the item is given back if the caller no longer waits.
    pub(crate) async fn claim(
        &self,
        op: Op,
        of_take: fn(crate::Success) -> QueueReply,
    ) -> Result<Claimed, Error> {
        let sent = clock::now();
        let pending = self.client.submit(op, None);
        let queue = self.clone();
        let claiming = self.client.runtime().spawn(async move {
            let reply = of_take(pending.await?);
            queue.warn_of_dead(&reply);
            let Some(item) = reply.item else {
                return Ok(if reply.more { Claimed::Unfinished } else { Claimed::Nothing });
            };
            Ok(match Taken::adopt(queue, *item, sent).await {
                Ok(taken) => Claimed::Item(Box::new(taken)),
                Err(error) => {
                    let level = if is_gone(&error) { log::Level::Info } else { log::Level::Warn };
                    log::log!(level, "a claim that came late could not be renewed: {error}");
                    Claimed::Expired
                }
            })
        });
        claiming.await.unwrap_or_else(|_| Err(stopped(false)))
    }

    /// How many items there are, and how many of them are taken or wait for a delay.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn count(&self) -> Result<(usize, usize), Error> {
        let QueueCounts { ready, taken, delayed, .. } = self.counts().await?;
        let size = |count| usize::try_from(count).unwrap_or(usize::MAX);
        Ok((size(ready + taken + delayed), size(taken + delayed)))
    }

    /// How many items are ready, taken and delayed.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn counts(&self) -> Result<QueueCounts, Error> {
        let own = Op::Queues(Queues::Named(self.name.clone()));
        let (mut rows, _) = results::queues(self.client.call(own, None).await?);
        Ok(rows.pop().unwrap_or_default())
    }

    /// All items with their values, by number, without taking any. [`Client::queue_items`] lists a
    /// part of them.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn items(&self) -> Result<Vec<QueueItem>, Error> {
        let all = QueueItems { queue: self.name.clone(), values: true, ..QueueItems::default() };
        self.client.queue_items(all).await
    }

    pub(crate) fn op(&self, action: QueueAction) -> Op {
        QueueOp { queue: self.name.clone(), action }.into()
    }

    pub(crate) fn take_op(&self) -> Op {
        self.op(QueueAction::Take { ttl_ms: millis(self.ttl), retries: self.retries.clone() })
    }

    pub(crate) fn warn_of_dead(&self, reply: &QueueReply) {
        if reply.dead > 0 {
            let Self { name, retries, .. } = self;
            let dead = retries.dead.clone().unwrap_or_else(|| format!("{name}/dead"));
            log::warn!("queue {name}: {} out of attempts, and moved to {dead}", reply.dead);
        }
    }
}

/// What one take has found.
pub(crate) enum Claimed {
    Item(Box<Taken>),
    Nothing,
    /// The node has stopped at its bound of work, so an item may still be ready.
    Unfinished,
    /// The reply came so late that the claim could not be kept.
    Expired,
}

/// The result of [`Queue::put_if`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "nothing was queued if a condition failed"]
#[non_exhaustive]
pub struct Queued {
    /// The item's number, or `None` if a condition failed and nothing was queued.
    pub number: Option<u64>,
    /// The result of the caller's transaction.
    pub committed: Committed,
}
