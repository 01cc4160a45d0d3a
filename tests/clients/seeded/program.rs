//! One client under test: what it is asked to do, and the record of its calls.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use quorate_client::{Client, KeyValue};
use serde_json::{Value, json};

use super::account::ACCOUNT;
use super::balancer::Balancer;
use super::baseline::Baseline;
use super::faults::Faults;
use super::holds::Holds;
use super::jobs::{self, Jobs};
use super::plan::Phase;
use crate::clients::driver::{Came, Driver};
use crate::clients::{Language, secured};

/// The deadline of all calls whose deadline is not drawn.
pub(super) const UNHURRIED: Duration = Duration::from_secs(120);

/// The lock that the test holds itself, so that clients wait for it without success.
pub(super) const TAKEN: &str = "taken";

/// How a call increments its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    /// With a time to live.
    Expiring,
    /// As the transaction of a payment. Its result is "0" if the account is empty.
    Spend,
}

/// Only a plain call is sure to leave a trace even if its deadline is short, so these are frequent.
const KINDS: [Kind; 4] = [Kind::Plain, Kind::Expiring, Kind::Plain, Kind::Spend];

/// An increment of a key that no other call uses.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) key: String,
    pub(super) kind: Kind,
    pub(super) began: Instant,
    pub(super) result: Came,
}

impl Call {
    /// How often the key was incremented.
    pub(super) fn count_in(&self, stored: &[KeyValue]) -> i64 {
        let entry = stored.iter().find(|entry| entry.key == self.key);
        entry.map_or(0, |entry| std::str::from_utf8(&entry.value).unwrap().parse().unwrap())
    }
}

pub(super) struct Program<'a> {
    pub(super) name: &'static str,
    pub(super) driver: Driver,
    pub(super) balancer: Option<Balancer>,
    pub(super) admin: Client,
    pub(super) baseline: &'a Baseline,
    pub(super) calls: RefCell<Vec<Call>>,
    pub(super) holds: Holds,
    pub(super) jobs: Jobs,
    /// How many changes the watch has reported; `None` once it has failed.
    pub(super) watched: Cell<Option<usize>>,
    pub(super) violations: RefCell<Vec<String>>,
}

impl<'a> Program<'a> {
    pub(super) async fn start(
        (name, language): (&'static str, Language),
        relay: Option<bool>,
        faults: &Faults,
        baseline: &'a Baseline,
    ) -> Self {
        let balancer = faults.balancer().await;
        let listed = balancer.as_ref().map(|balancer| vec![balancer.address.clone()]);
        let driver = Driver::start(language(), &listed.unwrap_or(faults.cluster.endpoints()));
        let token_file = secured::token_file(&faults.cluster);
        driver.does(&json!(["open", UNHURRIED.as_millis(), token_file, relay])).await.unwrap();
        driver.does(&json!(["watch", format!("calls/{name}/")])).await.unwrap();
        driver.does(&jobs::options()).await.unwrap();
        Self {
            name,
            driver,
            balancer,
            admin: faults.admin.clone(),
            baseline,
            calls: RefCell::default(),
            holds: Holds::default(),
            jobs: Jobs::default(),
            watched: Cell::new(Some(0)),
            violations: RefCell::default(),
        }
    }

    pub(super) async fn does(&self, step: Value) -> Came {
        self.driver.does(&step).await
    }

    pub(super) fn report(&self, violation: &str) {
        self.violations.borrow_mut().push(format!("{}: {violation}", self.name));
    }

    pub(super) fn calls_since(&self, since: Instant) -> Vec<Call> {
        self.calls.borrow().iter().filter(|call| call.began >= since).cloned().collect()
    }

    /// Makes a call of the kind whose turn it is.
    pub(super) async fn call(&self, deadline_ms: u64, cancels: bool) {
        let kind = KINDS[self.calls.borrow().len() % KINDS.len()];
        self.call_of(kind, deadline_ms, cancels).await.ok();
    }

    pub(super) async fn call_unhurried(&self) -> Came {
        self.call_of(Kind::Plain, UNHURRIED.as_secs() * 1_000, false).await
    }

    async fn call_of(&self, kind: Kind, deadline_ms: u64, cancels: bool) -> Came {
        let (folder, more) = match kind {
            Kind::Plain => ("calls", [].as_slice()),
            Kind::Expiring => ("counters", ["expiring"].as_slice()),
            Kind::Spend => ("calls", ["spend", ACCOUNT].as_slice()),
        };
        let key = format!("{folder}/{}/{}", self.name, self.calls.borrow().len());
        let mut step = json!(["increment within", key, deadline_ms, cancels]);
        step.as_array_mut().unwrap().extend(more.iter().map(|word| json!(word)));
        let began = Instant::now();
        let result = self.does(step).await;
        self.calls.borrow_mut().push(Call { key, kind, began, result: result.clone() });
        result
    }

    pub(super) async fn call_until(&self, phase: &Phase, is_over: &Cell<bool>) {
        while !is_over.get() {
            self.call(phase.deadline_ms, phase.cancels).await;
            tokio::time::sleep(Duration::from_millis(phase.gap_ms)).await;
        }
    }

    /// Resolves the newest write since then whose outcome is unknown, and records the answer.
    pub(super) async fn resolve(&self, since: Instant) {
        let is_open = |call: &Call| call.began >= since && call.result == Err("unknown".into());
        let Some(place) = self.calls.borrow().iter().rposition(is_open) else { return };
        let Ok(answer) = self.does(json!(["resolve"])).await else { return };
        let result = match answer.as_str() {
            Some("executed") => Ok(json!("1")),
            Some("not paid") => Ok(json!("0")),
            _ => Err("not executed".into()),
        };
        self.calls.borrow_mut()[place].result = result;
    }

    /// Waits for a lock without success. Its lease is too long to hide a waiter that is left
    /// behind.
    pub(super) async fn give_up_on_lock(&self, wait_ms: u64) {
        let result = self.does(json!(["take lock", TAKEN, 3_600_000, wait_ms])).await;
        if result != Err("timeout".into()) {
            self.report(&format!("the wait for a taken lock ended with {result:?}"));
        }
    }

    /// Starts `count` increments at once. Each must succeed, in its turn, and count once.
    pub(super) async fn burst(&self, count: u64) {
        if count == 0 {
            return;
        }
        let key = format!("burst/{}/{}", self.name, self.calls.borrow().len());
        let result = self.driver.begin(&json!(["burst", key, count])).await.unwrap();
        let sum = self.admin.store().increment(key, 0).await.unwrap();
        if result != Ok((1..=count).collect()) || sum != count.cast_signed() {
            self.report(&format!("{count} increments ended with {result:?} and the sum {sum}"));
        }
    }
}
