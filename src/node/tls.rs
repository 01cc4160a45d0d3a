//! Loads and checks the certificates that the configuration names for a node.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_actors::runtime::sockets::tls::{Keyrings, Tls};
use quorate_config::{Config, Node};
use quorate_net::tls::certificate::{day, judge_peer, names_host};
use quorate_net::tls::chain::Fault;
use quorate_net::tls::{Files, Keyring, Pair, Role, Rules, Security};

use crate::{Error, ErrorKind};

/// Loads a node's certificates and its trusted CA. Returns `None` if TLS is off.
///
/// # Errors
/// If a file cannot be used, or the certificate belongs to another node.
pub fn keyrings(config: &Config, node: &Node) -> Result<Tls, Error> {
    let keyrings = open(config, node)?;
    let all = keyrings.iter().flat_map(Keyrings::all);
    for why in all.filter_map(|(_, keyring)| verify(keyring, node).err()) {
        log::warn!("tls: {why}");
    }
    Ok(keyrings)
}

fn open(config: &Config, node: &Node) -> Result<Tls, Error> {
    let tls = &config.tls;
    if tls.mode == "off" {
        return Ok(None);
    }
    let open = |[certificate, key, ca]: [&str; 3], role, rules| {
        let own =
            Pair { certificate: config.file(certificate, node.id), key: config.file(key, node.id) };
        let files = Files { ca: config.file(ca, node.id), own: Some(own) };
        Keyring::with_rules(files, role, rules).map(Arc::new).map_err(|why| {
            if config.file(certificate, node.id).exists() {
                return unusable(why);
            }
            unusable(format!(
                "{why}. With tls.mode, node {0} needs certificates: `quorate certs init` once, then \
                 `quorate certs node {0}`",
                node.id
            ))
        })
    };
    let role = Role::Server { clients_prove: tls.client_certificates };
    let of_clients = rules(config, node, &tls.client_crl, &tls.client_hosts);
    let clients = (tls.client_mode() != "off")
        .then(|| open([&tls.client_cert, &tls.client_key, &tls.ca], role, of_clients));
    let ca = if tls.peer_ca.is_empty() { &tls.ca } else { &tls.peer_ca };
    let of_peers = Rules {
        names: tls.peer_names.clone(),
        ..rules(config, node, &tls.peer_crl, &tls.peer_hosts)
    };
    let peers = (tls.peer_mode() != "off")
        .then(|| open([&tls.peer_cert, &tls.peer_key, ca], Role::Member, of_peers));
    let (clients, peers) = (clients.transpose()?, peers.transpose()?);
    peers.iter().try_for_each(|peers| check_name(config, node, peers)).map_err(unusable)?;
    Ok(Some(Keyrings {
        clients,
        peers,
        also_clear: tls.mode == "accept",
        accepts_hosts: tls.peer_identity == "host",
        checks_source: tls.peer_identity == "host"
            && !config.etcd.name.is_empty()
            && config.etcd.check_peer_source,
        certificate_logins: tls.certificate_logins,
    }))
}

fn rules(config: &Config, node: &Node, revoked: &str, hosts: &[String]) -> Rules {
    Rules {
        revoked: (!revoked.is_empty()).then(|| config.file(revoked, node.id)),
        names: Vec::new(),
        hosts: hosts.to_vec(),
        suites: config.tls.cipher_suites.clone(),
        refuses_1_2: config.tls.versions == "1.3",
        refuses_1_3: config.tls.versions == "1.2",
    }
}

fn check_name(config: &Config, node: &Node, peers: &Keyring) -> Result<(), String> {
    let Some(own) = peers.own() else { return Ok(()) };
    let host = (config.tls.peer_identity == "host").then(|| node.peer_advertise.clone());
    judge_peer(&own, &config.cluster.name, node.id.0, host.as_slice())
        .map_err(|why| format!("tls.peer_cert: {why}"))
}

/// Checks that the node could start with this peer keyring, and that the peers would accept it.
fn judge_peers(config: &Config, node: &Node, peers: &Keyring) -> Result<(), String> {
    check_name(config, node, peers)?;
    verify(peers, node)
}

/// Like [`judge_peers`], but clients may trust a different CA than the nodes do.
fn judge_clients(node: &Node, clients: &Keyring) -> Result<(), String> {
    if clients.verify_own() == Err(Fault::UnknownIssuer) { Ok(()) } else { verify(clients, node) }
}

/// Refuses a new client-facing certificate if it fails a check that the current one passes.
fn judge_renewal(node: &Node, old: &Keyring, new: &Keyring) -> Result<(), String> {
    judge_clients(node, new)?;
    let faults = [verify, check_host]
        .map(|check| check(old, node).ok().and_then(|()| check(new, node).err()));
    let fault = faults.into_iter().flatten().next();
    fault.map_or(Ok(()), |why| Err(format!("{why}. If that is intended, restart the node")))
}

fn check_host(clients: &Keyring, node: &Node) -> Result<(), String> {
    let address = &node.client_advertise;
    let is_named = clients.own().is_none_or(|own| names_host(&own, address));
    if is_named {
        Ok(())
    } else {
        Err(format!("tls.client_cert does not name the host of {address}"))
    }
}

/// Loads the changed certificates, unless the startup checks, a peer or a client would refuse them.
/// Returns for each purpose (client, peer) whether its files were new, or why they were refused.
pub fn refresh(
    config: &Config,
    node: &Node,
    tls: &Keyrings,
) -> Vec<(&'static str, Result<bool, String>)> {
    let clients =
        tls.clients.iter().map(|it| ("client", it.refresh_if(|new| judge_renewal(node, it, new))));
    let peers =
        tls.peers.iter().map(|it| ("peer", it.refresh_if(|new| judge_peers(config, node, new))));
    clients.chain(peers).collect()
}

/// Calls [`refresh`] and logs which certificates were reloaded. Returns whether any were.
pub(crate) fn reload(config: &Config, node: &Node, tls: &Keyrings) -> Result<bool, String> {
    let all = refresh(config, node, tls);
    for (purpose, _) in all.iter().filter(|(_, taken)| *taken == Ok(true)) {
        log::info!("tls: new connections use the reloaded {purpose} certificate");
    }
    let any = all.into_iter().try_fold(false, |any, (_, taken)| taken.map(|taken| any || taken));
    any.map_err(|why| {
        format!("its changed certificates cannot be used, so the old ones stay in use: {why}")
    })
}

/// Checks that the loaded certificates would be accepted now.
pub(crate) fn judge(config: &Config, node: &Node, tls: &Keyrings) -> Result<(), String> {
    tls.peers.iter().try_for_each(|peers| judge_peers(config, node, peers))?;
    tls.clients.iter().try_for_each(|clients| judge_clients(node, clients))
}

/// Checks the certificates that a start with this configuration would load.
pub(crate) fn judge_files(config: &Config, node: &Node) -> Result<(), String> {
    let tls = open(config, node).map_err(|error| error.to_string())?;
    tls.map_or(Ok(()), |tls| judge(config, node, &tls))
}

/// The TLS settings for clients that run inside a node's process.
pub(crate) fn client_security(config: &Config, node: &Node) -> Result<Security, Error> {
    let tls = &config.tls;
    if tls.client_mode() == "off" {
        return Ok(Security::Clear);
    }
    let file = |written| config.file(written, node.id);
    let [certificate, key] = tls.own_as_client().map(|it| file(it));
    let own = Pair { certificate, key };
    let files = Files { ca: file(&tls.ca), own: tls.client_certificates.then_some(own) };
    let keyring = Keyring::open(files, Role::Client).map_err(unusable)?;
    Ok(Security::Tls { keyring: Arc::new(keyring), or_clear: tls.mode == "accept" })
}

/// Checks the node certificates that are on this machine, and returns a status line for each node.
///
/// # Errors
/// If a certificate cannot be used, belongs to another node or has expired.
pub fn check_certificates(config: &Config) -> Result<Vec<String>, Error> {
    let nodes = config.nodes.iter().filter(|_| config.tls.mode != "off");
    nodes.map(|node| check_node_certificates(config, node)).collect()
}

fn check_node_certificates(config: &Config, node: &Node) -> Result<String, Error> {
    let id = node.id;
    if !config.file(config.tls.own_as_client()[0], id).exists()
        && !config.file(&config.tls.peer_cert, id).exists()
    {
        return Ok(format!("n{id}: its certificates are not on this machine"));
    }
    let keyrings = open(config, node)?;
    let ends = keyrings.iter().flat_map(Keyrings::all).flat_map(|(_, it)| it.ends());
    let Some(first) = ends.min_by_key(|end| end.at) else { return Ok(format!("n{id}: none")) };
    let file = first.file.display();
    let until = day(first.at);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    if first.at <= now {
        return Err(unusable(format!(
            "the certificate in {file} expired on {until}: `quorate certs node {id} --renew` makes \
             a new one"
        )));
    }
    keyrings.iter().try_for_each(|tls| judge(config, node, tls)).map_err(unusable)?;
    if let Some(why) = keyrings.as_ref().and_then(|tls| verify(tls.clients.as_ref()?, node).err()) {
        return Ok(format!("n{id}: warning: clients that trust only tls.ca will refuse it: {why}"));
    }
    if let Some(why) =
        keyrings.as_ref().and_then(|tls| check_host(tls.clients.as_ref()?, node).err())
    {
        return Ok(format!("n{id}: warning: {why}"));
    }
    Ok(format!("n{id}: its certificates are valid until {until}"))
}

fn verify(keyring: &Keyring, node: &Node) -> Result<(), String> {
    let Files { ca, own: Some(own) } = keyring.files() else { return Ok(()) };
    let file = own.certificate.display();
    keyring.verify_own().map_err(|fault| match fault {
        Fault::UnknownIssuer => format!(
            "{file} is not signed by tls.ca ({}): append the intermediate certificate to it, as in \
             fullchain.pem, or add its CA to tls.ca",
            ca.display()
        ),
        Fault::Time(why) => {
            format!("{file} {why}. `quorate certs node {} --renew` makes a new one", node.id)
        }
        Fault::Other(why) => format!("{file} {why}"),
    })
}

fn unusable(why: impl AsRef<str>) -> Error {
    Error::new(ErrorKind::Config, "certificates", why)
}
