//! Says who may use a restored cluster, and which tokens and users it has.

use std::collections::BTreeSet;

use quorate_config::Config;
use quorate_protocol::wire::client::Mode;
use quorate_state::kv::Access;
use serde::Serialize;

use crate::text::escape;

/// Who can read and write a cluster's keys, once a connection is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Admitted {
    /// Only clients with a token or a login.
    Credentials,
    /// The same, once the nodes have read `cluster.first_token_file`.
    FirstToken,
    /// Anybody on a node's own machine. Other machines need credentials.
    OwnMachine,
    /// Anybody with a certificate from the cluster's CA.
    Certificates,
    /// Anybody who reaches a node.
    Anybody,
}

impl Admitted {
    fn of(config: &Config, access: &Access) -> Self {
        if access.mode() == Mode::Require {
            Self::Credentials
        } else if !config.cluster.first_token_file.is_empty() {
            Self::FirstToken
        } else if config.tls.client_certificates && config.tls.client_mode() == "require" {
            Self::Certificates
        } else if config.cluster.open || !config.etcd.name.is_empty() {
            Self::Anybody
        } else {
            Self::OwnMachine
        }
    }

    fn sentence(self) -> &'static str {
        match self {
            Self::Credentials => "every client needs a token or a login",
            Self::FirstToken => {
                "every client needs a token, because the configuration has cluster.first_token_file. \
                 Unless an admin's token comes back, the token of that file becomes the admin"
            }
            Self::OwnMachine => {
                "anybody on a node's own machine can read and write without a token, and other \
                 machines need credentials. `quorate auth init` requires tokens of all"
            }
            Self::Certificates => {
                "anybody with a client certificate can read and write without a token. `quorate auth \
                 init` requires tokens"
            }
            Self::Anybody => {
                "ANYBODY who reaches a node can read and write without a token. `quorate auth init` \
                 requires tokens"
            }
        }
    }
}

/// The access to a restored cluster. All lists hold names, in order.
#[derive(Debug, Serialize)]
pub struct AccessReport {
    /// Who may use the cluster.
    pub admits: Admitted,
    /// The tokens that come back.
    pub tokens: BTreeSet<String>,
    /// The users that come back.
    pub users: BTreeSet<String>,
    /// The tokens that the restored moment had, and that do not come back.
    pub dropped_tokens: BTreeSet<String>,
    /// The same for users.
    pub dropped_users: BTreeSet<String>,
}

impl AccessReport {
    /// Describes the table `restored`, which was made from the backup's table `saved`.
    #[must_use]
    pub fn new(config: &Config, saved: &Access, restored: &Access) -> Self {
        let (tokens, users) = (token_names(restored), user_names(restored));
        Self {
            admits: Admitted::of(config, restored),
            dropped_tokens: &token_names(saved) - &tokens,
            dropped_users: &user_names(saved) - &users,
            tokens,
            users,
        }
    }

    /// The report as lines of text.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let mut lines = vec![
            format!("access: {}", self.admits.sentence()),
            format!("tokens that come back: {}", list(&self.tokens)),
            format!("users that come back: {}", list(&self.users)),
        ];
        for (kind, names) in [("tokens", &self.dropped_tokens), ("users", &self.dropped_users)] {
            if !names.is_empty() {
                lines.push(format!("{kind} that are left out: {}", list(names)));
            }
        }
        lines
    }
}

fn token_names(access: &Access) -> BTreeSet<String> {
    access.tokens().map(|(_, known)| known.token.name.clone()).collect()
}

fn user_names(access: &Access) -> BTreeSet<String> {
    access.users().users.keys().cloned().collect()
}

fn list(names: &BTreeSet<String>) -> String {
    let names: Vec<_> = names.iter().map(|name| escape(name.as_bytes())).collect();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}
