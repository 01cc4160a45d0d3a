//! Finds the locks and elections among the keys with a lease, by the form of their keys.

use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{EventKind, KeyValue, is_wait_queue_key, name_and_slots};

use crate::kv::data::Data;
use crate::kv::history::History;
use crate::kv::item::Item;
use crate::kv::key_map::small_bytes::SmallBytes;

/// The most bytes that are listed of a contender's value.
const VALUE_BYTES: usize = 256;

/// What a queue is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitQueueKind {
    /// `lock/NAME/PLACE`.
    Lock,
    /// `election/NAME/PLACE`.
    Election,
    /// `NAME/LEASE`, with the lease in hexadecimal. etcd's locks and elections look alike.
    Etcd,
}

impl WaitQueueKind {
    /// If this key is a place in a wait queue, returns the kind and name of that queue.
    #[must_use]
    pub fn of(key: &[u8], lease: Option<LeaseId>) -> Option<(Self, &[u8])> {
        let lease = lease?.get();
        let slash = key.iter().rposition(|byte| *byte == b'/')?;
        let (name, place) = key.split_at(slash);
        let native = |start: &[u8]| name.strip_prefix(start).filter(|_| is_wait_queue_key(key));
        let lock = native(b"lock/").map(|name| (Self::Lock, name));
        lock.or_else(|| native(b"election/").map(|name| (Self::Election, name)))
            .or_else(|| (place == format!("/{lease:x}").as_bytes()).then_some((Self::Etcd, name)))
    }
}

/// A holder of a lock or a leadership, or a client that waits for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contender {
    /// Its key, with the start of its value. That lacks the mark of a semaphore.
    pub entry: KeyValue,
    /// The revision since which this client has been holding or waiting. If the history no longer
    /// shows when the previous holder left, this is the revision at which this client joined the
    /// queue.
    pub since: u64,
}

/// The kind and the name of a queue.
type QueueName<'a> = (WaitQueueKind, &'a [u8]);

/// A contender's key.
#[derive(Debug)]
struct Place<'a> {
    queue: QueueName<'a>,
    key: &'a SmallBytes,
    item: &'a Item,
}

impl Place<'_> {
    fn slots(&self) -> usize {
        // Only locks have slots, and reading a value may need the disk.
        if !self.key.starts_with(b"lock/") {
            return 1;
        }
        name_and_slots(self.key, &self.item.value.read().unwrap_or_default()).1.max(1)
    }

    fn contender(&self, since: u64) -> Contender {
        let whole = self.item.value.read().unwrap_or_default();
        let mut value = whole.slice_ref(name_and_slots(self.key, &whole).0);
        value.truncate(VALUE_BYTES);
        Contender {
            entry: KeyValue { value, ..self.item.entry_without_value(self.key.bytes()) },
            since,
        }
    }
}

/// The removal of a contender's key.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Departure<'a> {
    queue: QueueName<'a>,
    revision: u64,
    create_revision: u64,
}

/// One lock or election.
#[derive(Debug)]
pub struct WaitQueue<'a> {
    /// What it is for.
    pub kind: WaitQueueKind,
    /// Its name.
    pub name: &'a [u8],
    /// How many may hold it at once, according to the first in the queue.
    pub slots: usize,
    holders: &'a [Place<'a>],
    waiters: &'a [Place<'a>],
    departures: &'a [Departure<'a>],
}

impl WaitQueue<'_> {
    /// The contenders that hold it, in order. There is at least one.
    pub fn holders(&self) -> impl ExactSizeIterator<Item = Contender> {
        let all = self.holders.iter().enumerate();
        all.map(|(ahead, place)| place.contender(self.held_since(ahead, place)))
    }

    /// The contenders that wait, in order.
    pub fn waiters(&self) -> impl ExactSizeIterator<Item = Contender> {
        self.waiters.iter().map(|place| place.contender(place.item.create_revision))
    }

    /// Going back in time, each departure of an earlier contender adds one to those `ahead`. The one
    /// that fills the slots has let this holder in.
    fn held_since(&self, ahead: usize, place: &Place<'_>) -> u64 {
        let joined = place.item.create_revision;
        let mut earlier = self.departures.iter().rev().filter(|it| it.create_revision < joined);
        earlier.nth(self.slots - ahead - 1).map_or(joined, |it| it.revision.max(joined))
    }
}

/// The wait queues of a store. They borrow all keys and values from it.
#[derive(Debug)]
pub struct WaitQueues<'a> {
    /// By queue, and in its order.
    places: Vec<Place<'a>>,
    /// By queue, oldest first.
    departures: Vec<Departure<'a>>,
}

impl<'a> WaitQueues<'a> {
    pub(in crate::kv) fn new(
        data: &'a Data,
        history: &'a History,
        prefix: &[u8],
        rights: &Rights,
    ) -> Self {
        let mut places = Vec::new();
        for (lease, _) in data.leases().times() {
            for key in data.leases().keys_of(lease).filter(|key| rights.may_read(key)) {
                let queue = WaitQueueKind::of(key, Some(lease))
                    .filter(|(_, name)| name.starts_with(prefix));
                if let Some((queue, item)) = queue.zip(data.map().get(key)) {
                    places.push(Place { queue, key, item });
                }
            }
        }
        places.sort_unstable_by_key(|it| (it.queue, it.item.create_revision, it.item.lease));
        let removals = history.from(0).filter(|it| it.kind() == EventKind::Delete);
        let departures = removals.filter_map(|change| {
            let left = change.before()?;
            let queue = WaitQueueKind::of(change.key(), left.lease)?;
            Some(Departure {
                queue,
                revision: change.revision(),
                create_revision: left.create_revision,
            })
        });
        let mut departures: Vec<_> = departures.collect();
        departures.sort_unstable();
        Self { places, departures }
    }

    /// All queues, first those that have been held longest.
    pub fn longest_held_first(&self) -> impl ExactSizeIterator<Item = WaitQueue<'_>> {
        let mut all: Vec<_> = self.places.chunk_by(|one, next| one.queue == next.queue).collect();
        all.sort_by_cached_key(|places| {
            places.first().map(|first| self.queue(places).held_since(0, first))
        });
        all.into_iter().map(|places| self.queue(places))
    }

    fn queue<'b>(&'b self, places: &'b [Place<'b>]) -> WaitQueue<'b> {
        let first = places.first().expect("a queue has a place");
        let (kind, name) = first.queue;
        let slots = first.slots();
        // Nobody holds beside an earlier contender with another number of slots.
        let others = places.iter().take(slots).skip(1).take_while(|it| it.slots() == slots);
        let (holders, waiters) = places.split_at(1 + others.count());
        let (_, later) =
            self.departures.split_at(self.departures.partition_point(|it| it.queue < first.queue));
        let (departures, _) = later.split_at(later.partition_point(|it| it.queue == first.queue));
        WaitQueue { kind, name, slots, holders, waiters, departures }
    }
}
