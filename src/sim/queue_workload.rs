//! The queue workload: each client is a producer, a worker and an operator of a few queues. It also
//! writes keys that expire, among them places in a lock's line.
//!
//! A worker keeps its claims after they have ended, and abandons others. Each item's value is unique.

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{
    Compare, CompareAndSwap, Delete, Expect, Expiring, Increment, ItemState, LeaseOp, Op, Put,
    QueueAction, QueueItems, QueueOp, Queues, Relation, Retries, Success, Target, Transaction,
};

use crate::chance::Chance;
use crate::lock_workload;
use crate::oracle::queue_items::PREFIX;

/// The queues, each as often as it is used. Dead items are taken too.
const QUEUES: [&str; 8] = ["a", "a", "a", "a", "a", "b", "b", "a/dead"];

/// The keys that expire. The first two also get the leases of the lease workload.
const KEYS: [&str; 4] = ["lease0", "lease1", "lease-result", "lease-count"];

/// How many claims a worker remembers.
const MOST_CLAIMS: usize = 4;

#[derive(Clone, Debug)]
struct Claim {
    queue: String,
    number: u64,
    fence: u64,
    lease: u64,
}

/// Generates one client's calls on queues and on keys that expire.
#[derive(Debug)]
pub(crate) struct QueueWorkload {
    chance: Chance,
    client: u64,
    calls: u64,
    claims: Vec<Claim>,
    /// The number of an item that the client has heard of lately.
    number: u64,
}

/// The writes to queues within a call that has succeeded, each with its result.
pub(crate) fn queue_steps<'a>(op: &'a Op, result: &'a Success) -> Vec<(&'a QueueOp, &'a Success)> {
    match (op, result) {
        (Op::Queue(op), _) => vec![(op, result)],
        (Op::Transaction(all), Success::Transaction { succeeded, results, .. }) => {
            let steps = if *succeeded { &all.success } else { &all.failure };
            steps.iter().zip(results).flat_map(|(op, result)| queue_steps(op, result)).collect()
        }
        _ => vec![],
    }
}

/// Whether this is a write to a queue or with a time to live, or a transaction that has one.
pub(crate) fn is_its_write(op: &Op) -> bool {
    let Op::Transaction(all) = op else { return matches!(op, Op::Queue(_) | Op::Expiring { .. }) };
    all.success.iter().any(is_its_write)
}

fn on(queue: &str, action: QueueAction) -> Op {
    QueueOp { queue: queue.to_owned(), action }.into()
}

fn together(success: Vec<Op>) -> Op {
    Op::Transaction(Transaction { success, ..Transaction::default() })
}

impl QueueWorkload {
    pub(crate) fn new(seed: u64, client: u64) -> Self {
        let chance = Chance::stream(seed, "queues", client, 0);
        Self { chance, client, calls: 0, claims: Vec::new(), number: 1 }
    }

    /// Draws whether the client's next call comes from this workload.
    pub(crate) fn is_next(&mut self, percent: u64) -> bool {
        percent > 0 && self.chance.percent(percent)
    }

    /// Learns from the outcome of any of the client's calls.
    pub(crate) fn learn(&mut self, op: &Op, outcome: &Outcome) {
        let Outcome::Done(success) = outcome else { return };
        for (QueueOp { queue, action }, result) in queue_steps(op, success) {
            let Success::Queue { item: Some(item), .. } = result else { continue };
            self.number = item.number;
            if matches!(action, QueueAction::Take { .. }) {
                let queue = queue.clone();
                let claim =
                    Claim { queue, number: item.number, fence: item.fence, lease: item.lease };
                self.claims.insert(0, claim);
                self.claims.truncate(MOST_CLAIMS);
            }
        }
    }

    /// Generates the next call.
    pub(crate) fn call(&mut self) -> Op {
        if !self.claims.is_empty() && self.chance.percent(70) {
            return self.work();
        }
        let queue = self.chance.pick(&QUEUES);
        match self.chance.below(32) {
            0..10 => self.put(queue),
            10..18 => self.take(queue),
            18 => together(vec![self.put(queue), self.take(queue), self.take(queue)]),
            19..23 => self.operate(queue),
            23 | 24 => self.look(queue),
            25..29 => self.join_line(),
            _ => self.expire(),
        }
    }

    /// Takes a place in the lock's line.
    fn join_line(&mut self) -> Op {
        let key = format!("{}{:016x}", lock_workload::PREFIX, self.chance.draw()).into();
        Op::Expiring { write: Expiring::Put(Put { key, ..Put::default() }), ttl_ms: self.ttl_ms() }
    }

    /// A take. Its time to live varies, so that calls are distinct.
    pub(crate) fn take(&mut self, queue: &str) -> Op {
        self.calls += 1;
        let ttl_ms = self.chance.pick(&[1_000, 1_000, 3_000]) + self.calls % 100;
        on(queue, QueueAction::Take { ttl_ms, retries: self.retries(queue) })
    }

    fn put(&mut self, queue: &str) -> Op {
        let delay_ms = self.chance.pick(&[0, 0, 0, 0, 0, 1, 100, 300, 1_000]);
        on(queue, QueueAction::Put { value: self.value(), delay_ms })
    }

    /// A unique value. Some are long enough to leave memory when they are replaced.
    fn value(&mut self) -> Bytes {
        let length = self.chance.pick(&[0, 0, 0, 300]);
        let marker = format!("{}.{:x};", self.client, self.chance.draw());
        format!("{marker:x<length$}").into()
    }

    fn retries(&mut self, queue: &str) -> Retries {
        let delay_ms = self.chance.pick(&[None, Some(0), Some(0), Some(50)]);
        let has_limit = !queue.ends_with("/dead");
        let max_attempts =
            self.chance.pick(&[None, Some(1), Some(2), Some(3)]).filter(|_| has_limit);
        let names_dead = max_attempts.is_some() && queue == "a" && self.chance.percent(30);
        Retries { delay_ms, max_attempts, dead: names_dead.then(|| "b".to_owned()) }
    }

    /// Does something with a claim, which may have ended.
    fn work(&mut self) -> Op {
        let Claim { queue, number, fence, lease } = self.claims.remove(0);
        if self.chance.percent(30) {
            self.claims.push(Claim { queue: queue.clone(), number, fence, lease });
        }
        let acknowledge = on(&queue, QueueAction::Acknowledge { number, fence });
        let long = "e".repeat(600);
        let error = self.chance.pick(&[None, None, Some("failed"), Some("failed"), Some(&*long)]);
        let error = error.map(str::to_owned);
        let untried = self.chance.percent(20);
        let retries = self.retries(&queue);
        let give_back =
            on(&queue, QueueAction::GiveBack { number, fence, error, untried, retries });
        match self.chance.below(16) {
            0..3 => acknowledge,
            3 | 4 => together(vec![acknowledge, self.take(&queue)]),
            5 => together(vec![acknowledge, self.put("b"), self.write_expiring()]),
            6 => self.on_a_condition(acknowledge, give_back),
            7 => {
                let undone = [self.take(&queue), self.write_expiring()];
                let absent = Op::Touch { key: "lease-absent".into(), ttl_ms: None };
                together([acknowledge].into_iter().chain(undone).chain([absent]).collect())
            }
            8..12 => give_back,
            12 => Op::Lease(LeaseOp::KeepAlive(lease)),
            13 | 14 => Op::Lease(LeaseOp::Revoke(lease)),
            _ => self.take(&queue),
        }
    }

    fn on_a_condition(&mut self, acknowledge: Op, give_back: Op) -> Op {
        let relation = self.chance.pick(&[Relation::Equal, Relation::NotEqual]);
        let compare = vec![Compare { key: self.key(), relation, target: Target::Version(0) }];
        let failure = self.chance.percent(50).then_some(give_back).into_iter().collect();
        Op::Transaction(Transaction {
            compare,
            success: vec![together(vec![acknowledge])],
            failure,
        })
    }

    /// What an operator does, or a tool that sets the counter back.
    fn operate(&mut self, queue: &str) -> Op {
        let number = self.number.saturating_sub(self.chance.below(3)).max(1);
        let key = Bytes::from(format!("{PREFIX}{queue}"));
        match self.chance.below(9) {
            0 => on(queue, QueueAction::Retry { number, to: None }),
            1 => on(queue, QueueAction::Retry { number, to: Some("a".to_owned()) }),
            2 => on("a/dead", QueueAction::Retry { number: 1, to: Some("a".to_owned()) }),
            3 | 4 => on(queue, QueueAction::Remove { number, force: self.chance.percent(50) }),
            5..8 => Op::Delete(Delete { key, return_previous: false }),
            _ => Op::Put(Put { key, value: (number - 1).to_string().into(), ..Put::default() }),
        }
    }

    fn look(&mut self, queue: &str) -> Op {
        let queue = queue.to_owned();
        let states = [ItemState::Ready, ItemState::Taken, ItemState::Delayed];
        match self.chance.below(4) {
            0 => Op::Queues(Queues::Named(queue)),
            1 => {
                let after = self.chance.percent(50).then_some(queue);
                Op::Queues(Queues::Page { prefix: self.chance.pick(&["", "a"]).to_owned(), after })
            }
            _ => Op::QueueItems(QueueItems {
                queue,
                state: self.chance.percent(50).then(|| self.chance.pick(&states)),
                after: self.chance.below(self.number),
                limit: self.chance.pick(&[0, 2]),
                values: self.chance.percent(50),
            }),
        }
    }

    fn key(&mut self) -> Bytes {
        self.chance.pick(&KEYS).into()
    }

    fn ttl_ms(&mut self) -> u64 {
        self.calls += 1;
        1_000 + self.calls % 1_000
    }

    fn expire(&mut self) -> Op {
        match self.chance.below(8) {
            0..3 => self.write_expiring(),
            3 => together(vec![self.write_expiring(), self.write_expiring()]),
            4 => {
                let value = Some(self.value());
                let swap = CompareAndSwap { key: self.key(), expect: Expect::Absent, value };
                Op::Expiring { write: Expiring::CompareAndSwap(swap), ttl_ms: self.ttl_ms() }
            }
            5 | 6 => {
                let ttl_ms = self.chance.percent(50).then(|| self.ttl_ms());
                Op::Touch { key: self.key(), ttl_ms }
            }
            _ => Op::Ttl { key: self.key() },
        }
    }

    /// A write with a time to live that may be a step of a transaction.
    fn write_expiring(&mut self) -> Op {
        let key = self.key();
        let write = if key == KEYS[3] {
            Expiring::Increment(Increment { key, by: 1 })
        } else {
            let return_previous = self.chance.percent(30);
            Expiring::Put(Put { key, value: self.value(), lease: 0, return_previous })
        };
        Op::Expiring { write, ttl_ms: self.ttl_ms() }
    }
}
