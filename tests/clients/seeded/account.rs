//! The account that all programs pay from. Each payment takes 1 and increments the key of its call.

use std::cell::Cell;
use std::time::Instant;

use quorate_client::Client;
use serde_json::json;

use super::program::{Call, Kind, Program};

pub(super) const ACCOUNT: &str = "account";

pub(super) struct Account {
    admin: Client,
    /// The sum of all deposits.
    income: Cell<i64>,
}

impl Account {
    pub(super) fn new(admin: Client) -> Self {
        Self { admin, income: Cell::new(0) }
    }

    pub(super) async fn deposit(&self, amount: u64) {
        self.admin.store().increment(ACCOUNT, amount.cast_signed()).await.unwrap();
        self.income.set(self.income.get() + amount.cast_signed());
    }

    async fn balance(&self) -> i64 {
        let entry = self.admin.store().get(ACCOUNT).await.unwrap().unwrap();
        std::str::from_utf8(&entry.value).unwrap().parse().unwrap()
    }

    /// The account is not overdrawn. Unless it is empty, no payment was refused since the deposit.
    pub(super) async fn check_balance(&self, all: &[Program<'_>], since: Instant) {
        let balance = self.balance().await;
        if balance < 0 {
            all[0].report(&format!("the account of all clients is overdrawn: {balance}"));
        }
        let is_refused = |call: &&Call| call.kind == Kind::Spend && call.result == Ok(json!("0"));
        for program in all.iter().filter(|_| balance > 0) {
            if let Some(call) = program.calls_since(since).iter().find(is_refused) {
                program.report(&format!("{call:?} was not paid, although {balance} is left"));
            }
        }
    }

    /// What has left the account has arrived at the keys of the payments.
    pub(super) async fn check_sum(&self, all: &[Program<'_>]) {
        // A payment with an unknown outcome can still commit between the reads.
        let (balance, paid) = loop {
            let (balance, paid) = (self.balance().await, paid_by(all).await);
            if self.balance().await == balance {
                break (balance, paid);
            }
        };
        let income = self.income.get();
        if income != balance + paid {
            all[0].report(&format!("all clients paid {paid} of {income}, but {balance} is left"));
        }
    }
}

async fn paid_by(all: &[Program<'_>]) -> i64 {
    let mut paid = 0;
    for program in all {
        let stored = program.stored("calls").await;
        let payments = program.calls.borrow().clone().into_iter();
        for call in payments.filter(|call| call.kind == Kind::Spend) {
            paid += call.count_in(&stored);
        }
    }
    paid
}
