//! Work queues. An item returns to its queue if the worker that took it dies.

use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::wire::client::{KeyRange, KeyValue, Range, Watch};

use crate::lease::{is_gone, too_slow};
use crate::lock_guard::{Held, LockError};
use crate::pages::Pages;
use crate::runtime::sleep;
use crate::wait_limits::{LEASE_ATTEMPTS, Limit, PAUSE, is_temporary};
use crate::watching::watched;
use crate::{Client, Committed, Error, ErrorCode, Event, EventKind, Lease, Txn};

/// The number of digits of an item's number in its key, enough for any `i64`.
const NUMBER: usize = 19;

/// The suffix added to an item's key to mark the item as taken.
const TAKER: &str = "/taker";

/// A named work queue; see [`Client::queue`].
///
/// ```no_run
/// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::LockError> {
/// use quorate_client::Txn;
///
/// let queue = client.queue("mails");
/// queue.put("ann@example.org").await?;
/// loop {
///     let mail = queue.take().await?;
///     println!("to {:?}", mail.value());
///     // Remove the item and record the result atomically.
///     mail.acknowledge_with(Txn::new().increment("mails sent", 1)).await?;
/// }
/// # }
/// ```
///
/// # Guarantees
/// * One worker at a time has an item, which stays in the queue until it is acknowledged. If the
///   worker dies or drops the item, it becomes available again.
/// * [`acknowledge_with`](Taken::acknowledge_with) takes effect at most once per item, because it
///   also deletes the item.
///
/// # Limits
/// * A paused worker may still finish its work *outside* the store, so an item may be processed
///   twice.
/// * This is not a message broker. Each item costs several writes and wakes all waiting workers. It
///   suits substantial jobs and tens of workers.
///
/// Items are taken in the order in which they were put; concurrent puts have no defined order. The
/// queue `mails` is stored under `queue/mails/…`, and its last item's number in `queue/mails`.
#[derive(Clone, Debug)]
pub struct Queue {
    client: Client,
    name: String,
    ttl: Duration,
}

impl Client {
    /// Returns the queue with this name, shared by all clients that use the name.
    #[must_use]
    pub fn queue(&self, name: impl AsRef<str>) -> Queue {
        let name = format!("queue/{}", name.as_ref());
        Queue { client: self.clone(), name, ttl: crate::LEASE_TTL }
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

    /// Appends an item and returns its number.
    ///
    /// # Errors
    /// See [`Client::call`]. After an unknown outcome, [`Client::resolve`] adds the item exactly
    /// once.
    pub async fn put(&self, value: impl Into<Bytes>) -> Result<u64, Error> {
        let (number, key) = self.next_item().await?;
        self.client.put(key, value).await?;
        Ok(number)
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
    /// `if_held` to [`Held::guard`], which nests. If a condition fails, the queue skips one number.
    ///
    /// # Errors
    /// See [`Client::transaction`]. After an unknown outcome, `succeeded` in the result of
    /// [`Client::resolve`] says whether the item was added.
    pub async fn put_if(&self, value: impl Into<Bytes>, txn: Txn) -> Result<Queued, Error> {
        let (number, key) = self.next_item().await?;
        let mut committed = self.client.transaction(txn.on_success().put(key, value)).await?;
        if committed.succeeded {
            // The put is not the caller's operation.
            committed.results.pop();
        }
        Ok(Queued { number: committed.succeeded.then_some(number), committed })
    }

    /// Draws the number and the key of a new item.
    async fn next_item(&self) -> Result<(u64, String), Error> {
        let counted = self.client.increment(self.name.clone(), 1).await;
        let number = counted.map_err(Error::before_main_write)?.number;
        let negative = |_| {
            Error::refused(ErrorCode::BadRequest, &format!("the counter {} is negative", self.name))
        };
        let number = u64::try_from(number).map_err(negative)?;
        Ok((number, format!("{}/{number:0NUMBER$}", self.name)))
    }

    /// Takes the first free item, waiting for one without a time limit.
    ///
    /// # Errors
    /// If the first read of the queue fails; see [`Client::call`]. After that, the call waits
    /// through outages.
    pub async fn take(&self) -> Result<Taken, Error> {
        match self.take_first_free(&mut None).await? {
            (Some(taken), _) => Ok(taken),
            (None, revision) => self.take_after(revision).await,
        }
    }

    /// Waits for an item and takes it; the queue had none at that revision.
    async fn take_after(&self, mut revision: u64) -> Result<Taken, Error> {
        let mut lease = None;
        loop {
            // A watch that failed may have missed an item, so the queue is read in any case.
            if let Err(error) = self.wait(revision).await {
                log::info!("{}: still waiting: {error}", self.name);
                sleep(PAUSE).await;
            }
            revision = loop {
                match self.take_first_free(&mut lease).await {
                    Ok((Some(taken), _)) => return Ok(taken),
                    Ok((None, revision)) => break revision,
                    Err(error) if is_temporary(&error) => sleep(PAUSE).await,
                    Err(error) => return Err(error),
                }
            };
        }
    }

    /// Like [`take`](Self::take), but returns `None` after `time`. A free item is taken however
    /// short `time` is, which may take a second. Zero is the same as [`try_take`](Self::try_take).
    ///
    /// # Errors
    /// See [`take`](Self::take).
    pub async fn take_within(&self, time: Duration) -> Result<Option<Taken>, Error> {
        if time.is_zero() {
            return self.try_take().await;
        }
        let limit = Limit::after(time);
        match limit.for_first_attempt().run(self.take_first_free(&mut None)).await.transpose()? {
            Some((None, revision)) => limit.run(self.take_after(revision)).await.transpose(),
            Some((taken, _)) => Ok(taken),
            None => Ok(None),
        }
    }

    /// Takes the first free item, if there is one.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn try_take(&self) -> Result<Option<Taken>, Error> {
        Ok(self.take_first_free(&mut None).await?.0)
    }

    /// How many items there are, and how many of them are taken.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn count(&self) -> Result<(usize, usize), Error> {
        let (entries, _) = self.client.read_whole_range(self.range()).await?;
        let count =
            |part| entries.iter().filter(|entry| Part::of(&self.name, &entry.key) == part).count();
        Ok((count(Part::Item), count(Part::Taker)))
    }

    /// Waits until an item is added or given back after `revision`.
    async fn wait(&self, revision: u64) -> Result<(), Error> {
        let keys = watched(self.range().keys);
        let watch = Watch { from_revision: revision + 1, ..Watch::of(keys) };
        let mut watching = self.client.watch(watch).await?;
        while !frees_item(&self.name, &watching.next().await?.events) {}
        Ok(())
    }

    /// Takes the first free item, if any. Also returns the revision at which the queue was read.
    async fn take_first_free(
        &self,
        lease: &mut Option<Lease>,
    ) -> Result<(Option<Taken>, u64), Error> {
        let mut pages = Pages::new(self.client.clone(), self.range());
        let mut free = None;
        while let Some(entries) = pages.next().await? {
            for KeyValue { key, lease: owner, mod_revision, .. } in entries {
                // An item is free unless the next key is its taker's.
                let before = match Part::of(&self.name, &key) {
                    Part::Item => free.replace(key),
                    // Older nodes accepted claims without a lease, which would never end.
                    Part::Taker if owner == 0 => {
                        let remove =
                            Txn::new().if_mod_revision(key.clone(), mod_revision).delete(key);
                        self.client.transaction(remove).await?;
                        free.take()
                    }
                    Part::Taker => free.take().and(None),
                    Part::Other => None,
                };
                if let Some(item) = before
                    && let Some(taken) = self.claim(item, lease).await?
                {
                    return Ok((Some(taken), pages.revision()));
                }
            }
        }
        let taken = match free {
            Some(item) => self.claim(item, lease).await?,
            None => None,
        };
        Ok((taken, pages.revision()))
    }

    /// Claims an item. If another worker was faster, leaves the lease in `kept` for the next claim.
    async fn claim(&self, item: Bytes, kept: &mut Option<Lease>) -> Result<Option<Taken>, Error> {
        for _ in 0..LEASE_ATTEMPTS {
            match self.claim_once(item.clone(), kept).await {
                // Dropping the item gives it back before the next claim, as writes keep their order.
                Ok(Some(taken)) if taken.held.is_lost() => {}
                Err(error) if is_gone(&error) => {}
                claimed => return claimed,
            }
        }
        Err(too_slow())
    }

    async fn claim_once(
        &self,
        item: Bytes,
        kept: &mut Option<Lease>,
    ) -> Result<Option<Taken>, Error> {
        let lease = match kept.take().filter(|lease| !lease.is_lost()) {
            Some(lease) => lease,
            None => self.client.lease_of(self.ttl).await?,
        };
        let taker = Bytes::from([&item[..], TAKER.as_bytes()].concat());
        let claim = Txn::new().if_exists(item.clone()).if_absent(taker.clone()).get(item).put_on(
            lease.number(),
            taker.clone(),
            format!("process {}", std::process::id()),
        );
        let claimed = self.client.transaction(claim).await?;
        let Some(entry) = claimed.entry(0).cloned() else {
            *kept = Some(lease);
            return Ok(None);
        };
        let held = Held::new(self.client.clone(), lease, taker, claimed.revision);
        Ok(Some(Taken { held, entry }))
    }

    fn range(&self) -> Range {
        Range { keys_only: true, ..Range::of(KeyRange::prefix(format!("{}/", self.name))) }
    }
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

/// The kind of a key under the queue's prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Item,
    Taker,
    /// A key of a queue with a nested name, such as `a/b` under `a`.
    Other,
}

impl Part {
    fn of(name: &str, key: &[u8]) -> Self {
        let rest = key.get(name.len() + 1..).and_then(|rest| rest.split_at_checked(NUMBER));
        match rest {
            Some((number, _)) if !number.iter().all(u8::is_ascii_digit) => Self::Other,
            Some((_, [])) => Self::Item,
            Some((_, rest)) if rest == TAKER.as_bytes() => Self::Taker,
            Some(_) | None => Self::Other,
        }
    }
}

/// Whether the events of one revision may have made an item available.
fn frees_item(name: &str, events: &[Event]) -> bool {
    let count = |kind, part| {
        let is_such =
            |event: &&Event| event.kind == kind && Part::of(name, &event.entry.key) == part;
        events.iter().filter(is_such).count()
    };
    // An acknowledged item is deleted together with its taker's key.
    count(EventKind::Put, Part::Item) > 0
        || count(EventKind::Delete, Part::Taker) > count(EventKind::Delete, Part::Item)
}

/// An item that this program has taken. Dropping it unacknowledged returns it to the queue.
#[derive(Debug)]
#[must_use = "dropping the item returns it to the queue"]
pub struct Taken {
    held: Held,
    entry: KeyValue,
}

impl Taken {
    /// The item's value.
    #[must_use]
    pub fn value(&self) -> &Bytes {
        &self.entry.value
    }

    /// The guard that reserves the item. Use it to detect that the item is lost, and to cancel
    /// work.
    pub fn held(&self) -> &Held {
        &self.held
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
        let item = self.entry.key.clone();
        let taker = self.held.key().clone();
        let both = Txn::new().delete(item).delete(taker).transaction(txn);
        let done = self.held.transaction(both).await?;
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
        let txn = txn.on_success().delete(self.entry.key.clone()).delete(self.held.key().clone());
        let mut done = self.held.transaction(txn).await?;
        if done.succeeded {
            // The two deletes are not the caller's operations.
            done.results.truncate(done.results.len().saturating_sub(2));
        } else {
            self.held.leave().await;
        }
        Ok(done)
    }

    /// Returns the item to the queue. Dropping it does the same without waiting.
    ///
    /// # Errors
    /// See [`Client::call`]. The item then returns when its lease expires.
    pub async fn give_back(self) -> Result<(), Error> {
        self.held.release().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: EventKind, key: &'static str) -> Event {
        let key = key.into();
        let value = Bytes::new();
        let entry =
            KeyValue { key, value, create_revision: 0, mod_revision: 3, version: 0, lease: 0 };
        Event { kind, entry, previous: None }
    }

    #[test]
    fn waiters_wake_when_an_item_is_added_or_given_back() {
        let frees_item = |events: &[Event]| frees_item("queue/a", events);
        let item = "queue/a/0000000000000000007";
        let taker = "queue/a/0000000000000000007/taker";
        let put = EventKind::Put;
        let delete = EventKind::Delete;
        assert!(frees_item(&[event(put, item)]));
        assert!(!frees_item(&[event(put, taker)]), "somebody was faster");
        assert!(frees_item(&[event(delete, taker)]), "its taker died");
        assert!(!frees_item(&[event(delete, item), event(delete, taker)]), "it is done");
        assert!(!frees_item(&[event(put, "queue/a/b/0000000000000000007")]), "another queue");
    }
}
