//! I29: a revoked token gives no access. A call must fail if it begins after the revocation was
//! confirmed and ends before the token is created again.
//!
//! This catches a node that checks tokens only on connecting, a new leader that has not yet applied
//! the revocation, and a write accepted before the revocation but executed after it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::client::Outcome;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;
use crate::token_workload::{TOKEN_ADMIN, whose};

/// Revoked tokens give no access.
#[derive(Debug, Default)]
pub(super) struct RevokedTokens {
    /// The token admin's pending calls: the client whose token is affected, and whether it is revoked.
    open: BTreeMap<u64, (u64, bool)>,
    /// The token admin's newest call about each client's token.
    newest: BTreeMap<u64, u64>,
    /// Clients that may get a token at any time, through a call with an unknown outcome.
    unclear: BTreeSet<u64>,
    /// Clients that certainly have no token.
    without: BTreeSet<u64>,
    /// Calls that were made without a valid token.
    unauthorized: BTreeMap<u64, u64>,
}

impl RevokedTokens {
    fn note_token_change(&mut self, call: u64, client: u64, takes: bool) {
        self.open.insert(call, (client, takes));
        self.newest.insert(client, call);
        if !takes {
            self.without.remove(&client);
            self.unauthorized.retain(|_, caller| *caller != client);
        }
    }

    fn note_token_outcome(&mut self, call: u64, outcome: &Outcome) {
        let Some((client, takes)) = self.open.remove(&call) else { return };
        let is_newest = self.newest.get(&client) == Some(&call);
        match outcome {
            Outcome::Done(_) if takes && is_newest && !self.unclear.contains(&client) => {
                self.without.insert(client);
            }
            Outcome::Unknown { .. } if !takes => drop(self.unclear.insert(client)),
            _ => {}
        }
    }
}

impl Invariant for RevokedTokens {
    fn id(&self) -> &'static str {
        "I29"
    }

    fn claim(&self) -> &'static str {
        "once a token is revoked, nothing is read or written with it"
    }

    fn check(&mut self, _: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Invoked { client: TOKEN_ADMIN, call, op } => {
                if let Some((client, takes)) = whose(op) {
                    self.note_token_change(*call, client, takes);
                }
            }
            Fact::Invoked { client, call, .. } if self.without.contains(client) => {
                self.unauthorized.insert(*call, *client);
            }
            Fact::Completed { client: TOKEN_ADMIN, call, outcome } => {
                self.note_token_outcome(*call, outcome);
            }
            Fact::Completed { call, outcome, .. } => {
                if let (Some(client), Outcome::Done(success)) =
                    (self.unauthorized.remove(call), outcome)
                {
                    return Err(format!(
                        "client {client} has no token any more, and its call {call} gave {success:?}"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
