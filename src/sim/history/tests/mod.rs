//! Helpers that build valid and invalid histories for the checkers' tests.

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::types::{Entry, Payload, Term};
use quorate_protocol::wire::client::{
    Append, CompareAndSwap, Delete, ErrorCode, Expect, Failure, Get, Increment, KeyValue, Op,
    OpResult, Put, Success,
};
use quorate_state::kv::{Command, StateMachine, WriteOp};

use super::reported_order::{self, LoggedWrite, Rule};
use super::{Execution, Operation};

mod bad;
mod by_revision;
mod printed;
mod random;

/// Builds a history with the real state machine. Operations take effect in the order of the method
/// calls. The given times are those that the clients observe.
#[derive(Clone)]
struct Run {
    machine: StateMachine,
    history: Vec<Operation>,
    log: Vec<LoggedWrite>,
}

impl Run {
    fn new() -> Self {
        Self { machine: StateMachine::new(), history: Vec::new(), log: Vec::new() }
    }

    /// An entry that writes nothing.
    fn noop(&mut self) {
        let index = self.machine.applied().next();
        self.machine.apply(&Entry { term: Term(1), index, payload: Payload::Noop });
    }

    /// Executes an operation now.
    fn execute(&mut self, op: &Op) -> OpResult {
        if let Op::Get(get) = op {
            return self.machine.get(get);
        }
        let index = self.machine.applied().next();
        let op = op.clone();
        let write = WriteOp::from_op(&op).unwrap();
        let command = Command::Write { session: 0, id: 1, acked: 0, value_bytes: 1_000, op: write };
        let payload = Payload::Command(command.encode());
        let result = self.machine.apply(&Entry { term: Term(1), index, payload }).unwrap();
        if result.is_ok() {
            self.log.push(LoggedWrite { index: index.0, op });
        }
        result
    }

    fn record(
        &mut self,
        client: u64,
        times: (u64, Option<u64>),
        op: Op,
        outcome: Option<Outcome>,
    ) -> usize {
        let (invoked, ended) = times;
        self.history.push(Operation { client, invoked, ended, op, outcome });
        self.history.len() - 1
    }

    /// An operation that takes effect now, and is answered.
    fn done(&mut self, client: u64, times: (u64, u64), op: Op) -> usize {
        let outcome = match self.execute(&op) {
            Ok(success) => Outcome::Done(success),
            Err(failure) => Outcome::NotExecuted(failure),
        };
        self.record(client, (times.0, Some(times.1)), op, Some(outcome))
    }

    /// Records an operation whose outcome stays unknown.
    fn unknown(&mut self, client: u64, times: (u64, u64), op: Op) -> usize {
        let outcome = Outcome::Unknown { session: 0, id: 1, reason: String::new() };
        self.record(client, (times.0, Some(times.1)), op, Some(outcome))
    }

    fn pending(&mut self, client: u64, invoked: u64, op: Op) -> usize {
        self.record(client, (invoked, None), op, None)
    }

    /// An operation that a server says is not executed.
    fn refused(&mut self, client: u64, times: (u64, u64), op: Op) -> usize {
        let failure = Failure::new(ErrorCode::Overloaded, "later");
        self.record(client, (times.0, Some(times.1)), op, Some(Outcome::NotExecuted(failure)))
    }

    /// Executes a recorded operation now, possibly for a second time.
    fn takes_effect(&mut self, operation: usize) {
        let op = self.history[operation].op.clone();
        self.execute(&op).unwrap();
    }

    /// Runs `act` and then discards its effects on the store, but keeps the clients' answers.
    fn elsewhere(&mut self, act: impl FnOnce(&mut Self)) {
        let machine = self.machine.clone();
        let log = self.log.clone();
        act(self);
        self.machine = machine;
        self.log = log;
    }

    /// An operation's answer, for tests that falsify it.
    fn success_mut(&mut self, operation: usize) -> &mut Success {
        match &mut self.history[operation].outcome {
            Some(Outcome::Done(success)) => success,
            other => panic!("not answered: {other:?}"),
        }
    }

    /// The entry in an operation's answer, for tests that falsify it.
    fn shown(&mut self, operation: usize) -> &mut KeyValue {
        match self.success_mut(operation) {
            Success::Get { entry: Some(entry), .. }
            | Success::CompareAndSwap { entry: Some(entry), .. }
            | Success::Put { previous: Some(Some(entry)), .. }
            | Success::Delete { previous: Some(Some(entry)), .. } => entry,
            other => panic!("shows nothing: {other:?}"),
        }
    }

    /// Asserts that both checks fail: with the rule `found` without the log, and with the rule
    /// `exact` with it.
    #[track_caller]
    fn fails(&self, found: Rule, exact: Rule) {
        assert_eq!(self.broken(), (Some(found), Some(exact)));
    }

    /// Which rules are broken, without the log and with it.
    fn broken(&self) -> (Option<Rule>, Option<Rule>) {
        let found = reported_order::check(&self.history).err().map(|violation| violation.rule);
        let exact = reported_order::check_with_log(&self.history, &self.log);
        (found, exact.err().map(|violation| violation.rule))
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn put(value: &str) -> Op {
    put_to("k", value)
}

fn put_to(key: &str, value: &str) -> Op {
    Op::Put(Put { key: bytes(key), value: bytes(value), ..Put::default() })
}

/// A put that returns the previous entry.
fn replace(value: &str) -> Op {
    Op::Put(Put { key: bytes("k"), value: bytes(value), return_previous: true, ..Put::default() })
}

fn append(value: &str) -> Op {
    Op::Append(Append { key: bytes("k"), value: bytes(value) })
}

fn get() -> Op {
    get_of("k")
}

fn get_of(key: &str) -> Op {
    Op::Get(Get { key: bytes(key), ..Get::default() })
}

fn delete() -> Op {
    Op::Delete(Delete { key: bytes("k"), return_previous: false })
}

fn increment(by: i64) -> Op {
    Op::Increment(Increment { key: bytes("k"), by })
}

fn swap(expect: Expect, value: Option<&str>) -> Op {
    Op::CompareAndSwap(CompareAndSwap { key: bytes("k"), expect, value: value.map(bytes) })
}

fn holds(value: &str) -> Expect {
    Expect::Value(bytes(value))
}
