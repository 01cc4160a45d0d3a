//! Authenticates a caller's token, and notices when it is revoked or expires.

use std::time::{SystemTime, UNIX_EPOCH};

use quorate_core::kv::{ReadOp, WriteOp};
use quorate_core::wire::client::{ErrorCode, Failure, Grant, Lease, Mode, Op, TokenHash};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::shared::view::View;

/// The name in messages and logs for a caller without a token.
const ANYBODY: &str = "anybody";

/// A client, with the token that it presented, if any.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    shown: Option<Proof>,
    /// The token's number; 0 without a valid token.
    token: u64,
    name: String,
    /// The caller's rights; `None` until it is authenticated.
    grant: Option<Grant>,
    ends_at: u64,
    /// The tokens' change counter at the last successful check.
    seen: Option<u64>,
}

/// What a caller presented.
#[derive(Clone, Debug)]
enum Proof {
    Token(TokenHash),
    /// The name in a verified certificate.
    Certificate(String),
}

impl Caller {
    /// Creates a caller whose token is not checked yet.
    pub(crate) fn with_token(token: Option<&str>) -> Self {
        Self::with(token.map(|token| Proof::Token(Sha256::digest(token.as_bytes()).into())))
    }

    /// Creates a caller whose verified certificate stands for the token with this name.
    pub(crate) fn with_certificate(name: &str) -> Self {
        Self::with(Some(Proof::Certificate(name.to_owned())))
    }

    fn with(shown: Option<Proof>) -> Self {
        let name = ANYBODY.to_owned();
        let grant = None;
        Self { shown, token: 0, name, grant, ends_at: 0, seen: None }
    }

    /// The token's number, for the log.
    pub(crate) fn token(&self) -> u64 {
        self.token
    }

    /// The caller's name for the log.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Checks the token. The result is cached until the tokens change or this token expires.
    ///
    /// # Errors
    /// If the token is not valid, or a token is required and none was presented.
    pub(crate) fn authenticate(&mut self, view: &View) -> Result<(), Failure> {
        let is_over = self.ends_at != 0 && now() >= self.ends_at;
        if self.seen == Some(view.access.changes()) && !is_over {
            return Ok(());
        }
        self.grant = None;
        let Some((access, changes)) = view.access.get() else {
            return Err(unknown("this node has not loaded the tokens yet"));
        };
        let shown = self.shown.as_ref().filter(|_| access.mode() != Mode::Off);
        // Compare with every token in constant time, so that the timing reveals nothing.
        let found = shown.and_then(|shown| {
            access.tokens().fold(None, |found, (number, known)| {
                let is_it = match shown {
                    Proof::Token(hash) => bool::from(known.hash[..].ct_eq(&hash[..])),
                    Proof::Certificate(name) => known.token.name == *name,
                };
                if is_it { Some((number, &known.token)) } else { found }
            })
        });
        if let Some((number, token)) = found {
            if token.ends_at != 0 && now() >= token.ends_at {
                return Err(unknown(&format!("token \"{}\" has ended", token.name)));
            }
            self.token = number;
            self.name = token.name.clone();
            self.ends_at = token.ends_at;
            self.grant = Some(token.grant.clone());
        } else {
            self.token = 0;
            self.name = ANYBODY.to_owned();
            self.ends_at = 0;
            self.grant = access.of_anybody();
        }
        if self.grant.is_none() {
            return Err(unknown(match self.shown {
                Some(_) => "the token is not known here, or was revoked",
                None => "the cluster asks for a token, and none was shown",
            }));
        }
        self.seen = Some(changes);
        Ok(())
    }

    /// Checks that the caller may perform `op`.
    ///
    /// # Errors
    /// A failure that names the missing right.
    pub(crate) fn may(&self, op: &Op) -> Result<(), Failure> {
        self.grant()?.permits(&self.name, op)
    }

    /// Like [`Self::may`], for a read.
    pub(crate) fn may_read(&self, op: &ReadOp) -> Result<(), Failure> {
        self.grant()?.permits_read(&self.name, op)
    }

    /// Like [`Self::may`], for a write.
    pub(crate) fn may_write(&self, op: &WriteOp) -> Result<(), Failure> {
        self.grant()?.permits_write(&self.name, op)
    }

    fn grant(&self) -> Result<&Grant, Failure> {
        self.grant.as_ref().ok_or_else(|| unknown("the token has not been checked"))
    }

    /// Whether the caller's rights cover only some keys.
    pub(crate) fn is_limited(&self) -> bool {
        self.grant.as_ref().is_none_or(|grant| !grant.is_for_all_keys())
    }

    /// See [`Grant::restrict`].
    pub(crate) fn restrict(&self, lease: &mut Lease) -> bool {
        match &self.grant {
            Some(grant) => grant.restrict(lease),
            None => lease.keys.take().is_none(),
        }
    }
}

fn unknown(why: &str) -> Failure {
    let text = format!("{why}: see --token-file, QUORATE_TOKEN_FILE or `Authorization: Bearer`");
    Failure::new(ErrorCode::Unauthenticated, text)
}

/// Seconds since 1970, by this node's clock.
fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
