//! Generates the calls of a client. Used by the simulator and by the tests with real processes.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{
    Append, CompareAndSwap, Delete, Expect, Get, Increment, KeyValue, Op, Put, Success,
};

use crate::bank::{BankWorkload, looks_elsewhere};
use crate::chance::Chance;
use crate::lease_workload::LeaseWorkload;
use crate::plan::Workload;
use crate::queue_workload::QueueWorkload;
use crate::random_workload::{RandomWorkload, lengthened};
use crate::token_workload::TokenWorkload;

/// One client's call generator, which mixes all workloads.
#[derive(Debug)]
pub struct CallGenerator {
    client: u64,
    chance: Chance,
    /// How many calls the client has made.
    calls: u64,
    /// The last entry that the client saw for each key, for compare-and-swap.
    seen: BTreeMap<Bytes, Option<KeyValue>>,
    bank: BankWorkload,
    leases: LeaseWorkload,
    random: RandomWorkload,
    queues: QueueWorkload,
    /// Set for the client that only creates and revokes tokens.
    tokens: Option<TokenWorkload>,
}

impl CallGenerator {
    /// The habits of one client. The seed decides every choice.
    #[must_use]
    pub fn new(seed: u64, client: u64) -> Self {
        let chance = Chance::stream(seed, "habits", client, 0);
        let bank = BankWorkload::new(seed, client);
        let leases = LeaseWorkload::new(seed, client);
        let seen = BTreeMap::new();
        let tokens = None;
        Self {
            client,
            chance,
            calls: 0,
            seen,
            bank,
            leases,
            random: RandomWorkload::new(seed, client),
            queues: QueueWorkload::new(seed, client),
            tokens,
        }
    }

    /// The generator for the token admin, which manages the tokens of `clients` clients.
    #[must_use]
    pub fn of_token_admin(seed: u64, client: u64, clients: u64) -> Self {
        Self { tokens: Some(TokenWorkload::new(seed, clients)), ..Self::new(seed, client) }
    }

    /// Remembers what a call's outcome shows about its key.
    pub fn learn(&mut self, op: &Op, outcome: &Outcome) {
        if !looks_elsewhere(op) {
            self.bank.learn(outcome);
        }
        self.leases.learn(op, outcome);
        self.random.learn(outcome);
        self.queues.learn(op, outcome);
        self.tokens.iter_mut().for_each(|tokens| tokens.learn(op, outcome));
        if matches!(op, Op::Get(get) if get.revision != 0) {
            return;
        }
        let entry = match outcome {
            Outcome::Done(Success::Get { entry, .. } | Success::CompareAndSwap { entry, .. }) => {
                entry.clone()
            }
            _ => return,
        };
        if let Some(key) = op.key() {
            self.seen.insert(key.clone(), entry);
        }
    }

    /// How many microseconds pass before the next call.
    pub fn pause(&mut self, workload: &Workload) -> u64 {
        let pause = self.chance.around(workload.think_us);
        let quiet = self.chance.percent(workload.quiet_percent);
        if quiet { pause * 100 } else { pause }
    }

    /// The next call, on keys of the given generation. Each write has a unique marker in its value,
    /// so that it can be traced.
    pub fn next(&mut self, workload: &Workload, generation: u64) -> Op {
        if let Some(tokens) = &mut self.tokens {
            return tokens.call(workload.limited_tokens);
        }
        if self.queues.is_next(workload.queue_percent) {
            return self.queues.call();
        }
        if self.random.is_next(workload.explorer_percent) {
            return lengthened(self.random.call(), workload.extra_steps);
        }
        if workload.bank_percent > 0 && self.bank.is_next(workload.bank_percent) {
            return self.bank.call();
        }
        if self.leases.is_next(workload.lease_percent) {
            return self.leases.call(workload.line_percent);
        }
        self.calls += 1;
        let chance = &mut self.chance;
        let number = chance.percent(20);
        // The lower a key's number, the more it is used.
        let keys = workload.keys.max(1);
        let place = chance.below(keys).min(chance.below(keys));
        let kind = if number { 'n' } else { 'k' };
        let key = Bytes::from(format!("{kind}{place}.{generation}"));
        let token = format!("{}.{};", self.client, self.calls);
        let padding = usize::try_from(chance.below(workload.padding_bytes + 1)).unwrap_or(0);
        let value = Bytes::from(format!("{token}{}", "x".repeat(padding)));
        if chance.percent(workload.read_percent) {
            return Op::Get(Get { key, ..Get::default() });
        }
        let choice = chance.below(100);
        let by = i64::try_from(self.calls).unwrap_or(1);
        match (choice, number) {
            (0..5, true) => Op::Delete(Delete { key, return_previous: true }),
            (0..99, true) | (99.., false) => Op::Increment(Increment { key, by }),
            (0..40, false) => Op::Append(Append { key, value }),
            (40..65, false) => {
                let return_previous = chance.percent(30);
                Op::Put(Put { key, value, lease: 0, return_previous })
            }
            (65..75, false) => Op::Delete(Delete { key, return_previous: chance.percent(30) }),
            (75.., _) => self.swap(key, value),
        }
    }

    /// The call of a client that was woken for an item.
    pub(crate) fn take(&mut self, queue: &str) -> Op {
        self.queues.take(queue)
    }

    fn swap(&mut self, key: Bytes, value: Bytes) -> Op {
        let expect = match self.seen.get(&key) {
            Some(Some(entry)) if self.chance.percent(50) => Expect::Value(entry.value.clone()),
            Some(Some(entry)) => Expect::ModRevision(entry.mod_revision),
            Some(None) | None => Expect::Absent,
        };
        Op::CompareAndSwap(CompareAndSwap { key, expect, value: Some(value) })
    }
}
