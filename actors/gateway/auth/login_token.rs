//! The forms of a user's login token.
//!
//! * `SECRET.STORE` never expires. The secret is derived from the password, so it is the same in a
//!   restored store. The suffix only makes the client log in again there.
//! * `MASKED.STORE.USER.ISSUED` can [expire](super::logins). The mask depends on the time of the login
//!   and on the stored password, which every node has and the holder has not. So the holder can neither
//!   change the time nor make a token of the first form, and a login writes nothing to the log.

use hmac::{Hmac, KeyInit, Mac};
use quorate_protocol::types::{StoreId, TokenId};
use quorate_protocol::wire::client::TokenHash;
use quorate_state::kv::Access;
use quorate_state::kv::users::Password;
use sha2::{Digest, Sha256};

use super::logins::Stamp;
use crate::gateway::auth::authenticator::Authenticator;
use crate::runtime::clock::unix_ms;

/// The token that a login of the user `name` returns; `None` if the user is gone. It has no store
/// suffix while the store has no id.
pub fn issue(name: &str, secret: String, authenticator: &Authenticator) -> Option<String> {
    let store = authenticator.node_status.store();
    if !authenticator.logins.expire() {
        return Some(if store.is_known() { format!("{secret}.{store:x}") } else { secret });
    }
    let (access, _) = authenticator.state.access.get()?;
    let user = access.users().users.get(name)?;
    let stamp = Stamp { issued_ms: unix_ms(), user: user.number };
    let masked = stamp.mask(bytes_of(&secret)?, user.password.as_ref()?);
    Some(format!("{masked}.{store:x}.{:x}.{:x}", stamp.user, stamp.issued_ms))
}

impl Stamp {
    /// Masks a secret, or unmasks it.
    fn mask(self, secret: [u8; 32], password: &Password) -> String {
        let key = [&password.salt[..], &password.token_hash].concat();
        let mac = Hmac::<Sha256>::new_from_slice(&key).expect("HMAC takes a key of any length");
        let mask = mac.chain_update(self.issued_ms.to_be_bytes()).finalize().into_bytes();
        let masked: Vec<u8> = secret.iter().zip(mask).map(|(byte, mask)| byte ^ mask).collect();
        format!("qt_{}", base16ct::lower::encode_string(&masked))
    }
}

/// What the store keeps of a token that is given whole, or as `sha256:HEX`. `None` for other text.
#[must_use]
pub fn hash_in(text: &str) -> Option<[u8; 32]> {
    match text.strip_prefix("sha256:") {
        Some(hash) => base16ct::mixed::decode_vec(hash).ok()?.try_into().ok(),
        None => bytes_of(text).map(|_| <Sha256 as sha2::Digest>::digest(text).into()),
    }
}

fn bytes_of(secret: &str) -> Option<[u8; 32]> {
    base16ct::lower::decode_vec(secret.strip_prefix("qt_")?).ok()?.try_into().ok()
}

/// A token that a caller presented, which may be a login token.
#[derive(Clone, Debug)]
pub(super) struct Presented {
    /// The hash of the whole text, by which Quorate's own tokens are known.
    pub(super) hash: TokenHash,
    /// The store that the token names, and its secret.
    login: Option<(StoreId, Secret)>,
}

#[derive(Clone)]
enum Secret {
    Hashed(TokenHash),
    Masked([u8; 32], Stamp),
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("..")
    }
}

fn parse(token: &str) -> Option<(StoreId, Secret)> {
    let (secret, suffix) = token.split_once('.')?;
    let mut numbers = suffix.splitn(3, '.').map(|it| u64::from_str_radix(it, 16).ok());
    let store = StoreId(numbers.next()??);
    let Some(user) = numbers.next() else {
        return Some((store, Secret::Hashed(Sha256::digest(secret).into())));
    };
    let stamp = Stamp { user: user?, issued_ms: numbers.next()?? };
    Some((store, Secret::Masked(bytes_of(secret)?, stamp)))
}

impl Presented {
    pub(super) fn of(token: &str) -> Self {
        Self { hash: Sha256::digest(token).into(), login: parse(token) }
    }

    /// The name of the user that got this token from `store`, however long ago.
    pub(super) fn user<'a>(&self, access: &'a Access, store: StoreId) -> Option<&'a String> {
        let hash = match &self.login {
            None => self.hash,
            Some((named, _)) if *named != store => return None,
            Some((_, Secret::Hashed(hash))) => *hash,
            Some((_, Secret::Masked(masked, stamp))) => {
                let user = access.users().users.get(access.name(TokenId::new(stamp.user)?)?)?;
                Sha256::digest(stamp.mask(*masked, user.password.as_ref()?)).into()
            }
        };
        access.user_with_token(&hash)
    }

    /// It can be trusted only if the token has a [user](Self::user).
    pub(super) fn stamp(&self) -> Option<Stamp> {
        if let Some((_, Secret::Masked(_, stamp))) = self.login { Some(stamp) } else { None }
    }
}
