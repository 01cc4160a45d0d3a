//! A node's TLS settings, and the thread that reloads its certificates.

use std::sync::{Arc, PoisonError, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::gauge::ConstGauge;
use quorate_net::tls::certificate::day;
use quorate_net::tls::{End, Keyring, Security};

use crate::runtime::logging::Repeated;
use crate::runtime::tasks;

/// How often the certificate files are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How many seconds before a certificate expires the alarm is raised.
const SOON: u64 = 30 * 86_400;

/// The certificates that a node presents and trusts.
#[derive(Clone, Debug)]
pub struct Keyrings {
    /// The keyring for client connections.
    pub clients: Arc<Keyring>,
    /// The keyring for peer connections.
    pub peers: Arc<Keyring>,
    /// Whether unencrypted connections are accepted too, and made to peers that have no TLS.
    pub also_clear: bool,
}

/// The TLS settings; `None` if TLS is off.
pub type Tls = Option<Keyrings>;

/// How other nodes are dialled.
#[must_use]
pub fn to_peers(tls: &Tls) -> Security {
    tls.as_ref().map_or(Security::Clear, |tls| Security::Tls {
        keyring: Arc::clone(&tls.peers),
        or_clear: tls.also_clear,
    })
}

/// Whether a certificate is overdue for renewal.
#[must_use]
pub fn ends_soon(tls: &Tls) -> bool {
    ends(tls).iter().any(|(_, end)| is_near(end))
}

/// Short-lived certificates are usually renewed when a third of their lifetime is left.
fn is_near(end: &End) -> bool {
    end.at < now() + SOON.min(end.lifetime / 4)
}

/// Each certificate's purpose and expiry.
fn ends(tls: &Tls) -> Vec<(&'static str, End)> {
    let Some(tls) = tls else { return vec![] };
    let mut all = Vec::new();
    for (what, keyring) in [("client", &tls.clients), ("peer", &tls.peers)] {
        for end in keyring.ends() {
            let what = if end.file == keyring.files().ca { "ca" } else { what };
            if !all.iter().any(|(known, _)| *known == what) {
                all.push((what, end));
            }
        }
    }
    all
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// Starts a thread that reloads changed certificates for as long as the keyrings are in use.
pub(crate) fn watch_files(tls: &Tls) {
    let Some(tls) = tls else { return };
    let keyrings = [Arc::downgrade(&tls.clients), Arc::downgrade(&tls.peers)];
    let ends = ends(&Some(tls.clone()));
    for (_, end) in ends.iter().filter(|(_, end)| is_near(end)) {
        let file = end.file.display();
        let day = day(end.at);
        log::warn!("tls: the certificate in {file} ends on {day}: see `quorate certs --help`");
    }
    tasks::spawn_thread("certificates", move || {
        let mut said = [Repeated::default(), Repeated::default()];
        while keyrings.iter().zip(&mut said).all(|(keyring, said)| reload(keyring, said))
            && tasks::pause(POLL_INTERVAL)
        {}
    });
}

/// Reloads the files if they have changed. Returns false once the keyring is dropped.
fn reload(keyring: &Weak<Keyring>, said: &mut Repeated) -> bool {
    let Some(keyring) = keyring.upgrade() else { return false };
    match keyring.refresh() {
        Ok(false) => {}
        Ok(true) => {
            let own = keyring.files().own.as_ref();
            let file = own.map_or(&keyring.files().ca, |pair| &pair.certificate);
            log::info!(
                "tls: new connections go by what {} and the CA's file hold now",
                file.display()
            );
        }
        // Perhaps only some files are replaced yet. The next check tries again.
        Err(why) if said.is_due(&why) => {
            log::warn!(
                "tls: the certificates have changed and cannot be used, the old ones stay: {why}"
            );
        }
        Err(_) => {}
    }
    true
}

/// The certificates' expiry times, for `/metrics`.
#[derive(Debug)]
pub(crate) struct Ends(pub(crate) Tls);

impl Collector for Ends {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let ends = ends(&self.0);
        let Some((_, first)) = ends.first() else { return Ok(()) };
        let kind = ConstGauge::new(first.at).metric_type();
        let name = "certificate_end_timestamp_seconds";
        let help = "When a certificate expires";
        let mut family = encoder.encode_descriptor(name, help, None, kind)?;
        for (what, end) in &ends {
            let labels = [("certificate", *what)];
            ConstGauge::new(end.at).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

/// Logs a warning about refused connections, at most once a minute.
pub fn complain(said: &std::sync::Mutex<Repeated>, sentence: &str) {
    let mut said = said.lock().unwrap_or_else(PoisonError::into_inner);
    if said.is_due(sentence) {
        log::warn!("{sentence}");
    }
}
