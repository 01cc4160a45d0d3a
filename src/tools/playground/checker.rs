//! Clients that write and read continuously, and check the answers.
//!
//! Each writer appends numbered tokens to its own key, and reads the key after every few writes.
//! Another client reads all keys in rounds. An acknowledged token must appear exactly once in every
//! read that begins after the acknowledgement.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use quorate_client::Client;
use quorate_sync::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::acknowledged::{Acknowledged, Counts};
use super::outages::Outages;

/// The number of writers.
const WRITERS: u64 = 4;
/// How many tokens a key gets before the writer starts a new key. This keeps reads small.
const TOKENS: u64 = 200;
/// How many writes come between two reads.
const READ_EVERY: u64 = 5;
/// The initial number of writes a second.
const RATE: u64 = 100;
/// The pause of a client that has nothing to write, or cannot connect.
const IDLE_PAUSE: Duration = Duration::from_millis(100);
/// How long the first connection may take before the wait counts as an outage.
const CONNECT_TIME: Duration = Duration::from_secs(1);
/// The pause between two rounds over all keys.
const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// The pause between two keys of a round, which bounds the load that the rounds add.
const KEY_PAUSE: Duration = Duration::from_millis(10);
/// How long the final check waits for an answer. Nodes may have to start and elect a leader.
const FINAL_TIMEOUT: Duration = Duration::from_secs(10);
/// How many reads the final check has in flight.
const FINAL_READS: usize = 32;

/// The clients and their combined results.
#[derive(Default)]
pub(super) struct Checker {
    rate: AtomicU64,
    clients: Mutex<JoinSet<()>>,
    acknowledged: Mutex<Acknowledged>,
    outages: Mutex<Outages>,
}

impl Checker {
    /// Starts the clients.
    pub(super) fn begin(endpoints: &[String]) -> Arc<Self> {
        let checker = Arc::new(Self { rate: AtomicU64::new(RATE), ..Self::default() });
        for writer in 0..WRITERS {
            checker.clients.lock().spawn(Arc::clone(&checker).write(writer, endpoints.to_vec()));
        }
        checker.clients.lock().spawn(Arc::clone(&checker).read_in_rounds(endpoints.to_vec()));
        checker
    }

    /// Sets the number of writes a second.
    pub(super) fn set_rate(&self, rate: u64) {
        self.rate.store(rate, Ordering::Relaxed);
    }

    /// Whether nothing was lost, doubled or stale.
    pub(super) fn holds(&self) -> bool {
        matches!(self.acknowledged.lock().counts(), Counts { lost: 0, doubled: 0, stale: 0, .. })
    }

    /// The longest outage since the last call.
    pub(super) fn take_cost(&self) -> Option<Duration> {
        self.outages.lock().take_cost(Instant::now())
    }

    /// Formats the results as the status line.
    pub(super) fn line(&self) -> String {
        let counts = self.acknowledged.lock().counts();
        let outages = self.outages.lock();
        let now = Instant::now();
        let part = |name: &str, length: Option<Duration>| {
            length.map(|length| format!("{name}{} ms", length.as_millis()))
        };
        format!(
            "acknowledged {} · lost {} · doubled {} · reads checked {}, stale {} · last outage {}{}{}",
            grouped(counts.acknowledged),
            grouped(counts.lost),
            grouped(counts.doubled),
            grouped(counts.reads),
            grouped(counts.stale),
            part("", outages.last()).as_deref().unwrap_or("none"),
            part(" · longest ", outages.longest(now)).unwrap_or_default(),
            part(" · no write for ", outages.current(now)).unwrap_or_default(),
        )
    }

    /// The results and the rate, for the page.
    pub(super) fn to_json(&self) -> Value {
        let counts = self.acknowledged.lock().counts();
        let outages = self.outages.lock();
        let now = Instant::now();
        let millis = |length: Option<Duration>| length.map(|length| length.as_millis());
        json!({
            "rate": self.rate.load(Ordering::Relaxed),
            "acknowledged": counts.acknowledged,
            "lost": counts.lost,
            "doubled": counts.doubled,
            "reads": counts.reads,
            "stale": counts.stale,
            "outage_ms": millis(outages.current(now)),
            "last_outage_ms": millis(outages.last()),
            "longest_outage_ms": millis(outages.longest(now)),
        })
    }

    async fn write(self: Arc<Self>, writer: u64, endpoints: Vec<String>) {
        let client = self.connect_writer(writer, &endpoints).await;
        for token in 0..u64::MAX {
            let rate = self.wait_for_load(writer).await;
            let began = Instant::now();
            let key = format!("playground/{writer}/{}", token / TOKENS);
            // Start the wait before the read, because an outage may begin while all writers read.
            self.outages.lock().begin_wait(writer, began);
            if token % READ_EVERY == READ_EVERY - 1 {
                self.check(&client, &key).await;
            }
            if let Ok(appended) = client.append(key.clone(), format!("{token},")).await {
                self.acknowledged.lock().acknowledge(&key, token, appended.revision);
                self.outages.lock().end_wait(writer, Instant::now());
            }
            let pause = Duration::from_micros(1_000_000 * WRITERS / rate);
            sleep(pause.saturating_sub(began.elapsed())).await;
        }
    }

    /// Connects a writer. The wait counts as an outage only if it exceeds `CONNECT_TIME`.
    async fn connect_writer(&self, writer: u64, endpoints: &[String]) -> Client {
        let began = Instant::now();
        if let Ok(client) = timeout(CONNECT_TIME, connect(endpoints)).await {
            return client;
        }
        self.outages.lock().begin_wait(writer, began);
        connect(endpoints).await
    }

    /// Returns the rate as soon as it is above zero.
    async fn wait_for_load(&self, writer: u64) -> u64 {
        loop {
            match self.rate.load(Ordering::Relaxed) {
                0 => self.outages.lock().end_wait(writer, Instant::now()),
                rate => return rate,
            }
            sleep(IDLE_PAUSE).await;
        }
    }

    async fn read_in_rounds(self: Arc<Self>, endpoints: Vec<String>) {
        let client = connect(&endpoints).await;
        loop {
            sleep(ROUND_PAUSE).await;
            let keys = self.acknowledged.lock().keys();
            for key in keys {
                self.check(&client, &key).await;
                sleep(KEY_PAUSE).await;
            }
        }
    }

    /// Compares a key with its acknowledged writes. Returns whether it could be read.
    async fn check(&self, client: &Client, key: &str) -> bool {
        let expected = self.acknowledged.lock().expected(key);
        let Ok(read) = client.get(key.to_owned()).await else { return false };
        let value = read.entry.map(|entry| entry.value).unwrap_or_default();
        self.acknowledged.lock().compare(
            key,
            &expected,
            &String::from_utf8_lossy(&value),
            read.revision,
        );
        true
    }

    /// Stops the clients.
    pub(super) async fn stop(&self) {
        let mut clients = std::mem::take(&mut *self.clients.lock());
        clients.shutdown().await;
        let now = Instant::now();
        for writer in 0..WRITERS {
            self.outages.lock().end_wait(writer, now);
        }
    }

    /// Checks every key once more. Returns how many could not be read.
    pub(super) async fn check_all(&self, endpoints: &[String]) -> usize {
        let keys = self.acknowledged.lock().keys();
        let mut unread = keys.len();
        let Ok(client) = timeout(FINAL_TIMEOUT, connect(endpoints)).await else { return unread };
        let checks = stream::iter(&keys).map(|key| self.check(&client, key));
        let mut checks = checks.buffer_unordered(FINAL_READS);
        while let Ok(Some(was_read)) = timeout(FINAL_TIMEOUT, checks.next()).await {
            unread -= usize::from(was_read);
        }
        unread
    }
}

/// Keeps trying, because a client that gave up would check nothing.
async fn connect(endpoints: &[String]) -> Client {
    loop {
        let builder = Client::builder().endpoints(endpoints.to_vec());
        if let Ok(client) = builder.deadline(Duration::from_secs(60)).connect().await {
            return client;
        }
        sleep(IDLE_PAUSE).await;
    }
}

/// Formats a number with commas as thousands separators.
fn grouped(number: usize) -> String {
    let digits = number.to_string();
    let groups: Vec<&str> = digits
        .as_bytes()
        .rchunks(3)
        .rev()
        .filter_map(|group| std::str::from_utf8(group).ok())
        .collect();
    groups.join(",")
}

#[cfg(test)]
mod tests {
    #[test]
    fn long_numbers_have_commas() {
        assert_eq!(super::grouped(7), "7");
        assert_eq!(super::grouped(1_234_567), "1,234,567");
    }
}
