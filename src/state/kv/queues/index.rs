//! Knows which items of each queue are ready, taken and delayed.
//!
//! The index follows from the keys alone, whichever write or tool has made them. So it is neither
//! stored nor hashed. A clone is cheap. All queues share the same trees, because a tree for each
//! would take many times the memory of a short queue.

use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use quorate_protocol::wire::client::{ItemState, QueueKey, QueuePart};

use crate::kv::item::Item;

/// The value of a claim that only delays its item. Stored data needs this: 0.8.0 wrote such claims.
const DELAYING_CLAIM: &[u8] = b"delayed";

/// The estimated memory of an entry in one of the trees, whose nodes may be half empty.
const ENTRY_BYTES: u64 = 88;
/// The same for a queue, without its name.
const QUEUE_BYTES: u64 = 192;

/// Stands for a queue's name in the trees. It differs between replicas, so no order may depend on it.
type QueueId = u64;

/// The items of all queues.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct QueueIndex {
    queues: OrdMap<Arc<str>, Queue>,
    /// By queue and number.
    slots: OrdMap<(QueueId, u64), Slot>,
    /// Queue, state, number, and the time in the key of a delayed item or else 0.
    states: OrdSet<(QueueId, ItemState, u64, u64)>,
    /// The ready items, as queue, the revision of their last write, and number.
    ages: OrdSet<(QueueId, u64, u64)>,
    /// The keys of delayed items, as time, queue and number.
    delays: OrdSet<(u64, Arc<str>, u64)>,
    /// The numbers under which a tool has left several items, with their queues.
    shared: OrdSet<(Arc<str>, u64)>,
    last_id: QueueId,
    name_bytes: u64,
}

#[derive(Clone, Debug)]
struct Queue {
    name: Arc<str>,
    id: QueueId,
    keys: u64,
    counts: Counts,
}

/// How many items a queue has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::kv) struct Counts {
    pub(in crate::kv) ready: u64,
    pub(in crate::kv) taken: u64,
    pub(in crate::kv) delayed: u64,
    pub(in crate::kv) with_origin: u64,
}

/// Which keys exist under one number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::kv) struct Slot {
    /// The last write of the key [`QueuePart::Item`]; 0 if there is no such key.
    revision: u64,
    keys: u32,
    /// What the claim makes of the item. A claim without a lease would never end, so it leaves the
    /// item ready.
    pub(in crate::kv) claim: Option<ItemState>,
    pub(in crate::kv) has_note: bool,
    pub(in crate::kv) has_origin: bool,
}

impl Slot {
    /// The state of the key [`QueuePart::Item`], if it exists.
    pub(in crate::kv) fn state(self) -> Option<ItemState> {
        (self.revision != 0).then(|| self.claim.unwrap_or(ItemState::Ready))
    }

    /// Whether several of its keys have an item's value.
    pub(in crate::kv) fn is_shared(self) -> bool {
        let others = [self.claim.is_some(), self.has_note, self.has_origin].map(u32::from);
        self.keys > 1 + others.iter().sum::<u32>()
    }

    fn ready_since(self) -> Option<u64> {
        (self.state() == Some(ItemState::Ready)).then_some(self.revision)
    }

    fn with(self, part: QueuePart, item: Option<&Item>) -> Self {
        match part {
            QueuePart::Item => Self { revision: item.map_or(0, |it| it.mod_revision), ..self },
            QueuePart::Claim => Self { claim: item.map(state_under), ..self },
            QueuePart::Note => Self { has_note: item.is_some(), ..self },
            QueuePart::Origin => Self { has_origin: item.is_some(), ..self },
            QueuePart::Delayed(_) => self,
        }
    }
}

/// The state of an item that has this claim.
pub(super) fn state_under(claim: &Item) -> ItemState {
    match claim.lease {
        None => ItemState::Ready,
        Some(_) if claim.value.as_small() == Some(DELAYING_CLAIM) => ItemState::Delayed,
        Some(_) => ItemState::Taken,
    }
}

impl Counts {
    pub(in crate::kv) fn total(self) -> u64 {
        self.ready + self.taken + self.delayed
    }

    fn of(&mut self, state: ItemState) -> &mut u64 {
        match state {
            ItemState::Ready => &mut self.ready,
            ItemState::Taken => &mut self.taken,
            ItemState::Delayed | ItemState::Dead | ItemState::Removed => &mut self.delayed,
        }
    }
}

/// Changes.
impl QueueIndex {
    /// Follows the write or the removal of a key. The counts saturate, because a key in damaged
    /// memory may leave under another name than it came with.
    pub(in crate::kv) fn follow(&mut self, key: QueueKey<'_>, existed: bool, now: Option<&Item>) {
        let mut queue =
            self.queues.get(key.queue).cloned().unwrap_or_else(|| self.create(key.queue));
        let place = (queue.id, key.number);
        let before = self.slots.get(&place).copied().unwrap_or_default();
        let mut after = before.with(key.part, now);
        let added = i32::from(now.is_some()) - i32::from(existed);
        after.keys = after.keys.saturating_add_signed(added);
        queue.keys = queue.keys.saturating_add_signed(added.into());

        if let QueuePart::Delayed(due_ms) = key.part {
            self.follow_delay(&mut queue, key.number, due_ms, now.is_some());
        }
        self.follow_slot(&mut queue, key.number, before, after);

        if after.keys == 0 {
            self.slots.remove(&place);
        } else {
            self.slots.insert(place, after);
        }
        if queue.keys == 0 {
            self.queues.remove(key.queue);
            self.name_bytes -= key.queue.len() as u64;
        } else {
            self.queues.insert(Arc::clone(&queue.name), queue);
        }
    }

    fn create(&mut self, name: &str) -> Queue {
        self.last_id += 1;
        self.name_bytes += name.len() as u64;
        Queue { name: name.into(), id: self.last_id, keys: 0, counts: Counts::default() }
    }

    fn follow_delay(&mut self, queue: &mut Queue, number: u64, due_ms: u64, exists: bool) {
        let delay = (due_ms, Arc::clone(&queue.name), number);
        if exists {
            self.delays.insert(delay);
        } else {
            self.delays.remove(&delay);
        }
        self.list(queue, (ItemState::Delayed, number, due_ms), exists);
    }

    fn follow_slot(&mut self, queue: &mut Queue, number: u64, before: Slot, after: Slot) {
        for (slot, other, is_listed) in [(before, after, false), (after, before, true)] {
            if let Some(state) = slot.state().filter(|state| other.state() != Some(*state)) {
                self.list(queue, (state, number, 0), is_listed);
            }
        }
        if before.ready_since() != after.ready_since() {
            if let Some(revision) = before.ready_since() {
                self.ages.remove(&(queue.id, revision, number));
            }
            if let Some(revision) = after.ready_since() {
                self.ages.insert((queue.id, revision, number));
            }
        }
        match (before.is_shared(), after.is_shared()) {
            (false, true) => _ = self.shared.insert((Arc::clone(&queue.name), number)),
            (true, false) => _ = self.shared.remove(&(Arc::clone(&queue.name), number)),
            (_, _) => {}
        }
        let origins = i64::from(after.has_origin) - i64::from(before.has_origin);
        queue.counts.with_origin = queue.counts.with_origin.saturating_add_signed(origins);
    }

    /// Adds an item to those in a state, or takes it out.
    fn list(&mut self, queue: &mut Queue, item: (ItemState, u64, u64), is_listed: bool) {
        let (state, number, due_ms) = item;
        let entry = (queue.id, state, number, due_ms);
        let count = queue.counts.of(state);
        if is_listed {
            *count += u64::from(self.states.insert(entry).is_none());
        } else {
            *count = count.saturating_sub(self.states.remove(&entry).is_some().into());
        }
    }
}

/// Questions. Each takes logarithmic time up to its first answer.
impl QueueIndex {
    fn id(&self, queue: &str) -> Option<QueueId> {
        self.queues.get(queue).map(|queue| queue.id)
    }

    pub(in crate::kv) fn counts(&self, queue: &str) -> Counts {
        self.queues.get(queue).map(|queue| queue.counts).unwrap_or_default()
    }

    pub(in crate::kv) fn slot(&self, queue: &str, number: u64) -> Slot {
        self.id(queue).and_then(|id| self.slots.get(&(id, number))).copied().unwrap_or_default()
    }

    /// The highest number under which the queue has any key.
    pub(in crate::kv) fn highest(&self, queue: &str) -> Option<u64> {
        let id = self.id(queue)?;
        let ((found, number), _) = self.slots.get_prev(&(id, u64::MAX))?;
        (*found == id).then_some(*number)
    }

    /// The items in a state, from the number `first` on, each with the key that has its value.
    pub(in crate::kv) fn items(
        &self,
        queue: &str,
        state: ItemState,
        first: u64,
    ) -> impl Iterator<Item = (u64, QueuePart)> + use<'_> {
        let listed = self.id(queue).into_iter().flat_map(move |id| {
            self.states.range((id, state, first, 0)..=(id, state, u64::MAX, u64::MAX))
        });
        listed.map(|(_, _, number, due_ms)| match due_ms {
            0 => (*number, QueuePart::Item),
            _ => (*number, QueuePart::Delayed(*due_ms)),
        })
    }

    /// The numbers of the ready items, the lowest first.
    pub(in crate::kv) fn ready(&self, queue: &str) -> impl Iterator<Item = u64> + use<'_> {
        self.items(queue, ItemState::Ready, 0).map(|(number, _)| number)
    }

    /// The times in the keys of delayed items with this number, the earliest first.
    pub(in crate::kv) fn delays_of(
        &self,
        queue: &str,
        number: u64,
    ) -> impl Iterator<Item = u64> + use<'_> {
        let listed = self.id(queue).into_iter().flat_map(move |id| {
            let at = |due_ms: u64| (id, ItemState::Delayed, number, due_ms);
            self.states.range(at(1)..=at(u64::MAX))
        });
        listed.map(|(_, _, _, due_ms)| *due_ms)
    }

    /// The oldest revision at which a ready item was last written.
    pub(in crate::kv) fn ready_since(&self, queue: &str) -> Option<u64> {
        let id = self.id(queue)?;
        self.ages.range((id, 0, 0)..=(id, u64::MAX, u64::MAX)).next().map(|(_, since, _)| *since)
    }

    /// The delayed items of all queues that are due at `unix_ms`, by time, queue and number.
    pub(in crate::kv) fn due(&self, unix_ms: u64) -> impl Iterator<Item = &(u64, Arc<str>, u64)> {
        self.delays.iter().take_while(move |(due_ms, _, _)| *due_ms <= unix_ms)
    }

    /// A queue, and a number that several of its items have.
    pub(in crate::kv) fn first_shared(&self) -> Option<&(Arc<str>, u64)> {
        self.shared.get_min()
    }

    /// When an item must move next. One that shares its number is overdue.
    pub(in crate::kv) fn next_due_ms(&self) -> Option<u64> {
        let next = self.delays.get_min().map(|(due_ms, _, _)| *due_ms);
        if self.shared.is_empty() { next } else { Some(1) }
    }

    /// The queues that have any key, in order.
    pub(in crate::kv) fn names(&self, from: Bound<Arc<str>>) -> impl Iterator<Item = &str> {
        self.queues.range::<_, Arc<str>>((from, Bound::Unbounded)).map(|(name, _)| &**name)
    }

    /// The estimated memory of the index.
    pub(in crate::kv) fn bytes(&self) -> u64 {
        let entries = self.slots.len() + self.states.len() + self.ages.len() + self.delays.len();
        let entries = entries + self.shared.len();
        entries as u64 * ENTRY_BYTES + self.queues.len() as u64 * QUEUE_BYTES + self.name_bytes
    }
}
