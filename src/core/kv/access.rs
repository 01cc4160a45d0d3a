//! The tokens, as the log has decided them. Who speaks is found out where a connection comes in; here it is seen to
//! that a token which is gone does nothing more, and that its holder keeps to what is its own.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::wire::client::{
    AccessOp, ErrorCode, Failure, Grant, Mode, Role, Token, TokenHash, Tokens,
};

/// How many tokens there may be. Part of what replicas must agree on: it never changes.
const MOST: usize = 1_000;

/// Whether tokens are asked for, and which there are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    mode: Mode,
    /// By the index of the entry that made them.
    tokens: BTreeMap<u64, StoredToken>,
    /// Its part in the state's hash: 0 where there is nothing, as version 0.1.0 has it.
    #[serde(skip)]
    digest: u64,
}

/// A token that is there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredToken {
    /// What it is.
    pub token: Token,
    /// By which it is found.
    pub hash: TokenHash,
}

impl Access {
    /// Whether tokens are asked for.
    #[must_use]
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// The tokens, with their numbers.
    pub fn tokens(&self) -> impl Iterator<Item = (u64, &StoredToken)> {
        self.tokens.iter().map(|(number, known)| (*number, known))
    }

    /// What is told of it.
    #[must_use]
    pub fn told(&self) -> Tokens {
        let tokens = self.tokens.values().map(|known| known.token.clone()).collect();
        Tokens { mode: self.mode, tokens }
    }

    /// What those may do who show no token; `None` for nothing.
    #[must_use]
    pub fn of_anybody(&self) -> Option<Grant> {
        match self.mode {
            Mode::Off => Some(Grant::all()),
            Mode::Accept => Some(Grant::of(Role::Operator)),
            Mode::Require => None,
        }
    }

    /// What the holder of a token may do; `None` where it is gone.
    pub(super) fn grant(&self, number: u64) -> Option<&Grant> {
        self.tokens.get(&number).map(|known| &known.token.grant)
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    /// The same with its digest, after a change or where it was read back.
    pub(super) fn with_digest(mut self) -> Self {
        let is_nothing = self.mode == Mode::Off && self.tokens.is_empty();
        let encoded = || rmp_serde::to_vec(&self).expect("writes into memory cannot fail");
        self.digest = if is_nothing { 0 } else { xxh3_64(&encoded()).max(1) };
        self
    }

    /// Carries out a change that somebody with that grant asks for.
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

    /// Whether somebody can give and take all tokens for ever, without that one.
    fn has_admin(&self, without: Option<u64>) -> bool {
        let lasts =
            |known: &StoredToken| known.token.ends_at == 0 && known.token.grant == Grant::all();
        self.tokens().any(|(number, known)| Some(number) != without && lasts(known))
    }
}

/// Nobody gives or takes what they have not.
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
