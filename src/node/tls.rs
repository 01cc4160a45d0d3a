//! Loads and checks the certificates that the configuration names for a node.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_actors::sockets::tls::{Keyrings, Tls};
use quorate_config::{Config, Node};
use quorate_net::tls::certificate::{day, judge_member};
use quorate_net::tls::{Files, Keyring, Pair, Role, Security};

use crate::{Error, ErrorKind};

/// Loads a node's certificates and its trusted CA. Returns `None` if TLS is off.
///
/// # Errors
/// If a file cannot be used, or the certificate belongs to another node.
pub fn keyrings(config: &Config, node: &Node) -> Result<Tls, Error> {
    let tls = &config.tls;
    if tls.mode == "off" {
        return Ok(None);
    }
    let open = |certificate: &str, key: &str, role| {
        let own =
            Pair { certificate: config.file(certificate, node.id), key: config.file(key, node.id) };
        let files = Files { ca: config.file(&tls.ca, node.id), own: Some(own) };
        Keyring::open(files, role).map(Arc::new).map_err(|why| {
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
    let clients_prove = tls.client_certificates;
    let clients = open(&tls.client_cert, &tls.client_key, Role::Server { clients_prove })?;
    let peers = open(&tls.peer_cert, &tls.peer_key, Role::Member)?;
    if let Some(own) = peers.own() {
        judge_member(&own, &config.cluster.name, node.id.0)
            .map_err(|why| unusable(format!("tls.peer_cert: {why}")))?;
    }
    for why in [&clients, &peers].into_iter().filter_map(|keyring| unknown_issuer(keyring)) {
        log::warn!("tls: {why}");
    }
    Ok(Some(Keyrings { clients, peers, also_clear: tls.mode == "accept" }))
}

/// The TLS settings for clients that run inside a node's process.
pub(crate) fn client_security(config: &Config, node: &Node) -> Result<Security, Error> {
    let tls = &config.tls;
    if tls.mode == "off" {
        return Ok(Security::Clear);
    }
    let file = |written| config.file(written, node.id);
    let own = Pair { certificate: file(&tls.peer_cert), key: file(&tls.peer_key) };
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
    if !config.file(&config.tls.peer_cert, id).exists() {
        return Ok(format!("n{id}: its certificates are not on this machine"));
    }
    let keyrings = keyrings(config, node)?;
    let ends = keyrings.iter().flat_map(|tls| [&tls.clients, &tls.peers]).flat_map(|it| it.ends());
    let Some(first) = ends.min_by_key(|end| end.at) else { return Ok(format!("n{id}: none")) };
    let file = first.file.display();
    let until = day(first.at);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    if first.at <= now {
        return Err(unusable(format!(
            "the certificate in {file} ended on {until}: `quorate certs node {id} --renew` makes a new one"
        )));
    }
    if let Some(why) = keyrings.as_ref().and_then(|tls| unknown_issuer(&tls.peers)) {
        return Err(unusable(why));
    }
    // Not an error: clients may trust a different CA than the nodes do.
    if let Some(why) = keyrings.as_ref().and_then(|tls| unknown_issuer(&tls.clients)) {
        return Ok(format!("n{id}: warning: clients that trust only tls.ca will refuse it: {why}"));
    }
    Ok(format!("n{id}: its certificates are valid until {until}"))
}

fn unknown_issuer(keyring: &Keyring) -> Option<String> {
    let Files { ca, own } = keyring.files();
    let own = own.as_ref().filter(|_| keyring.has_unknown_issuer())?;
    Some(format!(
        "{} is not signed by tls.ca ({}): add the intermediate certificate after it, as in \
         fullchain.pem, or its CA to tls.ca",
        own.certificate.display(),
        ca.display()
    ))
}

fn unusable(why: impl AsRef<str>) -> Error {
    Error::new(ErrorKind::Config, "certificates", why)
}
