//! Measures what a fresh connection can do, over the same links as the clients under test.
//!
//! A *round* opens a connection and writes a key. The test counts successful rounds instead of
//! seconds, so a slow machine or a long election gives the clients more time too.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use quorate_client::Builder;
use quorate_harness::{TIMEOUT, wait_for};

/// The shortest time from one round to the next.
const PACE: Duration = Duration::from_millis(250);

pub(super) struct Baseline {
    endpoints: Vec<String>,
    /// The settings of each round's client, except for its addresses.
    builder: Box<dyn Fn() -> Builder>,
    /// When each successful round ended.
    rounds: RefCell<Vec<Instant>>,
}

impl Baseline {
    pub(super) fn new(endpoints: Vec<String>, builder: impl Fn() -> Builder + 'static) -> Self {
        Self { endpoints, builder: Box::new(builder), rounds: RefCell::default() }
    }

    /// Makes rounds until the future is dropped.
    pub(super) async fn run(&self) {
        let mut endpoints = self.endpoints.clone();
        loop {
            let pace = tokio::time::sleep(PACE);
            let builder = (self.builder)().endpoints(endpoints.clone());
            let client = builder.sessionless(true).start().unwrap();
            if client.put("baseline", "").await.is_ok() {
                self.rounds.borrow_mut().push(Instant::now());
                let served = client.connection().await.unwrap().address;
                endpoints.sort_by_key(|address| Some(address) != served.as_ref());
            }
            pace.await;
        }
    }

    /// How many rounds have succeeded.
    pub(super) fn count(&self) -> usize {
        self.rounds.borrow().len()
    }

    /// Waits for `count` further rounds.
    pub(super) async fn rounds(&self, count: usize) {
        let first = self.count();
        for round in first..first + count {
            let is_done = async || (self.count() > round).then_some(());
            wait_for("write on a fresh connection", TIMEOUT, is_done).await;
        }
    }

    /// The result of `work`, unless it takes longer than `count` rounds.
    pub(super) async fn within<T>(&self, count: usize, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.rounds(count) => None,
        }
    }

    /// The longest time without a successful round, from `since` until now.
    pub(super) fn longest_gap(&self, since: Instant) -> Duration {
        let mut times = vec![since];
        times.extend(self.rounds.borrow().iter().filter(|ended| **ended > since));
        times.push(Instant::now());
        times.windows(2).map(|pair| pair[1] - pair[0]).fold(PACE, Duration::max)
    }
}
