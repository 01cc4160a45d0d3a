//! Access control: creating, changing, listing and revoking tokens.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_protocol::hex::hex;
use quorate_protocol::wire::client::{AccessOp, ErrorCode, Op};
use sha2::{Digest, Sha256};

use crate::{Bytes, Client, Error, Grant, Mode, Role, Token, Tokens, results};

/// The prefix of every token, so that a token can be recognized if it leaks.
const PREFIX: &str = "qt_";

impl Client {
    /// Creates a token and returns its secret, for [`Builder::token`](crate::Builder::token). This
    /// is the only copy: the cluster stores a hash. The token expires at `ends_at`, if given.
    ///
    /// # Errors
    /// See [`Client::call`]. `bad_request` if a token with this name exists. `permission_denied` if
    /// the token would have more rights than the client's own, or would expire later.
    pub async fn create_token(
        &self,
        name: impl Into<String>,
        grant: Grant,
        ends_at: Option<SystemTime>,
    ) -> Result<String, Error> {
        let (secret, hash) = new_token()?;
        let token = Token { name: name.into(), grant, ends_at: ends_at.map_or(0, unix_seconds) };
        self.call(Op::Access(AccessOp::Create { token, hash }), None).await?;
        Ok(secret)
    }

    /// Adds to a token's rights: a higher `role`, and entries for its [`Grant::prefixes`]. Open
    /// connections get them too.
    ///
    /// # Errors
    /// See [`Client::call`]. `not_found` if no token has this name. `bad_request` if the token would
    /// lose a right. `permission_denied` if it would have more rights than the client's own, or
    /// expires later.
    pub async fn grant_to_token(
        &self,
        name: impl Into<String>,
        role: Option<Role>,
        prefixes: Vec<Bytes>,
    ) -> Result<(), Error> {
        let op = AccessOp::Grant { name: name.into(), role, prefixes };
        self.call(Op::Access(op), None).await.map(drop)
    }

    /// Gives a token a new secret, and returns that. The token keeps its name, rights, sessions and
    /// leases, and its expiry unless `ends_at` is given. Earlier secrets end after `overlap`.
    ///
    /// # Errors
    /// See [`Client::call`]. `not_found` if no token has this name. `permission_denied` if the token
    /// has more rights than the client's own, or would expire later.
    pub async fn rotate_token(
        &self,
        name: impl Into<String>,
        overlap: Duration,
        ends_at: Option<SystemTime>,
    ) -> Result<String, Error> {
        let (secret, hash) = new_token()?;
        self.rotate_token_to(name, hash, overlap, ends_at).await.map(|()| secret)
    }

    /// Like [`Client::rotate_token`], with the hash of a secret from [`new_token`]. Store that secret
    /// first: if the outcome is unknown, it may be the token's only one.
    ///
    /// # Errors
    /// See [`Client::rotate_token`].
    pub async fn rotate_token_to(
        &self,
        name: impl Into<String>,
        hash: [u8; 32],
        overlap: Duration,
        ends_at: Option<SystemTime>,
    ) -> Result<(), Error> {
        // Round up, so that no secret ends early.
        let old_end = unix_seconds(SystemTime::now()).saturating_add(overlap.as_secs());
        let old_end = old_end.saturating_add(1 + u64::from(overlap.subsec_nanos() > 0));
        let old_ends_at = if overlap.is_zero() { 0 } else { old_end };
        let ends_at = ends_at.map_or(0, unix_seconds);
        let op = AccessOp::Rotate { name: name.into(), hash, old_ends_at, ends_at };
        self.call(Op::Access(op), None).await.map(drop)
    }

    /// Revokes a token. Once this returns, no up-to-date node accepts reads or writes with it.
    ///
    /// # Errors
    /// See [`Client::call`]. `not_found` if no token has this name.
    pub async fn revoke_token(&self, name: impl Into<String>) -> Result<(), Error> {
        self.call(Op::Access(AccessOp::Revoke(name.into())), None).await.map(drop)
    }

    /// Lists the tokens within the client's own grant, without their secrets, and says whether the
    /// cluster requires tokens.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn tokens(&self) -> Result<Tokens, Error> {
        self.call(Op::Tokens, None).await.map(results::tokens)
    }

    /// Sets whether the cluster requires tokens.
    ///
    /// # Errors
    /// See [`Client::call`]. `bad_request` if no admin would be left to create tokens.
    pub async fn set_access(&self, mode: Mode) -> Result<(), Error> {
        self.call(Op::Access(AccessOp::Set(mode)), None).await.map(drop)
    }
}

/// At least 1, because 0 stands for no time.
fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(1, |since| since.as_secs().max(1))
}

/// Generates a token's secret of 256 random bits, and its hash. This may change in any version.
#[doc(hidden)]
pub fn new_token() -> Result<(String, [u8; 32]), Error> {
    let mut bits = [0; 32];
    let none = |_| Error::refused(ErrorCode::Internal, "cannot get random bytes from the system");
    getrandom::fill(&mut bits).map_err(none)?;
    let secret = format!("{PREFIX}{}", hex(&bits));
    let hash = Sha256::digest(secret.as_bytes()).into();
    Ok((secret, hash))
}
