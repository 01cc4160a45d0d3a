//! The lease workload: leases and reads at old revisions. A client holds a few leases, renews or
//! abandons them, attaches keys to them and reads earlier values of those keys.
//!
//! All clients share these keys. They are kept apart from ordinary keys because an expiring lease
//! deletes them without a write.

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{
    Append, Delete, ErrorCode, Get, Increment, KeyRange, LeaseOp, Op, Put, Range, Success,
    Transaction,
};

use crate::chance::Chance;
use crate::lock_workload;
use crate::oracle::queue_items;

/// The prefix of all keys that are attached to leases.
const PREFIX: &str = "lease";

/// How many keys there are.
const KEYS: u64 = 5;

/// How many leases a client holds at most.
const MOST_LEASES: usize = 3;

/// Whether a key may be deleted by a lease, or belongs to a queue. The history checkers skip such
/// keys.
#[must_use]
pub fn is_leased(key: &[u8]) -> bool {
    [PREFIX, lock_workload::PREFIX, queue_items::PREFIX]
        .iter()
        .any(|it| key.starts_with(it.as_bytes()))
}

/// Generates one client's calls on leases and old revisions.
#[derive(Debug)]
pub struct LeaseWorkload {
    chance: Chance,
    client: u64,
    calls: u64,
    leases: Vec<u64>,
    /// The newest revision that the client has seen.
    revision: u64,
}

impl LeaseWorkload {
    /// A client without a lease.
    #[must_use]
    pub fn new(seed: u64, client: u64) -> Self {
        let chance = Chance::stream(seed, "tenant", client, 0);
        Self { chance, client, calls: 0, leases: Vec::new(), revision: 1 }
    }

    /// Draws whether the client's next call comes from this workload.
    pub fn is_next(&mut self, percent: u64) -> bool {
        percent > 0 && self.chance.percent(percent)
    }

    /// Learns from the outcome of any of the client's calls.
    pub fn learn(&mut self, op: &Op, outcome: &Outcome) {
        match (op, outcome) {
            (Op::Lease(LeaseOp::Grant { .. }), Outcome::Done(Success::Lease(lease))) => {
                self.leases.push(lease.lease);
            }
            (Op::Lease(LeaseOp::Revoke(lease)), _) => self.forget(*lease),
            (Op::Lease(LeaseOp::KeepAlive(lease)), Outcome::NotExecuted(failure))
                if failure.code == ErrorCode::NotFound =>
            {
                self.forget(*lease);
            }
            (_, Outcome::Done(success)) => {
                let (revision, _) = success.place().unwrap_or_default();
                self.revision = self.revision.max(revision);
            }
            _ => {}
        }
    }

    fn forget(&mut self, lease: u64) {
        self.leases.retain(|held| *held != lease);
    }

    /// Generates the next call. `line_percent` is the percentage of calls that use a lock's queue.
    pub fn call(&mut self, line_percent: u64) -> Op {
        self.calls += 1;
        if self.chance.percent(25) {
            return self.look_back();
        }
        if self.leases.is_empty() || self.chance.percent(5) {
            return self.grant();
        }
        let place = usize::try_from(self.chance.below(self.leases.len() as u64)).unwrap_or(0);
        let lease = self.leases.get(place).copied().unwrap_or(1);
        if self.leases.len() > MOST_LEASES {
            // Stop renewing the lease.
            self.forget(lease);
        }
        if line_percent > 0 && self.chance.percent(line_percent) {
            let value = self.token();
            return lock_workload::call(&mut self.chance, lease, value);
        }
        match self.chance.below(22) {
            0..8 => Op::Lease(LeaseOp::KeepAlive(lease)),
            8..13 => self.put(lease),
            13 => self.put(0),
            14 => Op::Append(Append { key: self.key(), value: self.token() }),
            15 => Op::Delete(Delete { key: self.key(), return_previous: true }),
            16 => self.put_then_fail(lease),
            17 => Op::Lease(LeaseOp::Revoke(lease)),
            18 => Op::Lease(LeaseOp::Info(lease)),
            19 => Op::Lease(LeaseOp::List(0)),
            _ => Op::Lease(LeaseOp::EndWhenEmpty(lease)),
        }
    }

    /// Grants a lease, sometimes with a chosen id. The time to live varies so that calls are
    /// distinct.
    fn grant(&mut self) -> Op {
        let ttl_ms = self.chance.pick(&[1_000, 1_500, 3_000]) + self.calls % 400;
        let lease = if self.chance.percent(30) { 1 + self.chance.below(9) } else { 0 };
        Op::Lease(LeaseOp::Grant { lease, ttl_ms })
    }

    fn key(&mut self) -> Bytes {
        Bytes::from(format!("{PREFIX}{}", self.chance.below(KEYS)))
    }

    /// A unique value.
    fn token(&self) -> Bytes {
        Bytes::from(format!("{}/{};", self.client, self.calls))
    }

    fn put(&mut self, lease: u64) -> Op {
        let key = self.key();
        let value = self.token();
        Op::Put(Put { key, value, lease, return_previous: self.chance.percent(30) })
    }

    /// A transaction that attaches keys to a lease and then fails by incrementing a non-number.
    fn put_then_fail(&mut self, lease: u64) -> Op {
        let other = self.put(lease);
        let key = self.key();
        let put = Op::Put(Put { key: key.clone(), value: self.token(), lease, ..Put::default() });
        let delete = Op::Delete(Delete { key: self.key(), return_previous: false });
        let again = Op::Put(Put { key: key.clone(), value: self.token(), ..Put::default() });
        let fails = Op::Increment(Increment { key, by: 1 });
        let success = vec![other, put, delete, again, fails];
        Op::Transaction(Transaction { success, ..Transaction::default() })
    }

    /// A read at an old revision, or occasionally a compaction.
    fn look_back(&mut self) -> Op {
        let back = self.chance.pick(&[3, 30, 300]);
        let revision = self.revision.saturating_sub(self.chance.below(back)).max(1);
        match self.chance.below(20) {
            0 => Op::Compact { revision },
            1..10 => Op::Get(Get { key: self.key(), revision, ..Get::default() }),
            _ => {
                let keys = KeyRange::prefix(self.chance.pick(&[PREFIX, "k", "n"]));
                let limit = self.chance.pick(&[0, 0, 2]);
                let reverse = self.chance.percent(30);
                let count_only = self.chance.percent(10);
                Op::Range(Range { revision, limit, reverse, count_only, ..Range::of(keys) })
            }
        }
    }
}
