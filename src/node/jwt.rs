//! Loads the keys with which a node verifies JWTs. The start, the alarm `cannot_restart`,
//! `config check`, `doctor` and a takeover all use [`open`].

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_actors::shared::jwt::{Algorithm, NameRule, Rules, Verifier};
use quorate_config::{Config, Jwt, Node};

use crate::{Error, ErrorKind};

/// Reads the node's keys. Returns `None` if `jwt.keys` is not set.
///
/// # Errors
/// If the file cannot be used.
pub fn open(config: &Config, node: &Node) -> Result<Option<Arc<Verifier>>, Error> {
    if config.jwt.keys.is_empty() {
        return Ok(None);
    }
    let opened = Verifier::open(config.file(&config.jwt.keys, node.id), rules(&config.jwt));
    opened.map(|verifier| Some(Arc::new(verifier))).map_err(|why| unusable(&why))
}

/// Like [`open`], for a node that starts: it logs the keys.
///
/// # Errors
/// If the file cannot be used.
pub fn load(config: &Config, node: &Node) -> Result<Option<Arc<Verifier>>, Error> {
    let verifier = open(config, node)?;
    if let Some(verifier) = &verifier {
        log::info!("jwt: {}", verifier.describe());
    }
    Ok(verifier)
}

/// Checks the files of the nodes on this machine, and returns a line about each file.
///
/// # Errors
/// If a file cannot be used, or a node that has its data here lacks its file.
pub fn check_keys(config: &Config) -> Result<BTreeSet<String>, Error> {
    let mut lines = BTreeSet::new();
    for node in config.nodes.iter().filter(|_| !config.jwt.keys.is_empty()) {
        let file = config.file(&config.jwt.keys, node.id);
        let is_elsewhere = !file.exists() && !node.data_dir.exists();
        let line = match open(config, node) {
            Err(error) if is_elsewhere => format!("{error}. Each node needs it for its start"),
            opened => format!("jwt.keys: {}", opened?.map(|it| it.describe()).unwrap_or_default()),
        };
        lines.insert(line);
    }
    Ok(lines)
}

pub(crate) fn unusable(why: &str) -> Error {
    Error::new(ErrorKind::Config, "jwt_keys", format!("jwt.keys: {why}"))
}

fn rules(jwt: &Jwt) -> Rules {
    let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let usual_claim = if jwt.has_etcds_claims() { "username" } else { "sub" };
    let rule =
        |(subject, name): (&str, &str)| NameRule { subject: subject.into(), name: name.into() };
    Rules {
        issuer: given(&jwt.issuer),
        audience: given(&jwt.audience),
        claim: given(&jwt.claim).unwrap_or_else(|| usual_claim.to_owned()),
        names: jwt.name_rules().map(rule).collect(),
        only_users: jwt.has_etcds_claims(),
        rsa: Algorithm::named(&jwt.rsa_algorithm).expect("the configuration allows no other word"),
    }
}
