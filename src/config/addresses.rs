//! Checks the addresses outside `[[node]]`, and the rules that depend on certificates.

use quorate_net::address_of;
use quorate_protocol::types::NodeId;

use super::check::Check;
use super::{Cluster, Listen, Node, Tls, Values};

/// Splits the scheme off an address of `[listen]`. Returns whether the scheme, if there is one,
/// asks for TLS, and the rest of the address.
#[must_use]
pub fn without_scheme(address: &str) -> (Option<bool>, &str) {
    match address.split_once("://") {
        Some(("http", rest)) => (Some(false), rest),
        Some(("https", rest)) => (Some(true), rest),
        _ => (None, address),
    }
}

/// Parses an entry of `cluster.peers`.
#[must_use]
pub fn peer_in(entry: &str) -> Option<(NodeId, &str)> {
    let (id, address) = entry.split_once('=')?;
    let id = id.parse::<std::num::NonZeroU16>().ok()?;
    address_of(address).is_ok().then_some((NodeId(id.get().into()), address))
}

impl Check<'_> {
    pub(super) fn further_addresses(&mut self, nodes: &[Node]) {
        let values = Values(&self.read.values);
        let (listen, tls, peers) =
            (Listen::of(&values), Tls::of(&values), Cluster::of(&values).peers);
        if !peers.is_empty() && values.text("etcd.name").is_empty() {
            self.key(
                "cluster.peers",
                "cluster.peers needs etcd.name".to_owned(),
                "set etcd.name".to_owned(),
            );
        }
        let mut ids: Vec<NodeId> = nodes.iter().map(|node| node.id).collect();
        for entry in &peers {
            match peer_in(entry).filter(|(id, _)| !ids.contains(id)) {
                Some((id, _)) => ids.push(id),
                None => {
                    let what = format!("cluster.peers has \"{entry}\"");
                    self.key(
                        "cluster.peers",
                        what,
                        "write ID=HOST:PORT, with a unique id".to_owned(),
                    );
                }
            }
        }
        let lists = [
            ("listen.clients", listen.clients),
            ("listen.http", listen.http),
            ("listen.peers", listen.peers),
            ("listen.probes", listen.probes),
        ];
        for (key, address) in
            lists.iter().flat_map(|(key, all)| all.iter().map(move |it| (*key, it)))
        {
            let why = match without_scheme(address) {
                (Some(_), _) if key == "listen.peers" => Err("has a scheme"),
                (Some(true), _) if tls.client_mode() == "off" => Err("needs tls.mode"),
                (_, bare) => address_of(bare),
            };
            if let Err(why) = why {
                self.key(
                    key,
                    format!("{key} has \"{address}\", which {why}"),
                    "write host:port".to_owned(),
                );
            }
        }
    }

    /// Rejects rules for client certificates if such certificates are optional. A client could then
    /// avoid the rules by presenting no certificate.
    pub(super) fn certificate_rules(&mut self) {
        let tls = Tls::of(&Values(&self.read.values));
        let rules = [
            ("tls.client_crl", tls.client_crl.is_empty()),
            ("tls.client_hosts", tls.client_hosts.is_empty()),
        ];
        for (key, _) in
            rules.into_iter().filter(|(_, is_empty)| !is_empty && !tls.client_certificates)
        {
            let what = format!("{key} has no effect on clients without a certificate");
            self.key(key, what, "set tls.client_certificates = true".to_owned());
        }
    }
}
