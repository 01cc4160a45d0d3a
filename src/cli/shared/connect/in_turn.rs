//! Asks nodes one after another over HTTP, until one gives an answer.

use std::time::Duration;

use quorate_client::http::refusal::{Refusal, plain};
use quorate_net::retry::{Rounds, asks_to_retry};
use ureq::Error;

use super::refused;
use crate::cli::shared::output::{Failed, exit};

/// A node's answer, or why the next node is asked. The outer error ends the command.
pub(crate) type Attempt<T> = Result<Result<T, Error>, Failed>;

/// Why a node's answer is not used: without a store, it can report only on itself.
#[derive(Debug, thiserror::Error)]
#[error("it does not have the cluster's data")]
pub(crate) struct NoStore;

impl From<NoStore> for Error {
    fn from(reason: NoStore) -> Self {
        Self::Other(Box::new(reason))
    }
}

/// The error that passes over a node for this reason.
pub(crate) fn because(reason: impl Into<String>) -> Error {
    Error::Other(reason.into().into())
}

/// Returns the first answer. While a node asks for a retry, it repeats the round until `timeout`.
pub(crate) fn ask_in_turn<T>(
    addresses: &[String],
    timeout: Duration,
    mut attempt: impl FnMut(&str) -> Attempt<T>,
) -> Result<Result<T, Misses>, Failed> {
    let mut rounds = Rounds::within(timeout);
    loop {
        let mut misses = Misses(Vec::new());
        // A node that refuses does not name its cluster and may belong to another, so ask the rest.
        for address in addresses {
            match attempt(address)? {
                Ok(answer) => return Ok(Ok(answer)),
                Err(error) => misses.0.push((address.clone(), error)),
            }
        }
        if misses.refusal().is_some() || !misses.errors().any(may_pass) || !rounds.wait() {
            return Ok(Err(misses));
        }
    }
}

/// Why each address gave no answer in the last round.
pub(crate) struct Misses(Vec<(String, Error)>);

impl Misses {
    fn errors(&self) -> impl Iterator<Item = &Error> {
        self.0.iter().map(|(_, error)| error)
    }

    /// The command's failure. Unless a node has refused for good, `text` makes its message from the
    /// list of reasons.
    pub(crate) fn failure(&self, text: impl FnOnce(&str) -> String) -> Failed {
        let text = text(&self.reasons());
        self.refusal().unwrap_or_else(|| Failed::new(exit::UNREACHABLE, "unreachable", text))
    }

    /// Like [`Self::failure`], for a request that every running node answers.
    pub(crate) fn unanswered(&self, text: impl FnOnce(&str) -> String) -> Failed {
        self.refusal().unwrap_or_else(|| Failed::unanswered(text(&self.reasons())))
    }

    fn reasons(&self) -> String {
        let reasons = self.0.iter().map(|(address, error)| format!("{address}: {}", plain(error)));
        reasons.collect::<Vec<_>>().join("; ")
    }

    fn refusal(&self) -> Option<Failed> {
        self.errors().find_map(|error| refused(error).or_else(|| wrong_request(error)))
    }
}

/// The HTTP status with which a node has refused.
fn status_of(error: &Error) -> Option<u16> {
    match error {
        Error::StatusCode(status) => Some(*status),
        _ => Refusal::of(error).map(|refusal| refusal.status),
    }
}

fn may_pass(error: &Error) -> bool {
    status_of(error).is_some_and(asks_to_retry)
        || matches!(error, Error::Other(reason) if reason.is::<NoStore>())
}

/// Converts HTTP 400 and 501 to a failure. Every other node would give the same answer.
fn wrong_request(error: &Error) -> Option<Failed> {
    let refusal = Refusal::of(error).filter(|refusal| matches!(refusal.status, 400 | 501))?;
    let code = if refusal.status == 400 { "bad_request" } else { "unsupported" };
    Some(Failed::new(exit::USAGE, code, refusal.to_string()))
}
