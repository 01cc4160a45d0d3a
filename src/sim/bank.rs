//! The bank workload, which tests operations on several keys. Money only moves between a few
//! accounts, so their total never changes.
//!
//! Clients open the bank, transfer money in several ways, attempt
//! transfers that must fail, recreate all accounts in one transaction and read the balances.
//! [I22](crate::invariants) checks that every read adds up.
//!
//! No other workload uses these keys. Their prefix ends in `0xff`, an edge case for computing the
//! end of a prefix range.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{
    Compare, DeleteRange, Get, Increment, KeyRange, KeyValue, Op, Put, Range, Relation, Success,
    Target, Transaction,
};

use crate::chance::Chance;
use crate::coverage::Sometimes;

/// The prefix of all keys of the bank.
pub const PREFIX: &[u8] = b"bank\xff";

/// A key of the bank that is not an account. Its value is not a number.
pub const NAME: &[u8] = b"bank\xffname";

/// The number of accounts.
pub const ACCOUNTS: u64 = 4;

/// The initial balance of each account.
const DEPOSIT: i64 = 100;

/// The sum of all balances.
pub const TOTAL: i64 = 400;

/// Generates one client's calls to the bank.
#[derive(Debug)]
pub struct BankWorkload {
    chance: Chance,
    /// The accounts as this client last read them.
    seen: BTreeMap<Bytes, KeyValue>,
}

/// A read of the whole bank.
#[must_use]
pub fn read_all() -> Op {
    Op::Range(Range::of(KeyRange::prefix(PREFIX)))
}

/// An account's balance.
#[must_use]
pub fn balance(entry: &KeyValue) -> Option<i64> {
    std::str::from_utf8(&entry.value).ok()?.parse().ok()
}

/// The range results in an answer, including those inside a transaction.
#[must_use]
pub fn ranges(success: &Success) -> Vec<(u64, &[KeyValue])> {
    match success {
        Success::Range { revision, entries, .. } => vec![(*revision, entries)],
        Success::Transaction { results, .. } => results.iter().flat_map(ranges).collect(),
        _ => Vec::new(),
    }
}

/// Whether the call is a range read or transaction of another workload.
#[must_use]
pub fn looks_elsewhere(op: &Op) -> bool {
    matches!(op, Op::Range(range) if range.keys != KeyRange::prefix(PREFIX))
        || crate::random_workload::is_its_transaction(op)
        || crate::queue_workload::is_its_write(op)
}

/// The coverage situations that an answer shows.
#[must_use]
pub fn seen(op: &Op, success: &Success) -> Vec<Sometimes> {
    if looks_elsewhere(op) {
        return vec![];
    }
    let of_transaction = match success {
        Success::Transaction { succeeded: false, .. } => Some(Sometimes::TransactionRefused),
        Success::Transaction { results, .. } => match results.first() {
            Some(Success::DeleteRange { .. }) => Some(Sometimes::RangeReplaced),
            Some(_) | None => Some(Sometimes::TransactionDone),
        },
        _ => None,
    };
    let looked = ranges(success).iter().any(|(_, entries)| !entries.is_empty());
    of_transaction.into_iter().chain(looked.then_some(Sometimes::BankSeen)).collect()
}

/// The key of an account.
#[must_use]
pub fn account(number: u64) -> Bytes {
    Bytes::from([PREFIX, number.to_string().as_bytes()].concat())
}

fn put(key: Bytes, value: &impl ToString) -> Op {
    Op::Put(Put { key, value: Bytes::from(value.to_string()), ..Put::default() })
}

fn add(key: Bytes, by: i64) -> Op {
    Op::Increment(Increment { key, by })
}

fn as_seen(entry: &KeyValue) -> Compare {
    let target = Target::ModRevision(entry.mod_revision);
    Compare { key: entry.key.clone(), relation: Relation::Equal, target }
}

impl BankWorkload {
    /// One client's workload. The seed decides every choice.
    #[must_use]
    pub fn new(seed: u64, client: u64) -> Self {
        Self { chance: Chance::stream(seed, "teller", client, 0), seen: BTreeMap::new() }
    }

    /// Draws whether the client's next call goes to the bank.
    pub fn is_next(&mut self, percent: u64) -> bool {
        self.chance.percent(percent)
    }

    /// Remembers the newest balances in an answer.
    pub fn learn(&mut self, outcome: &Outcome) {
        let Outcome::Done(success) = outcome else { return };
        if let Some((_, entries)) = ranges(success).pop() {
            self.seen = entries.iter().map(|entry| (entry.key.clone(), entry.clone())).collect();
        }
    }

    /// Generates the next call.
    pub fn call(&mut self) -> Op {
        if self.seen.is_empty() {
            return if self.chance.percent(50) { self.open() } else { read_all() };
        }
        match self.chance.below(10) {
            0..3 => read_all(),
            3..5 => self.transfer(),
            5..7 => self.transfer_by_adding(),
            7 => self.transfer_that_fails(),
            8 => self.transfer_in_two_steps(),
            _ => self.reopen(),
        }
    }

    /// Picks two accounts, and an amount within the first account's last known balance.
    fn choice(&mut self) -> (Bytes, Bytes, i64) {
        let from = self.chance.below(ACCOUNTS);
        let to = (from + 1 + self.chance.below(ACCOUNTS - 1)) % ACCOUNTS;
        let from = account(from);
        let to = account(to);
        let most = self.balance_of(&from).max(0).cast_unsigned();
        (from, to, self.chance.below(most + 1).cast_signed())
    }

    fn balance_of(&self, account: &Bytes) -> i64 {
        self.seen.get(account).and_then(balance).unwrap_or(0)
    }

    fn unchanged<'a>(&self, keys: impl IntoIterator<Item = &'a Bytes>) -> Vec<Compare> {
        keys.into_iter().filter_map(|key| self.seen.get(key)).map(as_seen).collect()
    }

    /// Creates the accounts, or reads them if they already exist.
    fn open(&self) -> Op {
        let key = Bytes::from_static(NAME);
        let relation = Relation::Equal;
        let compare = vec![Compare { key, relation, target: Target::Version(0) }];
        let success = deposits(|_| DEPOSIT);
        Op::Transaction(Transaction { compare, success, failure: vec![read_all()] })
    }

    /// Writes both new balances if neither account has changed.
    fn transfer(&mut self) -> Op {
        let (from, to, amount) = self.choice();
        let compare = self.unchanged([&from, &to]);
        let less = self.balance_of(&from) - amount;
        let more = self.balance_of(&to) + amount;
        let success = vec![put(from, &less), put(to, &more), read_all()];
        Op::Transaction(Transaction { compare, success, failure: vec![read_all()] })
    }

    /// Transfers with increments, so only the paying account must be unchanged.
    fn transfer_by_adding(&mut self) -> Op {
        let (from, to, amount) = self.choice();
        let compare = self.unchanged([&from]);
        let get = Op::Get(Get { key: to.clone(), ..Get::default() });
        let success = vec![add(from, -amount), get, add(to, amount)];
        Op::Transaction(Transaction { compare, success, failure: vec![] })
    }

    /// Withdraws in two steps, then fails by paying into a key that is not an account.
    fn transfer_that_fails(&mut self) -> Op {
        let (from, _, amount) = self.choice();
        let takes = [add(from.clone(), -1), add(from, -amount)];
        let gives = add(Bytes::from_static(NAME), amount + 1);
        let success = takes.into_iter().chain([gives]).collect();
        Op::Transaction(Transaction { success, ..Transaction::default() })
    }

    /// Transfers with two nested transactions, each with its own condition.
    fn transfer_in_two_steps(&mut self) -> Op {
        let (from, to, amount) = self.choice();
        let less = self.balance_of(&from) - amount;
        let more = self.balance_of(&to) + amount;
        let inner = Transaction {
            compare: self.unchanged([&to]),
            success: vec![put(from.clone(), &less), put(to, &more)],
            failure: vec![read_all()],
        };
        let compare = self.unchanged([&from]);
        let success = vec![Op::Transaction(inner)];
        Op::Transaction(Transaction { compare, success, failure: vec![] })
    }

    /// Deletes all accounts and recreates them with the balances rotated.
    fn reopen(&mut self) -> Op {
        let compare = self.unchanged(self.seen.keys());
        let turn = 1 + self.chance.below(ACCOUNTS - 1);
        let keys = KeyRange::prefix(PREFIX);
        let mut success = vec![Op::DeleteRange(DeleteRange { keys, return_previous: false })];
        success.extend(deposits(|number| self.balance_of(&account((number + turn) % ACCOUNTS))));
        Op::Transaction(Transaction { compare, success, failure: vec![read_all()] })
    }
}

fn deposits(of: impl Fn(u64) -> i64) -> Vec<Op> {
    let name = put(Bytes::from_static(NAME), &"the bank");
    (0..ACCOUNTS).map(|number| put(account(number), &of(number))).chain([name]).collect()
}
