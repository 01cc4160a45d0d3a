//! Draws small writes to a few large values, and says what each may cost.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::Bytes;
use quorate_protocol::wire::client::{Compare, Relation, Target};
use quorate_state::kv::{Command, Step, Transaction, WriteOp};

use super::model::Model;
use crate::chance::Chance;

const KEYS: [&str; 3] = ["journal", "ledger", "queue"];

/// A byte is copied about nine times as its buffer grows by eighths.
const WORK_PER_BYTE: u64 = 12;

pub(super) enum Action {
    Put(Bytes),
    Append(Bytes),
    Delete,
    /// A condition that reads the whole value, and holds.
    Compare,
}

/// A single write, or a transaction.
pub(super) struct Write {
    pub(super) steps: Vec<(&'static str, Action)>,
    /// Whether a last step rolls the others back.
    pub(super) fails: bool,
}

/// What a write may cost, in bytes touched.
pub(super) struct WorkBounds {
    /// What this entry may count.
    pub(super) once: RangeInclusive<u64>,
    /// What it adds to the allowance of all entries together.
    pub(super) earned: u64,
}

pub(super) fn key(chance: &mut Chance) -> &'static str {
    chance.pick(&KEYS)
}

fn text(chance: &mut Chance, length: u64) -> Bytes {
    let word = chance.draw().to_le_bytes();
    word.into_iter().cycle().take(usize::try_from(length).unwrap_or(0)).collect()
}

impl Write {
    pub(super) fn draw(chance: &mut Chance, model: &Model) -> Self {
        let count = chance.pick(&[1, 1, 1, 1, 1, 1, 3, 12]);
        let only_key = chance.percent(60).then(|| key(chance));
        let compares = count > 1 && chance.percent(25);
        let steps = (0..count).map(|_| {
            let key = only_key.unwrap_or_else(|| key(chance));
            let length = model.length(key);
            let (large, tail) =
                (chance.between(5_000, 20_000), chance.pick(&[0, 7, 7, 100, 100, 3_000]));
            let action = match chance.below(30) {
                _ if compares && length >= 5_000 => Action::Compare,
                _ if !(5_000..30_000).contains(&length) => Action::Put(text(chance, large)),
                0..3 => Action::Put(text(chance, large)),
                3 if count == 1 || chance.percent(50) => Action::Delete,
                _ => Action::Append(text(chance, tail)),
            };
            (key, action)
        });
        let steps = steps.collect();
        Self { steps, fails: count > 1 && chance.percent(30) }
    }

    pub(super) fn only_appends(&self) -> bool {
        self.steps.iter().all(|(_, action)| matches!(action, Action::Append(_)))
    }

    pub(super) fn command(&self) -> Command {
        let mut transaction = Transaction::default();
        for (key, action) in &self.steps {
            let key = Bytes::from(*key);
            let op = match action {
                Action::Put(value) => {
                    WriteOp::Put { key, value: value.clone(), return_previous: false, lease: 0 }
                }
                Action::Append(tail) => WriteOp::Append { key, value: tail.clone() },
                Action::Delete => WriteOp::Delete { key, return_previous: false },
                Action::Compare => {
                    let target = Target::Value(Bytes::new());
                    transaction.compare.push(Compare { key, relation: Relation::Greater, target });
                    continue;
                }
            };
            transaction.success.push(Step::Write(op));
        }
        transaction.success.extend(self.fails.then_some(Step::Abort(1)));
        let op = match &transaction.success[..] {
            [Step::Write(op)] if self.steps.len() == 1 => op.clone(),
            _ => WriteOp::Transaction(Box::new(transaction)),
        };
        Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1 << 20, op }
    }

    /// `model` is the state before the write.
    pub(super) fn work(&self, model: &Model) -> WorkBounds {
        let size_of = |is_chosen: fn(&Action) -> bool| -> u64 {
            let keys =
                self.steps.iter().filter(|(_, action)| is_chosen(action)).map(|(key, _)| *key);
            keys.collect::<BTreeSet<_>>().into_iter().map(|key| model.length(key)).sum()
        };
        let compared = size_of(|action| matches!(action, Action::Compare));
        let appended_to = size_of(|action| matches!(action, Action::Append(_)));
        let paid = self.steps.iter().map(|(_, action)| match action {
            // The first append hashes and copies the value, and a transaction hashes it once more.
            Action::Put(value) => 3 * value.len() as u64,
            Action::Append(tail) => WORK_PER_BYTE * tail.len() as u64,
            Action::Delete | Action::Compare => 0,
        });
        // A value that was deleted and appended to again is short, and is hashed whole.
        let restarted = self.steps.iter().any(|(_, action)| matches!(action, Action::Delete));
        let paid = paid.sum::<u64>() + if restarted { 4_096 * self.steps.len() as u64 } else { 0 };
        let wasted = if self.fails { appended_to } else { 0 };
        WorkBounds {
            once: compared..=compared + 3 * appended_to + paid,
            earned: compared + paid + wasted,
        }
    }
}
