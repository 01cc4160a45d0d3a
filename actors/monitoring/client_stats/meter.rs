//! Measures one connection.
//!
//! Only the connection's thread counts, so a counter needs no locked instruction. The lock is taken
//! for a sample, and when something about the client changes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use quorate_core::gateway::Way;
use quorate_protocol::types::{Moment, TokenId};
use quorate_protocol::wire::client::REPAIR_PROGRAM;
use quorate_sync::{Mutex, MutexGuard};

use super::connection_owner::ConnectionOwner;
use super::counters::{Counts, Identity, Owner, Slow, Tally};
use super::report::Scope;
use super::request_summary::Activity;
use super::samples::Samples;
use super::{Register, WatchCount, connection_owner, printable};
use crate::budget::{Account, Kind};

/// Up to this many leases are kept without checking whether they have ended.
const FEW_LEASES: usize = 32;
/// About the most input that a gRPC call has beside its message.
const HEADER_BYTES: usize = 1 << 10;

/// The counters of one client connection. On drop, they are added to those of closed connections.
pub struct Meter {
    pub(super) from: SocketAddr,
    account: Arc<Account>,
    pub(super) register: Arc<Register>,
    /// The address or token whose share has this connection.
    pub(super) holder: ConnectionOwner,
    /// No other connection displaces this one before that moment.
    pub(super) safe_until: AtomicU64,
    pub(super) opened: Moment,
    /// The counts of the current period.
    requests: AtomicU64,
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
    waited_us: AtomicU64,
    /// The numbers of the last sampled request, and of the next request to sample.
    sampled: AtomicU64,
    next_sample: AtomicU64,
    pub(crate) watches: WatchCount,
    /// These four fields are copies of values in the tally, so that the tally is locked only when
    /// one of them changes.
    slowest_us: AtomicU64,
    pub(super) way: AtomicU8,
    token: AtomicU64,
    has_program: AtomicBool,
    pub(super) is_repair: AtomicBool,
    pub(super) is_closed: AtomicBool,
    pub(super) is_reset: AtomicBool,
    pub(super) socket_task: AtomicWaker,
    tally: Mutex<Tally>,
}

impl Meter {
    pub(super) fn new(from: SocketAddr, register: Arc<Register>) -> Self {
        let opened = register.node_status.clock.now();
        let host = Some(from.ip().to_canonical());
        let mut tally = Tally::of(Identity { host, ..Identity::default() });
        tally.current.samples = Samples::new(opened.0);
        let holder = ConnectionOwner::of_address(from.ip());
        register.slots.change(Kind::Connection, |shares| shares.add(holder.get(), 1));
        Self {
            from,
            account: Account::of(register.node_status.pool()),
            holder,
            safe_until: AtomicU64::new((opened + connection_owner::FIRST_CALL).0),
            register,
            opened,
            requests: AtomicU64::new(0),
            received_bytes: AtomicU64::new(0),
            sent_bytes: AtomicU64::new(0),
            waited_us: AtomicU64::new(0),
            sampled: AtomicU64::new(0),
            next_sample: AtomicU64::new(0),
            watches: WatchCount::default(),
            slowest_us: AtomicU64::new(0),
            way: AtomicU8::new(u8::MAX),
            token: AtomicU64::new(u64::MAX),
            has_program: AtomicBool::new(false),
            is_repair: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            is_reset: AtomicBool::new(false),
            socket_task: AtomicWaker::new(),
            tally: Mutex::new(tally),
        }
    }

    /// The connection's memory.
    pub fn account(&self) -> &Arc<Account> {
        &self.account
    }

    /// Counts bytes from the client.
    pub fn received(&self, bytes: usize) {
        raise(&self.received_bytes, bytes as u64);
        self.account.add_input(bytes);
    }

    /// Counts bytes to the client.
    pub fn sent(&self, bytes: usize) {
        raise(&self.sent_bytes, bytes as u64);
        // Pings and acknowledgements never become requests, and must not add up.
        self.account.remove_input(bytes);
    }

    /// Records the protocol. From the first call on, the connection counts as a client's.
    pub fn speaks(&self, way: Way) {
        if self.way.load(Relaxed) != way as u8 {
            if self.way.swap(way as u8, Relaxed) == u8::MAX {
                self.register.connections.inc();
            }
            self.tally().who.protocol = printable::protocol(way);
        }
    }

    /// Notes a scrape. An HTTP/2 connection counts as gRPC from its start, but one that only scrapes
    /// does not count as a client.
    pub fn scrapes(&self) {
        if self.token.load(Relaxed) == u64::MAX && self.way.swap(u8::MAX, Relaxed) != u8::MAX {
            self.register.connections.dec();
            self.tally().who.protocol = "";
        }
    }

    /// Records the program's name, unless the connection has given one before.
    pub fn introduce<'a>(&self, program: impl FnOnce() -> Option<&'a [u8]>) {
        if !self.has_program.load(Relaxed)
            && let Some(program) = program()
        {
            self.rename(program);
        }
    }

    pub(crate) fn rename(&self, program: &[u8]) {
        self.has_program.store(true, Relaxed);
        self.tally().who.program = printable::program(program);
        self.is_repair.store(program.starts_with(REPAIR_PROGRAM.as_bytes()), Relaxed);
    }

    /// Records an accepted token or user, or that there was none.
    pub(crate) fn shows(&self, token: Option<TokenId>, name: &str) {
        let token = TokenId::or_zero(token);
        if self.token.load(Relaxed) != token {
            self.token.store(token, Relaxed);
            let who = &mut self.tally().who;
            who.owner =
                if who.owner == Owner::Unknown { Owner::Token(token) } else { Owner::Several };
            who.user =
                if token == 0 { String::new() } else { printable::printable(name.as_bytes()) };
        }
    }

    /// Counts a request. `activity` is called only for a sample.
    pub(crate) fn count(&self, activity: impl FnOnce() -> Activity) {
        // gRPC reports its messages itself. The other protocols read their requests in order.
        self.account.remove_input(if self.speaks_grpc() { HEADER_BYTES } else { usize::MAX });
        let number = raise(&self.requests, 1);
        if number >= self.next_sample.load(Relaxed) {
            let samples = &mut self.tally().current.samples;
            samples.add(number - self.sampled.swap(number, Relaxed), || activity().kept());
            self.next_sample.store(number + samples.next_gap(), Relaxed);
        }
    }

    /// Records how long a request took, if it is the slowest of this period.
    pub(crate) fn finished(&self, activity: &Activity, took: Duration) {
        if micros(took) > self.slowest_us.load(Relaxed) {
            self.slowest_us.store(micros(took), Relaxed);
            let ended = self.register.node_status.clock.now();
            let mut tally = self.tally();
            let who = tally.who.clone();
            let activity = activity.kept();
            tally.slowest = Some(Slow { who, from: self.from, activity, took, ended });
        }
    }

    /// Counts the time that a call has waited for its share of a budget.
    pub(crate) fn waited(&self, time: Duration) {
        raise(&self.waited_us, micros(time));
    }

    pub(crate) fn holds(&self, lease: u64) {
        self.tally().hold(lease);
    }

    /// Whether this connection has granted or renewed a lease.
    pub(crate) fn has_held(&self, lease: u64) -> bool {
        self.tally().leases.contains(&lease)
    }

    pub(crate) fn asks_for_watch(&self, watch: &Activity) {
        self.tally().watched = Some(watch.kept());
    }

    /// The client's program, address and user, in a few words.
    pub(crate) fn describe(&self) -> String {
        let Identity { program, user, .. } = &self.tally().who;
        let program = if program.is_empty() { String::new() } else { format!("{program} at ") };
        let user = if user.is_empty() { String::new() } else { format!(", as {user}") };
        format!("{program}{}{user}", self.address())
    }

    pub(super) fn address(&self) -> String {
        printable::address(self.from)
    }

    pub(super) fn is_in(&self, scope: Scope) -> bool {
        self.tally().who.is_in(scope)
    }

    /// A copy of all that was counted.
    pub(super) fn read(&self) -> Tally {
        self.settled().clone()
    }

    /// Begins a new period. Only the connection's thread may call this.
    pub(super) fn end_period(&self) -> Option<Slow> {
        let mut tally = self.settled();
        let Self { requests, received_bytes, sent_bytes, waited_us, .. } = self;
        let counters = [requests, received_bytes, sent_bytes, waited_us];
        let marks = [&self.sampled, &self.next_sample, &self.slowest_us];
        counters.into_iter().chain(marks).for_each(|counter| counter.store(0, Relaxed));
        tally.end_period()
    }

    /// Removes the leases that have ended. One that is still being granted may be removed too, and
    /// counts again from its next renewal.
    pub(super) fn forget_leases(&self, has_ended: impl Fn(u64) -> bool) {
        if self.tally().leases.len() > FEW_LEASES {
            let mut ended = self.tally().leases.clone();
            ended.retain(|lease| has_ended(*lease));
            self.tally().leases.retain(|lease| !ended.contains(lease));
        }
    }

    /// The tally, with the counters as they are now.
    fn settled(&self) -> MutexGuard<'_, Tally> {
        let mut tally = self.tally();
        tally.current.counts = Counts {
            requests: self.requests.load(Relaxed),
            received_bytes: self.received_bytes.load(Relaxed),
            sent_bytes: self.sent_bytes.load(Relaxed),
            waited_us: self.waited_us.load(Relaxed),
            closed: 0,
        };
        tally
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock()
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        let mut tally = std::mem::take(&mut *self.settled());
        tally.current.counts.closed = 1;
        if !tally.who.protocol.is_empty() {
            self.register.connections.dec();
        }
        let holder = self.holder.get();
        self.register.slots.change(Kind::Connection, |shares| shares.remove(holder, 1));
        self.register.depart(self.from, tally);
    }
}

/// Adds to a counter that only this thread changes. Returns the sum.
fn raise(counter: &AtomicU64, amount: u64) -> u64 {
    let sum = counter.load(Relaxed).saturating_add(amount);
    counter.store(sum, Relaxed);
    sum
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
