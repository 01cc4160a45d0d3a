//! Derives login tokens from passwords with Argon2id. Call these functions through `Hashing`.

use argon2::{Algorithm, Argon2, Block, Params, Version};
use quorate_protocol::hex::hex;
use quorate_state::kv::users::Password;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::http::idempotency::{IdempotencyKey, bytes_for};

/// The longest password, in bytes.
pub(super) const MAX_BYTES: usize = 1_024;

/// bcrypt ignores the rest of a longer password, so such a password gets no hash for etcd.
const BCRYPT_BYTES: usize = 72;
/// etcd's default.
const BCRYPT_COST: u32 = 10;

/// glibc keeps a freed block for reuse, unless it is larger than 32 MiB (`M_MMAP_THRESHOLD` in
/// mallopt(3)). The part of it that a hash does not touch takes no memory.
const UNPOOLED_BYTES: usize = 33 << 20;

/// A stored password that no password matches, with the same hashing cost as new passwords. A login
/// of an unknown user is checked against it, so that the time of the answer does not reveal which
/// users exist.
pub(super) const NO_MATCH: Password = Password {
    memory_kib: Params::DEFAULT_M_COST,
    passes: Params::DEFAULT_T_COST,
    salt: [0; 16],
    token_hash: [0; 32],
    bcrypt: None,
};

/// The stored form of a new password, for a request with this `Idempotency-Key`. `None` if the system
/// has no random bytes. It also gets the hash that etcd needs in a snapshot.
pub(super) fn stored_form(password: &str, key: Option<IdempotencyKey>) -> Option<Password> {
    let mut stored = NO_MATCH;
    match key {
        Some(key) => stored.salt = *bytes_for(key).last_chunk()?,
        None => getrandom::fill(&mut stored.salt).ok()?,
    }
    let bcrypt = Some(password)
        .filter(|it| it.len() <= BCRYPT_BYTES)
        .and_then(|it| bcrypt::hash_with_salt(it, BCRYPT_COST, stored.salt).ok())
        .map(|hash| hash.to_string());
    Some(Password { bcrypt, ..with_token(stored.salt, &derive_token(password, &stored)?) })
}

/// The stored form of the password from which `token` was derived, with the hashing cost of new
/// passwords.
pub(super) fn with_token(salt: [u8; 16], token: &str) -> Password {
    Password { salt, token_hash: Sha256::digest(token).into(), ..NO_MATCH }
}

/// The login token, if the password is right. For a user with only a bcrypt hash, the token is not
/// valid until `rehash.rs` has stored it.
pub(super) fn verify(password: &str, stored: &Password) -> Option<String> {
    if let Some(hash) = stored.bcrypt.as_ref().filter(|_| stored.has_only_bcrypt()) {
        let is_right = bcrypt::verify(password, hash).unwrap_or(false);
        return is_right.then(|| derive_token(password, &with_token(stored.salt, "")))?;
    }
    let token = derive_token(password, stored)?;
    bool::from(Sha256::digest(&token).as_slice().ct_eq(&stored.token_hash)).then_some(token)
}

/// The result has the form of Quorate's own tokens, so that messages redact it too.
fn derive_token(password: &str, stored: &Password) -> Option<String> {
    let params = Params::new(stored.memory_kib, stored.passes, 1, None).ok()?;
    let mut memory = Vec::with_capacity(params.block_count().max(UNPOOLED_BYTES / Block::SIZE));
    memory.resize(params.block_count(), Block::default());
    let mut hash = [0; 32];
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
        .hash_password_into_with_memory(password.as_bytes(), &stored.salt, &mut hash, memory)
        .ok()?;
    Some(format!("qt_{}", hex(&hash)))
}
