//! One client under test: what it is asked to do, and the record of its calls.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use quorate_client::Client;
use serde_json::{Value, json};
use tokio::sync::oneshot::Receiver;

use super::baseline::Baseline;
use super::faults::Faults;
use super::plan::Phase;
use crate::clients::driver::{Came, Driver};
use crate::clients::{Language, secured};

/// The deadline of all calls whose deadline is not drawn.
pub(super) const UNHURRIED: Duration = Duration::from_secs(120);

/// The lock that the test holds itself, so that clients wait for it in vain.
pub(super) const TAKEN: &str = "taken";

/// An increment of a key that no other call uses.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) key: String,
    pub(super) began: Instant,
    pub(super) result: Came,
}

pub(super) struct Program<'a> {
    pub(super) name: &'static str,
    pub(super) driver: Driver,
    pub(super) admin: Client,
    pub(super) baseline: &'a Baseline,
    pub(super) calls: RefCell<Vec<Call>>,
    /// The step that takes the phase's lease or lock.
    taking: Cell<Option<Receiver<Came>>>,
    /// The result of that step.
    pub(super) taken: Cell<Option<Came>>,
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
        let driver = Driver::start(language(), &faults.cluster.endpoints());
        let token_file = secured::token_file(&faults.cluster);
        driver.does(&json!(["open", UNHURRIED.as_millis(), token_file, relay])).await.unwrap();
        driver.does(&json!(["watch", format!("calls/{name}/")])).await.unwrap();
        Self {
            name,
            driver,
            admin: faults.admin.clone(),
            baseline,
            calls: RefCell::default(),
            taking: Cell::default(),
            taken: Cell::default(),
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

    pub(super) async fn call(&self, deadline_ms: u64, cancels: bool) {
        let key = format!("calls/{}/{}", self.name, self.calls.borrow().len());
        let began = Instant::now();
        let result = self.does(json!(["increment within", key, deadline_ms, cancels])).await;
        self.calls.borrow_mut().push(Call { key, began, result });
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
        let result = if answer == "executed" { Ok(json!("1")) } else { Err("not executed".into()) };
        self.calls.borrow_mut()[place].result = result;
    }

    /// Waits for a lock in vain. Its lease is too long to hide a waiter that is left behind.
    pub(super) async fn give_up_on_lock(&self, wait_ms: u64) {
        let result = self.does(json!(["take lock", TAKEN, 3_600_000, wait_ms])).await;
        if result != Err("timeout".into()) {
            self.report(&format!("the wait for a taken lock ended with {result:?}"));
        }
    }

    pub(super) fn ask_to_hold(&self, phase: &Phase) {
        let step = phase.holds.map(|kind| match kind {
            "lock" => json!(["take lock", self.name, phase.ttl_ms]),
            _ => json!(["take lease", phase.ttl_ms, format!("lease/{}/", self.name), ""]),
        });
        self.taking.set(step.map(|step| self.driver.begin(&step)));
    }

    pub(super) async fn await_hold(&self) {
        if let Some(taking) = self.taking.take() {
            let taken = tokio::time::timeout(UNHURRIED, taking).await;
            self.taken.set(Some(taken.expect("a free lock is taken").unwrap()));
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
