//! The parts of the node's [budgets](crate::budget) that one call holds.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use quorate_core::gateway::Way;
use quorate_protocol::wire::client::{Failure, Success};
use quorate_state::kv::WriteOp;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::Client;
use crate::budget::{
    Budget, Charge, LONG_WRITE_BYTES, Lending, Owner, Purpose, RecentWork, SMALL_REQUEST_BYTES,
    Turn,
};
use crate::messages::reply::Outcome;

/// How long a request by HTTP waits for a turn. Other clients have deadlines of their own.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How often a list that waits for memory looks again.
const HEADROOM_INTERVAL: Duration = Duration::from_millis(25);

/// A smaller request is not charged; the limits on calls and streams bound their total size.
const CHARGED_FROM_BYTES: usize = 4 << 10;

/// The turns that a client keeps until it is dropped, or releases its slot.
#[derive(Default)]
pub(super) struct Permits {
    slot: RefCell<Option<Turn>>,
    large_request: RefCell<Option<Turn>>,
    decoded: RefCell<Option<Turn>>,
    large_read: RefCell<Option<Turn>>,
    /// The memory of the request. Unlike a turn, it stays for as long as the client does.
    pub(super) request: RefCell<Option<Charge>>,
    /// The memory of the answer's entries, until the answer has its own charge.
    pub(super) reserved: RefCell<Option<Charge>>,
    /// The turn for values from files, which passes to the answer.
    pub(super) loaded: RefCell<Option<Turn>>,
    /// Whether a write was executed. A refusal would now claim that nothing was done.
    pub(super) is_committed: Cell<bool>,
    has_left: Cell<bool>,
    left: Notify,
}

impl Permits {
    /// Lends the slot, if the call has one. It waits for something that other calls may not need.
    pub(super) fn lend_slot(&self) -> Option<Lending> {
        self.slot.borrow().as_ref().map(Turn::lend)
    }

    /// Gives the slot back while a call waits for room, and returns whether it has. A call can take
    /// its slot again only if it has no later turn, and may be refused.
    pub(super) fn release_for_wait(&self) -> bool {
        let later = [&self.large_request, &self.decoded, &self.large_read];
        let has_later = later.iter().any(|turn| turn.borrow().is_some());
        !has_later && !self.is_committed.get() && self.slot.take().is_some()
    }
}

impl Client {
    /// The owner that this client's turns are charged to.
    pub fn owner(&self) -> Owner {
        Owner { holder: self.token().into(), connection: self.socket }
    }

    /// Waits for the client's turn to take `amount` of a budget.
    pub async fn take(&self, budget: &Budget, amount: usize) -> Result<Turn, Failure> {
        match budget.take_now(self.owner(), amount) {
            Some(turn) => Ok(turn),
            // Boxed, so that the future of every call stays small.
            None => Box::pin(self.waiting(self.wait_for_turn(budget, amount))).await,
        }
    }

    /// How long the client waits for a turn or for room. Nothing is refused after a write.
    fn max_wait(&self) -> Option<Duration> {
        let is_http = matches!(self.way(), Way::Http | Way::RelayedHttp | Way::EtcdJson);
        (is_http && !self.permits.is_committed.get()).then_some(TIMEOUT)
    }

    async fn wait_for_turn(&self, budget: &Budget, amount: usize) -> Result<Turn, Failure> {
        let max_wait = self.max_wait();
        tokio::select! {
            turn = budget.take_within(max_wait, self.owner(), amount), if !self.permits.has_left.get() => turn,
            () = self.permits.left.notified(), if !self.permits.has_left.get() => Err(budget.overloaded()),
            else => Err(budget.overloaded()),
        }
    }

    /// Waits in the connection's queue, with the same time limit as for a turn.
    pub(super) async fn wait_for_room(
        &self,
        purpose: Purpose,
        has_room: impl Fn() -> bool,
    ) -> Result<(), Failure> {
        let memory = self.gateway.budgets.memory();
        if self.permits.has_left.get() {
            return Err(memory.overloaded());
        }
        let account = self.account();
        let max_wait = self.max_wait();
        tokio::select! {
            () = self.waiting(account.wait_in_queue(purpose, has_room)) => Ok(()),
            () = self.permits.left.notified() => Err(memory.overloaded()),
            () = sleep(max_wait.unwrap_or_default()), if max_wait.is_some() => Err(memory.refusal()),
        }
    }

    /// Notes that the client has left. Work that has started continues, but waits for no more turns.
    pub fn leave(&self) {
        self.permits.has_left.set(true);
        self.permits.left.notify_waiters();
    }

    /// Waits for one of `limits.http_requests`, and for room on the connection. Returns at once if
    /// the client already has its slot.
    pub async fn take_slot(&self) -> Result<(), Failure> {
        while self.permits.slot.borrow().is_none() {
            if !self.has_room() {
                Box::pin(self.wait_for_room(Purpose::Replies, || self.has_room())).await?;
            }
            self.take_any_slot().await?;
            // Earlier calls may have been answered meanwhile.
            if !self.has_room() {
                self.permits.slot.take();
            }
        }
        Ok(())
    }

    /// Callers without a valid token have a few slots of their own.
    pub(super) async fn take_any_slot(&self) -> Result<(), Failure> {
        let budgets = &self.gateway.budgets;
        let budget = if self.caller().is_ok() { &budgets.calls } else { &budgets.anonymous };
        self.keep(&self.permits.slot, budget, 1).await
    }

    /// Waits until the client may send a request of this many bytes. Returns at once if it already
    /// has that turn.
    pub async fn take_large_request(&self, bytes: usize) -> Result<(), Failure> {
        while self.permits.large_request.borrow().is_none() {
            self.keep(&self.permits.large_request, &self.gateway.budgets.requests, bytes).await?;
            if !self.has_room() {
                self.release_slot();
                Box::pin(self.take_slot()).await?;
            }
        }
        Ok(())
    }

    /// Charges a request that has arrived, for as long as this client lives. Waits until it may be
    /// decoded to `decoded_bytes` more than its `length`.
    pub async fn keep_decoded(&self, length: usize, decoded_bytes: usize) -> Result<(), Failure> {
        if decoded_bytes > SMALL_REQUEST_BYTES {
            self.keep_request(length);
            let budget = &self.gateway.budgets.decoded;
            Box::pin(self.keep(&self.permits.decoded, budget, decoded_bytes)).await?;
        }
        // A write's keys and values are copied once more, into its command.
        self.keep_request(2 * length + decoded_bytes);
        Ok(())
    }

    /// Sets what the client's request counts as.
    pub fn keep_request(&self, bytes: usize) {
        let charge = || self.account().charge(Purpose::Requests, bytes as u64);
        self.permits.request.replace((bytes >= CHARGED_FROM_BYTES).then(charge));
    }

    /// How much work a write is charged, in bytes touched; 0 if it is brief.
    pub(crate) fn work_of(&self, op: &WriteOp) -> usize {
        let estimate = || self.gateway.state.read().work_of(op, LONG_WRITE_BYTES as u64);
        let estimate = if op.may_take_long() { estimate() } else { 0 };
        match self.meter() {
            Some(meter) => meter.account().work.charge(estimate),
            None => RecentWork::default().charge(estimate),
        }
    }

    /// Charges the work of an answered write to the connection's next writes.
    pub(crate) fn note_work(&self, Outcome { index, result }: &Outcome) {
        // A read's index is that of an entry which somebody else may have written.
        let is_read = matches!(
            result,
            Ok(Success::Get { .. }
                | Success::Range { .. }
                | Success::Lease(_)
                | Success::Leases(_)
                | Success::Queues { .. }
                | Success::QueueItems { .. }
                | Success::Tokens(_)
                | Success::Watch { .. }
                | Success::Status(_))
        );
        if !is_read && let Some(meter) = self.meter() {
            meter.account().work.note(self.gateway.state.work.at(*index));
        }
    }

    /// Waits until the client may send a write, if it is a long one.
    pub(super) async fn take_work(&self, op: &WriteOp) -> Result<Option<Turn>, Failure> {
        match self.work_of(op) {
            0 => Ok(None),
            bytes => Box::pin(self.take(&self.gateway.budgets.long_writes, bytes)).await.map(Some),
        }
    }

    /// Waits until the client may hold several ranges in memory. Returns at once if it already has
    /// that turn.
    pub(super) async fn take_large_read(&self) -> Result<(), Failure> {
        self.keep(&self.permits.large_read, &self.gateway.budgets.large_reads, 1).await
    }

    /// Waits until the client may hold a list of this many bytes, and the node has memory for it.
    pub(super) async fn take_list(&self, bytes: usize) -> Result<(), Failure> {
        let memory = self.gateway.budgets.memory();
        self.reserve(bytes).await?;
        // A list may be as large as the data, and is built faster than a shortage would be noticed.
        let end = Instant::now() + TIMEOUT;
        while !self.gateway.node_status.pool().take_headroom(bytes as u64) {
            if Instant::now() >= end || self.permits.has_left.get() {
                return if self.permits.is_committed.get() {
                    Ok(())
                } else {
                    Err(memory.refusal())
                };
            }
            sleep(HEADROOM_INTERVAL).await;
        }
        Ok(())
    }

    /// Ends a read or a write. A call with a slot keeps its room until it has its answer. A call
    /// without a slot may wait indefinitely, so it gives the room back.
    pub(super) fn end_step(&self) {
        if self.permits.slot.borrow().is_none() {
            self.release_slot();
        }
    }

    /// Gives all turns back. A call that may wait indefinitely needs a limit of its own.
    pub fn release_slot(&self) {
        let Permits { slot, large_request, decoded, large_read, reserved, .. } = &self.permits;
        reserved.take();
        for turn in [slot, large_request, decoded, large_read] {
            turn.take();
        }
    }

    async fn keep(
        &self,
        held: &RefCell<Option<Turn>>,
        budget: &Budget,
        amount: usize,
    ) -> Result<(), Failure> {
        if held.borrow().is_none() {
            held.replace(Some(self.take(budget, amount).await?));
        }
        Ok(())
    }
}
