//! Compares the store's own count of its size with the allocator's count, for random shapes of
//! data.
//!
//! The test imitates a node with 256 MiB of memory and a quota of 80 MiB, without a log or
//! connections. Its state is filled, overwritten, restarted, sent as a snapshot, emptied and filled
//! again. `QUORATE_SHAPES` sets the number of seeds.

#![expect(clippy::unwrap_used, reason = "a failure ends the test")]

use bytes::Bytes;
use peak_alloc::PeakAlloc;
use quorate_core::capacity::Capacity;
use quorate_protocol::types::{Entry, Payload, Term};
use quorate_protocol::wire::client::KeyRange;
use quorate_state::kv::{
    Builder, CheckpointStore, Command, Retention, Spill, StateMachine, Step, Transaction, WriteOp,
};
use quorate_store::checkpoint::SledCheckpoints;
use tempfile::TempDir;
use xxhash_rust::xxh3::xxh3_64;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;
/// The allocator counts for the whole process, so the tests take turns.
#[expect(clippy::disallowed_types, reason = "it is held around locks of every rank")]
static TURN: std::sync::Mutex<()> = std::sync::Mutex::new(());

const MEMORY: u64 = 256 << 20;
const SLED_CACHE: u64 = MEMORY / 128;
/// sled's buffers and garbage, and the values on their way to a file.
const STORE_BYTES: u64 = 64 << 20;

/// A shape of data.
#[derive(Clone, Copy, Debug)]
struct Shape {
    key_bytes: u64,
    value_bytes: u64,
    /// How many keys share a lease; 0 for no leases.
    keys_per_lease: u64,
    /// How many sessions write in turn. They acknowledge nothing, and ask for the old values.
    sessions: u64,
    /// How many times each key is overwritten.
    versions: u64,
}

impl Shape {
    /// Any six consecutive seeds cover all key lengths.
    fn of(seed: u64) -> Self {
        let mut random = seed;
        let mut pick = |all: &[u64]| {
            random = xxh3_64(&random.to_le_bytes());
            all[usize::try_from(random % all.len() as u64).unwrap()]
        };
        Self {
            key_bytes: [9, 38, 39, 200, 1_000, 4_000][usize::try_from(seed % 6).unwrap()],
            value_bytes: pick(&[0, 22, 23, 256, 257, 4_000, 100_000]),
            keys_per_lease: pick(&[0, 1, 1_000, 1_000]),
            sessions: pick(&[0, 1, 30, 1_000]),
            versions: pick(&[1, 2]),
        }
    }
}

struct Node {
    shape: Shape,
    limits: Retention,
    dir: TempDir,
    store: SledCheckpoints,
    spill: Spill,
    state: StateMachine,
    writes: u64,
    /// The bytes of entries since the last checkpoint.
    logged: u64,
}

impl Node {
    fn new(shape: Shape) -> Self {
        let capacity = Capacity::of_memory(MEMORY);
        let quota_bytes = capacity.quota_bytes;
        let limits = Retention {
            recent_ms: 900_000,
            recent_bytes: 4 * quota_bytes,
            removal_bytes: quota_bytes,
            memory_bytes: capacity.history_memory_bytes,
            quota_bytes,
        };
        let dir = TempDir::new().unwrap();
        let (store, _) = SledCheckpoints::open(dir.path(), SLED_CACHE).unwrap();
        let (spill, state) = (Spill::new(store.values(), 0), StateMachine::new());
        let mut node = Self { shape, limits, dir, store, spill, state, writes: 0, logged: 0 };
        node.apply(&Command::KeepHistory { bytes: 64 << 20, stores_prefixes: true });
        node.apply(&Command::Retain(limits));
        node.apply(&Command::LimitReplies { bytes: quota_bytes / 8 });
        for number in 1..=shape.sessions {
            node.apply(&Command::OpenSession {
                ttl_ms: 1,
                window: 1_024,
                max_sessions: 9_999,
                number,
            });
        }
        node
    }

    fn apply(&mut self, command: &Command) {
        let command = command.encode();
        self.logged += command.len() as u64;
        let (index, payload) = (self.state.applied().next(), Payload::Command(command));
        self.state.apply(&Entry { term: Term(1), index, payload }).unwrap().unwrap();
        self.spill.add(self.state.take_replaced(), u64::MAX).unwrap();
        self.state.trim_history();
        if self.logged > MEMORY / 8 {
            self.checkpoint();
        }
    }

    fn write(&mut self, op: WriteOp) {
        self.writes += 1;
        let session = self.writes.checked_rem(self.shape.sessions).map_or(0, |rest| rest + 1);
        self.apply(&Command::Write {
            session,
            id: self.writes,
            acked: 0,
            value_bytes: 1 << 20,
            op,
        });
    }

    fn lease_of(&self, number: u64) -> u64 {
        number.checked_div(self.shape.keys_per_lease).map_or(0, |lease| lease + 1)
    }

    fn put(&mut self, number: u64) {
        let [key_bytes, value_bytes] =
            [self.shape.key_bytes, self.shape.value_bytes].map(|it| usize::try_from(it).unwrap());
        let key = format!("k{number:08}{}", "x".repeat(key_bytes - 9)).into();
        let (value, lease) = (vec![7; value_bytes].into(), self.lease_of(number));
        self.write(WriteOp::Put { key, value, return_previous: true, lease });
    }

    /// Adds keys from the number `first` on until the store is full. Returns the next number.
    fn fill(&mut self, first: u64) -> u64 {
        let mut number = first;
        while self.state.summary().size_bytes < self.limits.quota_bytes {
            if self.shape.keys_per_lease > 0 && number.is_multiple_of(self.shape.keys_per_lease) {
                self.write(WriteOp::GrantLease { lease: self.lease_of(number), ttl_ms: 1 });
            }
            self.put(number);
            number += 1;
        }
        number
    }

    /// Deletes all keys at once, as a client of etcd's API can.
    fn empty(&mut self) {
        let all = WriteOp::DeleteRange { keys: KeyRange::all(), return_previous: false };
        let success = vec![Step::LiftLimits, Step::Write(all)];
        self.write(WriteOp::Transaction(Box::new(Transaction {
            success,
            ..Transaction::default()
        })));
    }

    fn checkpoint(&mut self) {
        self.logged = 0;
        let changes = self.state.take_changes();
        self.store.save(self.state.point_in_time(), Some(changes)).unwrap();
    }

    fn restart(mut self) -> Self {
        self.checkpoint();
        let Self { shape, limits, dir, writes, store, spill, state, .. } = self;
        // The keys of a large delete stay in the history for a while, within the quota.
        let counted = state.summary().size_bytes.max(limits.quota_bytes) + limits.memory_bytes;
        let before = ALLOCATOR.current_usage();
        drop(state);
        let held = before.saturating_sub(ALLOCATOR.current_usage()) as u64;
        assert!(held <= counted, "the state held {held} bytes and counted {counted}: {shape:?}");
        drop((store, spill));
        let (store, state) = reopen(&dir);
        Self {
            spill: Spill::new(store.values(), 0),
            shape,
            limits,
            dir,
            store,
            state,
            writes,
            logged: 0,
        }
    }

    /// Receives a snapshot of the same size, while it still has its old state.
    fn receive_snapshot(&mut self) {
        let mut builder = Builder::of_snapshot(self.store.values());
        self.state.records(&Bytes::new()).for_each(|it| builder.add(&it.name, &it.value).unwrap());
        assert_eq!(builder.finish().unwrap().hash(), self.state.hash());
    }
}

/// A closed sled releases its lock in a background thread.
fn reopen(dir: &TempDir) -> (SledCheckpoints, StateMachine) {
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
    loop {
        match SledCheckpoints::open(dir.path(), SLED_CACHE) {
            Ok((store, state)) => return (store, state.unwrap()),
            Err(error) => assert!(std::time::Instant::now() < deadline, "{error}"),
        }
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
}

/// Runs a node through all the steps, and checks the peak memory of each.
fn live(seed: u64) {
    let shape = Shape::of(seed);
    let before = ALLOCATOR.current_usage();
    let mut node = Node::new(shape);
    let usual = node.limits.quota_bytes + node.limits.memory_bytes + STORE_BYTES;
    let check = |step: &str, most: u64| {
        let peak = ALLOCATOR.peak_usage().saturating_sub(before) as u64;
        assert!(peak <= most, "seed {seed}, {step}: {peak} bytes of {most}, with {shape:?}");
        ALLOCATOR.reset_peak_usage();
    };
    ALLOCATOR.reset_peak_usage();
    let keys = node.fill(0);
    check("fill", usual);
    (0..keys * shape.versions).for_each(|number| node.put(number % keys));
    check("overwrite", usual);
    node = node.restart();
    check("restart", usual);
    node.receive_snapshot();
    check("snapshot", MEMORY / 10 * 9);
    node.empty();
    check("delete", usual);
    node = node.restart();
    node.fill(keys);
    check("fill again", usual);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_full_store_of_any_shape_stays_within_the_memory_that_its_quota_promises() {
    let _turn = TURN.lock();
    let seeds = std::env::var("QUORATE_SHAPES").map_or(6, |count| count.parse().unwrap());
    (0..seeds).for_each(live);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_checkpoint_piles_up_no_garbage_while_another_thread_of_sled_is_slow() {
    let _turn = TURN.lock();
    let shape =
        Shape { key_bytes: 4_000, value_bytes: 0, keys_per_lease: 0, sessions: 0, versions: 1 };
    let mut node = Node::new(shape);
    node.fill(0);
    node.checkpoint();
    let before = ALLOCATOR.current_usage();
    ALLOCATOR.reset_peak_usage();
    std::thread::scope(|scope| {
        let saving = scope.spawn(|| node.store.save(node.state.point_in_time(), None).unwrap());
        while !saving.is_finished() {
            let _operation = sled::crossbeam_pin();
            std::thread::sleep(std::time::Duration::from_millis(150));
        }
    });
    let added = ALLOCATOR.peak_usage().saturating_sub(before) as u64;
    assert!(added <= STORE_BYTES, "the checkpoint added {} MiB", added >> 20);
}
