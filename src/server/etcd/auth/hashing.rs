//! Runs password hashes off the node's thread, and limits their number and rate.
//!
//! Each address has one hash under way at a time, and pauses after a wrong password. So guessing
//! is slow, and a right password from the same address is only delayed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_actors::runtime::tasks;
use quorate_etcd::Error;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// How many hashes run at once. Each takes a core and 19 MiB.
const THREADS: usize = 2;
/// How many calls may wait for a hash.
const WAITING: usize = 512;
/// How many of them may be from one address.
const WAITING_PER_ADDRESS: usize = 256;
/// How long a call waits for its turn.
const LONGEST_WAIT: Duration = Duration::from_secs(15);
/// The pause after a wrong password.
const PAUSE: Duration = Duration::from_millis(200);

/// The queues for password hashes.
pub(in crate::etcd) struct Hashing {
    threads: Arc<Semaphore>,
    /// One permit for each address. Every call of the address holds a reference.
    queues: RefCell<BTreeMap<Option<IpAddr>, Arc<Semaphore>>>,
}

impl Hashing {
    pub(in crate::etcd) fn new() -> Self {
        Self { threads: Arc::new(Semaphore::new(THREADS)), queues: RefCell::default() }
    }

    /// Runs `hash` when it is the address's turn. A result of `None` counts as a wrong password.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        from: Option<IpAddr>,
        hash: impl FnOnce() -> Option<T> + Send + 'static,
    ) -> Result<Option<T>, Error> {
        let queue = self.join(from).ok_or(Error::TOO_MANY_REQUESTS)?;
        let threads = Arc::clone(&self.threads);
        let permits = async { (queue.acquire_owned().await, threads.acquire_owned().await) };
        let (turn, thread) =
            timeout(LONGEST_WAIT, permits).await.map_err(|_| Error::TOO_MANY_REQUESTS)?;
        // The task keeps the permits even if the client hangs up.
        let task = tasks::spawn(async move {
            let result = tasks::spawn_blocking(hash).await;
            drop(thread);
            if matches!(result, Ok(None)) {
                sleep(PAUSE).await;
            }
            drop(turn);
            result
        });
        task.await.and_then(|result| result).map_err(|_| Error::STOPPED)
    }

    /// The address's queue, if there is room for another call.
    fn join(&self, from: Option<IpAddr>) -> Option<Arc<Semaphore>> {
        let calls = |queue: &Arc<Semaphore>| Arc::strong_count(queue) - 1;
        let mut queues = self.queues.borrow_mut();
        queues.retain(|_, queue| calls(queue) > 0);
        let all: usize = queues.values().map(calls).sum();
        let queue = queues.entry(from).or_insert_with(|| Arc::new(Semaphore::new(1)));
        (all < WAITING && calls(queue) < WAITING_PER_ADDRESS).then(|| Arc::clone(queue))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_hashes_are_bounded_for_each_address_and_in_all() {
        let hashing = Hashing::new();
        let fill = |last: u8| -> Vec<_> {
            let from = Some(IpAddr::from([127, 0, 0, last]));
            (0..1_000).filter_map(|_| hashing.join(from)).collect()
        };
        assert_eq!([1, 2, 3].map(fill).map(|calls| calls.len()), [256, 256, 0]);
        assert_eq!(fill(3).len(), 256, "calls that ended make room");
    }
}
