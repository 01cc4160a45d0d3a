//! Chooses the host names and addresses in a node's certificates.
//!
//! A new certificate keeps those of the one that it replaces, because clients may depend on a name
//! that somebody added a year ago.

use std::net::IpAddr;
use std::path::Path;

use quorate_net::tls::pem::{self, Content};
use quorate_net::tls::{certificate, certificates};

use crate::cli::shared::output::Failed;
use crate::config::{Node, host_fault};

/// The values of `--host` and `--drop-host`.
pub(super) struct HostOptions {
    added: Vec<String>,
    dropped: Vec<String>,
}

impl HostOptions {
    /// Validates the options for these nodes.
    pub(super) fn new(
        added: &[String],
        dropped: &[String],
        nodes: &[&Node],
    ) -> Result<Self, Failed> {
        let options =
            Self { added: given("--host", added)?, dropped: given("--drop-host", dropped)? };
        for node in nodes {
            let wanted = options.for_clients(node);
            if let Some(host) = options.dropped.iter().find(|host| contains(&wanted, host)) {
                return Err(Failed::usage(format!(
                    "--drop-host {host}: the addresses of node {} or --host still name it",
                    node.id
                )));
            }
        }
        Ok(options)
    }

    /// The hosts that a node's certificate for clients needs.
    pub(super) fn for_clients(&self, node: &Node) -> Vec<String> {
        [configured(node), self.added.clone()].concat()
    }

    /// The hosts to keep from the certificate in `file`, beyond `wanted`. A file that is missing or
    /// damaged has none.
    pub(super) fn kept(&self, file: &Path, wanted: &[String]) -> Vec<String> {
        let text = pem::read(file, Content::Certificates).unwrap_or_default();
        let mut old =
            certificates(text.as_bytes()).first().map(certificate::hosts).unwrap_or_default();
        old.retain(|host| !contains(wanted, host) && !contains(&self.dropped, host));
        old
    }
}

fn contains(hosts: &[String], host: &str) -> bool {
    let address = host.parse::<IpAddr>().ok();
    hosts.iter().any(|it| {
        it.eq_ignore_ascii_case(host) || (address.is_some() && it.parse().ok() == address)
    })
}

/// Validates the values of an option, each of which may be a comma-separated list.
fn given(option: &str, words: &[String]) -> Result<Vec<String>, Failed> {
    let checked = |host: &str| match host_fault(host.strip_prefix("*.").unwrap_or(host)) {
        None => Ok(host.trim_matches(['[', ']']).trim_end_matches('.').to_owned()),
        Some(fault) => Err(Failed::usage(format!(
            "{option} \"{host}\" {fault}: write a name or an IP address, such as db.example"
        ))),
    };
    words.iter().flat_map(|word| word.split(',')).map(str::trim).map(checked).collect()
}

/// The host names that clients may use for a node: those in its addresses, plus the loopback names
/// if it listens on loopback.
fn configured(node: &Node) -> Vec<String> {
    let host = |address: &str| {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        host.trim_start_matches('[').trim_end_matches(']').to_owned()
    };
    let mut hosts = vec![host(&node.client_advertise)];
    let listens = host(&node.client);
    let ip = listens.parse::<IpAddr>().ok();
    if listens == "localhost" || ip.is_some_and(|ip| ip.is_loopback() || ip.is_unspecified()) {
        hosts.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
    }
    if !ip.is_some_and(|ip| ip.is_unspecified()) {
        hosts.push(listens);
    }
    hosts.sort();
    hosts.dedup();
    hosts
}
