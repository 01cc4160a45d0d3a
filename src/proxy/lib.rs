//! Internal to Quorate: fault-injecting proxies, with a listener per link and rules per direction.
//!
//! ```text
//!   node 1 ──dials──► listener (1→2) ──dials──► node 2
//!              frames 1→2 ───────────────────►  rules of the way 1→2
//!              ◄─────────────────── frames 2→1  rules of the way 2→1
//! ```
//!
//! A [`Way`] is a direction between two [`Party`]s, across all their connections. Cutting the way
//! from 2 to 1 also drops node 2's replies on a connection that node 1 opened. Faults apply to
//! whole websocket frames ([`frame`]), so a peer loses messages, never part of one. On encrypted
//! connections they apply to TLS records.
//!
//! The proxies run on their own thread, so a test may block.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_sync::{Mutex, MutexGuard};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

mod connection;
pub mod frame;
mod pump;
mod rules;

pub use rules::{Counts, Delay, Rules};

/// A sender or receiver of frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// All clients together.
    Clients,
    /// A node.
    Node(u64),
}

/// A direction of traffic between two places.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Way {
    /// The sender.
    pub from: Party,
    /// The receiver.
    pub to: Party,
}

impl Way {
    /// The way from one place to another.
    #[must_use]
    pub fn new(from: Party, to: Party) -> Self {
        Self { from, to }
    }

    /// The way from one node to another.
    #[must_use]
    pub fn nodes(from: u64, to: u64) -> Self {
        Self::new(Party::Node(from), Party::Node(to))
    }

    /// The other direction.
    #[must_use]
    pub fn back(self) -> Self {
        Self::new(self.to, self.from)
    }
}

/// One connection through the proxy.
#[derive(Debug)]
struct Connection {
    /// The direction in which the connection was opened.
    way: Way,
    /// Set to true to close the connection.
    ended: watch::Sender<bool>,
    /// Whether traffic is dropped in each direction: forward, then back.
    silenced: watch::Sender<[bool; 2]>,
}

/// The state shared by all connections.
#[derive(Debug)]
struct Shared {
    seed: u64,
    state: Mutex<NetState>,
    /// Notified after each change of a rule.
    changed: watch::Sender<u64>,
    next: AtomicU64,
}

#[derive(Debug, Default)]
struct NetState {
    rules: BTreeMap<Way, Rules>,
    counts: BTreeMap<Way, Counts>,
    /// How many old frames to replay on each way.
    replays: BTreeMap<Way, u64>,
    connections: BTreeMap<u64, Arc<Connection>>,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, NetState> {
        self.state.lock()
    }

    fn rules(&self, way: Way) -> Rules {
        self.state().rules.get(&way).cloned().unwrap_or_default()
    }

    fn count(&self, way: Way, add: impl FnOnce(&mut Counts)) {
        add(self.state().counts.entry(way).or_default());
    }

    fn notify(&self) {
        self.changed.send_modify(|version| *version += 1);
    }
}

/// The network. Dropping it ends every connection and listener.
#[derive(Debug)]
pub struct Net {
    shared: Arc<Shared>,
    runtime: Handle,
    /// Ends the thread when it is dropped.
    _stop: oneshot::Sender<()>,
}

impl Net {
    /// Starts a network without links. The seed determines all random choices.
    ///
    /// # Panics
    /// If the thread cannot be started.
    #[must_use]
    pub fn start(seed: u64) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime");
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel::<()>();
        let run = move || runtime.block_on(async { drop(stopped.await) });
        std::thread::Builder::new().name("proxies".into()).spawn(run).expect("a thread");
        let (changed, _) = watch::channel(0);
        let state = Mutex::default();
        let next = AtomicU64::new(1);
        let shared = Arc::new(Shared { seed, state, changed, next });
        Self { shared, runtime: handle, _stop: stop }
    }

    /// Adds a link, and returns the address that `from` must connect to instead of `target`.
    ///
    /// # Panics
    /// If no port is free.
    #[must_use]
    pub fn link(&self, from: Party, to: Party, target: &str) -> String {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        listener.set_nonblocking(true).expect("a listener can be asynchronous");
        let address = listener.local_addr().expect("an address").to_string();
        let shared = Arc::clone(&self.shared);
        let target = target.to_owned();
        self.runtime.spawn(async move {
            let listener = TcpListener::from_std(listener).expect("a listener of the runtime");
            let way = Way::new(from, to);
            loop {
                // A brief lack of file descriptors must not close the link for good.
                let Ok((socket, _)) = listener.accept().await else {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    continue;
                };
                let number = shared.next.fetch_add(1, Ordering::Relaxed);
                let target = target.clone();
                tokio::spawn(connection::carry(Arc::clone(&shared), number, way, socket, target));
            }
        });
        address
    }

    /// Replaces the rules of a way.
    pub fn set(&self, way: Way, rules: Rules) {
        self.shared.state().rules.insert(way, rules);
        self.shared.notify();
    }

    /// Changes the rules of a way.
    pub fn change(&self, way: Way, change: impl FnOnce(&mut Rules)) {
        change(self.shared.state().rules.entry(way).or_default());
        self.shared.notify();
    }

    /// Replaces all rules: ways that are not named have none.
    pub fn set_all(&self, rules: BTreeMap<Way, Rules>) {
        self.shared.state().rules = rules;
        self.shared.notify();
    }

    /// Removes all faults.
    pub fn heal(&self) {
        for connection in self.shared.state().connections.values() {
            connection.silenced.send_replace([false, false]);
        }
        self.set_all(BTreeMap::new());
    }

    /// Cuts both ways between each node of one group and each of the other.
    pub fn split(&self, one: &[u64], other: &[u64]) {
        for (a, b) in one.iter().flat_map(|a| other.iter().map(move |b| (*a, *b))) {
            for way in [Way::nodes(a, b), Way::nodes(b, a)] {
                self.change(way, |rules| rules.cut = true);
            }
        }
    }

    /// Heals both ways between each node of one group and each of the other.
    pub fn join(&self, one: &[u64], other: &[u64]) {
        for (a, b) in one.iter().flat_map(|a| other.iter().map(move |b| (*a, *b))) {
            for way in [Way::nodes(a, b), Way::nodes(b, a)] {
                self.change(way, |rules| rules.cut = false);
            }
        }
    }

    /// Breaks the connections that were opened along `way`, and returns their number.
    pub fn reset(&self, way: Way) -> usize {
        let hit = self.connections(way);
        for connection in &hit {
            connection.ended.send_replace(true);
        }
        hit.len()
    }

    /// Breaks one connection opened along `way`, chosen by `draw`. Returns false if there is none.
    pub fn reset_one(&self, way: Way, draw: u64) -> bool {
        self.pick(way, draw).is_some_and(|connection| {
            connection.ended.send_replace(true);
            true
        })
    }

    /// Drops one connection's traffic in the given directions, until the network is healed or the
    /// connection ends. Returns false if there is no connection.
    pub fn silence_one(&self, way: Way, draw: u64, forward: bool, back: bool) -> bool {
        self.pick(way, draw).is_some_and(|connection| {
            connection.silenced.send_replace([forward, back]);
            true
        })
    }

    /// Resends frames that already passed along `way` on its newest connection, oldest first.
    pub fn replay(&self, way: Way, frames: u64) {
        self.shared.state().replays.insert(way, frames);
        self.shared.notify();
    }

    /// The traffic counters of a way.
    #[must_use]
    pub fn counts(&self, way: Way) -> Counts {
        self.shared.state().counts.get(&way).cloned().unwrap_or_default()
    }

    /// The summed traffic counters of all ways between nodes.
    #[must_use]
    pub fn total(&self) -> Counts {
        let state = self.shared.state();
        let between = state
            .counts
            .iter()
            .filter(|(way, _)| matches!((way.from, way.to), (Party::Node(_), Party::Node(_))));
        let mut total = Counts::default();
        for (_, counts) in between {
            total.add(counts);
        }
        total
    }

    fn connections(&self, way: Way) -> Vec<Arc<Connection>> {
        let state = self.shared.state();
        state.connections.values().filter(|one| one.way == way).map(Arc::clone).collect()
    }

    fn pick(&self, way: Way, draw: u64) -> Option<Arc<Connection>> {
        let all = self.connections(way);
        let place = draw.checked_rem(all.len() as u64)?;
        all.into_iter().nth(usize::try_from(place).ok()?)
    }
}

#[cfg(test)]
mod tests;
