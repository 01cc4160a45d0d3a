//! Keeps a node from being open to other machines by accident.

use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs};
use std::path::Path;

use quorate_actors::gateway::auth::login_token::hash_in;
use quorate_actors::settings::{Exposure, FirstTokens};
use quorate_config::multi_machine::host_of;
use quorate_config::{Config, Node, without_scheme};
use quorate_net::{secrets, text};
use quorate_protocol::wire::client::TokenHash;

use crate::Error;
use crate::start::Launcher;

/// The file beside the configuration with whose token an empty node finds its cluster.
pub const JOIN_TOKEN: &str = "join.token";

/// The most bytes to read from a token's file.
const TOKEN_FILE_BYTES: u64 = 64 << 10;

const OPEN_OR_TOKENS: &str = "To keep the cluster open, set cluster.open = true. To close it, first \
    turn tokens on and give each program one (docs/operate/tokens.md)";

/// Finds the IP addresses of a `host:port`; none if they are not known.
type Resolver = fn(&str) -> Vec<IpAddr>;

/// An address on which a node listens.
struct Listener<'a> {
    key: &'static str,
    address: &'a str,
    ips: Vec<IpAddr>,
    is_for_peers: bool,
    requires_tls: bool,
}

impl Listener<'_> {
    fn is_beyond_loopback(&self) -> bool {
        self.ips.is_empty() || !self.ips.iter().all(|ip| ip.to_canonical().is_loopback())
    }

    /// Whether other machines can connect without a certificate or the secret.
    fn is_public(&self, config: &Config) -> bool {
        let is_guarded = match self.is_for_peers {
            true => self.requires_tls || config.secret.is_some(),
            false => self.requires_tls && config.tls.client_certificates,
        };
        !is_guarded && self.is_beyond_loopback()
    }
}

/// Decides whom a starting node lets in. etcd's flags open a node, as they open etcd.
///
/// # Errors
/// If the node would be open by accident, or its first tokens cannot be read.
pub fn check(config: &Config, node: &Node, launcher: Launcher) -> Result<Exposure, Error> {
    // An address that cannot be resolved is reported later, when it is bound.
    let resolve: Resolver =
        |it| it.to_socket_addrs().into_iter().flatten().map(|it| it.ip()).collect();
    judge(config, node, launcher, resolve)
}

/// Checks all listed nodes, without looking names up. Returns a warning if the file does not show
/// that programs on other machines can get in.
///
/// # Errors
/// See [`check`].
pub fn check_listed(config: &Config, launcher: Launcher) -> Result<Option<String>, Error> {
    let as_written: Resolver = |address| match host_of(address).as_str() {
        "localhost" => vec![Ipv4Addr::LOCALHOST.into()],
        host => host.parse().into_iter().collect(),
    };
    let mut is_in_doubt = false;
    for node in &config.nodes {
        let exposure = judge(config, node, launcher, as_written)?;
        is_in_doubt |= may_lock_out(config, &exposure) && exposure.first_tokens.is_none();
    }
    Ok(is_in_doubt.then(|| {
        format!(
            "the nodes refuse programs on other machines that have no token. {OPEN_OR_TOKENS}. If \
             it requires tokens already, cluster.open = false ends this warning"
        )
    }))
}

/// Whether the node refuses anonymous strangers, although its owner has not asked for that.
fn may_lock_out(config: &Config, exposure: &Exposure) -> bool {
    exposure.is_closed() && !config.is_set("cluster.open")
}

fn judge(
    config: &Config,
    node: &Node,
    launcher: Launcher,
    resolve: Resolver,
) -> Result<Exposure, Error> {
    let secret_file = config.text("cluster.secret_file");
    if !secret_file.is_empty() && config.secret.is_none() {
        let text =
            format!("cluster.secret_file = \"{secret_file}\" cannot be read: permission denied");
        return Err(Error::config(text));
    }
    let is_open = config.cluster.open || launcher == Launcher::Etcd;
    let mut exposure =
        Exposure { is_open, first_tokens: first_tokens(config, node)?, ..Exposure::default() };
    for listener in listeners(config, node, resolve) {
        let Listener { key, address, .. } = listener;
        let refuse =
            |why| Err(Error::config(format!("node {}: {key} = \"{address}\" {why}", node.id)));
        let is_wildcard = listener.ips.iter().any(IpAddr::is_unspecified);
        if is_wildcard && !listener.requires_tls && !node.insecure_listen {
            return refuse(
                "resolves to all addresses of this machine, and connections are not encrypted. Use \
                 TLS or a private address, or set insecure_listen = true",
            );
        }
        match (listener.is_public(config), listener.is_for_peers) {
            (true, true) if !is_open => {
                return refuse(
                    "lets any machine that reaches it act as a member, and copy all data. Set \
                     cluster.secret_file or tls.mode = \"require\", or keep the cluster open with \
                     cluster.open = true (docs/operate/security.md)",
                );
            }
            (true, true) => exposure.has_public_peers = true,
            (true, false) => exposure.has_public_clients = true,
            (false, _) => {}
        }
    }
    Ok(exposure)
}

fn listeners<'a>(
    config: &'a Config,
    node: &'a Node,
    resolve: Resolver,
) -> impl Iterator<Item = Listener<'a>> {
    let listen = &config.listen;
    let all = [("client", false, &node.client), ("peer", true, &node.peer)].into_iter();
    let all = all.chain(listen.clients.iter().map(|it| ("listen.clients", false, it)));
    let all = all.chain(listen.http.iter().map(|it| ("listen.http", false, it)));
    let all = all.chain(listen.peers.iter().map(|it| ("listen.peers", true, it)));
    all.map(move |(key, is_for_peers, address)| {
        let (has_tls, address) = without_scheme(address);
        let mode = if is_for_peers { config.tls.peer_mode() } else { config.tls.client_mode() };
        let requires_tls = mode == "require" && has_tls != Some(false);
        Listener { key, address, ips: resolve(address), is_for_peers, requires_tls }
    })
}

fn first_tokens(config: &Config, node: &Node) -> Result<Option<FirstTokens>, Error> {
    if config.cluster.first_token_file.is_empty() {
        return Ok(None);
    }
    let admin = token_hash(&config.file(&config.cluster.first_token_file, node.id))?;
    let join = config.file(JOIN_TOKEN, node.id);
    Ok(Some(FirstTokens { admin, join: join.exists().then(|| token_hash(&join)).transpose()? }))
}

fn token_hash(file: &Path) -> Result<TokenHash, Error> {
    let refuse = |why: &str| Error::config(format!("the token's file {}: {why}", file.display()));
    let text =
        text::read_file(file, TOKEN_FILE_BYTES).map_err(|error| refuse(&error.to_string()))?;
    hash_in(secrets::token_of_file(&text).map_err(refuse)?).ok_or_else(|| {
        refuse("it must hold qt_ and 64 random hexadecimal digits, or sha256: and the hash of such a token")
    })
}

#[cfg(test)]
mod tests;
