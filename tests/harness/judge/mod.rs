//! Checks that the answers that clients received are linearizable, and that the test exercised
//! enough.
//!
//! Each history gets two checks. The simulator's witness check verifies that the servers' log order
//! explains every answer, and searches for the places of the writes whose outcome is unknown. Then
//! the unique tokens in the last reads are counted. An undecided verdict is a failure, and so is a
//! kind of call that never succeeded.
//!
//! A torture run also has every change of the store, which makes the witness check exact, and adds
//! the rules for leases, locks and single members: see [`judge_run`]. While it runs, [`first_harm`]
//! already looks for lost writes and stale reads.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{Op, Success};
use quorate_sim::history::reported_order::{Rule, Violation};
use quorate_sim::history::{Operation, reported_order};

use crate::recorder::Record;
use crate::workload::{TOKENS, is_lock_key};

mod harm;
mod members;
mod timed;

pub use harm::{Harm, first_harm};

/// Every kind of call that a mixed load makes.
pub const EVERY_CALL: &[&str] =
    &["put", "append", "get", "delete", "compare_and_swap", "increment"];

/// The result of checking a history.
#[derive(Clone, Debug, Default)]
pub struct Judgement {
    /// How many calls there were. No figure counts the reads that may be stale.
    pub operations: u64,
    /// How many calls succeeded, by operation name.
    pub acked: BTreeMap<&'static str, u64>,
    /// Writes with an unknown outcome.
    pub unknown: u64,
    /// Calls that certainly did not take effect.
    pub refused: u64,
    /// Acknowledged tokens that are missing.
    pub lost: u64,
    /// Tokens that were stored more than once.
    pub doubled: u64,
    /// Tokens that were stored although their write was reported as not executed.
    pub refused_and_there: u64,
    /// Reads that returned outdated data.
    pub stale: u64,
    /// Leases that were seen to end without a revocation.
    pub expired_leases: u64,
    /// The longest time between two successes, in milliseconds.
    pub longest_outage_ms: u64,
    /// All violations found. The history passes if this is empty.
    pub failures: Vec<String>,
}

impl Judgement {
    /// Whether the history passed.
    #[must_use]
    pub fn is_ok(&self) -> bool {
        self.failures.is_empty()
    }

    /// How many calls succeeded.
    #[must_use]
    pub fn all_acked(&self) -> u64 {
        self.acked.values().sum()
    }

    /// Asserts that the history passed.
    ///
    /// # Panics
    /// With the list of violations, if there are any.
    pub fn assert_ok(&self) {
        assert!(self.is_ok(), "{}", self.failures.join("\n"));
    }
}

/// Checks a complete history, which must end with a read of every key. Each kind of call in
/// `needed` must have succeeded at least once.
#[must_use]
pub fn judge(history: &[Operation], needed: &[&str]) -> Judgement {
    let mut judgement = count(history, needed);
    if let Err(violation) = reported_order::check(history) {
        judgement.add(&violation);
    }
    judgement
}

/// Like [`judge`], for a run that has recorded every change. It covers calls on several keys and
/// calls of etcd's API too. Besides, no lease may end early, no lock may have two holders, and no
/// member may go back to an older revision.
#[must_use]
pub fn judge_run(record: &Record, needed: &[&str]) -> Judgement {
    let mut judgement = count(&record.operations, needed);
    let checked =
        reported_order::check_with_changes(&record.operations, &record.changes, is_lock_key);
    if let Err(violation) = checked {
        judgement.add(&violation);
    }
    let ends = timed::Ends::of(record);
    judgement.expired_leases = ends.expired_leases();
    judgement.failures.extend(record.failures.iter().cloned());
    judgement.failures.extend(ends.early_leases());
    judgement.failures.extend(ends.broken_locks());
    judgement.failures.extend(members::steps_back(&record.served, &record.power_cuts));
    judgement
}

fn count(history: &[Operation], needed: &[&str]) -> Judgement {
    let mut judgement = tally(history);
    for name in needed {
        if !judgement.acked.contains_key(name) {
            judgement.failures.push(format!("coverage: no {name} has ever succeeded"));
        }
    }
    count_tokens(history, &mut judgement);
    judgement
}

fn is_stale_read(violation: &Violation) -> bool {
    let accused = violation.operations.last();
    violation.rule == Rule::RealTime
        && accused.is_some_and(|operation| matches!(operation.op, Op::Get(_) | Op::Range(_)))
}

fn tally(history: &[Operation]) -> Judgement {
    let mut judgement = Judgement::default();
    let mut successes = Vec::new();
    // Stale reads succeed during an outage too.
    for operation in history.iter().filter(|operation| !operation.is_stale_read()) {
        judgement.operations += 1;
        match &operation.outcome {
            Some(Outcome::Done(_)) => {
                *judgement.acked.entry(operation.op.name()).or_default() += 1;
                successes.extend(operation.ended);
            }
            Some(Outcome::Unknown { .. }) | None if operation.op.is_write() => {
                judgement.unknown += 1;
            }
            Some(_) | None => judgement.refused += 1,
        }
    }
    successes.sort_unstable();
    let gaps = successes.windows(2).map(|pair| pair[1] - pair[0]);
    judgement.longest_outage_ms = gaps.max().unwrap_or(0) / 1_000;
    judgement
}

/// The tokens of one key, by outcome.
#[derive(Default)]
struct Tokens<'a> {
    by_fate: BTreeMap<&'a Bytes, Option<bool>>,
    last_read: Option<(u64, &'a Bytes)>,
    was_read: bool,
}

/// Checks that acknowledged tokens appear once, refused ones never, and unknown ones at most once.
fn count_tokens(history: &[Operation], judgement: &mut Judgement) {
    let mut keys: BTreeMap<&Bytes, Tokens<'_>> = BTreeMap::new();
    for operation in history {
        let Some(key) = operation.op.key().filter(|key| key.starts_with(TOKENS.as_bytes())) else {
            continue;
        };
        let tokens = keys.entry(key).or_default();
        match (&operation.op, &operation.outcome) {
            (Op::Append(append), outcome) => {
                let fate = match outcome {
                    Some(Outcome::Done(_)) => Some(true),
                    Some(Outcome::NotExecuted(_) | Outcome::Unreachable { .. }) => Some(false),
                    Some(Outcome::Unknown { .. }) | None => None,
                };
                tokens.by_fate.insert(&append.value, fate);
            }
            (Op::Get(_), Some(Outcome::Done(Success::Get { entry, .. }))) => {
                tokens.was_read = true;
                if let Some(entry) = entry
                    && tokens.last_read.is_none_or(|(at, _)| at < operation.invoked)
                {
                    tokens.last_read = Some((operation.invoked, &entry.value));
                }
            }
            _ => {}
        }
    }
    for (key, tokens) in keys {
        judgement.count_key(key, &tokens);
    }
}

impl Judgement {
    fn add(&mut self, violation: &Violation) {
        self.stale += u64::from(is_stale_read(violation));
        self.failures.push(format!("violation: {violation}"));
    }

    fn count_key(&mut self, key: &Bytes, tokens: &Tokens<'_>) {
        if !tokens.was_read {
            self.failures.push(format!("coverage: {key:?} was never read"));
            return;
        }
        let value = tokens.last_read.map(|(_, value)| value.clone()).unwrap_or_default();
        let mut found: BTreeMap<&[u8], u64> = BTreeMap::new();
        for token in value.split_inclusive(|byte| *byte == b';') {
            *found.entry(token).or_default() += 1;
        }
        for (token, fate) in &tokens.by_fate {
            let count = found.remove(token.as_ref()).unwrap_or(0);
            let (counter, what) = match (fate, count) {
                (Some(true), 0) => (&mut self.lost, "acknowledged and lost"),
                (_, 2..) => (&mut self.doubled, "there more than once"),
                (Some(false), 1) => (&mut self.refused_and_there, "refused and there"),
                _ => continue,
            };
            *counter += 1;
            self.failures.push(format!("{what}: {token:?} of {key:?}"));
        }
        for token in found.keys() {
            self.failures
                .push(format!("{key:?} holds {:?}, which nobody sent", token.escape_ascii()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::wire::client::{Append, ErrorCode, Failure, Get, KeyValue};

    fn append(at: u64, token: &str, outcome: Outcome) -> Operation {
        let op = Op::Append(Append { key: "t1.0".into(), value: token.to_owned().into() });
        Operation { client: 1, invoked: at, ended: Some(at + 5), op, outcome: Some(outcome) }
    }

    fn done(index: u64, length: u64) -> Outcome {
        Outcome::Done(Success::Append { revision: index, index, length })
    }

    fn unknown() -> Outcome {
        Outcome::Unknown { session: 1, id: 1, reason: "test".into() }
    }

    /// A read at a log index that sees `value`, the result of `version` writes.
    fn get(at: u64, index: u64, revision: u64, value: &str, version: u64) -> Operation {
        let entry = (version > 0).then(|| KeyValue {
            key: "t1.0".into(),
            value: value.to_owned().into(),
            create_revision: 2,
            mod_revision: version + 1,
            version,
            lease: 0,
        });
        let op = Op::Get(Get { key: "t1.0".into(), ..Get::default() });
        let outcome = Some(Outcome::Done(Success::Get { revision, index, entry }));
        Operation { client: 2, invoked: at, ended: Some(at + 5), op, outcome }
    }

    fn fails_with(history: &[Operation], word: &str) -> Judgement {
        let judgement = judge(history, &[]);
        let said = judgement.failures.iter().any(|failure| failure.contains(word));
        assert!(said, "no {word} in {:?}", judgement.failures);
        judgement
    }

    #[test]
    fn a_good_history_passes_and_is_counted() {
        let refused = Outcome::NotExecuted(Failure::new(ErrorCode::Overloaded, "full"));
        let history = [
            append(0, "1.1;", done(2, 4)),
            append(10_000, "1.2;", unknown()),
            append(10_010, "1.3;", refused),
            get(10_020, 3, 3, "1.1;1.2;", 2),
        ];
        let judgement = judge(&history, &["append", "get"]);
        judgement.assert_ok();
        assert_eq!((judgement.operations, judgement.all_acked()), (4, 2));
        assert_eq!((judgement.unknown, judgement.refused), (1, 1));
        assert_eq!(judgement.longest_outage_ms, 10);
    }

    #[test]
    fn a_doubled_append_is_a_violation() {
        let history = [append(0, "1.1;", done(2, 4)), get(10, 3, 3, "1.1;1.1;", 2)];
        assert_eq!(fails_with(&history, "there more than once").doubled, 1);
    }

    #[test]
    fn a_lost_append_is_a_violation() {
        let history = [append(0, "1.1;", done(2, 4)), get(10, 3, 1, "", 0)];
        assert_eq!(fails_with(&history, "acknowledged and lost").lost, 1);
    }

    #[test]
    fn a_refused_append_that_shows_is_a_violation() {
        let refused = Outcome::NotExecuted(Failure::new(ErrorCode::Overloaded, "full"));
        let history = [append(0, "1.1;", refused), get(10, 3, 2, "1.1;", 1)];
        assert_eq!(fails_with(&history, "refused and there").refused_and_there, 1);
    }

    #[test]
    fn a_token_that_nobody_sent_is_a_violation() {
        let history = [append(0, "1.1;", unknown()), get(10, 3, 2, "7.7;", 1)];
        fails_with(&history, "nobody sent");
    }

    #[test]
    fn a_stale_read_is_a_violation() {
        let history = [
            append(0, "1.1;", done(2, 4)),
            append(10, "1.2;", done(3, 8)),
            get(20, 2, 2, "1.1;", 1),
            get(30, 3, 3, "1.1;1.2;", 2),
        ];
        assert_eq!(fails_with(&history, "RealTime").stale, 1);
    }

    #[test]
    fn an_undecided_history_fails() {
        let mut history: Vec<Operation> =
            (0..40).map(|n| append(n, &format!("1.{n};"), unknown())).collect();
        let shown: String = (0..40).rev().map(|n| format!("1.{n};")).collect();
        history.push(get(100, 50, 41, &shown, 40));
        fails_with(&history, "Decidable");
    }

    #[test]
    fn what_was_never_tried_fails() {
        let history = [append(0, "1.1;", done(2, 4))];
        let judgement = judge(&history, EVERY_CALL);
        for what in ["no put", "no increment", "was never read"] {
            assert!(judgement.failures.iter().any(|one| one.contains(what)), "{judgement:?}");
        }
    }
}
