//! Finds the locks and elections among the keys with a lease, by the form of their keys.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{EventKind, KeyValue, is_wait_queue_key};

use crate::kv::data::Data;
use crate::kv::history::History;
use crate::kv::item::Item;
use crate::kv::key_map::small_bytes::SmallBytes;

/// The most waiters that are listed for one queue.
const WAITERS: usize = 20;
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

/// The holder of a lock or a leadership, or a client that waits for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contender {
    /// Its key, with the start of its value.
    pub entry: KeyValue,
    /// The revision since which this client has been holding or waiting. If the history no longer
    /// shows when the previous holder left, this is the revision at which this client joined the
    /// queue.
    pub since: u64,
}

/// One lock or election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitQueue {
    /// What it is for.
    pub kind: WaitQueueKind,
    /// Its name.
    pub name: Bytes,
    /// The first in the queue. Only the clients know whether a lock allows several holders.
    pub holder: Contender,
    /// The next in the queue.
    pub waiters: Vec<Contender>,
    /// How many wait.
    pub waiting: usize,
}

/// The places of a queue in order, and the revision since which the first place has been the
/// holder.
#[derive(Default)]
struct QueueEntries<'a> {
    all: Vec<(&'a SmallBytes, &'a Item)>,
    since: u64,
}

/// Lists the wait queues of a store.
/// [`StateMachine`](crate::kv::StateMachine) documents the methods that it forwards.
pub(in crate::kv) struct WaitQueues<'a> {
    data: &'a Data,
    history: &'a History,
}

impl<'a> WaitQueues<'a> {
    pub(in crate::kv) fn new(data: &'a Data, history: &'a History) -> Self {
        Self { data, history }
    }

    pub(in crate::kv) fn list(
        &self,
        prefix: &[u8],
        most: usize,
        rights: &Rights,
    ) -> (Vec<WaitQueue>, usize) {
        let mut queues = self.places(prefix, rights);
        let removals = self.history.from(0).filter(|it| it.kind() == EventKind::Delete);
        for (change, left) in removals.filter_map(|change| Some((change, change.before()?))) {
            if let Some(queue) = WaitQueueKind::of(change.key(), left.lease)
                && let Some(places) = queues.get_mut(&queue)
                && places.all.first().is_some_and(|it| left.create_revision < it.1.create_revision)
            {
                places.since = places.since.max(change.revision());
            }
        }
        let mut queues: Vec<_> = queues.into_iter().collect();
        queues.sort_by_key(|(_, places)| places.since);
        let omitted = queues.len().saturating_sub(most);
        let listed = queues.into_iter().take(most).filter_map(|((kind, name), places)| {
            let mut all = places.all.iter().map(|(key, item)| contender(key, item));
            let holder = Contender { since: places.since, ..all.next()? };
            let name = Bytes::copy_from_slice(name);
            let waiters = all.take(WAITERS).collect();
            Some(WaitQueue { kind, name, holder, waiters, waiting: places.all.len() - 1 })
        });
        (listed.collect(), omitted)
    }

    fn places(
        &self,
        prefix: &[u8],
        rights: &Rights,
    ) -> BTreeMap<(WaitQueueKind, &[u8]), QueueEntries<'_>> {
        let mut queues: BTreeMap<_, QueueEntries<'_>> = BTreeMap::new();
        for (lease, _) in self.data.leases().times() {
            for key in self.data.leases().keys_of(lease).filter(|key| rights.may_read(key)) {
                let queue = WaitQueueKind::of(key, Some(lease))
                    .filter(|(_, name)| name.starts_with(prefix));
                if let Some((queue, item)) = queue.zip(self.data.map().get(key)) {
                    queues.entry(queue).or_default().all.push((key, item));
                }
            }
        }
        for places in queues.values_mut() {
            places.all.sort_by_key(|(_, item)| item.create_revision);
            places.since = places.all.first().map_or(0, |(_, item)| item.create_revision);
        }
        queues
    }
}

fn contender(key: &SmallBytes, item: &Item) -> Contender {
    let value = item.value.read().unwrap_or_default();
    let mut entry = KeyValue { value, ..item.entry_without_value(key.bytes()) };
    entry.value.truncate(VALUE_BYTES);
    Contender { entry, since: item.create_revision }
}
