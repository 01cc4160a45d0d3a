//! Judges a client by the rules in clients/README.md. A wrong result is always a violation. A failure
//! is one only if fresh connections were served well enough at that time.

use std::time::{Duration, Instant};

use quorate_client::KeyValue;
use serde_json::json;
use tokio::time::sleep;

use super::plan::Phase;
use super::program::{Kind, Program};

/// How many rounds a client may lag behind fresh connections. They take at least 6 s: 3 s to leave
/// a node, and time to reconnect and make a few calls.
pub(super) const SOON: usize = 24;

/// How long unknown outcomes may delay the switch to a new token.
const TIME_TO_RESOLVE: Duration = Duration::from_secs(10);

const POLL: Duration = Duration::from_millis(250);

impl Program<'_> {
    pub(super) async fn stored(&self, kind: &str) -> Vec<KeyValue> {
        self.admin.store().scan(format!("{kind}/{}/", self.name).as_str()).all().await.unwrap()
    }

    /// Whether a condition holds within this many rounds.
    pub(super) async fn becomes_true(&self, rounds: usize, holds: impl AsyncFn() -> bool) -> bool {
        let waiting = async {
            while !holds().await {
                sleep(POLL).await;
            }
        };
        self.baseline.within(rounds, waiting).await.is_some()
    }

    /// A call that begins from now on succeeds soon. If its deadline is too short for the link, it
    /// is at least executed.
    pub(super) async fn check_service(&self, phase: &Phase) {
        let since = Instant::now();
        let deadline = Duration::from_millis(phase.deadline_ms);
        let is_served = async || {
            let calls = self.calls_since(since);
            let is_new = |entry: &KeyValue| calls.iter().any(|call| entry.key == call.key);
            let is_tight = deadline < 2 * self.baseline.longest_gap(since);
            calls.iter().any(|call| call.result.is_ok())
                || (is_tight && self.stored("calls").await.iter().any(is_new))
        };
        if !self.becomes_true(SOON, is_served).await {
            let last = self.calls_since(since).pop().map(|call| call.result);
            self.report(&format!("no call was served for {:.1?}: {last:?}", since.elapsed()));
        }
    }

    pub(super) async fn check_switch_of_token(&self) {
        let switch = async {
            while self.does(json!(["get", "new"])).await.is_err() {
                sleep(2 * POLL).await;
            }
        };
        let limit = async {
            sleep(TIME_TO_RESOLVE).await;
            self.baseline.rounds(SOON).await;
        };
        tokio::select! {
            () = switch => {}
            () = limit => self.report("it still uses the old token"),
        }
    }

    /// No call is refused for its token, and none fails that had time enough.
    pub(super) fn check_failures(&self, phase: &Phase, since: Instant) {
        let needed = 4 * self.baseline.longest_gap(since) + phase.allowance() + 4 * POLL;
        let had_time = phase.burst == 0 && Duration::from_millis(phase.deadline_ms) > needed;
        let mut errors = self.calls_since(since).into_iter().filter_map(|call| call.result.err());
        if let Some(error) = errors.find(|error| had_time || error.contains("unauthenticated")) {
            self.report(&format!("a call failed needlessly: {error}"));
        }
    }

    /// A node that is only far away is not left again and again.
    pub(super) async fn check_connection_lasts(&self) {
        let since = Instant::now();
        let term = async || self.admin.status().await.unwrap().term;
        let first_term = term().await;
        self.does(json!(["reconnects"])).await.unwrap();
        sleep(Duration::from_secs(3)).await;
        let log = self.does(json!(["reconnects"])).await.unwrap();
        let lines = log.as_array().unwrap().iter().filter_map(|line| line.as_str());
        let reconnects = lines.filter(|line| line.contains("answer")).count();
        let is_steady = self.baseline.longest_gap(since) < Duration::from_secs(1);
        if reconnects > 0 && is_steady && term().await == first_term {
            self.report(&format!("it left a healthy node: {log}"));
        }
    }

    /// The watch reports each write once and in order.
    pub(super) async fn check_watch(&self) {
        let Some(watched) = self.watched.take() else { return };
        let mut stored = self.stored("calls").await;
        stored.sort_by_key(|entry| entry.create_revision);
        for entry in &stored[watched..] {
            let expected = json!(["put", String::from_utf8_lossy(&entry.key), "1"]);
            let change = self.baseline.within(2 * SOON, self.does(json!(["next"]))).await;
            if change != Some(Ok(expected.clone())) {
                return self.report(&format!("its watch gave {change:?} instead of {expected}"));
            }
        }
        self.watched.set(Some(stored.len()));
    }

    /// Each call was executed at most once, and as its result says. Each counter will expire.
    pub(super) async fn check_results(&self) {
        let counters = self.stored("counters").await;
        if let Some(counter) = counters.iter().find(|it| it.lease == 0 || it.value != "1") {
            self.report(&format!("a counter has no lease, or was not incremented: {counter:?}"));
        }
        let stored = [self.stored("calls").await, counters].concat();
        for call in self.calls.take() {
            let count = call.count_in(&stored);
            let is_right = match &call.result {
                Ok(sum) if sum == "0" => call.kind == Kind::Spend && count == 0,
                Ok(sum) => sum == "1" && count == 1,
                Err(error) if error.starts_with("not executed") => count == 0,
                Err(error) => ["unknown", "timeout"].contains(&error.as_str()) && count <= 1,
            };
            if !is_right {
                self.report(&format!("{call:?} was executed {count} times"));
            }
        }
    }
}
