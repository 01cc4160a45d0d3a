//! What a takeover refuses, beyond the flags and [the directory](quorate_core::start).
//!
//! **Whatever would keep the node from serving must be found before the switch, and by
//! `--check-takeover`.** So a takeover and that check call the same functions. A start that follows
//! no takeover is more lenient: it has no etcd to leave the directory to.

use std::path::PathBuf;
use std::slice::from_ref;

use quorate_backup::etcd_directory::EtcdDirectory;
use quorate_backup::etcd_snapshot::Demands;
use quorate_config::{Config, without_scheme};
use quorate_etcd::takeover::{Action, Input, Takeover};
use quorate_net::tls::Keyring;
use quorate_node::settings::quota_bytes;
use quorate_node::{exposure, jwt, tls};
use quorate_protocol::types::{Moment, Position};
use quorate_server::run::{NodeError, listen_on};
use quorate_state::kv::in_words;
use quorate_store::replacing::check_movable;

use super::{driver, not_changed};
use crate::etcd_launcher::translation::Translation;
use crate::etcd_launcher::{Purpose, bitnami, refused};
use crate::etcd_limits::check_demands;
use crate::offline::unusable;
use crate::{Cause, Error};

/// Room for the files that a node creates when it starts.
const START_BYTES: u64 = 32 << 20;

/// The result of a check.
#[derive(Default)]
pub struct Findings {
    /// What was checked, and is in order.
    pub passed: Vec<String>,
    /// What does not keep this member from serving its clients.
    pub warnings: Vec<String>,
    refusals: Vec<Error>,
}

impl Findings {
    /// Joins the refusals into one error, which has the cause of the first.
    pub fn refusal(&mut self) -> Option<Error> {
        self.refusals.drain(..).reduce(|first, next| Error {
            message: format!("{}\n{}", first.message, next.message),
            ..first
        })
    }

    fn add(&mut self, result: Result<(), Error>) {
        self.refusals.extend(result.err());
    }

    /// All that a start needs after the switch. A member without peers needs no peer's trust.
    fn of_start(config: &Config, has_peers: bool, purpose: Purpose) -> Self {
        let mut findings = Self::default();
        let node = &config.nodes[0];
        match tls::verdict(config, node) {
            Ok(verdict) => findings.add_certificates(config, verdict, has_peers),
            Err(error) => findings.add(Err(error.into())),
        }
        match jwt::open(config, node) {
            Ok(verifier) => {
                findings.passed.extend(verifier.map(|it| format!("JWTs: {}", it.describe())));
            }
            Err(error) => findings.add(Err(error.into())),
        }
        findings.add(
            exposure::check(config, node, quorate_node::start::Launcher::Etcd)
                .map(drop)
                .map_err(Error::from),
        );
        findings.add(bitnami::root_password().map(drop));
        findings.add(check_addresses(config, purpose));
        findings
    }

    fn add_certificates(&mut self, config: &Config, verdict: tls::Verdict, has_peers: bool) {
        let tls::Verdict { faults, client_faults, warnings } = verdict;
        let (faults, idle): (Vec<_>, Vec<_>) =
            faults.into_iter().partition(|why| has_peers || client_faults.contains(why));
        self.warnings.extend(warnings);
        self.warnings.extend(idle.iter().map(|why| format!("no member could join: {why}")));
        self.refusals.extend(faults.into_iter().map(refused));
        let keyrings = tls::keyrings(config, &config.nodes[0]).ok().flatten();
        let Some(keyrings) = keyrings else { return };
        let peers = keyrings.peers.iter().filter(|_| has_peers);
        keyrings.clients.iter().chain(peers).for_each(|it| self.add(check_hello(it)));
        if self.refusals.is_empty() {
            self.passed.push("certificates: this member can use its own".to_owned());
        }
    }

    fn add_clients(&mut self, config: &Config, clients: &[PathBuf]) {
        let node = &config.nodes[0];
        let is_needed = config.tls.client_mode() != "off" && config.tls.client_certificates;
        match (is_needed, clients) {
            (true, []) => self.refusals.push(refused(
                "clients need certificates, and none was checked. Quorate refuses some that etcd \
                 accepts: add --check-clients FILE,FILE with one of each kind"
                    .to_owned(),
            )),
            (false, [_, ..]) => self
                .warnings
                .push("--check-clients has no effect: clients need no certificates".to_owned()),
            // If the member's own files cannot be loaded, that is the only news.
            _ if tls::verdict(config, node).is_err() => {}
            _ => {
                for file in clients {
                    match tls::judge_client(config, node, file) {
                        Ok(name) => self.passed.push(format!(
                            "client: {} gets in, {}",
                            file.display(),
                            name.map_or("but as no user".to_owned(), |it| format!("as {it:?}"))
                        )),
                        Err(why) => self.add(Err(refused(format!("--check-clients: {why}")))),
                    }
                }
            }
        }
    }

    fn add_data(&mut self, config: &Config, found: &EtcdDirectory) {
        let demands = &found.demands;
        self.add(check_movable(&config.nodes[0].data_dir).map_err(|error| unusable(&error)));
        self.add(check_space(config, demands.state_bytes));
        match check_data(config, demands) {
            Ok(()) => self.passed.push(format!(
                "data: at revision {}, it takes {} of a quota of {}",
                found.account.revision,
                in_words(demands.size_bytes),
                in_words(quota_bytes(config))
            )),
            Err(error) => self.refusals.push(error),
        }
    }
}

/// Refuses a takeover after which the node would not serve.
pub(super) fn check_start(
    config: &Config,
    found: &EtcdDirectory,
    is_forced: bool,
) -> Result<(), Error> {
    let refusal = Findings::of_start(config, has_peers(found, is_forced), Purpose::Start).refusal();
    refusal.map_or(Ok(()), |Error { cause, message }| {
        Err(Error::new(cause, format!("{message}\nNo data was changed, so etcd can start again")))
    })
}

/// What a takeover would refuse. `found` has etcd's files, and whether a new cluster is forced.
pub(super) fn predict(
    translation: &Translation,
    config: &Config,
    found: Option<(&EtcdDirectory, bool)>,
    clients: &[PathBuf],
) -> Findings {
    let has_peers = found.map_or(!translation.named.is_empty(), |(it, is)| has_peers(it, is));
    let mut findings = Findings::of_start(config, has_peers, Purpose::Check);
    findings.add_clients(config, clients);
    let Some((found, is_forced)) = found else {
        let text = format!(
            "{} has no data of etcd, so no data was checked, and none would be taken over. Is \
             --data-dir right?",
            translation.data_dir.display()
        );
        findings.refusals.push(Error::new(Cause::WrongDataDir, text));
        return findings;
    };
    findings.add(check_first_round(translation, config, found, is_forced));
    findings.add_data(config, found);
    findings
}

fn has_peers(found: &EtcdDirectory, is_forced: bool) -> bool {
    !is_forced && found.account.members.len() > 1
}

/// Runs the takeover's own decisions up to their first action, as if etcd had stopped cleanly and no
/// other member had answered yet.
fn check_first_round(
    translation: &Translation,
    config: &Config,
    found: &EtcdDirectory,
    is_forced: bool,
) -> Result<(), Error> {
    let mut start = driver::start(translation, config, found, is_forced);
    // A running etcd's log is ahead of its database, which catches up when etcd stops.
    start.own.account.last_write = Position::default();
    let mut takeover = Takeover::new(start).map_err(|why| not_changed(&why))?;
    match takeover.step(Moment(0), Input::Answered { stages: Vec::new(), caller: None }) {
        Action::Refuse(why) => Err(not_changed(&why)),
        _ => Ok(()),
    }
}

/// Checks a database against the node's limits.
pub(super) fn check_data(config: &Config, demands: &Demands) -> Result<(), Error> {
    let limits = [config.limits.key_bytes, config.limits.value_bytes, quota_bytes(config)];
    check_demands(demands, limits)
}

/// The old store stays in use if the new one would refuse every write. `unwritten_bytes` of the new
/// one are not on the disk yet.
pub(super) fn check_space(config: &Config, unwritten_bytes: u64) -> Result<(), Error> {
    let Ok(disk) = rustix::fs::statvfs(&config.nodes[0].data_dir) else { return Ok(()) };
    let free = disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(unwritten_bytes);
    let needed = config.storage.min_free_bytes.saturating_add(START_BYTES);
    if free >= needed {
        return Ok(());
    }
    let text = format!(
        "the new store would leave {} of the disk free, and needs {}. Free some space, or lower \
         QUORATE__STORAGE__MIN_FREE_BYTES. No data was changed",
        in_words(free),
        in_words(needed)
    );
    Err(Error::new(Cause::Disk, text))
}

/// Tries each address that the node will listen on. During a check, etcd still has the ports.
fn check_addresses(config: &Config, purpose: Purpose) -> Result<(), Error> {
    let (node, listen) = (&config.nodes[0], &config.listen);
    let all = [
        ("node.client", from_ref(&node.client)),
        ("node.peer", from_ref(&node.peer)),
        ("metrics.address", from_ref(&config.metrics.address)),
        ("listen.clients", &listen.clients[..]),
        ("listen.http", &listen.http[..]),
        ("listen.peers", &listen.peers[..]),
        ("listen.probes", &listen.probes[..]),
    ];
    let all = all.into_iter().flat_map(|(what, list)| list.iter().map(move |it| (what, it)));
    for (what, address) in all.filter(|(_, address)| !address.is_empty()) {
        let (_, address) = without_scheme(address);
        let failed = |error| {
            quorate_node::Error::from(NodeError::Bind { what, address: address.to_owned(), error })
        };
        let tried = match address.rsplit_once(':') {
            Some((host, _)) if purpose == Purpose::Check => format!("{host}:0"),
            _ => address.to_owned(),
        };
        listen_on(&tried, &[]).map_err(failed)?;
    }
    Ok(())
}

/// A listener can answer only if an allowed cipher suite fits its key.
fn check_hello(keyring: &Keyring) -> Result<(), Error> {
    let Some(own) = &keyring.files().own else { return Ok(()) };
    keyring.answer_own_hello().map_err(|error| {
        refused(format!(
            "no handshake succeeds with {} ({error}): allow TLS 1.3, or add a suite with GCM for \
             this kind of key to --cipher-suites",
            own.certificate.display()
        ))
    })
}
