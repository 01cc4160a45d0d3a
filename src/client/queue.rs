//! Queues whose items come back when their taker dies.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::wire::client::{KeyRange, KeyValue, Range, Watch};
use tokio::time::sleep;

use crate::held::{Held, LockError};
use crate::pages::Pages;
use crate::store::watched;
use crate::waiting::{Limit, PAUSE, is_temporary};
use crate::{Client, Committed, Error, Event, EventKind, Lease, Txn};

/// The length of an item's number in its key: enough for all numbers.
const NUMBER: usize = 19;

/// What the key of an item's taker adds to that of the item.
const TAKER: &str = "/taker";

/// A queue by its name; see [`Client::queue`].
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
///     // The item and what came of it change together, or not at all.
///     mail.acknowledge_with(Txn::new().increment("mails sent", 1)).await?;
/// }
/// # }
/// ```
///
/// # What it guarantees
/// * An item is taken by one program at a time, and stays in the queue until that acknowledges it. When the taker dies or
///   drops it, it comes back.
/// * [`acknowledge_with`](Taken::acknowledge_with) counts once, whatever comes back: the item is there no more.
///
/// # What it cannot
/// * Keep a taker that was stopped from finishing what it did *outside* of the store: an item may be worked on twice.
/// * Replace a message broker. Each item costs a few writes of the cluster, and all who wait look when one comes: it is
///   for work that is worth that, by tens of takers.
///
/// Items come out in the order in which they were put; those that were put at the same time, in any. The queue `mails`
/// lives in the keys `queue/mails/…`, and the number of its last item in `queue/mails`.
#[derive(Clone, Debug)]
pub struct Queue {
    client: Client,
    name: String,
    ttl: Duration,
}

impl Client {
    /// A queue by its name. All who use the same name share it.
    #[must_use]
    pub fn queue(&self, name: impl AsRef<str>) -> Queue {
        let name = format!("queue/{}", name.as_ref());
        Queue { client: self.clone(), name, ttl: crate::LEASE_TTL }
    }
}

impl Queue {
    /// How long it takes until the item of a taker that died comes back. Default: 10 s,
    /// [`LEASE_TTL`](crate::LEASE_TTL).
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Puts an item at the end, and gives its number.
    ///
    /// # Errors
    /// As [`Client::call`]; where the outcome is unknown, [`Client::resolve`] puts it, once.
    pub async fn put(&self, value: impl Into<Bytes>) -> Result<u64, Error> {
        let number = self.client.increment(self.name.clone(), 1).await.map_err(not_put)?.number;
        let number = u64::try_from(number).unwrap_or(0);
        self.client.put(format!("{}/{number:0NUMBER$}", self.name), value).await?;
        Ok(number)
    }

    /// Takes the first item that nobody has, and waits for one where there is none, however long that takes.
    ///
    /// # Errors
    /// As [`Client::call`], where the queue could not be looked at in the first place. Who waits outlives an outage.
    pub async fn take(&self) -> Result<Taken, Error> {
        match self.look(&mut None).await? {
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
                match self.look(&mut lease).await {
                    Ok((Some(taken), _)) => return Ok(taken),
                    Ok((None, revision)) => break revision,
                    Err(error) if is_temporary(&error) => sleep(PAUSE).await,
                    Err(error) => return Err(error),
                }
            };
        }
    }

    /// As [`take`](Self::take), for that time; `None` if nothing came. A free item is taken however short the time
    /// is, which may take a second. Zero is [`try_take`](Self::try_take).
    ///
    /// # Errors
    /// As [`take`](Self::take).
    pub async fn take_within(&self, time: Duration) -> Result<Option<Taken>, Error> {
        if time.is_zero() {
            return self.try_take().await;
        }
        let limit = Limit::after(time);
        match limit.for_first_attempt().run(self.look(&mut None)).await.transpose()? {
            Some((None, revision)) => limit.run(self.take_after(revision)).await.transpose(),
            Some((taken, _)) => Ok(taken),
            None => Ok(None),
        }
    }

    /// Takes the first item that nobody has; `None` where there is none.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn try_take(&self) -> Result<Option<Taken>, Error> {
        Ok(self.look(&mut None).await?.0)
    }

    /// How many items there are, and how many of them are taken.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn count(&self) -> Result<(usize, usize), Error> {
        let (entries, _) = self.client.whole(self.range()).await?;
        let count =
            |part| entries.iter().filter(|entry| Part::of(&self.name, &entry.key) == part).count();
        Ok((count(Part::Item), count(Part::Taker)))
    }

    /// Waits until an item comes, or comes back, behind that revision.
    async fn wait(&self, revision: u64) -> Result<(), Error> {
        let keys = watched(self.range().keys);
        let watch = Watch { from_revision: revision + 1, ..Watch::of(keys) };
        let mut watching = self.client.watch(watch).await?;
        while !brings(&self.name, &watching.next().await?.events) {}
        Ok(())
    }

    /// Takes an item if there is one. Gives the revision at which it looked, too.
    async fn look(&self, lease: &mut Option<Lease>) -> Result<(Option<Taken>, u64), Error> {
        let mut pages = Pages::new(self.client.clone(), self.range());
        let mut free = None;
        while let Some(entries) = pages.next().await? {
            for KeyValue { key, lease: owner, mod_revision, .. } in entries {
                // An item is free where the key behind it is not its taker's.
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

    /// Takes this item, unless somebody was faster; then the lease is left for the next one.
    async fn claim(&self, item: Bytes, kept: &mut Option<Lease>) -> Result<Option<Taken>, Error> {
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

/// A number alone is no item. Who resolved it, were it told as unknown, would take the item for put.
fn not_put(error: Error) -> Error {
    match error {
        Error::Unknown { reason, .. } => Error::Unreachable { reason },
        certain => certain,
    }
}

/// What a key below the queue's name is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Item,
    Taker,
    /// Of another queue, whose name begins with this one's and a `/`.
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

/// Whether there may be something to take behind these events, which happened at once.
fn brings(name: &str, events: &[Event]) -> bool {
    let count = |kind, part| {
        let is_such =
            |event: &&Event| event.kind == kind && Part::of(name, &event.entry.key) == part;
        events.iter().filter(is_such).count()
    };
    // An item that is done goes with its taker.
    count(EventKind::Put, Part::Item) > 0
        || count(EventKind::Delete, Part::Taker) > count(EventKind::Delete, Part::Item)
}

/// An item that this program has taken. Dropped without an acknowledgement, it comes back at once.
#[derive(Debug)]
#[must_use = "it comes back when it is dropped"]
pub struct Taken {
    held: Held,
    entry: KeyValue,
}

impl Taken {
    /// What was put.
    #[must_use]
    pub fn value(&self) -> &Bytes {
        &self.entry.value
    }

    /// What keeps it from others: whether it is lost, and the work that is dropped then.
    pub fn held(&self) -> &Held {
        &self.held
    }

    /// It is done, and leaves the queue.
    ///
    /// # Errors
    /// [`LockError::Lost`] where somebody else may have taken it meanwhile: it is theirs.
    pub async fn acknowledge(self) -> Result<(), LockError> {
        self.acknowledge_with(Txn::new()).await.map(drop)
    }

    /// It is done, and leaves the queue together with what a transaction writes, or not at all. Gives what that gave.
    /// The item goes, whether or not the conditions of the transaction held.
    ///
    /// # Errors
    /// As [`acknowledge`](Self::acknowledge); nothing was written then.
    pub async fn acknowledge_with(self, txn: Txn) -> Result<Committed, LockError> {
        let item = self.entry.key.clone();
        let taker = self.held.key().clone();
        let both = Txn::new().delete(item).delete(taker).transaction(txn);
        let done = self.held.transaction(both).await?;
        Ok(done.nested().unwrap_or(done))
    }

    /// Gives it back for others. Dropping it does the same without waiting.
    ///
    /// # Errors
    /// As [`Client::call`]; it then comes back by itself.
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
    fn who_waits_looks_when_an_item_comes_or_comes_back() {
        let brings = |events: &[Event]| brings("queue/a", events);
        let item = "queue/a/0000000000000000007";
        let taker = "queue/a/0000000000000000007/taker";
        let put = EventKind::Put;
        let delete = EventKind::Delete;
        assert!(brings(&[event(put, item)]));
        assert!(!brings(&[event(put, taker)]), "somebody was faster");
        assert!(brings(&[event(delete, taker)]), "its taker died");
        assert!(!brings(&[event(delete, item), event(delete, taker)]), "it is done");
        assert!(!brings(&[event(put, "queue/a/b/0000000000000000007")]), "another queue");
    }
}
