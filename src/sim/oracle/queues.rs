//! The oracle's model of the writes to queues. No run reaches the limits on the work of one entry,
//! or on the room for long errors.

use bytes::Bytes;
use quorate_protocol::wire::client::{
    ErrorCode, ItemState, OpResult, Origin, QueueAction, QueueItem, QueueOp, Retries, Success,
};
use serde::Serialize;

use super::queue_items::{Death, Item, Note, PREFIX, items, key_of};
use super::{Oracle, number, refused};

/// The writes of one operation, which all get the same revision.
struct Writes<'a> {
    oracle: &'a mut Oracle,
    /// The time from which delays count.
    unix_ms: u64,
    has_written: bool,
    /// How many items have moved to a dead-letter queue.
    dead: u64,
}

impl Oracle {
    pub(super) fn write_to_queue(&mut self, op: QueueOp, unix_ms: u64, index: u64) -> OpResult {
        let QueueOp { queue, action } = op;
        let mut writes = Writes { oracle: self, unix_ms, has_written: false, dead: 0 };
        let item = match action {
            QueueAction::Put { value, delay_ms } => {
                let number = writes.next_number(&queue);
                Some(writes.store(&queue, number, value, delay_ms))
            }
            QueueAction::Take { ttl_ms, retries } => writes.take(&queue, ttl_ms, &retries),
            QueueAction::Acknowledge { number, fence } => {
                let Some(item) = writes.claimed(&queue, number, fence) else { return lost_claim() };
                writes.oracle.has_drained = true;
                Some(writes.remove(&item))
            }
            QueueAction::GiveBack { number, fence, error, untried, retries } => {
                let Some(item) = writes.claimed(&queue, number, fence) else { return lost_claim() };
                Some(writes.give_back(item, error.as_deref(), untried, &retries))
            }
            QueueAction::Retry { number, to } => {
                writes.find(&queue, number).map(|item| writes.retry(item, to.as_deref()))
            }
            QueueAction::Remove { number, force } => writes.find(&queue, number).map(|item| {
                let stays = item.reported.state == ItemState::Taken && !force;
                if stays { item.reported } else { writes.remove(&item) }
            }),
        };
        let dead = writes.dead;
        let revision = writes.finish();
        Ok(Success::Queue { revision, index, item: item.map(Box::new), dead, more: false })
    }

    /// Makes the delayed items ready whose time has come.
    pub(super) fn make_due(&mut self, unix_ms: u64) -> OpResult {
        let all = items(&self.data);
        let mut writes = Writes { oracle: self, unix_ms, has_written: false, dead: 0 };
        for item in all.into_iter().filter(|item| (1..=unix_ms).contains(&item.reported.due_ms)) {
            writes.delete(&item.key);
            writes.store(&item.queue, item.reported.number, item.value, 0);
        }
        writes.finish();
        Ok(Success::Empty)
    }

    /// The items of a queue that are in this state, the lowest first.
    pub(crate) fn items_in(&self, queue: &str, state: ItemState) -> Vec<Item> {
        let is_asked = |item: &Item| item.queue == queue && item.reported.state == state;
        items(&self.data).into_iter().filter(is_asked).collect()
    }
}

impl Writes<'_> {
    fn take(&mut self, queue: &str, ttl_ms: u64, retries: &Retries) -> Option<QueueItem> {
        loop {
            let ready = self.oracle.items_in(queue, ItemState::Ready);
            let first = ready.first()?.clone();
            let steps_back =
                first.lost_claims >= 2 && ready.len() > 1 && retries.delay_ms != Some(0);
            if !steps_back && !is_exhausted(&first, retries) {
                return Some(self.claim(first, ttl_ms));
            }
            self.fail(first, retries);
        }
    }

    fn claim(&mut self, item: Item, ttl_ms: u64) -> QueueItem {
        let claim = key_of(&item.queue, item.reported.number, "/taker");
        let lease = self.oracle.grant_own(&claim, ttl_ms);
        let fence = self.put(claim, Bytes::new(), lease);
        self.oracle.extended.push(item.key.clone());
        self.put(item.key, item.value.clone(), 0);
        let attempts = item.reported.attempts + 1;
        let value = Some(item.value);
        QueueItem { state: ItemState::Taken, attempts, fence, lease, value, ..item.reported }
    }

    fn give_back(
        &mut self,
        mut item: Item,
        error: Option<&str>,
        untried: bool,
        retries: &Retries,
    ) -> QueueItem {
        let error = error.map(shortened);
        item.reported.error = error.or(item.reported.error);
        if !untried {
            return self.fail(item, retries);
        }
        item.reported.attempts -= 1;
        self.put_back(item, retries.delay_ms.unwrap_or(0))
    }

    fn fail(&mut self, item: Item, retries: &Retries) -> QueueItem {
        let QueueItem { number, attempts, .. } = item.reported;
        if !is_exhausted(&item, retries) {
            let growing = (1..attempts).fold(1_000, |delay_ms, _| (delay_ms * 2).min(600_000));
            return self.put_back(item, retries.delay_ms.unwrap_or(growing));
        }
        self.dead += 1;
        let dead = retries.dead.clone().unwrap_or_else(|| format!("{}/dead", item.queue));
        let moved = self.move_to(&item, &dead);
        let origin = Origin { queue: item.queue, number, attempts };
        let error = item.reported.error;
        let death = Death { origin: origin.clone(), error: error.clone() };
        self.put_json(key_of(&dead, moved.number, "/origin"), &death);
        QueueItem { state: ItemState::Dead, error, origin: Some(origin), ..moved }
    }

    fn retry(&mut self, item: Item, to: Option<&str>) -> QueueItem {
        match (item.reported.state, to) {
            (ItemState::Taken, _) | (ItemState::Ready, None) => item.reported,
            (_, Some(to)) => {
                self.oracle.has_drained = true;
                self.move_to(&item, to)
            }
            (_, None) => self.put_back(item, 0),
        }
    }

    fn put_back(&mut self, item: Item, delay_ms: u64) -> QueueItem {
        let Item { queue, value, key, reported, .. } = item;
        let QueueItem { number, attempts, error, origin, .. } = reported;
        self.delete(&key);
        self.delete(&key_of(&queue, number, "/taker"));
        let placed = self.store(&queue, number, value, delay_ms);
        self.note(&queue, number, &Note { attempts, error: error.clone() });
        QueueItem { attempts, error, origin, ..placed }
    }

    fn move_to(&mut self, item: &Item, queue: &str) -> QueueItem {
        let number = self.next_number(queue);
        self.remove(item);
        self.store(queue, number, item.value.clone(), 0)
    }

    fn remove(&mut self, item: &Item) -> QueueItem {
        let QueueItem { number, attempts, .. } = item.reported;
        self.delete(&item.key);
        for part in ["/taker", "/note", "/origin"] {
            self.delete(&key_of(&item.queue, number, part));
        }
        QueueItem { number, state: ItemState::Removed, attempts, ..QueueItem::default() }
    }

    fn store(&mut self, queue: &str, number: u64, value: Bytes, delay_ms: u64) -> QueueItem {
        let item = QueueItem { number, ..QueueItem::default() };
        if delay_ms == 0 {
            self.put(key_of(queue, number, ""), value, 0);
            return item;
        }
        let due_ms = self.unix_ms + delay_ms;
        self.put(key_of(queue, number, &format!("/due-{due_ms:015}")), value, 0);
        QueueItem { state: ItemState::Delayed, due_ms, ..item }
    }

    fn next_number(&mut self, queue: &str) -> u64 {
        let counter = Bytes::from(format!("{PREFIX}{queue}"));
        let counted = self.oracle.data.get(&counter).and_then(|entry| number(&entry.value));
        let stored = items(&self.oracle.data).into_iter().filter(|item| item.queue == queue);
        let used = stored.map(|item| item.reported.number).chain(counted.map(i64::unsigned_abs));
        let next = used.max().unwrap_or(0) + 1;
        self.put(counter, next.to_string().into(), 0);
        next
    }

    fn find(&self, queue: &str, number: u64) -> Option<Item> {
        items(&self.oracle.data)
            .into_iter()
            .find(|it| it.queue == queue && it.reported.number == number)
    }

    fn claimed(&self, queue: &str, number: u64, fence: u64) -> Option<Item> {
        let found = self.find(queue, number);
        found.filter(|item| item.reported.state == ItemState::Taken && item.reported.fence == fence)
    }

    /// An item that has nothing to note has no such key.
    fn note(&mut self, queue: &str, number: u64, note: &Note) {
        let key = key_of(queue, number, "/note");
        if note.attempts == 0 && note.error.is_none() {
            return self.delete(&key);
        }
        self.put_json(key, note);
    }

    fn put_json(&mut self, key: Bytes, value: &impl Serialize) {
        self.put(key, serde_json::to_vec(value).expect("it is texts and numbers").into(), 0);
    }

    /// Returns the revision.
    fn put(&mut self, key: Bytes, value: Bytes, lease: u64) -> u64 {
        let revision = self.oracle.set(key, value, Some(lease));
        self.oracle.writes -= 1;
        self.has_written = true;
        revision
    }

    fn delete(&mut self, key: &Bytes) {
        if let Some(entry) = self.oracle.unset(key) {
            // A claim's lease ends even if a later step deletes its other keys as a range.
            self.oracle.emptied.push(entry.lease);
            self.oracle.writes -= 1;
            self.has_written = true;
        }
    }

    /// Returns the store's revision.
    fn finish(self) -> u64 {
        self.oracle.writes += u64::from(self.has_written);
        self.oracle.writes + 1
    }
}

/// The beginning of an error that has at most 512 bytes in JSON.
fn shortened(error: &str) -> String {
    let mut bytes = 0;
    let fits = |next: &char| {
        bytes += serde_json::to_string(next).map_or(0, |quoted| quoted.len() - 2);
        bytes <= 512
    };
    error.chars().take_while(fits).collect()
}

fn is_exhausted(item: &Item, retries: &Retries) -> bool {
    retries.max_attempts.is_some_and(|most| item.reported.attempts >= most)
}

fn lost_claim() -> OpResult {
    refused(ErrorCode::NotFound)
}
