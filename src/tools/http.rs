//! The HTTP client for requests to nodes.

use std::sync::Arc;

use quorate_client::http::refusal;
use quorate_net::tls::Keyring;
use ureq::Agent;
use ureq::config::AutoHeaderValue;

/// A client that uses no proxy, and keeps the reason of a refusal. `name` is its `User-Agent`.
#[must_use]
pub fn named_agent(keyring: Option<Arc<Keyring>>, only_tls: bool, name: AutoHeaderValue) -> Agent {
    let config = Agent::config_builder()
        .https_only(only_tls)
        .proxy(None)
        .http_status_as_error(false)
        .middleware(refusal::keep_reason)
        .user_agent(name);
    quorate_net::https::agent(config.build(), keyring)
}

pub(crate) fn agent_with(keyring: Option<Arc<Keyring>>, only_tls: bool) -> Agent {
    named_agent(keyring, only_tls, AutoHeaderValue::Default)
}
