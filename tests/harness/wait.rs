//! Conditions with a deadline, and addresses that are free.

use std::hash::{BuildHasher, RandomState};
use std::net::{TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Looks until there is an answer; panics after the deadline.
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

/// Looks, without a runtime, until it is so; panics after 20 s.
///
/// # Panics
/// When it does not come about in time.
pub fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !done() {
        assert!(Instant::now() < deadline, "no {what} within 20 s");
        std::thread::yield_now();
    }
}

/// Ports that the system gives to nobody who does not ask for one by number: a proxy or a
/// client's connection would else take one between its choice and the start of its node.
const PORTS: Range<u16> = 10_000..32_000;

/// How many ports a process reserves at a time.
const BLOCK: u16 = 32;

/// The ports that this process has reserved. Other test processes leave them alone, also while the
/// node that listened there is down.
struct Reserved {
    /// A UDP socket at the first port of each block marks it until the process ends.
    markers: Vec<UdpSocket>,
    unused: Range<u16>,
}

static RESERVED: Mutex<Reserved> = Mutex::new(Reserved { markers: Vec::new(), unused: 0..0 });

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
        self.markers.push(marker);
        self.unused = first..first + BLOCK;
    }
}
