//! Client histories, and the checks of their linearizability.
//!
//! A history is a list of [`Operation`]s, in any order, timed by one clock. It is linearizable
//! (Herlihy and Wing 1990) if each operation can be assigned an instant between its call and its
//! answer such that a sequential store would give the same answers.
//!
//! ```text
//!           ┌── reported_order::check ─────────── verifies the order of the servers' log indexes
//! history ──┼── reported_order::check_with_log ── the same, but exact: it knows all executed writes
//!           └── reported_order::check_with_changes  exact too, by the revisions that a watch delivered
//! ```
//!
//! This witness check takes linear time and suits every run. It need not trust the servers: any
//! order that explains the answers and respects real time proves linearizability.
//! `tests/second_opinion` searches for any valid order, with a checker that is not Quorate's own.
//!
//! The checks are pure functions. Stale reads are exempt from the real-time rule. The checks skip
//! `hello`, `ping`, `bye`, `status` and `members`. They also skip operations on several keys (see
//! [`crate::bank`]), keys with leases and reads at old revisions, which have their own invariants.
//! Only `check_with_changes` covers those too.

use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{Consistency, Op, Success};

use crate::lease_workload::is_leased;

mod by_revision;
mod key_history;
mod memo;
mod model;
mod multi_key_model;
mod order;
mod replay;
pub mod reported_order;
#[cfg(test)]
mod tests;
mod text_diagram;
mod violation;

pub use multi_key_model::has_written;

/// One call of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The calling client. A client may have several calls in progress.
    pub client: u64,
    /// When the call began, in microseconds of true time.
    pub invoked: u64,
    /// When the call was answered or abandoned; `None` if the run ended first.
    pub ended: Option<u64>,
    /// The requested operation.
    pub op: Op,
    /// The outcome; `None` if the run ended first.
    pub outcome: Option<Outcome>,
}

/// Whether an operation took effect, as far as the history shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Execution<'a> {
    /// The operation took effect exactly once, before this answer.
    Done(&'a Success),
    /// The operation never takes effect, or it is a read without a result.
    Not,
    /// A write that may take effect at any time after its call, or never.
    Maybe,
}

impl Operation {
    /// Classifies the outcome that the client reported.
    fn execution(&self) -> Execution<'_> {
        match &self.outcome {
            Some(Outcome::Done(success)) => Execution::Done(success),
            Some(Outcome::NotExecuted(_) | Outcome::Unreachable { .. }) => Execution::Not,
            Some(Outcome::Unknown { .. }) | None if self.op.is_write() => Execution::Maybe,
            Some(Outcome::Unknown { .. }) | None => Execution::Not,
        }
    }

    /// Whether the checkers cover this operation: it uses the current value of one key without a
    /// lease.
    fn is_judged(&self) -> bool {
        let is_past = matches!(&self.op, Op::Get(get) if get.revision != 0);
        !is_past && self.op.key().is_some_and(|key| !is_leased(key))
    }

    /// Whether this is a stale read, which need not be linearizable.
    #[must_use]
    pub fn is_stale_read(&self) -> bool {
        matches!(&self.op, Op::Get(get) if get.consistency == Consistency::Stale)
            || matches!(&self.op, Op::Range(range) if range.consistency == Consistency::Stale)
    }
}
