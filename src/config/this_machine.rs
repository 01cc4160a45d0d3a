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

/// Warns if other machines cannot reach a node by its name. Debian's installer maps a machine's own
/// name to 127.0.1.1. And a name may have only IPv6, which `0.0.0.0` does not cover.
pub fn warn_of_unreachable(config: &Config, node: &Node) {
    for address in [&node.client, &node.peer].into_iter().filter(|_| config.nodes.len() > 1) {
        if let Some(why) = hidden(address, &resolve) {
            log::warn!("node: {why}, and restart");
        }
    }
    for (key, listens, advertised, further) in [
        ("client", &node.client, &node.client_advertise, &config.listen.clients),
        ("peer", &node.peer, &node.peer_advertise, &config.listen.peers),
    ] {
        if let Some(port) = listens.strip_prefix("0.0.0.0:").filter(|_| further.is_empty())
            && has_only_ipv6(advertised)
            && is_own_address(advertised)
        {
            log::warn!(
                "node: {advertised} leads only to IPv6, where {listens} does not listen. Write \
                 {key} = \"[::]:{port}\", and restart"
            );
        }
    }
}

/// Whether `host:port` can be reached only by IPv6. It may wait for a name server.
#[must_use]
pub fn has_only_ipv6(address: &str) -> bool {
    let ips = resolve(address);
    !ips.is_empty() && ips.iter().all(|ip| ip.to_canonical().is_ipv6())
}

/// Why the members at these peer addresses could not reach the node after a restart, if its name
/// means loopback here and one of them is on another machine. It may wait for a name server.
#[must_use]
pub fn loopback_fault(node: &Node, peers: &[&str]) -> Option<String> {
    loopback_fault_with(
        [(&node.peer, &node.peer_advertise), (&node.client, &node.client_advertise)],
        peers,
        &resolve,
    )
}

/// `own` has each address that the node listens at, with the one that it advertises. If they differ,
/// a proxy may forward to loopback.
fn loopback_fault_with(
    own: [(&String, &String); 2],
    peers: &[&str],
    resolve: Resolver<'_>,
) -> Option<String> {
    let mut direct = own.into_iter().filter(|(listens, advertised)| listens == advertised);
    let why = direct.find_map(|(address, _)| hidden(address, resolve))?;
    let is_remote = |peer: &&str| resolve(peer).iter().any(|ip| !ip.is_loopback());
    peers.iter().any(is_remote).then_some(why)
}

type Resolver<'a> = &'a dyn Fn(&str) -> Vec<IpAddr>;

/// Explains that an address means loopback here, although its name does not say so.
fn hidden(address: &str, resolve: Resolver<'_>) -> Option<String> {
    let host = host_of(address);
    let ips = if is_local(&host) { Vec::new() } else { resolve(address) };
    (!ips.is_empty() && ips.iter().all(IpAddr::is_loopback)).then(|| {
        format!(
            "{host} resolves to a loopback address, so other machines cannot reach {address}. Give \
             {host} its network address in /etc/hosts"
        )
    })
}

/// This machine's name, or an empty string if it cannot be read.
#[must_use]
pub fn host_name() -> String {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_means_loopback_is_a_fault_only_beside_another_machine() {
        let resolve = |address: &str| {
            vec![IpAddr::from(if address.starts_with("here") {
                [127, 0, 1, 1]
            } else {
                [10, 0, 0, 2]
            })]
        };
        let is_fault = |listens: &str, advertised: &str, peer| {
            let own = (&listens.to_owned(), &advertised.to_owned());
            loopback_fault_with([own, own], &[peer], &resolve).is_some()
        };
        assert!(is_fault("here:1", "here:1", "there:1"));
        assert!(!is_fault("here:1", "here:1", "here:2"));
        assert!(!is_fault("here:1", "proxy:1", "there:1"));
        assert!(!is_fault("there:2", "there:2", "there:1"));
    }
}
