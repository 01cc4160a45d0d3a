//! Loads the keys with which a node verifies JWTs. The start, the alarm `cannot_restart`,
//! `config check`, `doctor` and a takeover all use [`open`].

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_actors::jwt::{Algorithm, Issuer, NameRule, Rules, Verifier};
use quorate_config::{Config, Jwt, Node};

use crate::{Error, ErrorKind};

/// Reads the node's keys. Returns `None` if the configuration has no issuer.
///
/// # Errors
/// If a file cannot be used.
pub fn open(config: &Config, node: &Node) -> Result<Option<Arc<Verifier>>, Error> {
    let issuers = config.jwt.keys().map(|section| open_issuer(config, node, section));
    let issuers: Vec<_> = issuers.collect::<Result<_, _>>()?;
    Ok((!issuers.is_empty()).then(|| Arc::new(Verifier::new(issuers))))
}

/// Like [`open`], for a node that starts: it logs the keys.
///
/// # Errors
/// If a file cannot be used.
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
    for (section, jwt) in &config.jwt {
        for node in &config.nodes {
            let is_elsewhere = !config.file(&jwt.keys, node.id).exists() && !node.data_dir.exists();
            lines.insert(match open_issuer(config, node, section) {
                Err(error) if is_elsewhere => format!("{error}. Each node needs it for its start"),
                opened => format!("{section}.keys: {}", opened?.describe()),
            });
        }
    }
    Ok(lines)
}

fn open_issuer(config: &Config, node: &Node, section: &str) -> Result<Issuer, Error> {
    let jwt = &config.jwt[section];
    let opened = Issuer::open(config.file(&jwt.keys, node.id), rules(section, jwt));
    opened.map_err(|why| Error::new(ErrorKind::Config, "jwt_keys", why))
}

fn rules(section: &str, jwt: &Jwt) -> Rules {
    let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let usual_claim = if jwt.has_etcds_claims() { "username" } else { "sub" };
    let rule =
        |(subject, name): (&str, &str)| NameRule { subject: subject.into(), name: name.into() };
    Rules {
        section: section.into(),
        issuer: given(&jwt.issuer),
        audience: given(&jwt.audience),
        claim: given(&jwt.claim).unwrap_or_else(|| usual_claim.to_owned()),
        names: jwt.name_rules().map(rule).collect(),
        only_users: jwt.has_etcds_claims(),
        rsa: Algorithm::named(&jwt.rsa_algorithm).expect("the configuration allows no other word"),
    }
}
