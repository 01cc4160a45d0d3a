//! Access control: creating, listing and revoking tokens.

use std::time::{SystemTime, UNIX_EPOCH};

use quorate_protocol::hex::hex;
use quorate_protocol::wire::client::{AccessOp, ErrorCode, Op};
use sha2::{Digest, Sha256};

use crate::{Client, Error, Grant, Mode, Token, Tokens, results};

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
        let ends_at = ends_at.and_then(|end| end.duration_since(UNIX_EPOCH).ok());
        let ends_at = ends_at.map_or(0, |since| since.as_secs().max(1));
        let token = Token { name: name.into(), grant, ends_at };
        self.call(Op::Access(AccessOp::Create { token, hash }), None).await?;
        Ok(secret)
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
