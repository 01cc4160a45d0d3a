//! Ties a user's login token to the store that gave it out: `SECRET.STORE`.
//!
//! The secret is derived from the password, so it is the same in a restored store. The suffix makes
//! the client log in again at the restored store. The suffix adds no security, because the password
//! still works.

use quorate_protocol::types::StoreId;
use quorate_protocol::wire::client::TokenHash;
use quorate_state::levels::V0_4;
use sha2::{Digest, Sha256};

use crate::view::View;

/// The token that a login returns. It has no store suffix while any member is too old to accept
/// suffixes.
pub fn issue(secret: String, view: &View) -> String {
    let store = view.store();
    if store.is_known() && view.members_reach(V0_4) {
        format!("{secret}.{store:x}")
    } else {
        secret
    }
}

/// A token that a caller presented, which may be a login token.
#[derive(Clone, Debug)]
pub(super) struct Presented {
    /// The hash of the whole text, by which Quorate's own tokens are known.
    pub(super) hash: TokenHash,
    /// The store that the token's suffix names, and the hash of the secret before that suffix.
    login: Option<(StoreId, TokenHash)>,
}

impl Presented {
    pub(super) fn of(token: &str) -> Self {
        let login = token.split_once('.').and_then(|(secret, store)| {
            Some((StoreId(u64::from_str_radix(store, 16).ok()?), Sha256::digest(secret).into()))
        });
        Self { hash: Sha256::digest(token).into(), login }
    }

    /// The hash by which `store` finds the user; `None` if another store gave the token out.
    pub(super) fn login_in(&self, store: StoreId) -> Option<&TokenHash> {
        match &self.login {
            Some((named, hash)) => (*named == store).then_some(hash),
            None => Some(&self.hash),
        }
    }
}
