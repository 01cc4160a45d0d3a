//! What a program keeps through a fault: a lease or a lock, and a registration.

use std::cell::Cell;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::sync::oneshot::Receiver;

use super::checks::SOON;
use super::plan::Phase;
use super::program::{Program, UNHURRIED};
use crate::clients::driver::Came;

/// An end of a registration that takes longer may have stopped waiting for the cluster.
const QUICK_END: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Holds {
    /// The step that takes the phase's lease or lock.
    taking: Cell<Option<Receiver<Came>>>,
    /// The result of that step.
    taken: Cell<Option<Came>>,
    /// Whether it is taken, and no loss has been judged yet.
    may_be_lost: Cell<bool>,
    registering: Cell<Option<Receiver<Came>>>,
    is_registered: Cell<bool>,
}

async fn end_of(step: Option<Receiver<Came>>) -> Option<Came> {
    let came = tokio::time::timeout(UNHURRIED, step?).await;
    Some(came.expect("a free lock is taken, and a registration is written").unwrap())
}

impl Program<'_> {
    /// Returns whether the client has warned since it was last asked.
    async fn has_warned(&self) -> bool {
        self.does(json!(["warnings"])).await.unwrap() != json!([])
    }

    pub(super) fn ask_to_hold(&self, phase: &Phase) {
        let step = phase.holds.map(|kind| match kind {
            "lock" => json!(["take lock", self.name, phase.ttl_ms]),
            _ => json!(["take lease", phase.ttl_ms, format!("lease/{}/", self.name), ""]),
        });
        self.holds.taking.set(step.map(|step| self.driver.begin(&step)));
        let register = json!(["register", format!("services/{}/", self.name), "", phase.ttl_ms]);
        self.holds.registering.set(phase.registers.then(|| self.driver.begin(&register)));
    }

    pub(super) async fn await_hold(&self) {
        if let Some(taken) = end_of(self.holds.taking.take()).await {
            self.holds.may_be_lost.set(taken.is_ok());
            self.holds.taken.set(Some(taken));
        }
        match end_of(self.holds.registering.take()).await {
            Some(Ok(_)) => self.holds.is_registered.set(true),
            Some(Err(error)) => self.report(&format!("it could not register: {error}")),
            None => {}
        }
    }

    async fn is_lost(&self, kind: &str) -> bool {
        self.does(json!(["is lost", kind])).await.unwrap() == true
    }

    /// After a loss the holder refuses writes and warns, even if the cluster still has its lease.
    pub(super) async fn check_loss(&self, phase: &Phase) {
        let Some(kind) = phase.holds.filter(|_| self.holds.may_be_lost.get()) else { return };
        if !self.is_lost(kind).await {
            return;
        }
        self.holds.may_be_lost.set(false);
        let key = format!("guarded/{}/{}", self.name, self.calls.borrow().len());
        let (writes, refusal) = match kind {
            "lock" => (["put under lock"].as_slice(), "lost"),
            _ => (["claim", "put on lease"].as_slice(), "not executed: not_found"),
        };
        for write in writes {
            let result = self.does(json!([write, key, ""])).await;
            if result != Err(refusal.into()) {
                self.report(&format!("its {kind} is lost, but \"{write}\" gave {result:?}"));
            }
        }
        if !self.becomes_true(SOON, async || self.has_warned().await).await {
            self.report(&format!("its {kind} is lost, but it has not warned"));
        }
    }

    /// The lease or lock is alive if it could be renewed, and its holder knows if it is not.
    pub(super) async fn check_and_release_hold(&self, phase: &Phase, since: Instant) {
        let (Some(kind), Some(taken)) = (phase.holds, self.holds.taken.take()) else { return };
        let is_stored = !self.stored(kind).await.is_empty();
        let is_lost = taken.is_err() || self.is_lost(kind).await;
        let outage = self.baseline.longest_gap(since) + phase.allowance();
        if is_lost && outage < Duration::from_millis(phase.ttl_ms) / 3 {
            self.report(&format!("its {kind} was lost needlessly; taking it gave {taken:?}"));
        }
        if taken == Ok(json!("born lost")) {
            self.report("its lease was lost when it was returned");
        }
        if !is_stored && !is_lost {
            self.report(&format!("its {kind} has ended, but it does not know"));
        }
        self.check_loss(phase).await;
        self.holds.may_be_lost.set(false);
        if taken.is_ok() {
            // Some clients report a loss here too.
            self.does(json!([format!("release {kind}")])).await.ok();
        }
    }

    /// The key exists, although a lease from before the fault may have ended. Then it is deleted.
    pub(super) async fn check_and_end_registration(&self, phase: &Phase) {
        if !self.holds.is_registered.take() {
            return;
        }
        let is_stored = async || !self.stored("services").await.is_empty();
        let since = Instant::now();
        let is_back = self.becomes_true(SOON, &is_stored).await;
        // No lease can be kept while a single write takes much of its time to live.
        let gap = self.baseline.longest_gap(since);
        if !is_back && gap < Duration::from_millis(phase.ttl_ms) / 3 {
            self.report(&format!("its registration is not back, although writes took {gap:.1?}"));
        }
        let began = Instant::now();
        let ended = self.does(json!(["unregister"])).await;
        let is_gone = if began.elapsed() < QUICK_END {
            !is_stored().await
        } else {
            self.becomes_true(2 * SOON, async || !is_stored().await).await
        };
        if !is_gone || ended != Ok(Value::Null) {
            self.report(&format!("its registration ended with {ended:?}; it is gone: {is_gone}"));
        }
    }
}
