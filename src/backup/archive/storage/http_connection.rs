//! Sends one HTTP request on a kept connection. Only silence has a time limit, so a transfer may
//! take as long as it makes progress.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_net::tls::chain::{self, Fault};
use quorate_net::tls::{Files, Keyring, Role, Rules};
use ureq::http::{Request, Uri};
use ureq::{Agent, ProxyProtocol};

use super::aws_settings::{Settings, invalid};
use super::proxy::Proxy;
use super::s3_response::Answer;

/// More than the threads that read an archive at once.
const KEPT_CONNECTIONS: usize = 64;
const ANSWER_BYTES: u64 = 64 << 20;
/// Sent bytes wait in the buffers of the kernel and of proxies, where their progress cannot be
/// seen. A first attempt gives them time to leave at this rate, and later attempts give them more.
const SLOW_BYTES_PER_SECOND: u64 = 32_000;
/// The most bytes that must leave a full socket before the kernel wakes the writer.
const WAKING_BYTES: u64 = 2 << 20;

/// The way to one server. It follows no redirect, so data goes only to the configured server.
pub(super) struct Connection {
    agent: Agent,
    pub(super) proxy: Option<Proxy>,
}

impl Connection {
    pub(super) fn to(settings: &Settings<'_>, url: &Uri) -> io::Result<Self> {
        let proxy = Proxy::for_url(settings.environment, url)?;
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .max_idle_connections(KEPT_CONNECTIONS)
            .max_idle_connections_per_host(KEPT_CONNECTIONS)
            .proxy(proxy.as_ref().map(|it| it.server.clone()));
        let has_tls = url.scheme_str() == Some("https")
            || proxy.as_ref().is_some_and(|it| it.server.protocol() == ProxyProtocol::Https);
        let keyring = has_tls.then(|| trust(settings)).transpose()?;
        Ok(Self { agent: quorate_net::https::agent(config.build(), keyring), proxy })
    }

    /// `time_limit` is how long the server may be silent in the first attempt.
    pub(super) fn exchange(
        &self,
        request: Request<&[u8]>,
        time_limit: Duration,
        attempt: u32,
    ) -> io::Result<Answer> {
        let host = request.uri().host().unwrap_or_default().to_owned();
        let failed = |error| self.failure(&host, &error);
        let bytes = request.body().len() as u64;
        let limit = |unseen: u64| {
            Some((time_limit + Duration::from_secs(unseen / SLOW_BYTES_PER_SECOND)) * attempt)
        };
        let request = self
            .agent
            .configure_request(request)
            .timeout_resolve(limit(0))
            .timeout_connect(limit(0))
            .timeout_per_write(limit(bytes.min(WAKING_BYTES)))
            .timeout_per_read(limit(bytes));
        let (head, mut body) = self.agent.run(request.build()).map_err(failed)?.into_parts();
        let body = body.with_config().limit(ANSWER_BYTES).read_to_vec().map_err(failed)?;
        Ok(Answer::from_parts(head, body))
    }

    fn failure(&self, host: &str, error: &ureq::Error) -> io::Error {
        let fault = if let ureq::Error::Io(error) = error { chain::fault_in(error) } else { None };
        let why = match fault {
            Some(it @ Fault::UnknownIssuer) => format!("its certificate {it}: set AWS_CA_BUNDLE"),
            Some(fault) => format!("its certificate {fault}"),
            None => error.to_string(),
        };
        let through = self.proxy.as_ref().map(|it| format!(", through {it}")).unwrap_or_default();
        io::Error::other(format!("{host}{through}: {why}"))
    }
}

fn trust(settings: &Settings<'_>) -> io::Result<Arc<Keyring>> {
    let named = settings.get(&["AWS_CA_BUNDLE", "SSL_CERT_FILE"], &["ca_bundle"]);
    let bundle = named.map(PathBuf::from).or_else(quorate_net::tls::system_bundle);
    let bundle = bundle.ok_or_else(|| {
        invalid("this machine trusts no authority: install ca-certificates, or set AWS_CA_BUNDLE")
    })?;
    let files = Files { ca: bundle.clone(), own: None };
    let rules = Rules { skips_damaged_cas: true, ..Rules::default() };
    let keyring = Keyring::with_rules(files, Role::Client, rules).map(Arc::new);
    keyring
        .map_err(|why| invalid(format!("{} has no certificates to trust: {why}", bundle.display())))
}
