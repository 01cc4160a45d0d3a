//! Clusters that span machines: which nodes share a machine, and the file that lists them.

use std::net::IpAddr;

use quorate_protocol::types::NodeId;

use super::raw_config::RawNode;

const CLIENT_PORT: u16 = 7101;
const PEER_PORT: u16 = 7201;
const DATA_DIR: &str = "/var/lib/quorate";

/// The host of a `host:port` address, in the form in which hosts are compared.
#[must_use]
pub fn host_of(address: &str) -> String {
    normal_host(address.rsplit_once(':').map_or(address, |(host, _)| host))
}

/// Gives all spellings of a host name or an IP address the same form.
#[must_use]
pub fn normal_host(host: &str) -> String {
    let host = host.trim_matches(['[', ']']).trim_end_matches('.');
    host.parse().map_or_else(|_| host.to_ascii_lowercase(), |ip: IpAddr| ip.to_string())
}

/// Whether a host, in its normal form, means "this machine" on every machine.
#[must_use]
pub fn is_local(host: &str) -> bool {
    let is_local_ip = |ip: IpAddr| ip.to_canonical().is_loopback() || ip.is_unspecified();
    host == "localhost" || host.parse().is_ok_and(is_local_ip)
}

/// The machine on which a field's value must be unique, or `None` if it must be unique in the file.
pub(super) fn scope(raw: &RawNode, field: &str) -> Option<String> {
    let (value, _) = raw.fields.get(field)?;
    let is_advertised = raw.fields.contains_key(&format!("{field}_advertise"));
    let is_per_machine = field == "data_dir" || is_advertised && is_local(&host_of(value));
    let (peer, _) = raw.fields.get("peer_advertise").or(raw.fields.get("peer"))?;
    Some(host_of(peer)).filter(|host| is_per_machine && !is_local(host))
}

/// The file with the nodes' secret, in a generated configuration.
pub const SECRET_FILE: &str = "peer.secret";
/// The file with the hash of the first token, in a generated configuration.
pub const FIRST_TOKEN_FILE: &str = "admin.token.sha256";

/// Generates a configuration with one node on each of `hosts`, which are in their normal form.
#[must_use]
pub fn for_machines(name: &str, hosts: &[String]) -> String {
    let name = toml::Value::from(name);
    let head = format!(
        "# Quorate: every machine has this file. After a change, run `quorate config push`.\n\
         # `quorate config print` lists all keys, and `quorate config explain KEY` describes one.\n\n\
         [cluster]\nname = {name}\nsecret_file = \"{SECRET_FILE}\"\n\
         first_token_file = \"{FIRST_TOKEN_FILE}\"\n\
         # An empty node joins the others. Only all nodes together start a new cluster.\n\
         join_listed = true\n\n\
         [tls]\nmode = \"require\"\n"
    );
    (1..).zip(hosts).fold(head, |text, (id, host)| text + &node_section(NodeId(id), host))
}

/// The `[[node]]` of a machine, after an empty line.
#[must_use]
pub fn node_section(id: NodeId, host: &str) -> String {
    let client = address(host, CLIENT_PORT);
    let peer = address(host, PEER_PORT);
    format!(
        "\n[[node]]\nid = {id}\nclient = \"{client}\"\npeer = \"{peer}\"\ndata_dir = \"{DATA_DIR}\"\n"
    )
}

fn address(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
