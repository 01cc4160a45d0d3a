//! The replicated table of tokens, and the commands that change it.
//!
//! A node authenticates a client when it connects. `authorize.rs` checks each command against this
//! table again when the command is applied.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::wire::client::{
    AccessOp, ErrorCode, Failure, Grant, Mode, Role, Token, TokenHash, Tokens,
};

/// The maximum number of tokens. Replicas must agree on it, so it must never change.
const MOST: usize = 1_000;

/// The access mode and all tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    mode: Mode,
    /// Tokens by number. A token's number is the index of the log entry that created it.
    tokens: BTreeMap<u64, StoredToken>,
    /// This table's part of the state hash. It is 0 for an unused table, to match version 0.1.0.
    #[serde(skip)]
    digest: u64,
}

/// A token as the cluster stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredToken {
    /// The token's name, rights and expiry time.
    pub token: Token,
    /// The hash of the token's secret, used to recognize it.
    pub hash: TokenHash,
}

impl Access {
    /// Whether clients need a token.
    #[must_use]
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// The tokens, with their numbers.
    pub fn tokens(&self) -> impl Iterator<Item = (u64, &StoredToken)> {
        self.tokens.iter().map(|(number, known)| (*number, known))
    }

    /// Returns the mode and the tokens without their hashes: the reply to `tokens`.
    #[must_use]
    pub fn told(&self) -> Tokens {
        let tokens = self.tokens.values().map(|known| known.token.clone()).collect();
        Tokens { mode: self.mode, tokens }
    }

    /// The rights of a client without a token, or `None` if it has no rights.
    #[must_use]
    pub fn of_anybody(&self) -> Option<Grant> {
        match self.mode {
            Mode::Off => Some(Grant::all()),
            Mode::Accept => Some(Grant::of(Role::Operator)),
            Mode::Require => None,
        }
    }

    /// The rights of a token, or `None` if the token does not exist.
    pub(super) fn grant(&self, number: u64) -> Option<&Grant> {
        self.tokens.get(&number).map(|known| &known.token.grant)
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    /// Recomputes the digest. Call this after changing or loading the table.
    pub(super) fn with_digest(mut self) -> Self {
        let is_nothing = self.mode == Mode::Off && self.tokens.is_empty();
        let encoded = || rmp_serde::to_vec(&self).expect("writes into memory cannot fail");
        self.digest = if is_nothing { 0 } else { xxh3_64(&encoded()).max(1) };
        self
    }

    /// Executes `op` for a client that has the rights `by`.
    pub(super) fn change(&mut self, index: u64, by: &Grant, op: AccessOp) -> Result<(), Failure> {
        match op {
            AccessOp::Create { token, hash } => self.create(index, by, token, hash)?,
            AccessOp::Revoke(name) => self.revoke(by, &name)?,
            AccessOp::Set(mode) => self.set(by, mode)?,
        }
        *self = std::mem::take(self).with_digest();
        Ok(())
    }

    fn create(
        &mut self,
        index: u64,
        by: &Grant,
        token: Token,
        hash: TokenHash,
    ) -> Result<(), Failure> {
        may(by, &token.grant)?;
        let known = StoredToken { token, hash };
        let name = &known.token.name;
        let same = self.tokens.values().find(|it| it.token.name == *name || it.hash == hash);
        if let Some(same) = same {
            let text = format!("there is a token \"{}\" already: revoke it first", same.token.name);
            return Err(bad(text));
        }
        if self.tokens.len() >= MOST {
            return Err(bad(format!("there are {MOST} tokens already: revoke some")));
        }
        self.tokens.insert(index, known);
        Ok(())
    }

    fn revoke(&mut self, by: &Grant, name: &str) -> Result<(), Failure> {
        let Some((number, known)) = self.tokens().find(|(_, known)| known.token.name == name)
        else {
            let text = format!("there is no token \"{name}\"");
            return Err(Failure::new(ErrorCode::NotFound, text));
        };
        may(by, &known.token.grant)?;
        if self.mode != Mode::Off && !self.has_admin(Some(number)) {
            let text = format!(
                "\"{name}\" is the last token that can manage all others: create another admin for all keys first"
            );
            return Err(bad(text));
        }
        self.tokens.remove(&number);
        Ok(())
    }

    fn set(&mut self, by: &Grant, mode: Mode) -> Result<(), Failure> {
        may(by, &Grant::all())?;
        if mode != Mode::Off && !self.has_admin(None) {
            let text = "no admin would be left: first create an admin token for all keys that does not expire";
            return Err(bad(text.to_owned()));
        }
        self.mode = mode;
        Ok(())
    }

    /// Whether a non-expiring admin token for all keys exists, not counting the token `without`.
    fn has_admin(&self, without: Option<u64>) -> bool {
        let lasts =
            |known: &StoredToken| known.token.ends_at == 0 && known.token.grant == Grant::all();
        self.tokens().any(|(number, known)| Some(number) != without && lasts(known))
    }
}

/// Checks that `by` may create or revoke `grant`: it must be an admin with at least those rights.
fn may(by: &Grant, grant: &Grant) -> Result<(), Failure> {
    if by.role == Role::Admin && by.includes(grant) {
        return Ok(());
    }
    let text = "this needs an admin's token that covers these keys";
    Err(Failure::new(ErrorCode::PermissionDenied, text))
}

fn bad(text: String) -> Failure {
    Failure::new(ErrorCode::BadRequest, text)
}
