//! Waits for conditions with a deadline, and finds free addresses.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::net::{TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Polls until the closure returns a value. Panics after the deadline.
pub async fn wait_for<T>(
    what: &str,
    time: Duration,
    mut look: impl AsyncFnMut() -> Option<T>,
) -> T {
    let deadline = Instant::now() + time;
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(Instant::now() < deadline, "no {what} within {time:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Polls until `done` returns true. Blocks, so it needs no async runtime.
///
/// # Panics
/// If that takes over 20 s.
pub fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !done() {
        assert!(Instant::now() < deadline, "no {what} within 20 s");
        std::thread::yield_now();
    }
}

/// Ports below the ephemeral range. A proxy or an outgoing connection could take an ephemeral port
/// before the node that it was chosen for has started.
const PORTS: Range<u16> = 10_000..32_000;

/// How many ports a process reserves at a time.
const BLOCK: u16 = 32;

/// The most blocks that a process keeps. The tests that used older blocks are assumed to have
/// ended.
const MOST_BLOCKS: usize = 200;

/// The ports that this process has reserved. Other test processes leave them alone, also while the
/// node that listened there is down.
struct Reserved {
    /// A block is reserved by binding a UDP socket to its first port. The oldest socket comes
    /// first.
    markers: VecDeque<UdpSocket>,
    unused: Range<u16>,
}

static RESERVED: Mutex<Reserved> = Mutex::new(Reserved { markers: VecDeque::new(), unused: 0..0 });

/// Addresses that nobody listens on now, and that no other test gets.
#[must_use]
pub fn free_addresses(count: u64) -> Vec<String> {
    let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    (0..count).map(|_| reserved.free_address()).collect()
}

impl Reserved {
    fn free_address(&mut self) -> String {
        loop {
            let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
            match self.unused.find(is_free) {
                Some(port) => return format!("127.0.0.1:{port}"),
                None => self.reserve_block(),
            }
        }
    }

    /// Takes a random block: late connections may still arrive at the one that was freed last.
    fn reserve_block(&mut self) {
        let order = RandomState::new();
        let mut blocks: Vec<u16> = PORTS.step_by(BLOCK.into()).collect();
        blocks.sort_by_cached_key(|first| order.hash_one(first));
        let mark = |first| Some((first, UdpSocket::bind(("127.0.0.1", first)).ok()?));
        let (first, marker) = blocks.into_iter().find_map(mark).expect("a free block of ports");
        if self.markers.len() == MOST_BLOCKS {
            self.markers.pop_front();
        }
        self.markers.push_back(marker);
        self.unused = first..first + BLOCK;
    }
}
