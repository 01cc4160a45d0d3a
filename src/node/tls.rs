//! Loads and checks the certificates that the configuration names for a node.
//!
//! The start, the reload, the alarm, `config check` and a takeover share one [`Verdict`]. A start
//! refuses only files that it cannot use, so that a node stays up to load better ones. A reload
//! takes the same files, unless they are worse than those in use.

use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_actors::runtime::sockets::tls::{Keyrings, Tls};
use quorate_config::{Config, Node};
use quorate_net::tls::certificate::{common_name, day, judge_peer, names_host};
use quorate_net::tls::chain::{Fault, Usage};
use quorate_net::tls::pem::{self, Content};
use quorate_net::tls::{Files, Keyring, Pair, Role, Rules, Security, certificates};

use crate::{Error, ErrorKind};

/// What others would think of certificates that a node can start with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Why the peers or all clients would refuse them. Each raises the alarm `cannot_restart`.
    pub faults: Vec<String>,
    /// Those of the faults that concern the clients, and so matter to a node without peers too.
    pub client_faults: Vec<String>,
    /// Why some clients would refuse them, such as those that trust only `tls.ca`; and which
    /// trusted certificates cannot sign, now or soon.
    pub warnings: Vec<String>,
}

impl Verdict {
    fn of(node: &Node, tls: &Keyrings) -> Self {
        let peers = tls.peers.iter().flat_map(|it| check_peers(node, it)).flatten();
        let clients = tls.clients.iter().flat_map(|it| check_clients(node, it)).flatten();
        let (of_clients, warnings): (Vec<_>, Vec<_>) = clients.partition(|it| it.is_fault);
        let reasons = |flaws: Vec<Flaw>| {
            let mut reasons: Vec<String> = flaws.into_iter().map(|it| it.why).collect();
            reasons.dedup();
            reasons
        };
        let client_faults = reasons(of_clients);
        let mut faults = [reasons(peers.collect()), client_faults.clone()].concat();
        faults.dedup();
        let mut warnings = reasons(warnings);
        warnings.retain(|why| !faults.contains(why));
        // These are not `Checks`, because a reload must take a file that lists one more client.
        for why in tls.all().flat_map(|(_, it)| it.doubtful_cas()) {
            if !warnings.contains(&why) {
                warnings.push(why);
            }
        }
        Self { faults, client_faults, warnings }
    }

    fn first_fault(&self) -> Result<(), String> {
        self.faults.first().cloned().map_or(Ok(()), Err)
    }
}

/// A check that a certificate fails.
struct Flaw {
    /// Whether it is one of [`Verdict::faults`], and not only a warning.
    is_fault: bool,
    why: String,
}

/// The results of the checks of one keyring, always in the same order.
type Checks = Vec<Option<Flaw>>;

/// Judges the certificates that a start with this configuration would load.
///
/// # Errors
/// If the start would refuse them: see [`keyrings`].
pub fn verdict(config: &Config, node: &Node) -> Result<Verdict, Error> {
    Ok(open(config, node)?.map(|tls| Verdict::of(node, &tls)).unwrap_or_default())
}

/// Checks that the node would admit a client with this certificate. Its key is not needed.
/// Returns the name with which it would log in, if any.
///
/// # Errors
/// A sentence that names the file, and says why it would be refused.
pub fn judge_client(
    config: &Config,
    node: &Node,
    certificate: &Path,
) -> Result<Option<String>, String> {
    let chain = certificates(pem::read(certificate, Content::Certificates)?.as_bytes());
    let tls = open(config, node).map_err(|error| error.to_string())?;
    let clients = tls.and_then(|it| it.clients).filter(|_| config.tls.client_certificates);
    let Some(clients) = clients else { return Ok(None) };
    let admitted = clients.admits(&chain, Usage::Client);
    admitted.map_err(|fault| explain(&fault, certificate, &clients.files().ca))?;
    let login = chain.first().and_then(common_name).filter(|_| config.tls.certificate_logins);
    Ok(login.map(|it| it.name))
}

/// Loads a node's certificates and its trusted CA. Returns `None` if TLS is off.
///
/// # Errors
/// If a file cannot be used, or the certificate belongs to another node.
pub fn keyrings(config: &Config, node: &Node) -> Result<Tls, Error> {
    let keyrings = open(config, node)?;
    let verdict = keyrings.as_ref().map(|tls| Verdict::of(node, tls)).unwrap_or_default();
    for why in verdict.faults.iter().chain(&verdict.warnings) {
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
            if config.file(certificate, node.id).exists() || !config.etcd.name.is_empty() {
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
        hosts: hosts.to_vec(),
        suites: config.tls.cipher_suites.clone(),
        refuses_1_2: config.tls.versions == "1.3",
        refuses_1_3: config.tls.versions == "1.2",
        ..Rules::default()
    }
}

fn check_name(config: &Config, node: &Node, peers: &Keyring) -> Result<(), String> {
    let Some(own) = peers.own() else { return Ok(()) };
    let host = (config.tls.peer_identity == "host").then(|| node.peer_advertise.clone());
    judge_peer(&own, &config.cluster.name, node.id.0, host.as_slice())
        .map_err(|why| format!("tls.peer_cert: {why}"))
}

/// The peers trust the same CAs as this node, so they would refuse whatever it refuses.
fn check_peers(node: &Node, peers: &Keyring) -> Checks {
    let flaw = |fault| Flaw { is_fault: true, why: explain_own(&fault, peers, node) };
    vec![peers.verify_own_alone().err().map(flaw), peers.verify_own().err().map(flaw)]
}

/// Clients may trust other CAs, be more lenient than a node, and dial another name.
fn check_clients(node: &Node, clients: &Keyring) -> Checks {
    let flaw = |is_fault, fault: &Fault| Flaw { is_fault, why: explain_own(fault, clients, node) };
    let address = &node.client_advertise;
    let is_named = clients.own().is_none_or(|own| names_host(&own, address));
    vec![
        clients.verify_own_alone().err().map(|it| flaw(true, &it)),
        clients
            .verify_own()
            .err()
            .map(|it| flaw(matches!(it, Fault::Time(_) | Fault::CaTime(_)), &it)),
        (!is_named).then(|| Flaw {
            is_fault: false,
            why: format!("tls.client_cert does not name the host of {address}"),
        }),
    ]
}

/// Refuses new certificates that do worse in any check than those in use.
fn no_worse(old: Checks, new: Checks) -> Result<(), String> {
    let weight = |flaw: &Option<Flaw>| flaw.as_ref().map(|it| it.is_fault);
    let worse = old.into_iter().zip(new).find(|(old, new)| weight(new) > weight(old));
    match worse.and_then(|(_, new)| new) {
        None => Ok(()),
        Some(Flaw { is_fault: true, why }) => Err(why),
        Some(Flaw { why, .. }) => Err(format!("{why}. If that is intended, restart the node")),
    }
}

/// Loads the changed certificates, unless a start would refuse them, or they are worse than the old.
/// Returns for each purpose (client, peer) whether its files were new, or why they were refused.
pub fn refresh(
    config: &Config,
    node: &Node,
    tls: &Keyrings,
) -> Vec<(&'static str, Result<bool, String>)> {
    let clients = tls.clients.iter().map(|old| {
        let judge = |new: &Keyring| no_worse(check_clients(node, old), check_clients(node, new));
        ("client", old.refresh_if(judge))
    });
    let peers = tls.peers.iter().map(|old| {
        let judge = |new: &Keyring| {
            check_name(config, node, new)?;
            no_worse(check_peers(node, old), check_peers(node, new))
        };
        ("peer", old.refresh_if(judge))
    });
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
    tls.peers.iter().try_for_each(|peers| check_name(config, node, peers))?;
    Verdict::of(node, tls).first_fault()
}

/// Checks the certificates that a start with this configuration would load.
pub(crate) fn judge_files(config: &Config, node: &Node) -> Result<(), String> {
    verdict(config, node).map_err(|error| error.to_string())?.first_fault()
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
    let verdict = keyrings.as_ref().map(|tls| Verdict::of(node, tls)).unwrap_or_default();
    if first.at <= now {
        let is_ca =
            keyrings.iter().flat_map(Keyrings::all).any(|(_, it)| it.files().ca == first.file);
        let command = if is_ca { "init".to_owned() } else { format!("node {id}") };
        return Err(unusable(format!(
            "the certificate in {file} expired on {until}: `quorate certs {command} --renew` makes \
             a new one"
        )));
    }
    verdict.first_fault().map_err(unusable)?;
    if verdict.warnings.is_empty() {
        return Ok(format!("n{id}: its certificates are valid until {until}"));
    }
    let is_distrusted =
        keyrings.and_then(|it| it.clients).is_some_and(|it| it.verify_own().is_err());
    let who = if is_distrusted { "clients that trust only tls.ca will refuse it: " } else { "" };
    Ok(format!("n{id}: warning: {who}{}", verdict.warnings.join(". Also, ")))
}

fn explain_own(fault: &Fault, keyring: &Keyring, node: &Node) -> String {
    let Files { ca, own } = keyring.files();
    let why = explain(fault, own.as_ref().map_or(ca, |own| &own.certificate), ca);
    match fault {
        Fault::Time(_) => {
            format!("{why}. `quorate certs node {} --renew` makes a new one", node.id)
        }
        Fault::UnknownIssuer | Fault::CaTime(_) | Fault::Other(_) => why,
    }
}

fn explain(fault: &Fault, file: &Path, ca: &Path) -> String {
    let file = file.display();
    match fault {
        Fault::UnknownIssuer => format!(
            "{file} is not signed by tls.ca ({}): append the intermediate certificate to it, as in \
             fullchain.pem, or add its CA to tls.ca",
            ca.display()
        ),
        Fault::Time(_) | Fault::CaTime(_) | Fault::Other(_) => format!("{file} {fault}"),
    }
}

fn unusable(why: impl AsRef<str>) -> Error {
    Error::new(ErrorKind::Config, "certificates", why)
}
