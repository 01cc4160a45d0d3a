//! Asks nodes over HTTP, one after another, until one gives an answer. The `quorate` command shares
//! this. It blocks, and must run outside any runtime.

use std::time::Duration;

use quorate_net::retry::{Rounds, asks_to_retry};
use ureq::Error;

use crate::ErrorCode;
use refusal::{Refusal, plain};

pub mod refusal;

/// Why a node's answer is not used: without a store, it can report only on itself.
#[derive(Debug, thiserror::Error)]
#[error("it does not have the cluster's data")]
pub struct NoStore;

impl From<NoStore> for Error {
    fn from(reason: NoStore) -> Self {
        Self::Other(Box::new(reason))
    }
}

/// The error that passes over a node for this reason.
pub fn because(reason: impl Into<String>) -> Error {
    Error::Other(reason.into().into())
}

/// Returns the first answer. While a node asks for a retry, it repeats the round until `timeout`.
///
/// # Errors
/// The outer error of an `attempt`, which ends the round. After an inner one, the next node is asked.
pub fn ask_in_turn<T, E>(
    addresses: &[String],
    timeout: Duration,
    mut attempt: impl FnMut(&str) -> Result<Result<T, Error>, E>,
) -> Result<Result<T, Misses>, E> {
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
pub struct Misses(Vec<(String, Error)>);

impl Misses {
    fn errors(&self) -> impl Iterator<Item = &Error> {
        self.0.iter().map(|(_, error)| error)
    }

    /// The reasons, each with its address.
    pub fn reasons(&self) -> String {
        let reasons = self.0.iter().map(|(address, error)| format!("{address}: {}", plain(error)));
        reasons.collect::<Vec<_>>().join("; ")
    }

    /// The first refusal that neither a retry nor another node would change.
    pub fn refusal(&self) -> Option<(ErrorCode, &Error)> {
        self.errors().find_map(|error| match (status_of(error)?, Refusal::of(error)) {
            (401, _) => Some((ErrorCode::Unauthenticated, error)),
            (403, _) => Some((ErrorCode::PermissionDenied, error)),
            // Without a message, these may come from a proxy.
            (400, Some(_)) => Some((ErrorCode::BadRequest, error)),
            (501, Some(_)) => Some((ErrorCode::Unsupported, error)),
            _ => None,
        })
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
