//! Explorers: clients that put operations together at random, over a few keys and leases that they share.
//!
//! Transactions are nested and use both branches. Ranges begin and end at keys, right after keys and at
//! the edges of prefixes, now and at old revisions. An explorer with a token for some keys mostly keeps to
//! them, so that a refused request usually has exactly one part that is not allowed.

use bytes::Bytes;
use quorate_core::client::Outcome;
use quorate_core::wire::client::{
    AccessOp, Append, Compare, CompareAndSwap, Delete, DeleteRange, Expect, Get, Grant, Increment,
    KeyRange, LeaseOp, Op, Put, Range, Relation, Role, Target, Token, Transaction,
};

use crate::chance::Chance;
use crate::warden::hash;

/// What all their keys begin with. They may belong to leases: see [`crate::tenant::is_leased`].
const PREFIX: &str = "lease/";

/// The owners' prefixes. Each is a key itself, and the first key after those of the one before.
const AREAS: [&str; 3] = ["lease/a", "lease/b", "lease/c"];

/// The leases that they share; tenants use other numbers.
const LEASES: [u64; 2] = [11, 12];

/// The rights of a client in runs with limited tokens. Another owner's keys can come before, between and
/// after its own.
#[must_use]
pub fn grant_of(client: u64) -> Grant {
    let [a, b, c] = AREAS;
    let (role, areas) = match client % 6 {
        1 => (Role::Operator, vec![]),
        2 => (Role::Writer, vec![a]),
        3 => (Role::Admin, vec![b]),
        4 => (Role::Writer, vec![a, c]),
        5 => (Role::Reader, vec![b, c]),
        _ => (Role::Writer, vec![c]),
    };
    Grant { role, prefixes: areas.into_iter().map(Bytes::from).collect() }
}

/// Whether it is a transaction of an explorer.
#[must_use]
pub fn is_its_transaction(op: &Op) -> bool {
    let Op::Transaction(transaction) = op else { return false };
    transaction.compare.iter().any(|compare| compare.key.starts_with(PREFIX.as_bytes()))
}

/// One client's choices.
#[derive(Debug)]
pub struct Explorer {
    chance: Chance,
    client: u64,
    values: u64,
    /// The newest revision that it has seen.
    revision: u64,
    /// The areas that it prefers.
    home: Vec<&'static str>,
}

impl Explorer {
    /// The seed decides every choice.
    #[must_use]
    pub fn new(seed: u64, client: u64) -> Self {
        let chance = Chance::stream(seed, "explorer", client, 0);
        let grant = grant_of(client);
        let home = AREAS.into_iter().filter(|area| grant.has_key(area.as_bytes())).collect();
        Self { chance, client, values: 0, revision: 1, home }
    }

    /// Whether the client's next call is the explorer's.
    pub fn is_next(&mut self, percent: u64) -> bool {
        self.chance.percent(percent)
    }

    /// Learns from the outcome of any call of its client.
    pub fn learn(&mut self, outcome: &Outcome) {
        if let Outcome::Done(success) = outcome
            && let Some((revision, _)) = success.place()
        {
            self.revision = self.revision.max(revision);
        }
    }

    /// Its next call.
    pub fn call(&mut self) -> Op {
        let lease = self.chance.pick(&LEASES);
        match self.chance.below(40) {
            0..8 => self.put(lease),
            8..13 => self.step(0),
            13..18 => {
                let op = if self.chance.percent(60) { self.put(lease) } else { self.step(0) };
                (0..self.chance.between(1, 3)).fold(op, |op, _| self.nest(op))
            }
            18..23 => self.transaction(2),
            23..30 => Op::Range(Range { revision: self.old_revision(), ..self.range() }),
            30 => Op::Get(Get { key: self.key(), revision: self.old_revision(), ..Get::default() }),
            31..34 => {
                Op::Lease(LeaseOp::Grant { lease, ttl_ms: self.chance.between(1_000, 4_000) })
            }
            34..36 => Op::Lease(LeaseOp::Revoke(lease)),
            36 => Op::Lease(LeaseOp::KeepAlive(lease)),
            37 => Op::Lease(LeaseOp::Info(lease)),
            _ => self.administer(),
        }
    }

    /// Something that needs more rights than those to some keys.
    fn administer(&mut self) -> Op {
        let number = self.chance.between(100, 102);
        let name = format!("spare{number}");
        match self.chance.below(6) {
            0 => Op::Lease(LeaseOp::List(0)),
            1 => Op::Compact { revision: self.old_revision().div_ceil(2) },
            2 => Op::Access(AccessOp::Revoke(name)),
            _ => {
                let token = Token { name, grant: grant_of(self.chance.below(6)), ends_at: 0 };
                Op::Access(AccessOp::Create { token, hash: hash(number) })
            }
        }
    }

    fn transaction(&mut self, depth: u64) -> Op {
        let compare = (0..self.chance.pick(&[1, 1, 2])).map(|_| self.compare()).collect();
        let success = (0..self.chance.below(3)).map(|_| self.step(depth)).collect();
        let failure = (0..self.chance.below(3)).map(|_| self.step(depth)).collect();
        Op::Transaction(Transaction { compare, success, failure })
    }

    /// Hides an operation in either branch of a transaction whose other parts are harmless.
    fn nest(&mut self, op: Op) -> Op {
        let mut steps = vec![op];
        if self.chance.percent(50) {
            steps.insert(usize::from(self.chance.percent(50)), self.put(0));
        }
        let mut all = Transaction { compare: vec![self.compare()], ..Transaction::default() };
        let branch = if self.chance.percent(50) { &mut all.success } else { &mut all.failure };
        *branch = steps;
        Op::Transaction(all)
    }

    fn compare(&mut self) -> Compare {
        let target = match self.chance.below(5) {
            0 => Target::Value(self.value()),
            1 => Target::Version(self.chance.below(3)),
            2 => Target::CreateRevision(self.old_revision()),
            3 => Target::ModRevision(self.old_revision()),
            _ => Target::Lease(self.chance.pick(&LEASES)),
        };
        Compare { key: self.key(), relation: self.chance.pick(&Relation::ALL), target }
    }

    /// Anything that a transaction may contain, with at most `depth` levels of transactions.
    fn step(&mut self, depth: u64) -> Op {
        let key = self.key();
        let lease = self.chance.pick(&LEASES);
        let return_previous = self.chance.percent(30);
        match self.chance.below(if depth == 0 { 11 } else { 14 }) {
            0..2 => self.put(lease),
            2..4 => self.put(0),
            4 => Op::Append(Append { key, value: self.value() }),
            5 => Op::Delete(Delete { key, return_previous }),
            6 => Op::Increment(Increment { key, by: 1 }),
            7 => {
                let value = Some(self.value());
                Op::CompareAndSwap(CompareAndSwap { key, expect: Expect::Absent, value })
            }
            8 => Op::DeleteRange(DeleteRange { keys: self.keys(), return_previous }),
            9 => Op::Get(Get { key, ..Get::default() }),
            10 => Op::Range(self.range()),
            _ => self.transaction(depth - 1),
        }
    }

    fn put(&mut self, lease: u64) -> Op {
        let return_previous = self.chance.percent(30);
        Op::Put(Put { key: self.key(), value: self.value(), lease, return_previous })
    }

    fn range(&mut self) -> Range {
        let keys = match self.chance.below(10) {
            0 => KeyRange::between(self.bound(), Bytes::new()),
            _ => self.keys(),
        };
        Range {
            limit: self.chance.pick(&[0, 0, 1, 2, 3]),
            reverse: self.chance.percent(40),
            keys_only: self.chance.percent(15),
            count_only: self.chance.percent(10),
            ..Range::of(keys)
        }
    }

    /// A range that has only explorers' keys.
    fn keys(&mut self) -> KeyRange {
        match self.chance.below(12) {
            0 => KeyRange::prefix(PREFIX),
            1..4 => KeyRange::prefix(self.key()),
            _ => {
                let mut bounds = [self.bound(), self.bound()];
                bounds.sort();
                let [start, end] = bounds;
                KeyRange::Between { start, end }
            }
        }
    }

    /// A key, or the place right after one.
    fn bound(&mut self) -> Bytes {
        let key = self.key();
        if self.chance.percent(20) { [&key[..], &[0]].concat().into() } else { key }
    }

    fn key(&mut self) -> Bytes {
        let areas = if self.chance.percent(88) { &self.home[..] } else { &AREAS[..] };
        let area = self.chance.pick(areas);
        let rest = self.chance.pick::<&[u8]>(&[b"", b"1", b"1\0", b"\xff"]);
        [area.as_bytes(), rest].concat().into()
    }

    /// A number that nobody else writes, so that increments work too.
    fn value(&mut self) -> Bytes {
        self.values += 1;
        Bytes::from(format!("{}{:04}", self.client, self.values))
    }

    fn old_revision(&mut self) -> u64 {
        let back = self.chance.pick(&[3, 10, 50]);
        self.revision.saturating_sub(self.chance.below(back)).max(1)
    }
}
