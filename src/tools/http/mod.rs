//! The HTTP client for requests to nodes.

use std::path::Path;

use quorate_net::tls::pem::{self, Content};
use quorate_net::tls::{self, Files};
use ureq::Agent;
use ureq::config::ConfigBuilder;
use ureq::tls::{ClientCert, PemItem, PrivateKey, RootCerts, TlsConfig, parse_pem};
use ureq::typestate::AgentScope;

pub mod refusal;

/// The settings of a client that uses no proxy, and keeps the reason of a refusal.
pub fn agent_config(tls: TlsConfig, only_tls: bool) -> ConfigBuilder<AgentScope> {
    Agent::config_builder()
        .https_only(only_tls)
        .proxy(None)
        .http_status_as_error(false)
        .middleware(refusal::keep_reason)
        .tls_config(tls)
}

pub(crate) fn agent_with(tls: TlsConfig, only_tls: bool) -> Agent {
    agent_config(tls, only_tls).build().into()
}

/// The TLS configuration for HTTP requests, made from these files.
pub fn http_tls_of(files: &Files) -> TlsConfig {
    let builder = TlsConfig::builder();
    install_crypto();
    let roots = certificates(&files.ca);
    let own = files.own.as_ref().and_then(|pair| {
        let key = PrivateKey::from_pem(pem::read(&pair.key, Content::Key).ok()?.as_bytes()).ok()?;
        Some(ClientCert::new_with_certs(&certificates(&pair.certificate), key))
    });
    builder.root_certs(RootCerts::new_with_certs(&roots)).client_cert(own).build()
}

/// ureq uses the process's default crypto provider (`ureq:tls/rustls.rs`).
fn install_crypto() {
    let _ = (*tls::provider()).clone().install_default();
}

/// The certificates in a file; none if it cannot be read.
fn certificates(file: &Path) -> Vec<ureq::tls::Certificate<'static>> {
    let pem = pem::read(file, Content::Certificates).unwrap_or_default().into_bytes();
    let certificate = |item| match item {
        Ok(PemItem::Certificate(certificate)) => Some(certificate),
        _ => None,
    };
    parse_pem(&pem).filter_map(certificate).collect()
}
