//! Tests of the state machine, by claim.

mod access;
mod account;
mod appends;
mod batches;
mod change_lists;
mod checks;
mod clock_proposer;
mod command;
mod copies;
mod data;
mod etcd;
mod events;
mod expiry;
mod exports;
mod files;
mod flips;
mod folder_deletion;
mod hash;
mod history;
mod leases;
mod listings;
mod numbers;
mod past;
mod postponed;
mod queues;
mod quotas;
mod read;
mod repack;
mod requests;
mod resolve;
mod restored;
mod retention;
mod rights;
mod scrub;
mod sessions;
mod snapshot;
mod times;
mod transactions;
mod users;

use bytes::Bytes;
use quorate_protocol::types::{Entry, Index, Payload, Term};
use quorate_protocol::wire::client::{ErrorCode, Expect, KeyValue, OpResult, Success};

use super::{Command, Page, StateMachine, WriteOp};

/// The value limit of the tests.
const VALUE_BYTES: u64 = 64;

/// A page limited to `entries` entries, of any size.
fn at_most(entries: usize) -> Page {
    Page { entries, bytes: usize::MAX }
}

/// A state machine with its own log, which the test writes.
#[derive(Clone, Default)]
struct Replica {
    state: StateMachine,
}

impl Replica {
    fn apply(&mut self, command: &Command) -> OpResult {
        let index = self.state.applied().next();
        let result = self.state.apply(&at(index.0, Payload::Command(command.encode())));
        result.expect("a command has a result")
    }

    /// A sessionless write.
    fn write(&mut self, op: WriteOp) -> OpResult {
        self.write_as(0, 0, 0, op)
    }

    fn write_as(&mut self, session: u64, id: u64, acked: u64, op: WriteOp) -> OpResult {
        self.apply(&Command::Write { session, id, acked, value_bytes: VALUE_BYTES, op })
    }

    /// Opens a session.
    fn open(&mut self, ttl_ms: u64, window: u64) -> u64 {
        let open = Command::OpenSession { ttl_ms, window, max_sessions: 100, number: 0 };
        let opened = self.apply(&open);
        assert_eq!(opened, Ok(Success::Empty));
        self.state.applied().0
    }

    fn advance(&mut self, advance_ms: u64) {
        assert_eq!(self.apply(&Command::Clock { advance_ms, renewed: vec![] }), Ok(Success::Empty));
    }

    fn keep_alive(&mut self, session: u64) -> OpResult {
        self.apply(&Command::KeepAlive { session })
    }

    /// The entry of a key.
    fn entry(&self, key: &str) -> Option<KeyValue> {
        let listing = self.list(key.as_bytes(), None, at_most(1));
        listing.entries.into_iter().find(|entry| entry.key == key)
    }

    /// The value of a key, as text.
    fn value(&self, key: &str) -> Option<String> {
        self.entry(key).map(|entry| String::from_utf8_lossy(&entry.value).into_owned())
    }

    fn revision(&self) -> u64 {
        self.state.revision()
    }

    /// A replica that has loaded this one's records.
    fn reloaded(&self) -> Self {
        let mut builder = super::Builder::new();
        self.state.records(&Bytes::new()).for_each(|it| builder.add(&it.name, &it.value).unwrap());
        Self { state: builder.finish().unwrap() }
    }
}

fn at(index: u64, payload: Payload) -> Entry {
    Entry { term: Term(1), index: Index(index), payload }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn put(key: &str, value: &str) -> WriteOp {
    WriteOp::Put { key: bytes(key), value: bytes(value), return_previous: false, lease: 0 }
}

/// A put that attaches the key to a lease.
fn lend(key: &str, lease: u64) -> WriteOp {
    WriteOp::Put { key: bytes(key), value: bytes("v"), return_previous: false, lease }
}

fn append(key: &str, value: &str) -> WriteOp {
    WriteOp::Append { key: bytes(key), value: bytes(value) }
}

fn delete(key: &str) -> WriteOp {
    WriteOp::Delete { key: bytes(key), return_previous: false }
}

fn increment(key: &str, by: i64) -> WriteOp {
    WriteOp::Increment { key: bytes(key), by }
}

fn swap(key: &str, expect: Expect, value: Option<&str>) -> WriteOp {
    WriteOp::CompareAndSwap { key: bytes(key), expect, value: value.map(bytes) }
}

/// A transaction that runs `success` if the key `a` exists, and otherwise `failure`.
fn if_a_exists(success: Vec<WriteOp>, failure: Vec<WriteOp>) -> WriteOp {
    use quorate_protocol::wire::client::{Compare, Relation, Target};
    let steps = |ops: Vec<WriteOp>| ops.into_iter().map(super::Step::Write).collect();
    let exists =
        Compare { key: bytes("a"), relation: Relation::Greater, target: Target::Version(0) };
    let (success, failure) = (steps(success), steps(failure));
    WriteOp::Transaction(Box::new(super::Transaction {
        compare: vec![exists],
        success,
        failure,
        upfront: None,
    }))
}

fn code(result: &OpResult) -> Option<ErrorCode> {
    result.as_ref().err().map(|failure| failure.code)
}

/// The number that an increment gave.
fn number(result: &OpResult) -> Option<i64> {
    if let Ok(Success::Increment { number, .. }) = result { Some(*number) } else { None }
}

#[test]
fn entries_without_a_command_only_move_the_applied_index() {
    let mut state = StateMachine::new();
    assert_eq!(state.apply(&at(1, Payload::Noop)), None);
    assert_eq!(state.apply(&at(2, Payload::Membership(Default::default()))), None);
    assert_eq!(state.applied(), Index(2));
    assert_eq!(state.revision(), 1);
}

#[test]
#[should_panic(expected = "entry 3 is applied after entry 1")]
fn a_gap_in_the_log_stops_the_replica() {
    let mut state = StateMachine::new();
    state.apply(&at(1, Payload::Noop));
    state.apply(&at(3, Payload::Noop));
}

#[test]
#[should_panic(expected = "committed entry 1 cannot be applied")]
fn a_command_that_cannot_be_read_stops_the_replica() {
    StateMachine::new().apply(&at(1, Payload::Command(Bytes::from_static(&[9, 9, 9]))));
}

#[test]
fn a_clone_is_a_point_in_time() {
    let mut replica = Replica::default();
    let session = replica.open(1_000, 8);
    replica.write_as(session, 1, 0, put("a", "1")).unwrap();
    let earlier = replica.clone();
    let summary = replica.state.summary();
    replica.write_as(session, 2, 1, put("a", "2")).unwrap();
    replica.write(put("b", "3")).unwrap();
    replica.advance(5_000);
    assert_eq!(earlier.value("a").as_deref(), Some("1"));
    assert_eq!(earlier.state.summary(), summary);
    assert_eq!(earlier.state.hash(), earlier.state.recompute_hash());
}

#[test]
fn the_state_may_move_and_be_shared_between_threads() {
    fn assert_send_and_sync<T: Send + Sync>() {}
    assert_send_and_sync::<StateMachine>();
}

/// A page of the keys of a prefix.
struct Listing {
    revision: u64,
    index: Index,
    entries: Vec<KeyValue>,
    more: bool,
}

impl Replica {
    fn list(&self, prefix: &[u8], after: Option<&[u8]>, page: Page) -> Listing {
        let all = quorate_protocol::wire::client::KeyRange::from(prefix);
        let keys = after.map_or(all.clone(), |key| all.after(key));
        match self.state.range(&quorate_protocol::wire::client::Range::of(keys), page) {
            Ok(Success::Range { revision, index, entries, more, .. }) => {
                Listing { revision, index: Index(index), entries, more }
            }
            other => panic!("{other:?}"),
        }
    }
}

impl Replica {
    /// A replica that keeps its history, after these writes.
    fn after(ops: impl IntoIterator<Item = WriteOp>) -> Self {
        let mut replica = Self::default();
        replica.apply(&Command::KeepHistory { bytes: 1 << 30, stores_prefixes: true }).unwrap();
        replica.write_all(ops);
        replica
    }

    fn write_all(&mut self, ops: impl IntoIterator<Item = WriteOp>) {
        for op in ops {
            self.write(op).unwrap();
        }
    }
}

fn sessionless(op: WriteOp) -> Command {
    Command::Write { session: 0, id: 0, acked: 0, value_bytes: VALUE_BYTES, op }
}
