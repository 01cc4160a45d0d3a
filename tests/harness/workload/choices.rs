//! Chooses a client's calls.
//!
//! Most come from the simulator's [`CallGenerator`]. Each client also appends unique tokens to keys
//! of its own that are never overwritten, so lost and doubled writes can be counted at the end.
//! Ranges and transactions write to keys of their own, so a checker of single keys can judge the
//! others.

use bytes::Bytes;
use quorate_protocol::wire::client::{
    Append, Compare, Delete, DeleteRange, KeyRange, LeaseOp, Op, Put, Range, Relation, Target,
    Transaction,
};
use quorate_sim::call_generator::CallGenerator;
use quorate_sim::chance::Chance;
use quorate_sim::plan::Workload;

/// The prefix of the keys that hold tokens.
pub const TOKENS: &str = "t";

/// The most tokens in one key, so that values stay short.
const TOKENS_PER_KEY: u64 = 300;

/// The percentage of calls that append a token.
const TOKEN_PERCENT: u64 = 15;

/// The prefix of the keys that are written several at a time, and their number.
const GROUP: &str = "g";
const GROUP_KEYS: u64 = 6;

/// The percentage of calls on those keys.
const GROUP_PERCENT: u64 = 15;

/// The most entries that a range returns. The number of keys grows throughout a run.
const PAGE: u64 = 10;

/// Chooses one client's calls.
pub(super) struct Chooser {
    pub(super) habits: CallGenerator,
    pub(super) chance: Chance,
    client: u64,
    tokens: u64,
    values: u64,
}

impl Chooser {
    pub(super) fn new(seed: u64, client: u64) -> Self {
        let chance = Chance::stream(seed, "tokens", client, 0);
        Self { habits: CallGenerator::new(seed, client), chance, client, tokens: 0, values: 0 }
    }

    pub(super) fn next(&mut self, workload: &Workload, generation: u64) -> Op {
        if self.chance.percent(TOKEN_PERCENT) {
            return self.token();
        }
        if self.chance.percent(GROUP_PERCENT) {
            return self.on_group();
        }
        match self.habits.next(workload, generation) {
            // The judge needs every change, and a compaction could remove some before the watches
            // get them.
            Op::Compact { .. } => self.on_group(),
            // The judge knows a lease by its id, so no id is used twice.
            Op::Lease(LeaseOp::Grant { ttl_ms, .. }) => {
                Op::Lease(LeaseOp::Grant { lease: 0, ttl_ms })
            }
            Op::Range(range) if range.limit == 0 => Op::Range(Range { limit: PAGE, ..range }),
            op => op,
        }
    }

    fn token(&mut self) -> Op {
        let client = self.client;
        let key = Bytes::from(format!("{TOKENS}{client}.{}", self.tokens / TOKENS_PER_KEY));
        self.tokens += 1;
        Op::Append(Append { key, value: Bytes::from(format!("{client}.{};", self.tokens)) })
    }

    fn on_group(&mut self) -> Op {
        let first = self.chance.below(GROUP_KEYS);
        let key = |offset| Bytes::from(format!("{GROUP}{}", (first + offset) % GROUP_KEYS));
        let all = || Op::Range(Range::of(KeyRange::prefix(GROUP)));
        let some = KeyRange::between(key(0), format!("{GROUP}{}", first + 2));
        let target = Target::Version(self.chance.below(4));
        let compare =
            vec![Compare { key: key(0), relation: self.chance.pick(&Relation::ALL), target }];
        let (success, failure) = match self.chance.below(10) {
            0..2 => return all(),
            2 => return Op::DeleteRange(DeleteRange { keys: some, return_previous: true }),
            3..5 => (vec![Op::Range(Range::of(some)), all()], vec![all()]),
            _ => {
                let delete = Op::Delete(Delete { key: key(2), return_previous: true });
                (vec![self.put(key(0)), self.put(key(1)), all()], vec![self.put(key(1)), delete])
            }
        };
        Op::Transaction(Transaction { compare, success, failure })
    }

    fn put(&mut self, key: Bytes) -> Op {
        self.values += 1;
        let value = format!("{}:{}", self.client, self.values).into();
        Op::Put(Put { key, value, lease: 0, return_previous: self.chance.percent(30) })
    }
}
