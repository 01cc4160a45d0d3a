//! Gives each test loopback ports that no other test uses.

use std::hash::{BuildHasher, RandomState};
use std::net::{TcpListener, UdpSocket};
use std::ops::Range;

use quorate_sync::Mutex;

/// Ports below the ephemeral range. A proxy or an outgoing connection could take an ephemeral port
/// before the node that it was chosen for has started.
const PORTS: Range<u16> = 10_000..32_000;

/// The ports of the members archived in `tests/released/`. They are never given out, because
/// etcd's flags cannot override the addresses in those members' logs.
const ARCHIVED: Range<u16> = 23_791..23_804;

/// Ports are reserved in blocks of this size.
const BLOCK: u16 = 32;

/// The ports that this process has reserved until it ends. It gives each out only once, and other
/// test processes leave them alone, also while the node that listened there is down.
struct Reserved {
    /// A block is reserved by binding a UDP socket to its first port.
    markers: Vec<UdpSocket>,
    unused: Range<u16>,
}

static RESERVED: Mutex<Reserved> = Mutex::new(Reserved { markers: Vec::new(), unused: 0..0 });

/// Addresses that nobody listens on now, and that no other test gets. Their ports need not be
/// consecutive.
#[must_use]
pub fn free_addresses(count: u64) -> Vec<String> {
    let mut reserved = RESERVED.lock();
    (0..count).map(|_| reserved.free_address()).collect()
}

/// At least `count` consecutive ports that no other test gets, for a program that computes its
/// ports from the first one.
pub(crate) fn consecutive_ports(count: u16) -> Range<u16> {
    RESERVED.lock().reserve(count)
}

impl Reserved {
    fn free_address(&mut self) -> String {
        loop {
            let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
            match self.unused.find(is_free) {
                Some(port) => return format!("127.0.0.1:{port}"),
                None => self.unused = self.reserve(BLOCK),
            }
        }
    }

    /// Reserves adjacent blocks with at least `count` ports. They are chosen at random, because
    /// late connections may still arrive at the block that was freed last.
    fn reserve(&mut self, count: u16) -> Range<u16> {
        let length = count.next_multiple_of(BLOCK);
        let order = RandomState::new();
        let mut starts: Vec<u16> =
            (PORTS.start..=PORTS.end - length).step_by(BLOCK.into()).collect();
        starts.retain(|first| first + length <= ARCHIVED.start || *first >= ARCHIVED.end);
        starts.sort_by_cached_key(|first| order.hash_one(first));
        let (ports, markers) = starts
            .into_iter()
            .find_map(|first| Some((first..first + length, mark(first..first + length)?)))
            .expect("free blocks of ports");
        self.markers.extend(markers);
        ports
    }
}

/// Binds the marker of each block of `ports`. Returns `None` if one of them is reserved already.
fn mark(ports: Range<u16>) -> Option<Vec<UdpSocket>> {
    ports.step_by(BLOCK.into()).map(|first| UdpSocket::bind(("127.0.0.1", first)).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::playground::first_port;

    #[test]
    fn no_other_test_gets_a_port_of_a_playground() {
        let ports: Vec<u16> = (0..10).map(|_| first_port()).collect();
        // The nine client ports start at the first port. The peer ports are 100 higher.
        let used =
            ports.iter().flat_map(|first| (*first..first + 9).chain(first + 100..first + 109));
        let others = free_addresses(1_000);
        for port in used {
            let block = port - (port - PORTS.start) % BLOCK;
            assert!(mark(block..block + BLOCK).is_none(), "another process can reserve {port}");
            assert!(!others.contains(&format!("127.0.0.1:{port}")), "{port} was given out twice");
        }
    }
}
