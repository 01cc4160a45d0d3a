//! I22: a transaction is executed whole or not at all, and a range is read as of one moment.
//!
//! Judged by the [bank](crate::bank): the histories of single keys cannot show it. Money only moves
//! between accounts, so whatever is seen of all of them together adds up to the same. Broken by a
//! transaction of which a part is executed, or is executed again, or is visible before the rest;
//! by a read of a range while it changes; by a read from before what had been answered.

use std::collections::BTreeMap;

use quorate_core::client::Outcome;
use quorate_core::wire::client::{KeyValue, Success};

use super::Invariant;
use crate::bank::{ACCOUNTS, NAME, TOTAL, balance, looks_elsewhere, ranges};
use crate::facts::Fact;
use crate::known::Known;

/// The bank's books are right, whenever they are looked at.
#[derive(Debug, Default)]
pub(super) struct AtomicTransactions {
    /// The newest revision at which the bank was seen or changed, as clients know.
    known: u64,
    /// Of each open call: what was known when it was made.
    calls: BTreeMap<u64, u64>,
}

/// What is wrong with the books, if anything is.
fn wrong(entries: &[KeyValue]) -> Option<String> {
    let accounts = entries.iter().filter(|entry| entry.key != NAME);
    let balances: Option<Vec<i64>> = accounts.map(balance).collect();
    let Some(balances) = balances else {
        return Some("an account's balance is no number".to_owned());
    };
    let fine = balances.len() as u64 == ACCOUNTS
        && entries.len() as u64 == ACCOUNTS + 1
        && balances.iter().sum::<i64>() == TOTAL
        && balances.iter().all(|balance| *balance >= 0);
    (!fine).then(|| format!("{ACCOUNTS} accounts with {TOTAL} in all have {balances:?}"))
}

impl AtomicTransactions {
    fn seen(&mut self, call: u64, success: &Success) -> Result<(), String> {
        let Some(known) = self.calls.remove(&call) else { return Ok(()) };
        for (revision, entries) in ranges(success) {
            if revision < known {
                return Err(format!(
                    "call {call} sees the bank at revision {revision}, and was made after \
                     revision {known} had been answered"
                ));
            }
            // Before it was opened there is nothing.
            if entries.is_empty() && known == 0 {
                continue;
            }
            if let Some(wrong) = wrong(entries) {
                return Err(format!("call {call} sees at revision {revision}: {wrong}"));
            }
            self.known = self.known.max(revision);
        }
        if let Success::Transaction { revision, .. } = success {
            self.known = self.known.max(*revision);
        }
        Ok(())
    }
}

impl Invariant for AtomicTransactions {
    fn id(&self) -> &'static str {
        "I22"
    }

    fn claim(&self) -> &'static str {
        "a transaction changes all of its keys or none, and no read sees only part of it"
    }

    fn check(&mut self, _: &Known, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Invoked { call, op, .. } if !looks_elsewhere(op) => {
                self.calls.insert(*call, self.known);
                Ok(())
            }
            Fact::Completed { call, outcome: Outcome::Done(success), .. } => {
                self.seen(*call, success)
            }
            Fact::Completed { call, .. } => {
                self.calls.remove(call);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
