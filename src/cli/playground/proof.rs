//! Clients that write and read continuously, and check the answers.
//!
//! Each client appends numbered tokens to its own key, and reads the key after every few writes. An
//! acknowledged token must appear exactly once in every read that begins after the acknowledgement.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_client::{Client, Error};
use tokio::task::JoinSet;

/// The number of clients.
const CLIENTS: u64 = 4;
/// How many tokens a key gets before the client starts a new key. This keeps reads small.
const TOKENS: u64 = 200;
/// How many writes come between two reads.
const READ_EVERY: u64 = 5;
/// The initial number of writes a second.
const RATE: u64 = 100;
/// A longer gap between two acknowledgements counts as an outage.
const GAP: Duration = Duration::from_millis(100);

/// How long the clients have for their final check.
const FINAL_CHECK_TIME: Duration = Duration::from_secs(2);

/// The combined counts of all clients.
pub(super) struct Proof {
    rate: AtomicU64,
    stops: AtomicBool,
    clients: Mutex<JoinSet<()>>,
    acknowledged: AtomicU64,
    lost: AtomicU64,
    doubled: AtomicU64,
    read: AtomicU64,
    stale: AtomicU64,
    last: Mutex<(Instant, Option<Duration>)>,
}

impl Proof {
    /// Starts the clients.
    pub(super) fn begin(endpoints: &[String]) -> Arc<Self> {
        let zero = || AtomicU64::new(0);
        let proof = Arc::new(Self {
            rate: AtomicU64::new(RATE),
            stops: AtomicBool::new(false),
            clients: Mutex::default(),
            acknowledged: zero(),
            lost: zero(),
            doubled: zero(),
            read: zero(),
            stale: zero(),
            last: Mutex::new((Instant::now(), None)),
        });
        for number in 0..CLIENTS {
            let client = Arc::clone(&proof).prove(number, endpoints.to_vec());
            proof.clients().spawn(client);
        }
        proof
    }

    fn clients(&self) -> MutexGuard<'_, JoinSet<()>> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the number of writes a second.
    pub(super) fn set_rate(&self, rate: u64) {
        self.rate.store(rate, Ordering::Relaxed);
    }

    /// Whether nothing was lost, doubled or stale.
    pub(super) fn holds(&self) -> bool {
        [&self.lost, &self.doubled, &self.stale]
            .iter()
            .all(|count| count.load(Ordering::Relaxed) == 0)
    }

    /// Returns and clears the length of the last outage.
    pub(super) fn take_outage(&self) -> Option<Duration> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner).1.take()
    }

    /// Formats the counts as the status line.
    pub(super) fn line(&self) -> String {
        let count = |count: &AtomicU64| grouped(count.load(Ordering::Relaxed));
        let outage = self.last.lock().unwrap_or_else(PoisonError::into_inner).1;
        let outage = outage.map_or("none".to_owned(), |gap| format!("{} ms", gap.as_millis()));
        format!(
            "acknowledged {} · lost {} · doubled {} · reads checked {}, stale {} · last outage {outage}",
            count(&self.acknowledged),
            count(&self.lost),
            count(&self.doubled),
            count(&self.read),
            count(&self.stale),
        )
    }

    fn acknowledge(&self) {
        self.acknowledged.fetch_add(1, Ordering::Relaxed);
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let gap = last.0.elapsed();
        last.0 = Instant::now();
        // At a low rate, long gaps between writes are normal.
        let usual = Duration::from_millis(3_000 / self.rate.load(Ordering::Relaxed).max(1));
        if gap > GAP.max(usual) {
            last.1 = Some(gap);
        }
    }

    async fn prove(self: Arc<Self>, number: u64, endpoints: Vec<String>) {
        let client = Client::builder().endpoints(endpoints).deadline(Duration::from_secs(60));
        let Ok(client) = client.connect().await else { return };
        let mut sent = SentTokens::default();
        for token in 0.. {
            let rate = self.rate.load(Ordering::Relaxed);
            if self.stops.load(Ordering::Relaxed) {
                break;
            }
            if rate == 0 {
                tokio::time::sleep(GAP).await;
                continue;
            }
            let began = Instant::now();
            if token % TOKENS == 0 {
                sent = SentTokens {
                    key: format!("playground/{number}/{}", token / TOKENS),
                    ..SentTokens::default()
                };
            }
            match client.append(sent.key.clone(), format!("{token},")).await {
                Ok(_) => {
                    self.acknowledge();
                    sent.acknowledged.push(token);
                }
                Err(Error::Unknown { .. }) => sent.unknown.push(token),
                Err(_) => {}
            }
            if token % READ_EVERY == 0 {
                self.check(&client, &sent).await;
            }
            let pause = Duration::from_micros(1_000_000 * CLIENTS / rate);
            tokio::time::sleep(pause.saturating_sub(began.elapsed())).await;
        }
        self.check(&client, &sent).await;
        let _ = client.close().await;
    }

    /// Reads a key and counts lost tokens, doubled tokens and stale reads.
    async fn check(&self, client: &Client, sent: &SentTokens) {
        let Ok(read) = client.get(sent.key.clone()).await else { return };
        let value = read.entry.map(|entry| entry.value).unwrap_or_default();
        let text = String::from_utf8_lossy(&value);
        let mut there: Vec<u64> =
            text.split_terminator(',').filter_map(|token| token.parse().ok()).collect();
        let all = there.len();
        there.sort_unstable();
        there.dedup();
        self.read.fetch_add(1, Ordering::Relaxed);
        self.doubled.fetch_add((all - there.len()) as u64, Ordering::Relaxed);
        let missing: Vec<u64> = sent
            .acknowledged
            .iter()
            .copied()
            .filter(|token| there.binary_search(token).is_err())
            .collect();
        // A missing token is lost if a later one is present. Otherwise the read may only be stale.
        let newest = there.last().copied().unwrap_or(0);
        let lost = missing.iter().filter(|token| **token < newest).count();
        self.lost.fetch_add(lost as u64, Ordering::Relaxed);
        self.stale.fetch_add(u64::from(missing.len() > lost), Ordering::Relaxed);
    }

    /// Stops the clients, each after a final check of its writes.
    pub(super) async fn end(&self) {
        self.stops.store(true, Ordering::Relaxed);
        let mut clients = std::mem::take(&mut *self.clients());
        let all = async { while clients.join_next().await.is_some() {} };
        // Without a majority, the final reads would never be answered.
        let _ = tokio::time::timeout(FINAL_CHECK_TIME, all).await;
    }
}

/// What one client has sent to its newest key.
#[derive(Default)]
struct SentTokens {
    key: String,
    acknowledged: Vec<u64>,
    unknown: Vec<u64>,
}

/// Formats a number with commas as thousands separators.
fn grouped(number: u64) -> String {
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
