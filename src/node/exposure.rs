//! Keeps a node from being open to everybody by accident.

use std::net::ToSocketAddrs;

use quorate_config::{Config, Node, without_scheme};

use crate::Error;

/// Refuses to listen unencrypted on all interfaces unless `insecure_listen` is set. This includes
/// host names that resolve to the wildcard address.
///
/// # Errors
/// If an address is refused.
pub fn check(config: &Config, node: &Node) -> Result<(), Error> {
    let (clients, peers) = (config.tls.client_mode(), config.tls.peer_mode());
    let all = [("client", clients, &node.client), ("peer", peers, &node.peer)].into_iter();
    let all = all.chain(config.listen.clients.iter().map(|it| ("listen.clients", clients, it)));
    let all = all.chain(config.listen.http.iter().map(|it| ("listen.http", clients, it)));
    let all = all.chain(config.listen.peers.iter().map(|it| ("listen.peers", peers, it)));
    for (key, mode, address) in all {
        let (has_tls, address) = without_scheme(address);
        if mode == "require" && has_tls != Some(false) {
            continue;
        }
        // An address that cannot be resolved is reported later, when it is bound.
        let mut resolved = address.to_socket_addrs().into_iter().flatten();
        if !node.insecure_listen && resolved.any(|address| address.ip().is_unspecified()) {
            let text = format!(
                "node {}: {key} = \"{address}\" resolves to all addresses of this machine, and connections are not \
                 encrypted: anyone who can reach it could read and write. Use a private address, or set \
                 insecure_listen = true",
                node.id
            );
            return Err(Error::config(text));
        }
    }
    Ok(())
}
