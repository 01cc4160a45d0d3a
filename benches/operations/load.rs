//! Background writers that run until stopped, and their statistics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_client::Client;
use quorate_protocol::wire::client::{Op, Put};
use quorate_sync::Mutex;
use tokio::task::JoinHandle;

/// The shape of a load: clients, outstanding writes, and working set.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) clients: u64,
    pub(crate) outstanding: u64,
    pub(crate) keys: u64,
    pub(crate) value_bytes: usize,
    /// How long each writer waits between two writes.
    pub(crate) pause: Duration,
}

/// The writers.
pub(crate) struct Writers {
    stop: Arc<AtomicBool>,
    done: Arc<AtomicU64>,
    failed: Arc<Mutex<Vec<String>>>,
    running: Vec<JoinHandle<()>>,
}

impl Writers {
    pub(crate) async fn start(endpoints: &[String], shape: Shape) -> Self {
        let mut writers = Self {
            stop: Arc::default(),
            done: Arc::default(),
            failed: Arc::default(),
            running: vec![],
        };
        for number in 0..shape.clients {
            let client = Arc::new(client(endpoints).await);
            for lane in 0..shape.outstanding {
                let first = (number * shape.outstanding + lane) * 7_919;
                writers.running.push(writers.spawn(Arc::clone(&client), first, shape));
            }
        }
        writers
    }

    fn spawn(&self, client: Arc<Client>, first: u64, shape: Shape) -> JoinHandle<()> {
        let stop = Arc::clone(&self.stop);
        let done = Arc::clone(&self.done);
        let failed = Arc::clone(&self.failed);
        tokio::spawn(async move {
            let mut next = first;
            while !stop.load(Ordering::Relaxed) {
                let put = put(next % shape.keys, shape.value_bytes, next);
                next += 1;
                match client.call(put, None).await {
                    Ok(_) => drop(done.fetch_add(1, Ordering::Relaxed)),
                    Err(error) => failed.lock().push(error.to_string()),
                }
                if !shape.pause.is_zero() {
                    tokio::time::sleep(shape.pause).await;
                }
            }
        })
    }

    pub(crate) fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    /// Waits for the next write that is acknowledged.
    pub(crate) async fn next(&self) -> Duration {
        let started = Instant::now();
        let before = self.done();
        while self.done() == before {
            assert!(started.elapsed() < Duration::from_secs(60), "no write in a minute");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        started.elapsed()
    }

    /// Stops the writers and returns their errors.
    pub(crate) async fn finish(self) -> Vec<String> {
        self.stop.store(true, Ordering::Relaxed);
        for writer in self.running {
            writer.await.expect("a writer ends by itself");
        }
        std::mem::take(&mut *self.failed.lock())
    }
}

pub(crate) async fn client(endpoints: &[String]) -> Client {
    let builder = Client::builder().endpoints(endpoints.to_vec());
    builder.deadline(Duration::from_secs(60)).connect().await.expect("a client")
}

fn put(key: u64, bytes: usize, seed: u64) -> Op {
    // Vary the bytes, so that compression gains nothing.
    let mut value = Vec::with_capacity(bytes + 8);
    let mut word = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    while value.len() < bytes {
        word ^= word << 13;
        word ^= word >> 7;
        word ^= word << 17;
        value.extend_from_slice(&word.to_le_bytes());
    }
    value.truncate(bytes);
    let key = Bytes::from(format!("key/{key:08}"));
    let value = Bytes::from(value);
    Op::Put(Put { key, value, ..Put::default() })
}

/// Writes each of `keys` keys once.
pub(crate) async fn fill(endpoints: &[String], keys: u64, value_bytes: usize) {
    let client = client(endpoints).await;
    let mut waiting = std::collections::VecDeque::new();
    for key in 0..keys {
        if waiting.len() >= 512 {
            let oldest: quorate_client::Pending = waiting.pop_front().expect("not empty");
            oldest.await.expect("a write");
        }
        waiting.push_back(client.submit(put(key, value_bytes, key), None));
    }
    for pending in waiting {
        pending.await.expect("a write");
    }
}

#[expect(clippy::cast_precision_loss, reason = "for a person")]
pub(crate) fn as_float(number: u64) -> f64 {
    number as f64
}
