//! A small load for the examples and failover tests. Several sessions append unique tokens, and
//! each acknowledged token must be stored exactly once and in order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_client::{Client, Error};
use quorate_protocol::wire::client::{Append, Get, Op, Success};
use tokio::task::JoinHandle;

use crate::TIMEOUT;

/// The pause between the writes of a session, after [`Load::slow_down`].
const SLOW_PAUSE: Duration = Duration::from_millis(150);

/// How fast a load writes, and how many tokens it puts in each key.
#[derive(Clone, Copy, Debug)]
struct Manner {
    pause: Duration,
    tokens_per_key: u64,
}

/// Sessions that append tokens until they are stopped.
#[derive(Debug)]
pub struct Load {
    stop: Arc<AtomicBool>,
    is_slow: Arc<AtomicBool>,
    /// Writes acknowledged so far.
    pub acked: Arc<AtomicU64>,
    sessions: Vec<JoinHandle<Session>>,
}

/// The tokens that one session sent, by outcome.
#[derive(Debug)]
struct Session {
    /// The first key. The later keys are this one with a number appended.
    key: String,
    tokens_per_key: u64,
    sent: u64,
    /// Tokens that the cluster acknowledged.
    acked: Vec<u64>,
    /// Tokens whose outcome is unknown.
    unknown: Vec<u64>,
}

impl Load {
    /// Starts `sessions` sessions, each with its own key and connection.
    pub async fn start(sessions: u64, endpoints: &[String]) -> Self {
        let manner = Manner { pause: Duration::ZERO, tokens_per_key: u64::MAX };
        Self::start_as(manner, sessions, endpoints).await
    }

    /// Like [`Self::start`], but a session adds under 50 KB of history a second on any machine.
    pub async fn start_light(sessions: u64, endpoints: &[String]) -> Self {
        let manner = Manner { pause: Duration::from_millis(20), tokens_per_key: 20 };
        Self::start_as(manner, sessions, endpoints).await
    }

    async fn start_as(manner: Manner, sessions: u64, endpoints: &[String]) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let is_slow = Arc::new(AtomicBool::new(false));
        let acked = Arc::new(AtomicU64::new(0));
        let mut running = Vec::new();
        for number in 0..sessions {
            let client = Client::builder()
                .endpoints(endpoints.to_vec())
                .deadline(TIMEOUT)
                .connect()
                .await
                .expect("a client");
            let stop = Arc::clone(&stop);
            let is_slow = Arc::clone(&is_slow);
            let acked = Arc::clone(&acked);
            running.push(tokio::spawn(append_tokens(number, manner, client, stop, is_slow, acked)));
        }
        Self { stop, is_slow, acked, sessions: running }
    }

    /// Writes only a few times a second, which leaves the CPU to other tests.
    pub fn slow_down(&self) {
        self.is_slow.store(true, Ordering::SeqCst);
    }

    /// Returns to the first pace, so that a fault meets writes in flight.
    pub fn speed_up(&self) {
        self.is_slow.store(false, Ordering::SeqCst);
    }

    /// The time until another write is acknowledged.
    pub async fn next_ack(&self) -> Duration {
        let started = Instant::now();
        let before = self.acked.load(Ordering::SeqCst);
        while self.acked.load(Ordering::SeqCst) == before {
            assert!(started.elapsed() < TIMEOUT, "no write acknowledged in {TIMEOUT:?}");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        started.elapsed()
    }

    /// Stops the load and checks every token. Returns the numbers of acknowledged and unknown
    /// writes.
    pub async fn finish(self, client: &Client) -> (u64, u64) {
        self.stop.store(true, Ordering::SeqCst);
        let mut acked = 0;
        let mut unknown = 0;
        for session in self.sessions {
            let session = session.await.expect("a session ends by itself");
            acked += session.acked.len() as u64;
            unknown += session.unknown.len() as u64;
            session.check(client).await;
        }
        (acked, unknown)
    }

    /// Like [`Self::finish`], but every write must have been acknowledged. Returns their number.
    pub async fn finish_without_failures(self, client: &Client) -> u64 {
        self.stop.store(true, Ordering::SeqCst);
        for session in self.sessions {
            let session = session.await.expect("a session ends by itself");
            assert_eq!(session.acked.len() as u64, session.sent, "unknown: {:?}", session.unknown);
            session.check(client).await;
        }
        self.acked.load(Ordering::SeqCst)
    }
}

async fn append_tokens(
    number: u64,
    Manner { pause, tokens_per_key }: Manner,
    client: Client,
    stop: Arc<AtomicBool>,
    is_slow: Arc<AtomicBool>,
    acked: Arc<AtomicU64>,
) -> Session {
    let key = format!("ledger/{number}");
    let mut session = Session { key, tokens_per_key, sent: 0, acked: vec![], unknown: vec![] };
    while !stop.load(Ordering::SeqCst) {
        let pause = if is_slow.load(Ordering::SeqCst) { SLOW_PAUSE } else { pause };
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        let token = session.sent;
        let key = session.key(token / tokens_per_key);
        session.sent += 1;
        let value = Bytes::from(format!("{token},"));
        match client.call(Op::Append(Append { key, value }), None).await {
            Ok(_) => {
                acked.fetch_add(1, Ordering::SeqCst);
                session.acked.push(token);
            }
            Err(Error::Unknown { .. }) => session.unknown.push(token),
            Err(
                Error::NotExecuted { .. } | Error::Compacted { .. } | Error::Unreachable { .. },
            ) => {}
        }
    }
    let _ = client.close().await;
    session
}

impl Session {
    fn key(&self, part: u64) -> Bytes {
        if part == 0 { self.key.clone().into() } else { format!("{}/{part}", self.key).into() }
    }

    /// The values of all its keys, joined.
    async fn stored(&self, client: &Client) -> Vec<u8> {
        let mut stored = Vec::new();
        for part in 0..=self.sent / self.tokens_per_key {
            let get = Get { key: self.key(part), ..Get::default() };
            let Ok(Success::Get { entry, .. }) = client.call(Op::Get(get), None).await else {
                panic!("{:?} cannot be read", self.key(part));
            };
            stored.extend(entry.map(|entry| entry.value).unwrap_or_default());
        }
        stored
    }

    /// Checks that every acknowledged token is stored, in order, with no duplicates or unsent
    /// tokens.
    async fn check(&self, client: &Client) {
        let value = self.stored(client).await;
        let text = std::str::from_utf8(&value).expect("tokens are text");
        let tokens: Vec<u64> =
            text.split_terminator(',').map(|token| token.parse().expect("a number")).collect();
        assert!(tokens.is_sorted(), "{:?}: out of order", self.key);
        let mut count: BTreeMap<u64, u64> = BTreeMap::new();
        for token in &tokens {
            *count.entry(*token).or_default() += 1;
        }
        for (token, times) in &count {
            assert!(*times == 1, "{:?}: token {token} is there {times} times", self.key);
            let known = self.acked.binary_search(token).is_ok() || self.unknown.contains(token);
            assert!(known, "{:?}: token {token} was reported as not executed", self.key);
        }
        for token in &self.acked {
            assert!(
                count.contains_key(token),
                "{:?}: acknowledged token {token} is lost",
                self.key
            );
        }
    }
}
