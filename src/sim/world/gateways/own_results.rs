//! Writes whose results a follower must [compute itself](quorate_core::forward::own_results).
//!
//! In half of the runs, any entry makes a result large. Some of F1's calls then also read their key,
//! and some have no session. *Twins* are equal writes without a session on all nodes. Each
//! increments the same key, so a follower that takes another's entry for its own repeats a number.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_core::forward::Call;
use quorate_core::wire::forward::shorten;
use quorate_protocol::types::TokenId;
use quorate_protocol::wire::client::{OpResult, Success};
use quorate_state::kv::{Command, Step, Transaction, WriteOp};

use super::faults::Faults;
use super::{Checked, checks, violated};
use crate::chance::Chance;
use crate::coverage::{Coverage, Sometimes};

pub(super) struct OwnResults {
    chance: Chance,
    are_short: bool,
    faults: Faults,
    /// The numbers that twins were answered with.
    numbers: BTreeSet<i64>,
}

impl OwnResults {
    pub(super) fn new(seed: u64, faults: Faults) -> Self {
        let mut chance = Chance::stream(seed, "own results", 0, 0);
        Self { are_short: chance.percent(50), chance, faults, numbers: BTreeSet::new() }
    }

    /// What a leader does to a result for another node.
    pub(super) fn shorten(&self, result: &mut OpResult) {
        if self.are_short {
            shorten(result, 0);
        }
    }

    /// Without a session a write fails when the leader changes, which mild faults do not excuse.
    fn drops_session(&mut self, percent: u64) -> bool {
        let may_fail = self.faults == Faults::None || !self.faults.are_mild();
        self.are_short && may_fail && self.chance.percent(percent)
    }

    /// Draws a call that increments `key`.
    pub(super) fn counter(&mut self, token: Option<TokenId>, key: Bytes) -> Call {
        if self.drops_session(30) {
            without_session(token, count_and_read(key))
        } else if self.are_short && self.chance.percent(70) {
            Call::Write { token, op: count_and_read(key) }
        } else {
            Call::Write { token, op: WriteOp::Increment { key, by: 1 } }
        }
    }

    /// Now and then, draws a twin.
    pub(super) fn twin(&mut self) -> Option<Call> {
        self.drops_session(3).then(|| without_session(None, count_and_read(checks::key(0))))
    }

    pub(super) fn twin_answered(&mut self, result: OpResult, coverage: &mut Coverage) -> Checked {
        match increment_of(result) {
            Ok(Success::Increment { number, .. }) if self.numbers.insert(number) => {
                coverage.hit(Sometimes::EqualWriteAnswered);
                Ok(())
            }
            Err(_) if self.faults != Faults::None => Ok(()),
            other => violated("F1", format!("one of several equal writes gets {other:?}")),
        }
    }
}

/// The part of a result that the increment has made.
pub(super) fn increment_of(result: OpResult) -> OpResult {
    let Ok(Success::Transaction { results, .. }) = result else { return result };
    Ok(results.into_iter().next().unwrap_or(Success::Empty))
}

fn count_and_read(key: Bytes) -> WriteOp {
    let success = vec![Step::Write(WriteOp::Increment { key: key.clone(), by: 1 }), Step::Get(key)];
    WriteOp::Transaction(Box::new(Transaction { success, ..Transaction::default() }))
}

fn without_session(token: Option<TokenId>, op: WriteOp) -> Call {
    Call::Command {
        token,
        command: Command::Write { session: 0, id: 0, acked: 0, value_bytes: 100, op },
    }
}
