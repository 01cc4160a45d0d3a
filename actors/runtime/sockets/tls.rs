//! A node's TLS settings, and when its certificates expire.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::gauge::ConstGauge;
use quorate_net::tls::certificate::day;
use quorate_net::tls::{End, Keyring, Security};

use crate::runtime::logging::Repeated;

/// The certificates that a node presents and trusts.
#[derive(Clone, Debug)]
pub struct Keyrings {
    /// The keyring for client connections, if they are encrypted.
    pub clients: Option<Arc<Keyring>>,
    /// The keyring for peer connections, if they are encrypted.
    pub peers: Option<Arc<Keyring>>,
    /// Whether unencrypted connections are accepted too, and made to peers that have no TLS.
    pub also_clear: bool,
    /// Whether a peer's certificate may name its host instead of the member.
    pub accepts_hosts: bool,
    /// Whether a new peer's certificate must name the address that it connects from.
    pub checks_source: bool,
    /// Whether a client's certificate stands for a user or a token.
    pub certificate_logins: bool,
}

impl Keyrings {
    /// Each keyring with its purpose.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &Arc<Keyring>)> {
        let both = [("client", &self.clients), ("peer", &self.peers)];
        both.into_iter().filter_map(|(purpose, keyring)| Some((purpose, keyring.as_ref()?)))
    }
}

/// The TLS settings; `None` if TLS is off.
pub type Tls = Option<Keyrings>;

/// How other nodes are dialled.
#[must_use]
pub fn to_peers(tls: &Tls) -> Security {
    match tls {
        Some(Keyrings { peers: Some(peers), also_clear, .. }) => {
            Security::Tls { keyring: Arc::clone(peers), or_clear: *also_clear }
        }
        Some(_) | None => Security::Clear,
    }
}

/// Whether a certificate is overdue for renewal.
#[must_use]
pub fn ends_soon(tls: &Tls) -> bool {
    ends(tls).iter().any(|(_, end)| is_near(end))
}

/// When the first of the certificates expires, in seconds since 1970.
#[must_use]
pub fn first_end(tls: &Tls) -> Option<u64> {
    ends(tls).iter().map(|(_, end)| end.at).min()
}

fn is_near(end: &End) -> bool {
    quorate_net::tls::is_near(end.at, end.lifetime, now())
}

/// Each certificate's purpose and expiry.
fn ends(tls: &Tls) -> Vec<(&'static str, End)> {
    let Some(tls) = tls else { return vec![] };
    let mut all: Vec<(&str, End)> = Vec::new();
    for (what, keyring) in tls.all() {
        for end in keyring.ends() {
            let what = if end.file == keyring.files().ca { "ca" } else { what };
            match all.iter_mut().find(|(known, _)| *known == what) {
                Some((_, known)) if end.at < known.at => *known = end,
                Some(_) => {}
                None => all.push((what, end)),
            }
        }
    }
    all
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// Logs the certificates that are overdue for renewal.
pub(crate) fn warn_of_ends(tls: &Tls) {
    for (_, end) in ends(tls).iter().filter(|(_, end)| is_near(end)) {
        let file = end.file.display();
        let day = day(end.at);
        log::warn!("tls: the certificate in {file} expires on {day}: see `quorate certs --help`");
    }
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
pub fn complain(said: &Repeated, sentence: &str) {
    if said.is_due(sentence) {
        log::warn!("{sentence}");
    }
}
