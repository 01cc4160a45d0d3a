//! Why a node has given no status.

use quorate_net::tls;
use quorate_protocol::client::{OTHER_STORE, Symptom};

/// A failed request for a status. Its text is only for people.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct NoStatus {
    text: String,
    /// A client may have met several troubles before its deadline.
    causes: Vec<Cause>,
}

/// The troubles that the commands tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// What the client has met.
    Client(Symptom),
    /// The node has answered, but TLS has failed.
    Tls,
    /// From this machine, the member's address leads to a node of another store.
    OtherStore,
}

impl NoStatus {
    /// A failure that is only printed.
    pub(super) fn other(text: String) -> Self {
        Self { text, causes: Vec::new() }
    }

    pub(super) fn late(text: String) -> Self {
        Self { text, causes: vec![Cause::Client(Symptom::Late)] }
    }

    /// The node has answered, but the cluster's filter leaves it out.
    pub(super) fn passed_over(reason: String) -> Self {
        let causes = if reason == OTHER_STORE { vec![Cause::OtherStore] } else { Vec::new() };
        Self { text: reason, causes }
    }

    pub(super) fn has(&self, cause: Cause) -> bool {
        self.causes.contains(&cause)
    }
}

impl From<quorate_client::Error> for NoStatus {
    fn from(error: quorate_client::Error) -> Self {
        let text = error.to_string();
        let mut causes: Vec<_> = Symptom::all_in(&text).into_iter().map(Cause::Client).collect();
        if tls::names_failure(&text) {
            causes.push(Cause::Tls);
        }
        Self { text, causes }
    }
}
