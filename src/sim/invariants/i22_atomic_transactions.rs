//! I22: a transaction is executed completely or not at all, and a range read sees a single moment.
//!
//! Histories of single keys cannot show this, so the [bank](crate::bank) is used: every read of all
//! accounts must add up to the same total. This catches transactions that are partly executed,
//! repeated or visible, ranges that change while being read, and reads older than an earlier
//! answer.

use std::collections::BTreeMap;

use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{KeyValue, Success};

use super::Invariant;
use crate::bank::{ACCOUNTS, NAME, TOTAL, balance, looks_elsewhere, ranges};
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// Every read of the bank adds up.
#[derive(Debug, Default)]
pub(super) struct AtomicTransactions {
    /// The newest revision at which the bank was seen or changed, as clients know.
    known: u64,
    /// For each pending call, the value of `known` when it began.
    calls: BTreeMap<u64, u64>,
}

/// Describes what is wrong with the balances, if anything.
fn wrong(entries: &[KeyValue]) -> Option<String> {
    let accounts = entries.iter().filter(|entry| entry.key != NAME);
    let balances: Option<Vec<i64>> = accounts.map(balance).collect();
    let Some(balances) = balances else {
        return Some("an account's balance is not a number".to_owned());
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
            // The bank has no keys before it is opened.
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

    fn check(&mut self, _: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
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
