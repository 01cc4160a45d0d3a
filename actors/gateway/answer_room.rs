//! Makes a call wait, before it is executed, until its connection has room for the answer.

use quorate_protocol::wire::client::{Failure, OpResult, Queues, Range};
use quorate_state::kv::{Found, Lost, Page, ReadOp, Step, Value, WriteOp};

use super::Client;
use crate::budget::{Charge, Purpose, SHORT_LOAD_BYTES, Turn};
use crate::runtime::value_reads;

/// A smaller answer is not charged in advance; the limits on calls bound their total size.
const EXPECTED_FROM_BYTES: usize = 4 << 10;
/// The memory of one operation's result in a transaction.
const STEP_BYTES: usize = 256;
/// The memory of an entry of a page, with a key of the usual length.
const PAGE_ENTRY_BYTES: usize = 200;
/// What an answer counts as if its size is not known, such as a page of leases.
pub(crate) const UNKNOWN_BYTES: usize = 256 << 10;
/// The memory of a call that waits without a slot.
const WAITING_BYTES: u64 = 16 << 10;

impl Client {
    /// The memory that the entries in a write's answer would take now; 0 if that is little.
    pub(crate) fn expected_of_write(&self, op: &WriteOp) -> usize {
        let steps = most_steps(op) * STEP_BYTES;
        // The state machine refuses a larger answer.
        let most = 5 * self.gateway.limits.value_bytes + (256 << 10);
        let state = &self.gateway.state;
        let listed = if op.has_ranges() { state.read().listed_bytes_of(op, most) } else { 0 };
        unless_little(steps + usize::try_from(listed).unwrap_or(0))
    }

    /// The same for a read. A selection is measured while it is read.
    pub(crate) fn expected_of_read(&self, op: &ReadOp) -> usize {
        unless_little(match op {
            ReadOp::Get(_) | ReadOp::Select(_) | ReadOp::LeaseTime(_) | ReadOp::Lease(_, false) => {
                0
            }
            ReadOp::Range(range, page, _) => expected_of_page(range, *page),
            ReadOp::Lease(lease, true) => {
                let bytes = self.gateway.state.read().listed_bytes_of_lease(*lease);
                usize::try_from(bytes).unwrap_or(0)
            }
            ReadOp::Ttl(_) | ReadOp::Queues(Queues::Named(_)) => 0,
            ReadOp::Leases(_)
            | ReadOp::Tokens
            | ReadOp::Queues(Queues::Page { .. })
            | ReadOp::QueueItems(..) => UNKNOWN_BYTES,
        })
    }

    /// Waits until the connection has room for a list of this many bytes, and charges them until the
    /// call ends.
    pub(super) async fn reserve(&self, bytes: usize) -> Result<(), Failure> {
        if self.reserve_now(bytes) { Ok(()) } else { Box::pin(self.wait_to_reserve(bytes)).await }
    }

    /// Like [`Self::reserve`], but returns false instead of waiting. A call that holds what others
    /// wait for gets its room at once, because such calls could otherwise wait for each other.
    pub(super) fn reserve_now(&self, bytes: usize) -> bool {
        bytes == 0 || self.try_reserve(bytes, false)
    }

    fn try_reserve(&self, bytes: usize, is_first_in_queue: bool) -> bool {
        let before = self.reserved_bytes();
        let after = before + bytes as u64;
        let purpose = Purpose::of_list(after);
        let is_admitted = before > 0 && Purpose::of_list(before) == purpose;
        let account = self.account();
        let is_next = is_first_in_queue || !account.has_waiters(purpose);
        let fits =
            is_admitted || self.has_loaded() || (is_next && account.has_room_for_list(after));
        if fits {
            self.permits.reserved.replace(Some(account.charge(purpose, after)));
        }
        fits
    }

    fn reserved_bytes(&self) -> u64 {
        self.permits.reserved.borrow().as_ref().map_or(0, Charge::bytes)
    }

    fn has_loaded(&self) -> bool {
        self.permits.loaded.borrow().is_some()
    }

    /// The call's slot is free meanwhile, so that slow readers delay no call with a short answer.
    async fn wait_to_reserve(&self, bytes: usize) -> Result<(), Failure> {
        let had_slot = self.permits.release_for_wait();
        let waiting = self.account().charge(Purpose::Requests, WAITING_BYTES);
        if had_slot && !self.account().has_room_for(Purpose::Requests) {
            return Err(self.gateway.budgets.memory().refusal());
        }
        let purpose = Purpose::of_list(self.reserved_bytes() + bytes as u64);
        self.wait_for_room(purpose, || self.try_reserve(bytes, true)).await?;
        drop(waiting);
        if had_slot { self.take_any_slot().await } else { Ok(()) }
    }

    /// Waits until a transaction may go on with ranges that take this many bytes in all.
    pub async fn take_room(&self, bytes: usize) -> Result<(), Failure> {
        let reserved = usize::try_from(self.reserved_bytes()).unwrap_or(usize::MAX);
        self.reserve(unless_little(bytes.saturating_sub(reserved))).await?;
        let is_long = Purpose::of_list(self.reserved_bytes()) == Purpose::Lists;
        if is_long && !self.has_loaded() { self.take_large_read().await } else { Ok(()) }
    }

    /// Whether another request of this client's connection may be read.
    pub(super) fn has_room(&self) -> bool {
        self.meter().is_none_or(|meter| meter.account().has_room())
    }

    /// Reads the values that a result at `revision` lacks. The turn must be kept until they are sent.
    pub(crate) async fn load(&self, found: Found, revision: u64) -> (OpResult, Option<Turn>) {
        let bytes = bytes_in_files(&found);
        let mut turn = None;
        if bytes > SHORT_LOAD_BYTES && !self.has_loaded() {
            match self.take(&self.gateway.budgets.loads, bytes).await {
                Ok(taken) => turn = Some(taken),
                Err(failure) => return (Err(failure), None),
            }
        }
        let _charge = self.account().charge(Purpose::Replies, bytes as u64);
        let _loan = value_reads::load(found.on_disk()).await;
        (found.whole().map_err(|Lost| self.unreadable(revision)), turn)
    }

    pub(super) fn unreadable(&self, revision: u64) -> Failure {
        let state = &self.gateway.state;
        let failure = state.read().unreadable(revision);
        state.note_failure(&failure);
        failure
    }
}

/// The most steps of a transaction that can run, at all levels.
fn most_steps(op: &WriteOp) -> usize {
    let WriteOp::Transaction(it) = op else { return 0 };
    let of_step = |step: &Step| if let Step::Write(op) = step { 1 + most_steps(op) } else { 1 };
    let of_branch = |steps: &[Step]| steps.iter().map(of_step).sum::<usize>();
    of_branch(&it.success).max(of_branch(&it.failure))
}

/// The memory of the entries of a full page; 0 if that is little.
pub(crate) fn expected_of_page(range: &Range, page: Page) -> usize {
    let limit = usize::try_from(range.limit).ok().filter(|limit| *limit > 0);
    let entries = if range.count_only { 0 } else { limit.unwrap_or(usize::MAX).min(page.entries) };
    unless_little(entries * PAGE_ENTRY_BYTES)
}

/// The size of the values that a result lacks, and that are not in memory.
pub(crate) fn bytes_in_files(found: &Found) -> usize {
    let values = found.values.iter().map(|(_, value)| value);
    values.filter(|value| !value.is_in_memory()).map(Value::len).sum()
}

fn unless_little(bytes: usize) -> usize {
    if bytes < EXPECTED_FROM_BYTES { 0 } else { bytes }
}
