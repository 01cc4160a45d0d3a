//! Work queues. An item returns to its queue if the worker that took it dies.

use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::wire::client::{KeyRange, KeyValue, Range, Relation, Target, Watch};

use crate::lease::{is_gone, too_slow};
use crate::lock_guard::Held;
use crate::runtime::sleep;
use crate::taken_item::{DELAYED, Taken, delaying_ttl};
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
/// use std::time::Duration;
/// use quorate_client::Txn;
///
/// let queue = client.queue("mails").retry_delay(Duration::from_secs(5)).max_attempts(5);
/// queue.put("ann@example.org").await?;
/// loop {
///     let mail = queue.take().await?;
///     println!("to {:?}, attempt {}", mail.value(), mail.attempts());
///     // Remove the item and record the result atomically.
///     let _ = mail.acknowledge_with(Txn::new().increment("mails sent", 1)).await?;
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
/// * Each `take` reads past the items that wait for a delay, so those should be at most thousands.
///
/// Items are taken in the order in which they were put; concurrent puts have no defined order. The
/// queue `mails` is stored under `queue/mails/…`, and its last item's number in `queue/mails`.
#[derive(Clone, Debug)]
pub struct Queue {
    client: Client,
    name: String,
    ttl: Duration,
    retry_delay: Duration,
    max_attempts: Option<u64>,
    dead: Option<String>,
}

impl Client {
    /// Returns the queue with this name, shared by all clients that use the name.
    #[must_use]
    pub fn queue(&self, name: impl AsRef<str>) -> Queue {
        let name = format!("queue/{}", name.as_ref());
        Queue {
            client: self.clone(),
            name,
            ttl: crate::LEASE_TTL,
            retry_delay: Duration::ZERO,
            max_attempts: None,
            dead: None,
        }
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
    /// items behind it run first. It is at least a second, and does not pass during an outage.
    /// Default: no delay.
    #[must_use]
    pub fn retry_delay(mut self, delay: Duration) -> Self {
        self.retry_delay = delay;
        self
    }

    /// Sets how often an item is taken. After that, `take` moves it to the queue [`dead`](Self::dead).
    /// An attempt also counts if its worker died. Default: no limit.
    #[must_use]
    pub fn max_attempts(mut self, count: u64) -> Self {
        self.max_attempts = Some(count);
        self
    }

    /// Names the queue for the items that have used up their [attempts](Self::max_attempts). It is an
    /// ordinary queue. Default: this queue's name, followed by `/dead`.
    #[must_use]
    pub fn dead(mut self, name: impl AsRef<str>) -> Self {
        self.dead = Some(format!("queue/{}", name.as_ref()));
        self
    }

    /// Appends an item and returns its number.
    ///
    /// # Errors
    /// See [`Client::call`]. After an unknown outcome, [`Client::resolve`] adds the item exactly
    /// once.
    pub async fn put(&self, value: impl AsRef<[u8]>) -> Result<u64, Error> {
        let (number, key) = self.next_item().await?;
        self.client.store().put(key, value).await?;
        Ok(number)
    }

    /// Like [`put`](Self::put), for an item that no worker takes before `delay` has passed. Zero is no
    /// delay, and any other lasts at least a second.
    ///
    /// # Errors
    /// See [`put`](Self::put).
    pub async fn put_after(&self, value: impl AsRef<[u8]>, delay: Duration) -> Result<u64, Error> {
        if delay.is_zero() {
            return self.put(value).await;
        }
        let (number, key) = self.next_item().await?;
        let both = |lease| {
            Txn::new().put(&key, &value).put_on(lease, taker_of(key.as_ref()), DELAYED).into()
        };
        self.client.write_expiring(delaying_ttl(delay), both).await?;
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
    pub async fn put_if(&self, value: impl AsRef<[u8]>, txn: Txn) -> Result<Queued, Error> {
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
        loop {
            let taken = match self.take_first_free(&mut None).await? {
                (None, revision) => self.take_after(revision, Limit::default()).await?,
                (taken, _) => taken,
            };
            if let Some(taken) = taken {
                return Ok(taken);
            }
        }
    }

    /// Waits for an item and takes it; the queue had none at that revision.
    async fn take_after(&self, mut revision: u64, limit: Limit) -> Result<Option<Taken>, Error> {
        let mut lease = None;
        while let Some(waited) = limit.run(self.wait(revision)).await {
            // A watch that failed may have missed an item, so the queue is read in any case.
            if let Err(error) = waited {
                log::info!("{}: still waiting: {error}", self.name);
                sleep(PAUSE).await;
            }
            // A claim that is given up has used an attempt, so it may end after the limit.
            match limit
                .for_first_attempt()
                .run(self.take_through_outage(&mut lease))
                .await
                .transpose()?
            {
                Some((None, newer)) if !limit.has_passed() => revision = newer,
                Some((taken, _)) => return Ok(taken),
                None => break,
            }
        }
        Ok(None)
    }

    async fn take_through_outage(
        &self,
        lease: &mut Option<Lease>,
    ) -> Result<(Option<Taken>, u64), Error> {
        loop {
            match self.take_first_free(lease).await {
                Err(error) if is_temporary(&error) => sleep(PAUSE).await,
                ended => return ended,
            }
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
            Some((None, revision)) => self.take_after(revision, limit).await,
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

    /// How many items there are, and how many of them are taken or wait for a delay.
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
        self.check_options()?;
        // After an unknown outcome the claim's lease is dropped, so no item stays taken.
        self.scan_and_claim(lease).await.map_err(Error::before_main_write)
    }

    fn check_options(&self) -> Result<(), Error> {
        let mistake = match (self.max_attempts, &self.dead) {
            (Some(0), _) => "max_attempts must be at least 1",
            (None, Some(_)) => "no item would ever move to the dead queue: set max_attempts too",
            (_, Some(dead)) if *dead == self.name => "the dead queue must be another queue",
            (_, _) => return Ok(()),
        };
        Err(Error::refused(ErrorCode::BadRequest, &format!("{}: {mistake}", self.name)))
    }

    async fn scan_and_claim(
        &self,
        lease: &mut Option<Lease>,
    ) -> Result<(Option<Taken>, u64), Error> {
        // Each claim checks its item again, so the pages need no common revision, and no history.
        let mut next = Some(self.range());
        let mut revision = u64::MAX;
        let mut free = None;
        while let Some(range) = next {
            let page = self.client.page(range.clone()).await?;
            revision = revision.min(page.revision);
            next = page.entries.last().filter(|_| page.more).map(|last| range.beyond(&last.key));
            for entry in page.entries {
                // An item is free unless the next key is its taker's.
                let before = match Part::of(&self.name, &entry.key) {
                    Part::Item => free.replace(entry),
                    // Stored data needs this: a claim without a lease would never end.
                    Part::Taker if entry.lease == 0 => {
                        let unchanged = Txn::new().if_mod_revision(&entry.key, entry.mod_revision);
                        let _ = self.client.transaction(unchanged.delete(&entry.key)).await?;
                        free.take()
                    }
                    Part::Taker => free.take().and(None),
                    Part::Other => None,
                };
                if let Some(item) = before
                    && let Some(taken) = self.claim(&item, lease).await?
                {
                    return Ok((Some(taken), revision));
                }
            }
        }
        let taken = match free {
            Some(item) => self.claim(&item, lease).await?,
            None => None,
        };
        Ok((taken, revision))
    }

    /// Claims an item. If another worker was faster, leaves the lease in `kept` for the next claim.
    async fn claim(
        &self,
        item: &KeyValue,
        kept: &mut Option<Lease>,
    ) -> Result<Option<Taken>, Error> {
        if self.is_exhausted(item) {
            self.move_to_dead(&item.key).await?;
            return Ok(None);
        }
        for _ in 0..LEASE_ATTEMPTS {
            match self.claim_once(&item.key, kept).await {
                // Dropping the guard gives the item back before the next claim, as writes keep their order.
                Ok(Some((held, _))) if held.is_lost() => {}
                Ok(Some((held, entry))) => {
                    let delay =
                        if self.is_exhausted(&entry) { Duration::ZERO } else { self.retry_delay };
                    return Ok(Some(Taken::new(held, entry, delay)));
                }
                Ok(None) => return Ok(None),
                Err(error) if is_gone(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Err(too_slow())
    }

    /// Each claim appends nothing to its item, so the item's version counts the attempts.
    async fn claim_once(
        &self,
        item: &[u8],
        kept: &mut Option<Lease>,
    ) -> Result<Option<(Held, KeyValue)>, Error> {
        let lease = match kept.take().filter(|lease| !lease.is_lost()) {
            Some(lease) => lease,
            None => self.client.lease_of(self.ttl).await?,
        };
        let taker = taker_of(item);
        let mut claim = Txn::new().if_exists(item).if_absent(&taker);
        if let Some(most) = self.max_attempts {
            claim = claim.when(item, Relation::Less, Target::Version(most.saturating_add(1)));
        }
        let process = format!("process {}", std::process::id());
        let claim = claim.append(item, "").get(item).put_on(lease.number(), &taker, process);
        let claimed = self.client.transaction(claim).await?;
        let Some(entry) = claimed.entry(1).cloned() else {
            *kept = Some(lease);
            return Ok(None);
        };
        Ok(Some((Held::new(self.client.clone(), lease, taker, claimed.revision), entry)))
    }

    fn is_exhausted(&self, item: &KeyValue) -> bool {
        self.max_attempts.is_some_and(|most| item.version > most)
    }

    /// Moves an item in one step, unless another worker has moved or taken it.
    async fn move_to_dead(&self, item: &[u8]) -> Result<(), Error> {
        let Some(entry) = self.client.store().get(item).await? else { return Ok(()) };
        let name = self.dead.clone().unwrap_or_else(|| format!("{}/dead", self.name));
        let (_, key) = Self { name, ..self.clone() }.next_item().await?;
        let is_free =
            Txn::new().if_mod_revision(item, entry.mod_revision).if_absent(taker_of(item));
        if self.client.transaction(is_free.delete(item).put(&key, &entry.value)).await?.succeeded {
            let attempts = entry.version - 1;
            log::warn!("{} has moved to {key} after {attempts} attempts", item.escape_ascii());
        }
        Ok(())
    }

    /// The items and their takers. The colon follows the digits, so most nested queues are left out.
    fn range(&self) -> Range {
        let start = format!("{}/0", self.name).into();
        let end = format!("{}/:", self.name).into();
        Range { keys_only: true, ..Range::of(KeyRange::Between { start, end }) }
    }
}

fn taker_of(item: &[u8]) -> Bytes {
    [item, TAKER.as_bytes()].concat().into()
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
    // A claim writes the item and its taker's key, and an acknowledgement deletes both.
    count(EventKind::Put, Part::Item) > count(EventKind::Put, Part::Taker)
        || count(EventKind::Delete, Part::Taker) > count(EventKind::Delete, Part::Item)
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
        assert!(!frees_item(&[event(put, item), event(put, taker)]), "somebody was faster");
        assert!(frees_item(&[event(delete, taker)]), "its taker died");
        assert!(!frees_item(&[event(delete, item), event(delete, taker)]), "it is done");
        assert!(!frees_item(&[event(put, "queue/a/b/0000000000000000007")]), "another queue");
    }
}
