//! Finds out which node of the configuration belongs to this machine.

use std::net::{IpAddr, ToSocketAddrs, UdpSocket};
use std::process::Command;

use crate::multi_machine::{host_of, is_local, normal_host};
use crate::{Config, Node};

/// The nodes that have this machine's host name, or else one of its IP addresses.
#[must_use]
pub fn candidates(config: &Config) -> Vec<&Node> {
    let name = host_name();
    let has_name = |node: &&Node| {
        let hosts = [&node.peer_advertise, &node.client_advertise];
        hosts.into_iter().any(|address| is_same_host(&host_of(address), &name))
    };
    let mut found: Vec<&Node> = config.nodes.iter().filter(has_name).collect();
    if found.len() != 1 {
        found = config.nodes.iter().filter(|node| is_own_address(&node.peer_advertise)).collect();
    }
    found
}

/// Explains how many nodes belong to this machine. `count` is that number in words, such as "no
/// node".
#[must_use]
pub fn mismatch(config: &Config, count: &str) -> String {
    let name = host_name();
    let describe = |node: &Node| format!("node {} is at {}", node.id, node.peer_advertise);
    let nodes: Vec<String> = config.nodes.iter().map(describe).collect();
    format!(
        "{count} of {} matches this machine by host name (\"{name}\") or by IP address: {}",
        config.name(),
        nodes.join(", ")
    )
}

/// Warns if other machines cannot reach a node because its name means loopback here. Debian's
/// installer maps a machine's own name to 127.0.1.1.
pub fn warn_of_loopback(config: &Config, node: &Node) {
    for address in [&node.client, &node.peer] {
        let host = host_of(address);
        if config.nodes.len() == 1 || is_local(&host) {
            continue;
        }
        let ips = resolve(address);
        if !ips.is_empty() && ips.iter().all(IpAddr::is_loopback) {
            log::warn!(
                "node: {host} resolves to a loopback address, so other machines cannot reach \
                 {address}. Give {host} its network address in /etc/hosts, and restart"
            );
        }
    }
}

/// This machine's name, or an empty string if it cannot be read.
fn host_name() -> String {
    let name = std::fs::read("/proc/sys/kernel/hostname")
        .or_else(|_| Command::new("uname").arg("-n").output().map(|output| output.stdout));
    normal_host(String::from_utf8_lossy(&name.unwrap_or_default()).trim())
}

/// Whether two names are equal, or one is the other without its domain.
fn is_same_host(listed: &str, own: &str) -> bool {
    let extends =
        |long: &str, short| long.strip_prefix(short).is_some_and(|it| it.starts_with('.'));
    let is_name = listed.parse::<IpAddr>().is_err();
    listed == own || is_name && (extends(listed, own) || extends(own, listed))
}

/// Whether an address belongs to this machine. The test is to bind it, which sends nothing.
fn is_own_address(address: &str) -> bool {
    resolve(address).into_iter().any(|ip| UdpSocket::bind((ip, 0)).is_ok())
}

fn resolve(address: &str) -> Vec<IpAddr> {
    address.to_socket_addrs().into_iter().flatten().map(|address| address.ip()).collect()
}
