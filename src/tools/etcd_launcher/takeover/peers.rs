//! Asks the other members how far they are, and copies a database from one.

use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use quorate_actors::node_status::first_start;
use quorate_actors::runtime::sockets::tls::Tls;
use quorate_client::http::refusal::plain;
use quorate_config::Config;
use quorate_etcd::takeover::{Caller, Stage};
use quorate_protocol::hex::hex;
use rustls::{AlertDescription, CertificateError};
use sha2::{Digest, Sha256};
use ureq::typestate::WithoutBody;
use ureq::{Agent, Body, RequestBuilder};

use crate::etcd_launcher::auto_tls;
use crate::http::agent_with;

pub(super) const STAGE_PATH: &str = "/v1/takeover";
pub(super) const DATABASE_PATH: &str = "/v1/takeover/database";
pub(super) const PASS_HEADER: &str = "x-quorate-takeover";
/// Has the name and the address of a [`Caller`], with a space between them.
pub(super) const CALLER_HEADER: &str = "x-quorate-restored-alone";

const ANSWER_TIME: Duration = Duration::from_secs(3);
/// Enough for etcd's largest advised database, 8 GiB, at 40 Mbit/s.
const COPY_TIME: Duration = Duration::from_secs(1_800);

/// Shows that a member knows `cluster.secret_file`, if there is one. No web page can send it.
pub(super) fn pass(config: &Config) -> String {
    let secret = config.secret.as_deref().unwrap_or_default();
    hex(&Sha256::new_with_prefix(PASS_HEADER).chain_update(secret).finalize())
}

pub(super) fn has_auto_tls(config: &Config) -> bool {
    let dir = &config.nodes[0].data_dir;
    let has_ca = |dir: &Path| auto_tls::paths(dir, "peer").contains(&(&config.tls.peer_ca).into());
    has_ca(dir) || has_ca(&auto_tls::in_takeover(dir))
}

/// With `--peer-auto-tls`, nodes accept each other, but not the P-521 certificate that etcd makes.
pub(super) fn is_of_etcd(handshake: &io::Error) -> bool {
    use CertificateError::NotValidForNameContext;
    match handshake.get_ref().and_then(|it| it.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(why)) => {
            !matches!(why, NotValidForNameContext { .. })
        }
        Some(rustls::Error::AlertReceived(alert)) => *alert == AlertDescription::HandshakeFailure,
        _ => false,
    }
}

pub(super) struct Peers {
    agent: Agent,
    scheme: &'static str,
    pass: String,
    has_auto_tls: bool,
    /// Whether the node that asks has no data.
    is_empty: bool,
}

impl Peers {
    pub(super) fn new(config: &Config, tls: &Tls, is_empty: bool) -> Self {
        let (scheme, agent) = match tls.as_ref().and_then(|it| it.peers.as_ref()) {
            Some(keyring) => ("https", agent_with(Some(keyring.clone()), true)),
            None => ("http", agent_with(None, false)),
        };
        Self { agent, scheme, pass: pass(config), has_auto_tls: has_auto_tls(config), is_empty }
    }

    /// Asks at all these peer addresses at once.
    pub(super) fn stages(&self, addresses: &[String]) -> Vec<(String, Stage)> {
        std::thread::scope(|scope| {
            let asked: Vec<_> =
                addresses.iter().map(|it| scope.spawn(|| (it.clone(), self.stage(it)))).collect();
            asked.into_iter().filter_map(|thread| thread.join().ok()).collect()
        })
    }

    fn stage(&self, address: &str) -> Stage {
        let text = |path| self.get(address, path, ANSWER_TIME)?.read_to_string();
        match text(STAGE_PATH) {
            Ok(text) => {
                serde_json::from_str(&text).unwrap_or_else(|it| Stage::Silent(it.to_string()))
            }
            Err(ureq::Error::StatusCode(404))
                if text("/version").is_ok_and(|it| it.contains("etcdserver")) =>
            {
                Stage::Etcd
            }
            Err(ureq::Error::Io(error)) if self.has_auto_tls && is_of_etcd(&error) => Stage::Etcd,
            Err(error) => Stage::Silent(plain(&error)),
        }
    }

    pub(super) fn database(&self, address: &str) -> Result<impl Read, String> {
        self.get(address, DATABASE_PATH, COPY_TIME).map(Body::into_reader).map_err(|it| plain(&it))
    }

    /// Presents this node at an address, whoever listens there.
    pub(super) fn call(&self, address: &str, own: &Caller) {
        let request = self.request(address, STAGE_PATH, ANSWER_TIME);
        drop(request.header(CALLER_HEADER, format!("{} {}", own.name, own.address)).call());
    }

    fn get(&self, address: &str, path: &str, time: Duration) -> Result<Body, ureq::Error> {
        Ok(self.request(address, path, time).call()?.into_body())
    }

    fn request(&self, address: &str, path: &str, time: Duration) -> RequestBuilder<WithoutBody> {
        let mut request = self.agent.get(format!("{}://{address}{path}", self.scheme));
        if self.is_empty {
            request = request.header(first_start::HEADER, "1");
        }
        let request = request.header(PASS_HEADER, &self.pass).config().max_redirects(0);
        request.timeout_connect(Some(ANSWER_TIME)).timeout_global(Some(time)).build()
    }
}
