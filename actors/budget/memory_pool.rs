//! Counts the memory that clients cause, for each connection and for the whole node.
//!
//! Whatever holds memory for a client keeps a [`Charge`] on the [`Account`] of its connection. New
//! streams and watches are refused while the pool is full. If clients hold more than their
//! allowance while memory is short, the node closes the connections that hold most.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};

use super::answer_room::WaitQueues;
use super::list_turns::{ListPlace, ListTurns};
use super::recent_work::RecentWork;
use super::shared_values::Holders;

/// The memory of an idle connection. `tests/limits/client_memory/costs.rs` compares these costs
/// with the heap.
pub const CONNECTION_BYTES: u64 = 40 << 10;
/// The memory of a stream of etcd's API, without its watches.
pub const STREAM_BYTES: u64 = 12 << 10;
/// The memory of a watch, without its keys.
pub const WATCH_BYTES: u64 = 640;
/// The memory of a socket that takes no more bytes: the kernel's queue, and the buffers before it.
pub const FULL_SOCKET_BYTES: u64 = 192 << 10;

/// The most that counts as [`Purpose::Input`] of one connection: HTTP/2's window. Longer requests have
/// charges of their own.
const MOST_INPUT_BYTES: u64 = 2 << 20;

/// [`PEAK`] is updated only when a sum rises past a multiple of this, so small charges stay cheap.
const PEAK_STEP_BYTES: u64 = 64 << 10;
/// The most that a pool of this process has counted at once.
static PEAK: AtomicU64 = AtomicU64::new(0);

/// The most that a pool of this process has counted at once, to within half a MiB. If `resets`, the
/// next call covers only the time after this one. Tests compare this with the peak of the heap,
/// because samples could miss either peak.
pub fn peak_of_charges(resets: bool) -> u64 {
    if resets { PEAK.swap(0, Relaxed) } else { PEAK.load(Relaxed) }
}

/// What memory is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Open connections.
    Connections,
    /// Streams, waiting locks, watches and backups.
    Streams,
    /// Input that was received and is not a request yet, wherever it waits.
    Input,
    /// Requests that are waiting or being executed.
    Requests,
    /// The entries of long lists, from before they are read until they are sent.
    Lists,
    /// All else that answers and events keep alive until they are sent.
    Replies,
    /// Sockets whose clients do not read.
    Sockets,
}

/// Bytes for each [`Purpose`].
#[derive(Debug, Default)]
struct Sums([AtomicU64; 7]);

impl Sums {
    fn of(&self, purpose: Purpose) -> &AtomicU64 {
        &self.0[purpose as usize]
    }

    /// Returns the sum before the change.
    fn change(&self, purpose: Purpose, from: u64, to: u64) -> u64 {
        // Atomic sums wrap around, so adding a wrapped difference also subtracts.
        self.of(purpose).fetch_add(to.wrapping_sub(from), Relaxed)
    }

    fn beyond_connections(&self) -> u64 {
        self.0[1..].iter().map(|sum| sum.load(Relaxed)).sum()
    }
}

/// The memory of all clients of a node. Only long values take a lock, so every thread may charge it.
#[derive(Debug)]
pub struct Pool {
    sums: Sums,
    pub(super) values: Holders,
    pub(super) list_turns: ListTurns,
    /// The most that clients may hold now, beyond their connections.
    allowance: AtomicU64,
    /// The part of the allowance that streams must leave free for requests and replies.
    reserve: AtomicU64,
    is_tight: AtomicBool,
    /// How many more bytes may be read from clients before the memory is measured again.
    input: AtomicI64,
    /// How many more bytes long lists may take until then. One list may exceed the allowance, so that
    /// any store can be listed. Only the measured memory says whether the node would survive it.
    headroom: AtomicU64,
}

/// Without a limit.
impl Default for Pool {
    fn default() -> Self {
        let (sums, values, list_turns, reserve, is_tight) = Default::default();
        Self {
            sums,
            values,
            list_turns,
            allowance: AtomicU64::new(u64::MAX),
            reserve,
            is_tight,
            input: AtomicI64::new(i64::MAX),
            headroom: AtomicU64::new(u64::MAX),
        }
    }
}

impl Pool {
    /// How many bytes are held for one purpose.
    pub fn bytes(&self, purpose: Purpose) -> u64 {
        self.sums.of(purpose).load(Relaxed)
    }

    /// How many bytes are held beyond the connections themselves.
    pub(crate) fn held(&self) -> u64 {
        self.sums.beyond_connections()
    }

    /// The most that clients may hold now, beyond their connections.
    pub(crate) fn allowance(&self) -> u64 {
        self.allowance.load(Relaxed)
    }

    /// The most that streams and watches may hold now.
    pub(crate) fn for_streams(&self) -> u64 {
        self.allowance().saturating_sub(self.reserve.load(Relaxed))
    }

    /// Whether the allowance has shrunk because the node is near its limit.
    pub fn is_tight(&self) -> bool {
        self.is_tight.load(Relaxed)
    }

    /// Counts bytes from a client. Returns whether more may be read at full speed.
    pub fn take_input(&self, bytes: usize) -> bool {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.input.fetch_sub(bytes, Relaxed) > bytes
    }

    /// Sets how many bytes may be read at full speed from now on.
    pub fn allow_input(&self, bytes: u64) {
        self.input.store(i64::try_from(bytes).unwrap_or(i64::MAX), Relaxed);
    }

    /// Returns whether this many bytes can be allocated at once, and if so, counts them.
    pub(crate) fn take_headroom(&self, bytes: u64) -> bool {
        self.headroom.try_update(Relaxed, Relaxed, |free| free.checked_sub(bytes)).is_ok()
    }

    pub(crate) fn set_headroom(&self, bytes: u64) {
        self.headroom.store(bytes, Relaxed);
    }

    /// Only for a change that is also made, or was made already, to an account.
    pub(super) fn change(&self, purpose: Purpose, from: u64, to: u64) {
        let sum = self.sums.change(purpose, from, to);
        if to > from && sum / PEAK_STEP_BYTES != sum.wrapping_add(to - from) / PEAK_STEP_BYTES {
            PEAK.fetch_max(self.held() + self.bytes(Purpose::Connections), Relaxed);
        }
    }

    pub(crate) fn resize(&self, allowance: u64, reserve: u64, is_tight: bool) {
        self.allowance.store(allowance, Relaxed);
        self.reserve.store(reserve, Relaxed);
        self.is_tight.store(is_tight, Relaxed);
    }
}

/// The memory of one connection.
#[derive(Debug)]
pub struct Account {
    pool: Arc<Pool>,
    sums: Sums,
    pub(super) wait_queues: WaitQueues,
    pub(super) list_place: ListPlace,
    pub(super) values: Holders,
    pub(crate) work: RecentWork,
}

impl Account {
    /// An empty account.
    pub fn of(pool: &Arc<Pool>) -> Arc<Self> {
        let (sums, wait_queues, list_place, values, work) = Default::default();
        Arc::new(Self { pool: Arc::clone(pool), sums, wait_queues, list_place, values, work })
    }

    /// The pool that it is a part of.
    #[must_use]
    pub fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    /// Counts bytes until the result is dropped.
    pub fn charge(self: &Arc<Self>, purpose: Purpose, bytes: u64) -> Charge {
        let charge = Charge { account: Arc::clone(self), purpose, bytes: Cell::new(0) };
        charge.set(bytes);
        charge
    }

    /// Whether the connection holds less for this purpose than the pool has free. So a greedy one
    /// leaves half of the pool to the others.
    pub fn has_room_for(&self, purpose: Purpose) -> bool {
        self.bytes(purpose) < self.pool.allowance().saturating_sub(self.pool.held())
    }

    /// Counts bytes that were read from the socket. Only the connection's thread may call this.
    pub(crate) fn add_input(&self, bytes: usize) {
        self.set_input((self.bytes(Purpose::Input) + bytes as u64).min(MOST_INPUT_BYTES));
    }

    /// Notes that up to this many bytes of input are gone. Only the connection's thread may call this.
    pub fn remove_input(&self, bytes: usize) {
        self.set_input(self.bytes(Purpose::Input).saturating_sub(bytes as u64));
    }

    fn set_input(&self, bytes: u64) {
        self.change(Purpose::Input, self.bytes(Purpose::Input), bytes);
    }

    fn change(&self, purpose: Purpose, from: u64, to: u64) {
        if from != to {
            self.change_own(purpose, from, to);
            self.pool.change(purpose, from, to);
            if purpose == Purpose::Lists {
                self.note_list();
            }
        }
    }

    /// Leaves the pool as it is, which may count the same memory for another connection.
    pub(super) fn change_own(&self, purpose: Purpose, from: u64, to: u64) {
        self.sums.change(purpose, from, to);
    }

    pub(crate) fn bytes(&self, purpose: Purpose) -> u64 {
        self.sums.of(purpose).load(Relaxed)
    }

    /// How many bytes are held beyond the connection itself.
    pub(crate) fn held(&self) -> u64 {
        self.sums.beyond_connections()
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.set_input(0);
    }
}

/// Bytes that count for a connection until this value is dropped.
#[derive(Debug)]
#[must_use]
pub struct Charge {
    account: Arc<Account>,
    purpose: Purpose,
    bytes: Cell<u64>,
}

impl Charge {
    /// How many bytes are counted.
    pub fn bytes(&self) -> u64 {
        self.bytes.get()
    }

    /// Changes how many bytes are counted.
    pub fn set(&self, bytes: u64) {
        self.account.change(self.purpose, self.bytes.replace(bytes), bytes);
    }

    /// Counts more bytes.
    pub fn add(&self, bytes: usize) {
        self.set(self.bytes() + bytes as u64);
    }

    /// Counts fewer bytes.
    pub fn remove(&self, bytes: usize) {
        self.set(self.bytes().saturating_sub(bytes as u64));
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_has_room_while_it_holds_less_than_all_have_left_free() {
        let pool = Arc::new(Pool::default());
        pool.resize(100, 0, false);
        let accounts = [(); 2].map(|()| Account::of(&pool));
        for own in [0, 29, 30, 49, 50] {
            for other in [0, 40, 99, 100] {
                let _held =
                    [0, 1].map(|it| accounts[it].charge(Purpose::Replies, [own, other][it]));
                let has_room = accounts[0].has_room_for(Purpose::Replies);
                assert_eq!(has_room, 2 * own + other < 100, "{own} beside {other}");
            }
        }
    }

    #[test]
    fn input_counts_up_to_a_window_and_ends_with_its_connection() {
        let pool = Arc::new(Pool::default());
        let account = Account::of(&pool);
        account.add_input(5);
        account.remove_input(9);
        account.add_input(3);
        assert_eq!(pool.held(), 3);
        account.add_input(9 << 20);
        assert_eq!(pool.held(), MOST_INPUT_BYTES);
        drop(account);
        assert_eq!(pool.held(), 0);
    }
}
