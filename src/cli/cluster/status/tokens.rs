//! Recognises the nodes that give no status because of the token. Nothing is known of their data.

use quorate_protocol::client::Symptom;
use quorate_protocol::wire::client::ErrorCode;

use super::{Answer, Cause, NodeSurvey};
use crate::cli::shared::output::{Failed, exit};

impl Answer {
    /// Whether the node is running but requires a token.
    #[must_use]
    pub fn wants_token(&self) -> bool {
        self.is_refused_with(ErrorCode::Unauthenticated)
    }

    /// Whether the node has not accepted the token. A status needs no leader, but the refusal of an
    /// unknown token does, because the token may be newer than the node's state.
    fn lacks_token(&self) -> bool {
        self.wants_token() || (self.runs.is_some() && self.is_refused_with(ErrorCode::NoLeader))
    }

    fn is_refused_with(&self, code: ErrorCode) -> bool {
        self.has_failed(Cause::Client(Symptom::Refused(code)))
    }
}

impl NodeSurvey {
    /// Names the nodes that have not accepted the token, and says what to do.
    #[must_use]
    pub fn token_problem(&self) -> Option<String> {
        let refused = self.answers.iter().filter(|it| it.lacks_token());
        let addresses: Vec<_> = refused.map(|it| it.address.as_str()).collect();
        (!addresses.is_empty()).then(|| {
            format!(
                "the token is missing, or unknown to {}. Without a leader, a node knows only the \
                 tokens that it has applied: pass one, if need be an older one, with --token-file \
                 FILE or QUORATE_TOKEN_FILE, and run quorate doctor again. Until then, do not stop \
                 or empty such a node: it may have the only copy of the data",
                addresses.join(", ")
            )
        })
    }
}

/// Checks that the token is not the reason why no node with a store returned its status. The other
/// nodes answer everybody.
///
/// # Errors
/// Exit code 77 if all nodes that have a store and answer require a token.
pub fn admitted(answers: &[Answer]) -> Result<(), Failed> {
    let admits = |answer: &Answer| answer.status.as_ref().is_ok_and(|it| !it.lacks_store());
    if answers.iter().any(admits) || !answers.iter().any(Answer::wants_token) {
        return Ok(());
    }
    let refusal = "nodes are running, but they require a token: pass --token-file FILE or set \
                   QUORATE_TOKEN_FILE. If you did, they do not accept that token. A cluster \
                   without tokens serves only its own machines: run `quorate auth init` on one";
    let text = if answers.iter().all(Answer::wants_token) {
        format!("the {refusal}")
    } else {
        format!(
            "some {refusal}. Do not stop or empty such a node: it may have the only copy of the data"
        )
    };
    Err(Failed::new(exit::NOT_PERMITTED, ErrorCode::Unauthenticated.as_str(), text))
}

/// Whether a running node has withheld its status because of the token.
#[must_use]
pub fn refused_by_some(answers: &[Answer]) -> bool {
    answers.iter().any(|it| it.wants_token() || it.is_refused_with(ErrorCode::NoLeader))
}
