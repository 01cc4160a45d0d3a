//! Executes the writes to a queue, and makes due items ready.
//!
//! Each consists of ordinary writes within a transaction. So it has one revision, is undone as a
//! whole, and looks like any other change to watches and to the history.
//!
//! ```text
//!         put with a delay                          give back, after the last attempt
//!        ------------------> delayed <-----+      +----------------------------------> dead-letter queue
//!                               | due      | give back
//!         put                   v    take  |      |      acknowledge
//!        ------------------>  ready ------> taken +----------------------------------> removed
//!                               ^-------------+ the claim expires
//! ```
//!
//! Replicas must agree on all constants here, so they must never change.

use bytes::Bytes;
use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::{
    ErrorCode, Failure, ItemState, OpResult, Origin, QueueAction, QueueItem, QueueKey, QueueOp,
    QueuePart, Retries, Success,
};
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::transaction_run::{Charge, TransactionRun};
use super::write_executor::parse_number;
use crate::kv::command::write::WriteOp;
use crate::kv::queues::failure_room::{LONG_ERROR_BYTES, SHORT_ERROR_BYTES, start_of};
use crate::kv::queues::index::Slot;
use crate::kv::queues::stored_item::{COPIES, Death, Note, StoredItem, StoredItems};
use crate::kv::space_accounting::key_bytes;

/// By default an item waits this long after its first attempt, and twice as long after each next.
const FIRST_DELAY_MS: u64 = 1_000;
const LONGEST_DELAY_MS: u64 = 600_000;

/// After this many lost claims in a row, an item is suspected of killing its workers.
const SUSPECT_CLAIMS: u64 = 2;

/// The most items that the takes of one entry move out of their way.
const PASSED_ITEMS: u64 = 100;
/// The most items that one entry makes due.
pub(super) const DUE_ITEMS: usize = 1_000;
/// Once an entry has moved values of this size, it moves no more.
const MOVED_BYTES: usize = 8 << 20;

/// The highest number of an item. The counter is a signed integer.
const LAST_NUMBER: u64 = i64::MAX.cast_unsigned();

/// What the steps of one entry have done to queues so far.
#[derive(Default)]
pub(super) struct QueueWork {
    passed_items: u64,
    moved_bytes: usize,
    /// The claims that have ended, less the new ones that have taken their room.
    freed_claims: u64,
    /// Whether an item has left its queue. Its successor may then use a quota's reserve.
    pub(super) has_drained: bool,
    /// The keys of the items that quotas must have room for.
    pub(super) counted_items: Vec<Bytes>,
}

/// One write to a queue, as a step of a transaction.
pub(super) struct QueueRun<'a, 'r> {
    run: &'a mut TransactionRun<'r>,
    queue: &'a str,
    unix_ms: u64,
    /// Whether the keys of items count against the quotas of prefixes. Claims and notes never do.
    charge: Charge,
}

/// The parts of a result.
#[derive(Default)]
struct Done {
    item: Option<QueueItem>,
    dead: u64,
    more: bool,
}

impl From<QueueItem> for Done {
    fn from(item: QueueItem) -> Self {
        Self { dead: (item.state == ItemState::Dead).into(), item: Some(item), more: false }
    }
}

/// The operations.
impl<'a, 'r> QueueRun<'a, 'r> {
    /// Executes `op`, which a node has received at `unix_ms`.
    pub(super) fn execute(run: &mut TransactionRun<'r>, op: QueueOp, unix_ms: u64) -> OpResult {
        let QueueOp { queue, action } = op;
        // A full queue must be drained, so no quota may keep an item from its next state.
        let charge = match action {
            QueueAction::Take { .. } | QueueAction::GiveBack { .. } => Charge::Exempt,
            QueueAction::Put { .. }
            | QueueAction::Acknowledge { .. }
            | QueueAction::Retry { .. }
            | QueueAction::Remove { .. } => Charge::Counted,
        };
        let mut step = QueueRun { run, queue: &queue, unix_ms, charge };
        let Done { item, dead, more } = match action {
            QueueAction::Put { value, delay_ms } => step.put(value, delay_ms)?.into(),
            QueueAction::Take { ttl_ms, retries } => step.take(ttl_ms, &retries)?,
            QueueAction::Acknowledge { number, fence } => step.acknowledge(number, fence)?.into(),
            QueueAction::GiveBack { number, fence, error, untried, retries } => {
                let stored = step.claimed(number, fence)?;
                step.give_back(stored, error.as_deref(), untried, &retries)?.into()
            }
            QueueAction::Retry { number, to } => {
                Done { item: step.retry(number, to.as_deref())?, ..Done::default() }
            }
            QueueAction::Remove { number, force } => {
                Done { item: step.remove(number, force)?, ..Done::default() }
            }
        };
        let (revision, index) = run.place();
        Ok(Success::Queue { revision, index, item: item.map(Box::new), dead, more })
    }

    /// Gives each item a number of its own, and then makes items ready that are due at `unix_ms`. The
    /// rest wait for the next entry.
    pub(super) fn make_due(run: &mut TransactionRun<'r>, unix_ms: u64) -> OpResult {
        let charge = Charge::Exempt;
        for _ in 0..DUE_ITEMS {
            if !run.queue_work.may_move() {
                break;
            }
            let shared = run.data().queues().first_shared().cloned();
            let due = run.data().queues().due(unix_ms).next().cloned();
            match (shared, due) {
                (Some((queue, number)), _) => {
                    QueueRun { run, queue: &queue, unix_ms, charge }.separate(number)?;
                }
                (None, Some((due_ms, queue, number))) => {
                    QueueRun { run, queue: &queue, unix_ms, charge }.wake(number, due_ms)?;
                }
                (None, None) => break,
            }
        }
        Ok(Success::Empty)
    }

    fn put(&mut self, value: Bytes, delay_ms: u64) -> Result<QueueItem, Failure> {
        let number = self.next_number()?;
        self.store(number, value, None, delay_ms)
    }

    fn take(&mut self, ttl_ms: u64, retries: &Retries) -> Result<Done, Failure> {
        let mut done = Done::default();
        loop {
            let Some(number) = self.run.data().queues().ready(self.queue).next() else {
                return Ok(done);
            };
            let stored = self.listed(number, QueuePart::Item)?;
            if stored.described.state != ItemState::Ready {
                return Err(self.run.damage("the index of queues in memory has a wrong claim"));
            }
            let is_exhausted = is_exhausted(retries, stored.described.attempts);
            if !is_exhausted && !self.must_step_back(&stored, retries) {
                return Ok(Done { item: Some(self.claim(stored, ttl_ms)?), ..done });
            }
            let work = &mut self.run.queue_work;
            if work.passed_items == PASSED_ITEMS || !work.may_move() {
                return Ok(Done { more: true, ..done });
            }
            work.passed_items += 1;
            done.dead += u64::from(is_exhausted);
            self.fail(stored, retries)?;
        }
    }

    /// An item that kills its worker is never given back, and would always be the first again.
    fn must_step_back(&self, stored: &StoredItem, retries: &Retries) -> bool {
        stored.lost_claims >= SUSPECT_CLAIMS
            && retries.delay_ms != Some(0)
            && self.run.data().queues().counts(self.queue).ready > 1
    }

    fn claim(&mut self, stored: StoredItem, ttl_ms: u64) -> Result<QueueItem, Failure> {
        let number = stored.described.number;
        let key = self.key(number, QueuePart::Claim);
        self.find_room_for_claim(&key)?;
        // A claim without a lease may be there, and the fence must be new.
        if self.run.data().map().get(&key).is_some() {
            self.delete(key.clone(), Charge::Exempt)?;
        }
        let op = Box::new(put(key.clone(), Bytes::new(), None));
        self.run.write_charged(WriteOp::Expiring { op, ttl_ms }, Charge::Exempt)?;
        // The version counts the attempts.
        let item = self.key(number, QueuePart::Item);
        let count = WriteOp::Update { key: item, value: None, lease: None, return_previous: false };
        let value = self.value(&stored)?;
        self.run.write_charged(count, Charge::Exempt)?;
        let claim = self.run.data().existing(&key)?;
        Ok(QueueItem {
            state: ItemState::Taken,
            attempts: stored.described.attempts.saturating_add(1),
            fence: claim.create_revision,
            lease: LeaseId::or_zero(claim.lease),
            value: Some(value),
            ..stored.described
        })
    }

    /// Claims use the reserves of quotas. A queue without claims always gets one.
    fn find_room_for_claim(&mut self, key: &[u8]) -> Result<(), Failure> {
        if let Some(rest) = self.run.queue_work.freed_claims.checked_sub(1) {
            self.run.queue_work.freed_claims = rest;
            return Ok(());
        }
        let data = self.run.data();
        if data.quotas().is_empty() || data.queues().counts(self.queue).taken == 0 {
            return Ok(());
        }
        data.quotas().check_reserve(key, key_bytes(key, 0))
    }

    fn acknowledge(&mut self, number: u64, fence: u64) -> Result<QueueItem, Failure> {
        let stored = self.claimed(number, fence)?;
        self.run.queue_work.has_drained = true;
        self.erase(&stored)?;
        Ok(removed(&stored))
    }

    fn give_back(
        &mut self,
        mut stored: StoredItem,
        error: Option<&str>,
        untried: bool,
        retries: &Retries,
    ) -> Result<QueueItem, Failure> {
        if let Some(error) = error {
            stored.described.error = Some(start_of(error, LONG_ERROR_BYTES));
        }
        if !untried {
            return self.fail(stored, retries);
        }
        stored.described.attempts = stored.described.attempts.saturating_sub(1);
        self.put_back(stored, retries.delay_ms.unwrap_or(0))
    }

    fn retry(&mut self, number: u64, to: Option<&str>) -> Result<Option<QueueItem>, Failure> {
        let Some(stored) = self.find(number)? else { return Ok(None) };
        let item = match (stored.described.state, to) {
            (ItemState::Taken, _) | (ItemState::Ready, None) => stored.described,
            (_, None) => self.put_back(stored, 0)?,
            (_, Some(to)) => {
                self.run.queue_work.has_drained = true;
                self.move_to(&stored, to)?
            }
        };
        Ok(Some(item))
    }

    fn remove(&mut self, number: u64, force: bool) -> Result<Option<QueueItem>, Failure> {
        let Some(stored) = self.find(number)? else { return Ok(None) };
        if stored.described.state == ItemState::Taken && !force {
            return Ok(Some(stored.described));
        }
        self.erase(&stored)?;
        Ok(Some(removed(&stored)))
    }

    /// Moves a delayed item to the key from which it is taken.
    fn wake(&mut self, number: u64, due_ms: u64) -> Result<(), Failure> {
        let stored = self.listed(number, QueuePart::Delayed(due_ms))?;
        let value = self.value_to_move(&stored)?;
        self.delete(self.key(number, stored.part), self.charge)?;
        self.store(number, value, stored.entry.lease, 0).map(drop)
    }

    /// Moves one delayed item away from a number that an import or a rollback has made it share. If it
    /// is only a copy of the item that keeps the number, it is deleted.
    fn separate(&mut self, number: u64) -> Result<(), Failure> {
        let owner = self.intact(self.items().find(number))?;
        let is_other = |due_ms: &u64| QueuePart::Delayed(*due_ms) != owner.part;
        let due_ms = self.run.data().queues().delays_of(self.queue, number).find(is_other);
        let due_ms = self.intact(due_ms)?;
        let other = self.listed(number, QueuePart::Delayed(due_ms))?;
        let value = self.value_to_move(&other)?;
        self.delete(self.key(number, other.part), self.charge)?;
        if other.entry.has_value_of(&owner.entry) {
            return Ok(());
        }
        let own = self.next_number().unwrap_or_else(|_| self.any_unused_number(number));
        self.store(own, value, other.entry.lease, due_ms.saturating_sub(self.unix_ms)).map(drop)
    }
}

/// The moves of an item.
impl QueueRun<'_, '_> {
    /// Delays an item after an attempt, or moves it to the dead-letter queue after its last one.
    fn fail(&mut self, stored: StoredItem, retries: &Retries) -> Result<QueueItem, Failure> {
        let QueueItem { number, attempts, .. } = stored.described;
        if !is_exhausted(retries, attempts) {
            let delay_ms = retries.delay_ms.unwrap_or_else(|| default_delay_ms(attempts));
            return self.put_back(stored, delay_ms);
        }
        let dead = retries.dead_letter_queue(self.queue);
        let moved = self.move_to(&stored, &dead)?;
        let origin = Origin { queue: self.queue.to_owned(), number, attempts };
        let mut dead = self.in_queue(&dead);
        let death = Death { origin, error: dead.fitted(moved.number, stored.described.error) };
        dead.write_json(moved.number, QueuePart::Origin, &death)?;
        let Death { origin, error } = death;
        Ok(QueueItem { state: ItemState::Dead, error, origin: Some(origin), ..moved })
    }

    /// As much of an error as there is room for. The item must be stored already.
    fn fitted(&self, number: u64, error: Option<String>) -> Option<String> {
        let data = self.run.data();
        let more = (LONG_ERROR_BYTES - SHORT_ERROR_BYTES) as u64;
        let has_room = || {
            data.sums().failure_room.takes_long_errors()
                && data.quotas().have_room(&self.key(number, QueuePart::Note), more)
        };
        error.map(|it| start_of(&it, if has_room() { LONG_ERROR_BYTES } else { SHORT_ERROR_BYTES }))
    }

    /// Stores an item again under its number, without a claim. Its key is new, so its attempts move to
    /// the note.
    fn put_back(&mut self, stored: StoredItem, delay_ms: u64) -> Result<QueueItem, Failure> {
        let value = self.value_to_move(&stored)?;
        self.release(&stored)?;
        let QueueItem { number, attempts, error, origin, .. } = stored.described;
        let placed = self.store(number, value, stored.entry.lease, delay_ms)?;
        let note = Note { attempts, error: self.fitted(number, error) };
        self.write_note(number, &note)?;
        Ok(QueueItem { attempts, error: note.error, origin, ..placed })
    }

    /// Makes an item a new one at the end of a queue.
    fn move_to(&mut self, stored: &StoredItem, queue: &str) -> Result<QueueItem, Failure> {
        let value = self.value_to_move(stored)?;
        // The number is drawn first, so that it is a new one in the item's own queue too.
        let number = self.in_queue(queue).next_number()?;
        self.erase(stored)?;
        self.in_queue(queue).store(number, value, stored.entry.lease, 0)
    }

    /// Deletes all keys of an item.
    fn erase(&mut self, stored: &StoredItem) -> Result<(), Failure> {
        let number = stored.described.number;
        let slot = self.run.data().queues().slot(self.queue, number);
        for (part, exists) in
            [(QueuePart::Note, slot.has_note), (QueuePart::Origin, slot.has_origin)]
        {
            if exists {
                self.delete(self.key(number, part), Charge::Exempt)?;
            }
        }
        self.release(stored)
    }

    /// Deletes an item's value and its claim. Also deletes its delayed copies, which an import or a
    /// rollback may have brought back.
    fn release(&mut self, stored: &StoredItem) -> Result<(), Failure> {
        let number = stored.described.number;
        self.delete(self.key(number, stored.part), self.charge)?;
        let index = self.run.data().queues();
        let has_claim = index.slot(self.queue, number).claim.is_some();
        let delays: Vec<u64> = index.delays_of(self.queue, number).take(COPIES).collect();
        for part in delays.into_iter().map(QueuePart::Delayed) {
            let other = self.items().listed(number, part, false);
            if other.is_some_and(|other| other.has_value_of(&stored.entry)) {
                self.delete(self.key(number, part), self.charge)?;
            }
        }
        if has_claim {
            let lease =
                self.items().listed(number, QueuePart::Claim, false).and_then(|it| it.lease);
            self.delete(self.key(number, QueuePart::Claim), Charge::Exempt)?;
            self.run.end_if_empty(lease);
            self.run.queue_work.freed_claims += 1;
        }
        Ok(())
    }

    /// Writes an item under a number that has no ready or taken one.
    fn store(
        &mut self,
        number: u64,
        value: Bytes,
        lease: Option<LeaseId>,
        delay_ms: u64,
    ) -> Result<QueueItem, Failure> {
        let mut item = QueueItem { number, ..QueueItem::default() };
        let mut part = QueuePart::Item;
        if delay_ms > 0 {
            item.state = ItemState::Delayed;
            item.due_ms = self.unused_due_ms(number, delay_ms)?;
            part = QueuePart::Delayed(item.due_ms);
        }
        let key = self.key(number, part);
        if self.run.data().map().get(&key).is_some() {
            return Err(self.run.damage("the index of queues in memory lacks an item"));
        }
        // A copy of another store may have keys whose leases had ended.
        let lease = lease.filter(|it| self.run.data().leases().check_exists(Some(*it)).is_ok());
        if self.charge == Charge::Counted && !self.run.data().quotas().is_empty() {
            self.run.queue_work.counted_items.push(key.clone());
        }
        self.run.write_charged(put(key, value, lease), self.charge)?;
        Ok(item)
    }

    /// The time for a delayed item's key. Another item with that number may have the same time.
    fn unused_due_ms(&self, number: u64, delay_ms: u64) -> Result<u64, Failure> {
        let is_unused = |due_ms: &u64| {
            self.run.data().map().get(&self.key(number, QueuePart::Delayed(*due_ms))).is_none()
        };
        let wanted = self.unix_ms.saturating_add(delay_ms).min(QueueKey::LATEST_MS);
        (wanted..=QueueKey::LATEST_MS).take(COPIES).find(is_unused).ok_or_else(|| {
            let message = format!("other items have the number {number} and that time: try again");
            Failure::new(ErrorCode::BadRequest, message)
        })
    }

    /// Draws a number above the counter and above all stored ones, since tools may set the counter
    /// back. A key that cannot be the counter is left alone.
    fn next_number(&mut self) -> Result<u64, Failure> {
        let data = self.run.data();
        // The usual counter of a name such as `a/0000000000000000001` would be an item of `a`.
        let key = Some(QueueKey::counter(self.queue))
            .filter(|key| QueueKey::parse(key).is_none())
            .unwrap_or_else(|| QueueKey::folder(self.queue));
        let counter = match data.checks().checked(&key, false) {
            None => Some(0),
            Some(item) => item.value.as_small().and_then(parse_number).filter(|it| *it < i64::MAX),
        };
        let lease = data.map().get(&key).and_then(|item| item.lease);
        let lease = lease.filter(|it| data.leases().check_exists(Some(*it)).is_ok());
        let counted = counter.and_then(|it| u64::try_from(it).ok());
        let number = counted.max(data.queues().highest(self.queue)).unwrap_or(0) + 1;
        if number > LAST_NUMBER {
            let message = format!(
                "the queue {:?} has no number left: remove its item {}",
                self.queue,
                number - 1
            );
            return Err(Failure::new(ErrorCode::TooLarge, message));
        }
        if counter.is_some() {
            self.run.write_charged(put(key, number.to_string().into(), lease), self.charge)?;
        }
        Ok(number)
    }

    /// A number for an item that needs one although a tool has used the last. Few have to be tried.
    fn any_unused_number(&self, old: u64) -> u64 {
        let data = self.run.data();
        let mut number = data.revision();
        loop {
            number = xxh3_64_with_seed(&number.to_le_bytes(), old) % LAST_NUMBER + 1;
            if data.queues().slot(self.queue, number) == Slot::default() {
                return number;
            }
        }
    }
}

/// Reading and writing the keys.
impl<'r> QueueRun<'_, 'r> {
    fn in_queue<'b>(&'b mut self, queue: &'b str) -> QueueRun<'b, 'r> {
        QueueRun { run: self.run, queue, unix_ms: self.unix_ms, charge: self.charge }
    }

    fn key(&self, number: u64, part: QueuePart) -> Bytes {
        QueueKey { queue: self.queue, number, part }.to_bytes()
    }

    fn items(&self) -> StoredItems<'_> {
        StoredItems::for_write(self.run.data(), self.queue)
    }

    fn find(&self, number: u64) -> Result<Option<StoredItem>, Failure> {
        let found = self.items().find(number);
        self.run.data().require_intact().map(|()| found)
    }

    fn listed(&self, number: u64, part: QueuePart) -> Result<StoredItem, Failure> {
        self.intact(self.items().at(number, part))
    }

    /// The item that has the claim with this fence.
    fn claimed(&self, number: u64, fence: u64) -> Result<StoredItem, Failure> {
        let is_claimed =
            |it: &StoredItem| it.described.state == ItemState::Taken && it.described.fence == fence;
        self.find(number)?
            .filter(is_claimed)
            .ok_or_else(|| Failure::lost_claim(self.queue, number, fence))
    }

    fn value(&self, stored: &StoredItem) -> Result<Bytes, Failure> {
        self.intact(self.items().value(stored.described.number, stored.part))
    }

    /// What was read of a key that the index lists.
    fn intact<T>(&self, found: Option<T>) -> Result<T, Failure> {
        self.run.data().require_intact()?;
        found.ok_or_else(|| self.run.damage("an item in memory cannot be read"))
    }

    /// The value for an item's next key. It is copied, because the old key's value counts as replaced.
    fn value_to_move(&mut self, stored: &StoredItem) -> Result<Bytes, Failure> {
        if !self.run.queue_work.may_move() {
            let message = format!(
                "one request moves at most {} MiB of items: send fewer steps at a time",
                MOVED_BYTES >> 20
            );
            return Err(Failure::new(ErrorCode::TooLarge, message));
        }
        let value = self.value(stored)?;
        self.run.queue_work.moved_bytes += value.len();
        self.run.data().work().touch(value.len());
        Ok(value)
    }

    fn write_note(&mut self, number: u64, note: &Note) -> Result<(), Failure> {
        if *note == Note::default() {
            return self.delete(self.key(number, QueuePart::Note), Charge::Exempt);
        }
        self.write_json(number, QueuePart::Note, note)
    }

    fn write_json(
        &mut self,
        number: u64,
        part: QueuePart,
        value: &impl Serialize,
    ) -> Result<(), Failure> {
        let json = serde_json::to_vec(value).expect("texts and numbers can always be encoded");
        self.run.write_charged(put(self.key(number, part), json.into(), None), Charge::Exempt)
    }

    fn delete(&mut self, key: Bytes, charge: Charge) -> Result<(), Failure> {
        self.run.write_charged(WriteOp::Delete { key, return_previous: false }, charge)
    }
}

impl QueueWork {
    fn may_move(&self) -> bool {
        self.moved_bytes < MOVED_BYTES
    }
}

fn put(key: Bytes, value: Bytes, lease: Option<LeaseId>) -> WriteOp {
    WriteOp::Put { key, value, return_previous: false, lease: LeaseId::or_zero(lease) }
}

fn removed(stored: &StoredItem) -> QueueItem {
    let QueueItem { number, attempts, .. } = stored.described;
    QueueItem { number, state: ItemState::Removed, attempts, ..QueueItem::default() }
}

fn is_exhausted(retries: &Retries, attempts: u64) -> bool {
    retries.max_attempts.is_some_and(|most| attempts >= most)
}

fn default_delay_ms(attempts: u64) -> u64 {
    (FIRST_DELAY_MS << attempts.saturating_sub(1).min(20)).min(LONGEST_DELAY_MS)
}
