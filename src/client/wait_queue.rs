//! The first-come, first-served wait queue that locks and elections are built on.
//!
//! Each contender writes a key under a common prefix, attached to its own lease. The keys with the
//! lowest `create_revision` hold the lock. No coordinator is needed, and the key of a dead
//! contender expires with its lease.
//!
//! A semaphore's contender ends its value with its number of slots, and every other contender has
//! one slot. Nobody holds beside an earlier contender with another number. Clients that know no
//! semaphores wait until they are first, so they follow this rule too.

use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::wire::client::{Events, KeyRange, KeyValue, Range, Watch, Watched};
use quorate_protocol::wire::client::{is_wait_queue_key, name_and_slots, with_slots};

use crate::lease::{is_gone, too_slow};
use crate::lock_guard::Held;
use crate::runtime::sleep;
use crate::wait_limits::{LEASE_ATTEMPTS, Limit, PAUSE, is_temporary};
use crate::{Client, Error, ErrorCode, EventKind, Txn};

/// A waiter polls if it cannot start a watch, as when the connection has too many watches. Each
/// waiter ahead of it adds this much to its polling interval, so that a long queue does not keep
/// the cluster busy.
const PAUSE_PER_PLACE: Duration = Duration::from_millis(5);

/// The number of hex digits of the lease number at the end of a key.
const NUMBER: usize = 16;

/// A client that holds or waits for a lock or a leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contender {
    /// The name of a lock's holder, or the value of a candidate.
    pub value: Bytes,
    /// The contender's fencing number. Earlier contenders have lower numbers.
    pub fence: u64,
    /// The contender's lease. Revoking it removes the contender.
    pub lease: u64,
    /// Whether the contender holds the lock or leadership now.
    pub holds: bool,
}

/// The wait queue of one lock or election.
#[derive(Clone, Debug)]
pub(crate) struct WaitQueue {
    client: Client,
    prefix: String,
    /// How many contenders may hold the lock at once.
    pub(crate) slots: usize,
    /// The time to live of each contender's lease.
    pub(crate) ttl: Duration,
}

/// What a waiter has found.
enum Step {
    Holds,
    LostPlace,
    Refused(Error),
    /// The queue must be read again.
    Advanced,
}

impl WaitQueue {
    pub(crate) fn new(client: Client, prefix: String) -> Self {
        Self { client, prefix, slots: 1, ttl: crate::LEASE_TTL }
    }

    /// Waits for the lock without a time limit. Dropping the future leaves the queue.
    pub(crate) async fn acquire(&self, value: &Bytes) -> Result<Held, Error> {
        let mut held = self.join(value).await?;
        self.wait_and_rejoin(&mut held, value).await?;
        Ok(held.with_key_watch())
    }

    /// Waits for the lock until `limit`, then gives up and leaves the queue.
    pub(crate) async fn acquire_until(
        &self,
        value: &Bytes,
        limit: Limit,
    ) -> Result<Option<Held>, Error> {
        let first = limit.for_first_attempt();
        let Some(mut held) = first.run(self.join(value)).await.transpose()? else {
            return Ok(None);
        };
        let is_free = first.run(self.has_turn(&held)).await == Some(Ok(true));
        if is_free || limit.run(self.wait_and_rejoin(&mut held, value)).await.transpose()?.is_some()
        {
            return Ok(Some(held.with_key_watch()));
        }
        held.leave().await;
        Ok(None)
    }

    /// Takes the lock only if it is free now.
    pub(crate) async fn try_acquire(&self, value: &Bytes) -> Result<Option<Held>, Error> {
        let (queue, _) = self.read().await?;
        self.check_slots(&queue)?;
        if !has_room(&queue, self.slots) {
            return Ok(None);
        }
        for _ in 0..LEASE_ATTEMPTS {
            let held = self.join(value).await?;
            if self.has_turn(&held).await? {
                return Ok(Some(held.with_key_watch()));
            }
            if !held.is_lost() {
                held.leave().await;
                return Ok(None);
            }
        }
        Err(too_slow())
    }

    pub(crate) async fn contenders(&self) -> Result<Vec<Contender>, Error> {
        let (entries, _) = self.entries().await?;
        Ok(contenders(&in_order(&self.prefix, entries)))
    }

    async fn has_turn(&self, held: &Held) -> Result<bool, Error> {
        let (queue, _) = self.read().await?;
        self.check_slots(&queue)?;
        Ok(ahead(&queue, held).is_some_and(|ahead| has_room(ahead, self.slots)) && !held.is_lost())
    }

    /// Waits for the lock, and rejoins the queue whenever the place is lost, as in an outage.
    async fn wait_and_rejoin(&self, held: &mut Held, value: &Bytes) -> Result<(), Error> {
        while !self.wait(held).await? {
            match self.join(value).await {
                Ok(place) => *held = place,
                Err(error) if is_temporary(&error) => {
                    log::info!("{}: still waiting: {error}", self.prefix);
                    sleep(PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Joins the end of the queue.
    async fn join(&self, value: &Bytes) -> Result<Held, Error> {
        self.check_slots(&[])?;
        for _ in 0..LEASE_ATTEMPTS {
            let lease = self.client.lease_of(self.ttl).await?;
            let key = Bytes::from(format!("{}{:0NUMBER$x}", self.prefix, lease.number()));
            match lease.put(&key, with_slots(&key, value, self.slots)).await {
                Err(error) if is_gone(&error) => {}
                written => {
                    // After an unknown outcome the lease is dropped, which removes the key.
                    let fence = written.map_err(Error::before_main_write)?.revision;
                    let held = Held::new(self.client.clone(), lease, key, fence);
                    return Ok(held.among(self.slots));
                }
            }
        }
        Err(too_slow())
    }

    /// Waits for the lock. Returns false if the place in the queue is lost.
    async fn wait(&self, held: &Held) -> Result<bool, Error> {
        let turn = async {
            loop {
                match self.step(held).await {
                    Ok(Step::Holds) => return Ok(true),
                    Ok(Step::LostPlace) => return Ok(false),
                    Ok(Step::Refused(error)) => return Err(error),
                    Ok(Step::Advanced) => {}
                    Err(error) => {
                        log::info!("{}: still waiting: {error}", self.prefix);
                        sleep(PAUSE).await;
                    }
                }
            }
        };
        held.lease().during(turn).await.unwrap_or(Ok(false))
    }

    /// Reads the queue, and if need be waits until enough contenders ahead have left.
    async fn step(&self, held: &Held) -> Result<Step, Error> {
        let (queue, revision) = self.read().await?;
        if let Err(error) = self.check_slots(&queue) {
            return Ok(Step::Refused(error));
        }
        let Some(ahead) = ahead(&queue, held) else { return Ok(Step::LostPlace) };
        let place = ahead.len();
        // With one slot, each waiter watches only its predecessor, so a release wakes one waiter.
        let (keys, mut ahead) = match ahead {
            _ if has_room(ahead, self.slots) => return Ok(Step::Holds),
            [.., last] if self.slots == 1 => (Watched::Key(last.key.clone()), vec![last.clone()]),
            _ => (Watched::Prefix(self.prefix.clone().into()), ahead.to_vec()),
        };
        let filters = vec![EventKind::Delete];
        let watch = Watch { from_revision: revision + 1, filters, ..Watch::of(keys) };
        let mut watching = match self.client.watch(watch).await {
            Ok(watching) => watching,
            Err(error) => {
                sleep(PAUSE_PER_PLACE * u32::try_from(place).unwrap_or(u32::MAX)).await;
                return Err(error);
            }
        };
        while !has_room(&ahead, self.slots) {
            let Events { events, .. } = watching.next().await?;
            ahead.retain(|other| events.iter().all(|event| event.entry.key != other.key));
        }
        Ok(Step::Advanced)
    }

    /// Refuses another number of slots than that of the queue's first contender.
    fn check_slots(&self, queue: &[KeyValue]) -> Result<(), Error> {
        let text = match queue.first().map(|first| name_and_slots(&first.key, &first.value).1) {
            _ if self.slots == 0 => "a lock needs at least one slot".to_owned(),
            Some(slots) if slots != self.slots => format!(
                "{} is held with the number of slots set to {slots}, not {}: ask for the same \
                 number, or wait until all have left it",
                self.prefix.trim_end_matches('/').escape_debug(),
                self.slots
            ),
            Some(_) | None => return Ok(()),
        };
        Err(Error::refused(ErrorCode::BadRequest, &text))
    }

    /// Returns the queue in order, and the revision at which it was read.
    async fn read(&self) -> Result<(Vec<KeyValue>, u64), Error> {
        loop {
            let (entries, revision) = self.entries().await?;
            let lacks_lease = |entry: &&KeyValue| {
                entry.lease == 0
                    && entry.key.len() == self.prefix.len() + NUMBER
                    && is_wait_queue_key(&entry.key)
            };
            match entries.iter().find(lacks_lease) {
                Some(place) => self.repair(place).await.map_err(Error::before_main_write)?,
                None => return Ok((in_order(&self.prefix, entries), revision)),
            }
        }
    }

    async fn entries(&self) -> Result<(Vec<KeyValue>, u64), Error> {
        self.client.read_whole_range(Range::of(KeyRange::prefix(self.prefix.clone()))).await
    }

    /// Stored data needs this: a place without a lease would block the line for ever. Its owner may
    /// still hold the lock, so the key is attached to the lease in its name, and deleted only if
    /// that lease is gone.
    async fn repair(&self, place: &KeyValue) -> Result<(), Error> {
        let unchanged = Txn::new().if_mod_revision(&place.key, place.mod_revision);
        let digits = String::from_utf8_lossy(&place.key[self.prefix.len()..]);
        if let Ok(lease @ 1..) = u64::from_str_radix(&digits, 16) {
            let attach = unchanged.clone().put_on(lease, &place.key, &place.value);
            match self.client.transaction(attach).await {
                Err(error) if is_gone(&error) => {}
                attached => return attached.map(drop),
            }
        }
        self.client.transaction(unchanged.delete(&place.key)).await.map(drop)
    }
}

/// The contenders before `held`; `None` if it has lost its place.
fn ahead<'a>(queue: &'a [KeyValue], held: &Held) -> Option<&'a [KeyValue]> {
    queue.get(..queue.iter().position(|entry| entry.key == held.key())?)
}

/// Whether a contender with that many slots may hold the lock beside those ahead of it.
fn has_room(ahead: &[KeyValue], slots: usize) -> bool {
    ahead.len() < slots && ahead.iter().all(|it| name_and_slots(&it.key, &it.value).1 == slots)
}

/// Selects and sorts the queue's entries. Longer keys belong to a nested name, such as `a/b` under
/// `a`, and are skipped. etcd's clients write their lease without leading zeros.
pub(crate) fn in_order(prefix: &str, entries: impl IntoIterator<Item = KeyValue>) -> Vec<KeyValue> {
    let is_place = |KeyValue { key, lease, .. }: &KeyValue| {
        *lease != 0 && (key.len() == prefix.len() + NUMBER || *key == format!("{prefix}{lease:x}"))
    };
    let mut queue: Vec<KeyValue> = entries.into_iter().filter(is_place).collect();
    queue.sort_by_key(|entry| entry.create_revision);
    queue
}

pub(crate) fn contenders(queue: &[KeyValue]) -> Vec<Contender> {
    let contender = |(place, entry): (usize, &KeyValue)| {
        let (name, slots) = name_and_slots(&entry.key, &entry.value);
        Contender {
            value: entry.value.slice_ref(name),
            fence: entry.create_revision,
            lease: entry.lease,
            holds: has_room(&queue[..place], slots),
        }
    };
    queue.iter().enumerate().map(contender).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(key: &str, create_revision: u64) -> KeyValue {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let value = "me".into();
        KeyValue { key, value, create_revision, mod_revision: 9, version: 1, lease: 7 }
    }

    #[test]
    fn the_queue_is_in_order_of_arrival_and_skips_nested_names() {
        let keys = [
            entry("lock/a/00000000000000aa", 5),
            entry("lock/a/00000000000000bb", 3),
            entry("lock/a/b/00000000000000cc", 2),
            entry("lock/a/c", 1),
        ];
        let queue = contenders(&in_order("lock/a/", keys));
        let found: Vec<_> = queue.iter().map(|one| (one.fence, one.holds)).collect();
        assert_eq!(found, [(3, true), (5, false)]);
    }

    #[test]
    fn a_contender_of_etcds_api_is_in_the_queue() {
        assert_eq!(in_order("lock/a/", [entry("lock/a/7", 2)]).len(), 1);
    }

    #[test]
    fn nobody_holds_beside_an_earlier_contender_with_other_slots() {
        let holders = |all: &[usize]| {
            let marked = |slots: &usize| KeyValue {
                value: with_slots(b"lock/a/1", b"me", *slots).into(),
                ..entry("lock/a/1", 2)
            };
            let queue: Vec<KeyValue> = all.iter().map(marked).collect();
            contenders(&queue).iter().filter(|it| it.holds && it.value == "me").count()
        };
        assert_eq!(holders(&[2, 2, 2]), 2);
        assert_eq!([holders(&[1, 2]), holders(&[2, 3]), holders(&[3, 1, 3])], [1; 3]);
    }

    #[test]
    fn a_name_is_never_taken_for_a_number_of_slots() {
        let name = with_slots(b"lock/a/1", b"me", 2);
        for key in [&b"lock/a/1"[..], b"election/a/1"] {
            assert_eq!(name_and_slots(key, &with_slots(key, &name, 1)), (&name[..], 1));
        }
    }
}
