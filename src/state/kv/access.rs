//! The replicated table of tokens and users, and the commands that change it.
//!
//! A node authenticates a client when it connects. `executor/authorizer.rs` checks each command
//! against this table again when the command is applied.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_protocol::types::TokenId;
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{
    AccessOp, ErrorCode, Failure, Grant, Mode, Role, Token, TokenHash, Tokens,
};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::record::encode;
use super::users::{Refusal, User, UserOp, Users};

/// The maximum number of tokens. Replicas must agree on it, so it must never change.
const MOST: usize = 1_000;

/// How many of a token's replaced secrets are kept, so that a rotation can be repeated without
/// locking anybody out. Replicas must agree on it, so it must never change.
const OLD_SECRETS: usize = 4;

/// The table and its look-ups take about this many times as much memory as its stored form.
const MEMORY_BY_STORED: u64 = 8;

/// The access mode, and all tokens and users.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    mode: Mode,
    /// Tokens by number. A token's number is the index of the log entry that created it.
    tokens: BTreeMap<TokenId, StoredToken>,
    /// Not stored until it is used. The state hash needs this, because it covers the encoded table.
    #[serde(default, skip_serializing_if = "Users::is_unused")]
    users: Users,
    #[serde(skip)]
    lookup: Arc<Lookup>,
    /// This table's part of the state hash. Stored hashes need it to be 0 for an unused table.
    #[serde(skip)]
    digest: u64,
    /// What the table counts towards the quota.
    #[serde(skip)]
    bytes: u64,
}

/// What requests look up, derived from the stored fields.
#[derive(Debug, Default, PartialEq, Eq)]
struct Lookup {
    /// The rights of tokens and users, by number.
    rights: BTreeMap<TokenId, Rights>,
    /// The users' names, by the hashes of their login tokens.
    logins: BTreeMap<TokenHash, String>,
}

/// A token as the cluster stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredToken {
    /// The token's name, rights and expiry time.
    pub token: Token,
    /// The hash of the token's secret, used to recognize it.
    pub hash: TokenHash,
    /// The hashes of replaced secrets, the newest first, each with its end in seconds since 1970.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    old_secrets: Vec<(TokenHash, u64)>,
}

impl StoredToken {
    /// A token that was never rotated.
    #[must_use]
    pub fn new(token: Token, hash: TokenHash) -> Self {
        Self { token, hash, old_secrets: Vec::new() }
    }

    /// The hashes of the secret and of replaced ones. Those may have
    /// [ended](Access::end_of_old_secret).
    pub fn hashes(&self) -> impl Iterator<Item = &TokenHash> {
        [&self.hash].into_iter().chain(self.old_secrets.iter().map(|(hash, _)| hash))
    }

    /// Replaces the secret. No earlier one lasts beyond `old_ends_at`, or longer than it would have.
    fn replace_secret(&mut self, hash: TokenHash, old_ends_at: u64) {
        let replaced = std::mem::replace(&mut self.hash, hash);
        self.old_secrets.insert(0, (replaced, end_or_never(self.token.ends_at)));
        self.old_secrets.truncate(if old_ends_at == 0 { 0 } else { OLD_SECRETS });
        for (_, end) in &mut self.old_secrets {
            *end = old_ends_at.min(*end);
        }
    }
}

impl Access {
    /// Whether clients need a token. They always do while users are enabled.
    #[must_use]
    pub fn mode(&self) -> Mode {
        if self.users.is_enabled { Mode::Require } else { self.mode }
    }

    /// The users and roles.
    #[must_use]
    pub fn users(&self) -> &Users {
        &self.users
    }

    /// This table with the users and roles of another store.
    #[must_use]
    pub fn with_users(&self, users: Users) -> Self {
        Self { users, ..self.clone() }.with_digest()
    }

    /// This table with other tokens, and another mode for them.
    #[must_use]
    pub fn with_tokens(&self, mode: Mode, tokens: BTreeMap<TokenId, StoredToken>) -> Self {
        Self { mode, tokens, ..self.clone() }.with_digest()
    }

    /// This table for a store whose log begins anew. The old numbers are log indexes, so a new
    /// token or user could get one of them, and replace its owner or lend it its rights.
    #[must_use]
    pub fn renumbered(mut self) -> Self {
        for (user, number) in self.users.users.values_mut().zip(Users::FIRST_COPIED..) {
            user.number = number;
        }
        self.tokens = (2 * Users::FIRST_COPIED..)
            .filter_map(TokenId::new)
            .zip(self.tokens.into_values())
            .collect();
        self.with_digest()
    }

    /// The name of the user whose login token has this hash.
    #[must_use]
    pub fn user_with_token(&self, hash: &TokenHash) -> Option<&String> {
        self.lookup.logins.get(hash)
    }

    /// The tokens, with their numbers.
    pub fn tokens(&self) -> impl Iterator<Item = (TokenId, &StoredToken)> {
        self.tokens.iter().map(|(number, known)| (*number, known))
    }

    /// When the replaced secret with this hash ends, in seconds since 1970. `None` for any other hash.
    #[must_use]
    pub fn end_of_old_secret(&self, hash: &TokenHash) -> Option<u64> {
        let mut all = self.tokens.values().flat_map(|known| &known.old_secrets);
        all.find(|(old, _)| old == hash).map(|(_, end)| *end)
    }

    /// Returns the mode and the tokens without their hashes: the reply to `tokens`.
    #[must_use]
    pub fn listing(&self) -> Tokens {
        let tokens = self.tokens.values().map(|known| known.token.clone()).collect();
        Tokens { mode: self.mode(), tokens }
    }

    /// The number of a token or user that may manage all tokens, except the token with this name.
    #[must_use]
    pub fn admin_except(&self, name: Option<&String>) -> Option<TokenId> {
        let is_admin = |rights: &Rights| *rights == Rights::Grant(Grant::all());
        let mut admins = self.lookup.rights.iter().filter(|(_, rights)| is_admin(rights));
        admins.find(|(number, _)| self.name(**number) != name).map(|(number, _)| *number)
    }

    /// The rights of a client without a token, or `None` if it has no rights.
    #[must_use]
    pub fn of_anybody(&self) -> Option<Grant> {
        match self.mode() {
            Mode::Off => Some(Grant::all()),
            Mode::Accept => Some(Grant::of(Role::Operator)),
            Mode::Require => None,
        }
    }

    /// The rights of the token or user with this number, or `None` if it is not valid.
    #[must_use]
    pub fn rights(&self, number: TokenId) -> Option<&Rights> {
        self.lookup.rights.get(&number)
    }

    /// Whether this is the number of a token, and not of a user.
    #[must_use]
    pub fn is_token(&self, number: TokenId) -> bool {
        self.tokens.contains_key(&number)
    }

    /// The name of the token or user with this number.
    #[must_use]
    pub fn name(&self, number: TokenId) -> Option<&String> {
        let user = || self.users.users.iter().find(|(_, user)| user.id() == Some(number));
        self.tokens.get(&number).map(|known| &known.token.name).or_else(|| Some(user()?.0))
    }

    /// Whether this is the number of a revoked token or a deleted user.
    #[must_use]
    pub fn is_gone(&self, number: TokenId) -> bool {
        self.rights(number).is_none() && self.name(number).is_none()
    }

    /// The number of the token or user with this name.
    #[must_use]
    pub fn number(&self, name: &str) -> Option<TokenId> {
        let token = self.tokens().find(|(_, known)| known.token.name == name).map(|it| it.0);
        token.or_else(|| self.users.users.get(name)?.id())
    }

    /// Whether another token or user may write, apart from the admins and operators of all keys.
    #[must_use]
    pub fn has_tenant_beside(&self, number: TokenId) -> bool {
        let mut others = self.lookup.rights.iter().filter(|(other, _)| **other != number);
        others.any(|(_, rights)| match rights {
            Rights::Grant(grant) => {
                grant.role == Role::Writer || !grant.is_for_all_keys() && grant.role > Role::Writer
            }
            Rights::Roles(_) => true,
        })
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Recomputes the derived fields. Call this after changing or loading the table.
    pub(super) fn with_digest(mut self) -> Self {
        let is_nothing = self.mode == Mode::Off && self.tokens.is_empty() && self.users.is_unused();
        let encoded = (!is_nothing).then(|| encode(&self));
        self.digest = encoded.as_ref().map_or(0, |encoded| xxh3_64(encoded).max(1));
        self.bytes = encoded.map_or(0, |encoded| encoded.len() as u64 * MEMORY_BY_STORED);
        let (rights, logins) = (self.all_rights(), self.users.logins());
        self.lookup = Arc::new(Lookup { rights, logins });
        self
    }

    fn all_rights(&self) -> BTreeMap<TokenId, Rights> {
        let of_token = |known: &StoredToken| Rights::Grant(known.token.grant.clone());
        let mut all: BTreeMap<_, _> =
            self.tokens().map(|(number, known)| (number, of_token(known))).collect();
        if self.users.is_enabled {
            all.extend(self.users.rights());
        } else if let Some(anybody) = self.of_anybody().map(Rights::Grant) {
            // Writes that were under way when users were disabled count as anonymous.
            let users = self.users.users.values().filter_map(User::id);
            all.extend(users.map(|user| (user, anybody.clone())));
        }
        all
    }

    /// Executes a change to users or roles for a client that has the rights `by`.
    pub(super) fn change_users(
        &mut self,
        index: u64,
        by: &Grant,
        op: UserOp,
    ) -> Result<(), Failure> {
        if !op.is_rehash() {
            may(by, &Grant::all())?;
        }
        if op == UserOp::Disable {
            self.may_disable_users().map_err(Refusal::failure)?;
        }
        self.users = self.users.after(index, op).map_err(Refusal::failure)?;
        *self = std::mem::take(self).with_digest();
        Ok(())
    }

    /// Refuses to disable users if tokens would no longer be checked, or would still be required.
    fn may_disable_users(&self) -> Result<(), Refusal> {
        let checks_tokens = self.users.is_enabled && !self.tokens.is_empty();
        match self.mode {
            Mode::Off if checks_tokens => Err(Refusal::TokensUnprotected),
            Mode::Require if !self.users.is_enabled => Err(Refusal::TokensRequired),
            Mode::Off | Mode::Accept | Mode::Require => Ok(()),
        }
    }

    /// Executes `op` for a client that has the rights `by`.
    pub(super) fn change(&mut self, index: u64, by: &Grant, op: AccessOp) -> Result<(), Failure> {
        match op {
            AccessOp::Create { token, hash } => self.create(index, by, token, hash)?,
            AccessOp::Revoke(name) => self.revoke(by, &name)?,
            AccessOp::Set(mode) => self.set(by, mode)?,
            AccessOp::Grant { name, role, prefixes } => {
                let known = self.managed_mut(by, &name)?;
                let wider = known.token.grant.widened(role, &prefixes).map_err(bad)?;
                may(by, &wider)?;
                known.token.grant = wider;
            }
            AccessOp::Rotate { name, hash, old_ends_at, ends_at } => {
                self.check_rotation(by, &name, &hash, ends_at)?;
                let known = self.managed_mut(by, &name)?;
                known.replace_secret(hash, old_ends_at);
                if ends_at != 0 {
                    known.token.ends_at = ends_at;
                }
            }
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
        let known = StoredToken::new(token, hash);
        let name = &known.token.name;
        let is_same =
            |it: &&StoredToken| it.token.name == *name || it.hashes().any(|it| *it == hash);
        let same = self.tokens.values().find(is_same);
        if let Some(same) = same {
            let text = format!("a token \"{}\" already exists: revoke it first", same.token.name);
            return Err(bad(text));
        }
        if self.tokens.len() >= MOST {
            return Err(bad(format!("the limit of {MOST} tokens is reached: revoke some")));
        }
        self.tokens.insert(TokenId::new(index).expect("the log begins at index 1"), known);
        Ok(())
    }

    fn revoke(&mut self, by: &Grant, name: &str) -> Result<(), Failure> {
        let number = self.managed(by, name)?;
        self.require_other_admin(number, name)?;
        self.tokens.remove(&number);
        Ok(())
    }

    fn check_rotation(
        &self,
        by: &Grant,
        name: &str,
        hash: &TokenHash,
        ends_at: u64,
    ) -> Result<(), Failure> {
        let number = self.managed(by, name)?;
        if self.tokens.values().flat_map(StoredToken::hashes).any(|known| known == hash) {
            return Err(bad("that secret is in use: make a new one".to_owned()));
        }
        if ends_at == 0 { Ok(()) } else { self.require_other_admin(number, name) }
    }

    /// Refuses a change by which the token `by` would give rights or a secret that outlast it. For a
    /// new token, see [`WriteOp::gives_access_beyond`](super::WriteOp::gives_access_beyond).
    pub(super) fn check_lifetime(&self, by: Option<TokenId>, op: &AccessOp) -> Result<(), Failure> {
        let (name, new_end) = match op {
            AccessOp::Grant { name, .. } => (name, 0),
            AccessOp::Rotate { name, ends_at, .. } => (name, *ends_at),
            AccessOp::Create { .. } | AccessOp::Revoke(_) | AccessOp::Set(_) => return Ok(()),
        };
        let own = by.and_then(|by| self.tokens.get(&by));
        let Some((own, (_, changed))) = own.zip(self.named(name)) else { return Ok(()) };
        let end = if new_end == 0 { changed.token.ends_at } else { new_end };
        if end_or_never(end) <= end_or_never(own.token.ends_at) {
            return Ok(());
        }
        let text = format!(
            "token {:?} expires, so it may not give access that lasts longer than its own",
            own.token.name
        );
        Err(Failure::new(ErrorCode::PermissionDenied, text))
    }

    fn named(&self, name: &str) -> Option<(TokenId, &StoredToken)> {
        self.tokens().find(|(_, known)| known.token.name == name)
    }

    /// The number of the token with this name, if `by` may change it.
    fn managed(&self, by: &Grant, name: &str) -> Result<TokenId, Failure> {
        let Some((number, known)) = self.named(name) else {
            let text = format!("there is no token \"{name}\"");
            return Err(Failure::new(ErrorCode::NotFound, text));
        };
        may(by, &known.token.grant).map(|()| number)
    }

    fn managed_mut(&mut self, by: &Grant, name: &str) -> Result<&mut StoredToken, Failure> {
        let number = self.managed(by, name)?;
        Ok(self.tokens.get_mut(&number).expect("the token was just found"))
    }

    /// Refuses to end a token that the cluster cannot do without.
    fn require_other_admin(&self, number: TokenId, name: &str) -> Result<(), Failure> {
        if self.mode == Mode::Off || self.has_admin(Some(number)) {
            return Ok(());
        }
        Err(bad(format!(
            "\"{name}\" is the last token that can manage all others: create another admin for all keys first"
        )))
    }

    fn set(&mut self, by: &Grant, mode: Mode) -> Result<(), Failure> {
        may(by, &Grant::all())?;
        if mode != Mode::Require && self.users.is_enabled {
            let text =
                "etcd's user authentication is still enabled: run `etcdctl auth disable` first";
            return Err(bad(text.to_owned()));
        }
        if mode != Mode::Off && !self.has_admin(None) {
            let text = "no admin would be left: first create an admin token for all keys that does not expire";
            return Err(bad(text.to_owned()));
        }
        self.mode = mode;
        Ok(())
    }

    /// Whether a non-expiring admin token for all keys exists, not counting the token `without`.
    fn has_admin(&self, without: Option<TokenId>) -> bool {
        let lasts =
            |known: &StoredToken| known.token.ends_at == 0 && known.token.grant == Grant::all();
        self.tokens().any(|(number, known)| Some(number) != without && lasts(known))
    }
}

/// About how many bytes a change adds to the table's share of the quota.
pub(super) fn memory_of(change: &impl Serialize) -> u64 {
    encode(change).len() as u64 * MEMORY_BY_STORED
}

/// A token's `ends_at` as a number that can be compared.
fn end_or_never(ends_at: u64) -> u64 {
    if ends_at == 0 { u64::MAX } else { ends_at }
}

/// Checks that `by` may create, change or revoke `grant`: it must be an admin with at least those rights.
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
