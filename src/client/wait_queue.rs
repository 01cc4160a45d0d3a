//! The first-come, first-served wait queue that locks and elections are built on.
//!
//! Each contender writes a key under a common prefix, attached to its own lease. The keys with the
//! lowest `create_revision` hold the lock. No coordinator is needed, and the key of a dead
//! contender expires with its lease.
//!
//! A semaphore's contender ends its value with its number of slots, and every other contender has
//! one slot. Nobody holds beside an earlier contender with another number. Clients that know no
//! semaphores wait until they are first, so they follow this rule too.
//!
//! The node applies these rules, and tells each contender when it holds.

use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::wire::client::{KeyRange, KeyValue, Range, Wait, WaitState};
use quorate_protocol::wire::client::{is_wait_queue_key, name_and_slots, with_slots};

use crate::lease::{is_gone, too_slow};
use crate::lock_guard::Held;
use crate::runtime::{sleep, timeout};
use crate::wait_limits::{LEASE_ATTEMPTS, Limit, PAUSE, is_temporary};
use crate::waiting::Waiting;
use crate::{Client, Error, ErrorCode};

/// The number of hex digits of the lease number at the end of a key.
const NUMBER: usize = 16;

/// A client that holds or waits for a lock or a leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contender {
    /// The name of a lock's holder, or the value of a candidate.
    pub value: Bytes,
    /// The contender's fencing token. Earlier contenders have lower numbers.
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

/// A place in the queue, and the wait for its turn. Dropping it leaves the queue.
struct Place {
    held: Held,
    waiting: Waiting,
}

impl Place {
    /// The node's next report on the place. A place whose lease is lost is gone.
    async fn next(&mut self) -> Result<WaitState, Error> {
        self.held.lease().during(self.waiting.next()).await.unwrap_or(Ok(WaitState::Gone))
    }

    fn into_holder(self) -> Held {
        self.held.noticing_removal(self.waiting)
    }
}

impl WaitQueue {
    pub(crate) fn new(client: Client, prefix: String) -> Self {
        Self { client, prefix, slots: 1, ttl: crate::LEASE_TTL }
    }

    /// Waits for the lock without a time limit. Dropping the future leaves the queue.
    pub(crate) async fn acquire(&self, value: &Bytes) -> Result<Held, Error> {
        let mut place = self.join(value).await?;
        self.await_turn(&mut place, value).await?;
        Ok(place.into_holder())
    }

    /// Waits for the lock until `limit`, then gives up and leaves the queue.
    pub(crate) async fn acquire_until(
        &self,
        value: &Bytes,
        limit: Limit,
    ) -> Result<Option<Held>, Error> {
        let first = limit.for_first_attempt();
        let Some(mut place) = first.run(self.join(value)).await.transpose()? else {
            return Ok(None);
        };
        let is_free = first.run(place.next()).await.transpose()? == Some(WaitState::Turn);
        if is_free || limit.run(self.await_turn(&mut place, value)).await.transpose()?.is_some() {
            return Ok(Some(place.into_holder()));
        }
        place.held.leave().await;
        Ok(None)
    }

    /// Takes the lock only if it is free now.
    pub(crate) async fn try_acquire(&self, value: &Bytes) -> Result<Option<Held>, Error> {
        // A lock that is held costs no write.
        let queue = self.read().await?;
        self.check_slots(&queue)?;
        if !has_free_slot(&queue, self.slots) {
            return Ok(None);
        }
        for _ in 0..LEASE_ATTEMPTS {
            let mut place = self.join(value).await?;
            let Ok(state) = timeout(self.client.deadline(), place.next()).await else {
                let reason = "no node said whether the lock is free before the deadline".to_owned();
                return Err(Error::Unreachable { reason });
            };
            match state? {
                WaitState::Turn => return Ok(Some(place.into_holder())),
                WaitState::Gone => {}
                WaitState::Waiting | WaitState::Ready => {
                    place.held.leave().await;
                    return Ok(None);
                }
            }
        }
        Err(too_slow())
    }

    pub(crate) async fn contenders(&self) -> Result<Vec<Contender>, Error> {
        Ok(contenders(&self.read().await?))
    }

    /// Waits for the lock, and rejoins the queue whenever the place is lost, as in an outage.
    async fn await_turn(&self, place: &mut Place, value: &Bytes) -> Result<(), Error> {
        loop {
            match place.next().await? {
                WaitState::Turn => return Ok(()),
                WaitState::Waiting | WaitState::Ready => {}
                WaitState::Gone => match self.join(value).await {
                    Ok(next) => *place = next,
                    Err(error) if is_temporary(&error) => {
                        log::info!("{}: still waiting: {error}", self.prefix);
                        sleep(PAUSE).await;
                    }
                    Err(error) => return Err(error),
                },
            }
        }
    }

    /// Joins the end of the queue.
    async fn join(&self, value: &Bytes) -> Result<Place, Error> {
        self.check_slots(&[])?;
        for _ in 0..LEASE_ATTEMPTS {
            let lease = self.client.lease_of(self.ttl).await?;
            let key = Bytes::from(format!("{}{:0NUMBER$x}", self.prefix, lease.number()));
            match lease.put(&key, with_slots(&key, value, self.slots)).await {
                Err(error) if is_gone(&error) => {}
                written => {
                    // After an unknown outcome the lease is dropped, which removes the key.
                    let fence = written.map_err(Error::before_main_write)?.revision;
                    let turn = Wait::Turn { place: key.clone(), fence, slots: self.slots as u64 };
                    let held = Held::new(self.client.clone(), lease, key, fence).among(self.slots);
                    return Ok(Place { held, waiting: self.client.begin_wait(turn).await? });
                }
            }
        }
        Err(too_slow())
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

    /// Returns the queue in order.
    async fn read(&self) -> Result<Vec<KeyValue>, Error> {
        let range = Range::of(KeyRange::prefix(self.prefix.clone()));
        let (mut entries, _) = self.client.read_whole_range(range).await?;
        for entry in entries.iter_mut().filter(|entry| entry.lease == 0) {
            entry.lease = self.named_lease(&entry.key).await?.unwrap_or(0);
        }
        Ok(in_order(&self.prefix, entries))
    }

    /// Stored data needs this: a place without a lease counts while the lease in its name exists.
    async fn named_lease(&self, key: &[u8]) -> Result<Option<u64>, Error> {
        let digits = String::from_utf8_lossy(&key[self.prefix.len()..]);
        let number = u64::from_str_radix(&digits, 16).ok();
        let Some(lease @ 1..) = number.filter(|_| is_own_place(&self.prefix, key)) else {
            return Ok(None);
        };
        match self.client.lease_info(lease).await {
            Err(error) if is_gone(&error) => Ok(None),
            found => found.map(|_| Some(lease)),
        }
    }
}

/// Whether a key under `prefix` is a place in that queue, as Quorate's clients write it.
fn is_own_place(prefix: &str, key: &[u8]) -> bool {
    key.len() == prefix.len() + NUMBER && is_wait_queue_key(key)
}

/// Whether a contender with that many slots may hold the lock beside those ahead of it.
fn has_free_slot(ahead: &[KeyValue], slots: usize) -> bool {
    ahead.len() < slots && ahead.iter().all(|it| name_and_slots(&it.key, &it.value).1 == slots)
}

/// Selects and sorts the queue's entries. Longer keys belong to a nested name, such as `a/b` under
/// `a`, and are skipped. etcd's clients write their lease without leading zeros.
pub(crate) fn in_order(prefix: &str, entries: impl IntoIterator<Item = KeyValue>) -> Vec<KeyValue> {
    let is_place = |KeyValue { key, lease, .. }: &KeyValue| {
        *lease != 0 && (is_own_place(prefix, key) || *key == format!("{prefix}{lease:x}"))
    };
    let mut queue: Vec<KeyValue> = entries.into_iter().filter(is_place).collect();
    queue.sort_by_key(|entry| entry.create_revision);
    queue
}

pub(crate) fn contenders(queue: &[KeyValue]) -> Vec<Contender> {
    let contender = |(position, entry): (usize, &KeyValue)| {
        let (name, slots) = name_and_slots(&entry.key, &entry.value);
        Contender {
            value: entry.value.slice_ref(name),
            fence: entry.create_revision,
            lease: entry.lease,
            holds: has_free_slot(&queue[..position], slots),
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
