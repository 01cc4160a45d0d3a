//! Records what clients call and what they are answered, on one monotonic clock.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_client::{Client, Error};
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{ErrorCode, Events, Failure, Get, Op};
use quorate_sim::history::Operation;
use quorate_sync::{Mutex, MutexGuard};

use crate::wait::wait_for;

/// The client number used for the final reads.
const READER: u64 = 1_000_000;

/// Everything that the clients of a run saw. Times are in microseconds.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// The calls.
    pub operations: Vec<Operation>,
    /// The events of every revision, in order.
    pub changes: Vec<Events>,
    /// The revisions that clients learned of, each with the time.
    pub sightings: Vec<(u64, u64)>,
    /// The revisions that a known member answered with.
    pub served: Vec<Served>,
    /// The members that lost power, each with a time at which it was down.
    pub power_cuts: Vec<(u64, u64)>,
    /// The times during which a client was entitled to regard a lock as its own.
    pub holds: Vec<Hold>,
    /// Counts the situations that occurred but are not visible in the operations.
    pub covered: BTreeMap<String, u64>,
    /// Wrong answers that a client recognized by itself.
    pub failures: Vec<String>,
}

/// The revision in one answer of a member.
#[derive(Clone, Copy, Debug)]
pub struct Served {
    /// The member that answered.
    pub member: u64,
    /// The kind of call.
    pub call: &'static str,
    /// When the call began.
    pub invoked: u64,
    /// When the answer arrived.
    pub ended: u64,
    /// The revision.
    pub revision: u64,
}

/// One client's time with a lock.
#[derive(Clone, Debug)]
pub struct Hold {
    /// The lock's name.
    pub lock: &'static str,
    /// The holder's key.
    pub key: Bytes,
    /// The revision of the grant, which the holder may use as its fencing token.
    pub fence: u64,
    /// When the grant arrived.
    pub from: u64,
    /// When the release began, or the lease's time to live ran out if that was earlier.
    pub until: u64,
}

/// Records client calls and their outcomes.
#[derive(Debug)]
pub struct Recorder {
    started: Instant,
    record: Mutex<Record>,
    acked: AtomicU64,
}

impl Default for Recorder {
    fn default() -> Self {
        Self { started: Instant::now(), record: Mutex::default(), acked: AtomicU64::new(0) }
    }
}

impl Recorder {
    /// Makes a call and records it with its outcome.
    ///
    /// # Errors
    /// If the client's call fails.
    pub async fn call(&self, number: u64, client: &Client, op: Op) -> Outcome {
        self.call_within(number, client, op, None).await
    }

    /// Like [`Recorder::call`], with its own deadline.
    pub async fn call_within(
        &self,
        number: u64,
        client: &Client,
        op: Op,
        deadline: Option<Duration>,
    ) -> Outcome {
        let answer = async { outcome(client.call(op.clone(), deadline).await) };
        self.note(number, &op, answer).await
    }

    /// Records an operation with the outcome of `answer`. That future must not have started yet.
    pub async fn note(
        &self,
        number: u64,
        op: &Op,
        answer: impl Future<Output = Outcome>,
    ) -> Outcome {
        let invoked = self.now();
        let outcome = answer.await;
        let ended = self.now();
        let operation = Operation {
            client: number,
            invoked,
            ended: Some(ended),
            op: op.clone(),
            outcome: Some(outcome.clone()),
        };
        let mut record = self.record();
        if let Outcome::Done(success) = &outcome {
            self.acked.fetch_add(u64::from(!operation.is_stale_read()), Ordering::SeqCst);
            record.sightings.extend(success.place().map(|(revision, _)| (revision, ended)));
        }
        record.operations.push(operation);
        outcome
    }

    /// Records that a member has just answered with this revision.
    pub fn served(&self, member: u64, call: &'static str, invoked: u64, revision: u64) {
        let ended = self.now();
        self.record().served.push(Served { member, call, invoked, ended, revision });
    }

    /// Records that a member was down at this moment, after losing power.
    pub fn lost_power(&self, member: u64, at: Instant) {
        self.record().power_cuts.push((member, self.time_of(at)));
    }

    /// Counts a situation.
    pub fn cover(&self, situation: impl Into<String>) {
        *self.record().covered.entry(situation.into()).or_default() += 1;
    }

    /// All that was recorded so far. Clients wait while it is held.
    pub fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock()
    }

    /// Reads every key that any call has used.
    ///
    /// # Panics
    /// If a key cannot be read within the client's deadline.
    pub async fn read_all(&self, client: &Client) {
        let keys: BTreeSet<Bytes> =
            self.history().iter().filter_map(|operation| operation.op.key().cloned()).collect();
        for key in keys {
            let get = Op::Get(Get { key, ..Get::default() });
            let outcome = self.call(READER, client, get.clone()).await;
            assert_matches!(outcome, Outcome::Done(_), "{get:?} ended with {outcome:?}");
        }
    }

    /// The calls recorded so far.
    #[must_use]
    pub fn history(&self) -> Vec<Operation> {
        self.record().operations.clone()
    }

    /// How many calls were answered, without the reads that may be stale.
    #[must_use]
    pub fn acked(&self) -> u64 {
        self.acked.load(Ordering::SeqCst)
    }

    /// Waits until another call is answered, and returns how long that took.
    pub async fn next_ack(&self, within: Duration) -> Duration {
        let started = Instant::now();
        let before = self.acked();
        wait_for("answered call", within, async || (self.acked() != before).then_some(())).await;
        started.elapsed()
    }

    /// The time in microseconds.
    #[must_use]
    pub fn now(&self) -> u64 {
        self.time_of(Instant::now())
    }

    fn time_of(&self, moment: Instant) -> u64 {
        u64::try_from((moment - self.started).as_micros()).unwrap_or(u64::MAX)
    }
}

/// Converts a client's result back to the session's outcome.
pub(crate) fn outcome(result: Result<quorate_client::Success, Error>) -> Outcome {
    match result {
        Ok(success) => Outcome::Done(success),
        Err(Error::NotExecuted { code, message, .. }) => {
            Outcome::NotExecuted(Failure::new(code, message))
        }
        Err(Error::Compacted { message, .. }) => {
            Outcome::NotExecuted(Failure::new(ErrorCode::Compacted, message))
        }
        Err(Error::Unreachable { reason }) => Outcome::Unreachable { reason },
        Err(Error::Unknown { session, id, reason }) => Outcome::Unknown { session, id, reason },
    }
}
