//! Authenticates a caller as a token or a user, and notices when its rights change or end.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_core::gateway;
use quorate_protocol::types::{StoreId, TokenId};
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{ErrorCode, Failure, Grant, Lease, Mode, Op, TokenHash};
use quorate_state::kv::users::ROOT;
use quorate_state::kv::{Access, ReadOp, WriteOp, needs};
use subtle::ConstantTimeEq;

use super::jwt_login::Login;
use super::login_token::Presented;
use super::origin::Origin;
use crate::gateway::auth::authenticator::Authenticator;
use crate::jwt::Refusal;
use crate::node_status::LOGINS_AWAITED;
use crate::runtime::clock::unix_ms;

/// The name in messages and logs for a caller without a token.
const ANYBODY: &str = "anybody";

/// The refusal of a stranger, while no token would help it.
const CLOSED: &str = "this cluster has no tokens, so a node serves only its own machine: run \
    `quorate auth init` on a node's machine and give each program a token, or set \
    cluster.open = true on the nodes to serve anybody";

/// A client, with the token that it presented, if any.
#[derive(Clone, Debug)]
pub struct Caller {
    shown: Option<Proof>,
    origin: Origin,
    /// The same token once more, if it looks like a JWT. It counts unless it is a stored token's secret.
    pub(in crate::gateway) jwt: Option<Box<Login>>,
    /// The token or user; `None` without a valid token.
    token: Option<TokenId>,
    name: String,
    /// The caller's rights; `None` until it is authenticated.
    rights: Option<Rights>,
    ends_at: u64,
    /// When the presented secret ends, if a rotation has replaced it.
    secret_ends_at: Option<u64>,
    /// [`Authenticator::access_changes`] at the last successful check.
    seen: Option<u64>,
    narrowings: u64,
    /// Whether its login had expired at the first check. A stream or a waiting call outlasts its
    /// login, as in etcd.
    has_expired: Option<bool>,
}

/// What a caller presented.
#[derive(Clone, Debug)]
enum Proof {
    /// One of Quorate's own tokens, or the login token of `root`. Other users are not accepted,
    /// because they can lose rights within a session. Their retry would then be refused, and a
    /// native client would conclude that the write was never executed.
    Token(Presented),
    /// One of Quorate's own tokens, or the login token of any user.
    Login(Presented),
    /// The name in a verified certificate.
    Certificate(String),
    /// The last of several common names. etcd's users have always been known by it, but it is too
    /// ambiguous to stand for a token.
    UserName(String),
}

/// The token or user that a proof stands for.
pub(super) struct Identity<'a> {
    pub(super) number: TokenId,
    pub(super) name: &'a str,
    pub(super) ends_at: u64,
}

impl Proof {
    fn user<'a>(&self, access: &'a Access, store: StoreId) -> Option<Identity<'a>> {
        // The duration of this look-up depends only on the hash, so it does not reveal a token.
        let name = match self {
            Self::Token(token) => token.user(access, store).filter(|name| *name == ROOT)?,
            Self::Login(token) => token.user(access, store)?,
            Self::Certificate(name) | Self::UserName(name) => name,
        };
        let (name, user) = access.users().users.get_key_value(name)?;
        access.users().is_enabled.then_some(Identity { number: user.id()?, name, ends_at: 0 })
    }

    fn end_of_old_secret(&self, access: &Access) -> Option<u64> {
        let (Self::Token(token) | Self::Login(token)) = self else { return None };
        access.end_of_old_secret(&token.hash)
    }

    fn token<'a>(&self, access: &'a Access) -> Option<Identity<'a>> {
        // Compare with every token in constant time, so that the timing reveals nothing.
        let (number, token) = access.tokens().fold(None, |found, (number, known)| {
            let is_it = match self {
                Self::Token(token) | Self::Login(token) => {
                    let is_it = |hash: &TokenHash| bool::from(hash[..].ct_eq(&token.hash[..]));
                    known.hashes().fold(false, |found, hash| found | is_it(hash))
                }
                Self::Certificate(name) => known.token.name == *name,
                Self::UserName(_) => false,
            };
            if is_it { Some((number, &known.token)) } else { found }
        })?;
        Some(Identity { number, name: &token.name, ends_at: token.ends_at })
    }
}

impl Caller {
    /// Creates a caller whose token is not checked yet.
    pub fn with_token(token: Option<&str>) -> Self {
        token.map_or_else(|| Self::with(None), |token| Self::with_text(token, Proof::Token))
    }

    /// Like [`Self::with_token`], but the token may also be the login token of any user.
    pub fn with_login(token: &str) -> Self {
        Self::with_text(token, Proof::Login)
    }

    /// Creates a caller that sends a token in place of a password. A JWT may stand for any user.
    pub fn with_password(token: &str) -> Self {
        let caller = Self::with_login(token);
        if caller.jwt.is_some() { caller } else { Self::with_token(Some(token)) }
    }

    fn with_text(token: &str, proof: fn(Presented) -> Proof) -> Self {
        let presented = Presented::of(token);
        let jwt = Login::of(token, presented.hash).map(Box::new);
        Self { jwt, ..Self::with(Some(proof(presented))) }
    }

    /// Creates a caller whose verified certificate stands for the user or token with this name.
    pub fn with_certificate(name: &str) -> Self {
        Self::with(Some(Proof::Certificate(name.to_owned())))
    }

    /// Like [`Caller::with_certificate`], but the name cannot stand for a token.
    #[must_use]
    pub fn with_user_name(name: &str) -> Self {
        Self::with(Some(Proof::UserName(name.to_owned())))
    }

    /// Says where the caller comes from. Without this, it is a stranger.
    #[must_use]
    pub fn coming_from(self, origin: Origin) -> Self {
        Self { origin, ..self }
    }

    pub(crate) fn origin(&self) -> Origin {
        self.origin
    }

    /// Whether the caller learns the status of a node that has no store, and so cannot check tokens.
    #[must_use]
    pub fn may_see_empty_node(&self) -> bool {
        self.origin == Origin::Trusted || !self.is_anonymous()
    }

    fn with(shown: Option<Proof>) -> Self {
        let name = ANYBODY.to_owned();
        Self {
            shown,
            origin: Origin::Stranger,
            jwt: None,
            token: None,
            name,
            rights: None,
            ends_at: 0,
            secret_ends_at: None,
            seen: None,
            narrowings: 0,
            has_expired: None,
        }
    }

    /// The token or user, if the last check found one.
    pub fn token(&self) -> Option<TokenId> {
        self.token
    }

    /// The caller's name for the log.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Checks the token. The result is cached until the tokens or keys change, or this token expires.
    ///
    /// # Errors
    /// If the token is not valid, a token is required and none was presented, or the node has no
    /// store and so cannot tell.
    pub fn authenticate(&mut self, authenticator: &Authenticator) -> Result<(), Failure> {
        let is_over = self.end().is_some_and(|end| now() >= end);
        if self.seen == Some(authenticator.access_changes()) && !is_over {
            return Ok(());
        }
        let was_limited = self.is_limited();
        self.rights = None;
        self.seen = None;
        authenticator.node_status.shared.require_store()?;
        if self.jwt.as_mut().is_some_and(|jwt| !jwt.has_verdict(authenticator.jwt.as_deref())) {
            // A client reconnects after this code, but would give up after `unauthenticated`.
            return Err(Failure::new(ErrorCode::Overloaded, "the JWT has not been verified yet"));
        }
        let key_changes = authenticator.key_changes();
        // Read this before the tokens, which may otherwise be those from before the wait ended.
        let awaits_logins = authenticator.node_status.awaits_logins();
        let Some((access, changes)) = authenticator.state.access.get() else {
            return Err(unknown("this node has not loaded the tokens yet"));
        };
        if awaits_logins && access.mode() != Mode::Require {
            // A client tries again after this code.
            return Err(Failure::new(ErrorCode::NoLeader, LOGINS_AWAITED));
        }
        let shown = self.shown.as_ref().filter(|_| access.mode() != Mode::Off);
        let user = shown.and_then(|shown| shown.user(&access, authenticator.node_status.store()));
        if let (Some(_), Some(Proof::Token(token) | Proof::Login(token))) = (&user, shown)
            && *self
                .has_expired
                .get_or_insert_with(|| !authenticator.logins.admit(token.stamp(), unix_ms()))
        {
            return Err(unknown("the login has expired"));
        }
        self.secret_ends_at = shown.and_then(|shown| shown.end_of_old_secret(&access));
        if self.secret_ends_at.is_some_and(|end| now() >= end) {
            return Err(unknown("the token was rotated, and this old secret has ended"));
        }
        let found = match user.or_else(|| shown?.token(&access)) {
            None => self.named_by_jwt(&access, authenticator)?,
            found => found,
        };
        if let Some(token) = found {
            if token.ends_at != 0 && now() >= token.ends_at {
                return Err(unknown(&format!("token \"{}\" has expired", token.name)));
            }
            self.token = Some(token.number);
            self.name = token.name.to_owned();
            self.ends_at = token.ends_at;
            self.rights = access.rights(token.number).cloned();
        } else {
            self.token = None;
            self.name = ANYBODY.to_owned();
            self.ends_at = 0;
            let is_trusted = self.origin == Origin::Trusted;
            self.rights = access.of_anybody().filter(|_| is_trusted).map(Rights::Grant);
        }
        if self.rights.is_none() {
            return Err(self.refusal(&access, authenticator));
        }
        self.seen = Some(changes + key_changes);
        self.narrowings += u64::from(!was_limited && self.is_limited());
        Ok(())
    }

    /// As with stored tokens, only an expired JWT is refused while callers without a token are served.
    fn named_by_jwt<'a>(
        &mut self,
        access: &'a Access,
        authenticator: &Authenticator,
    ) -> Result<Option<Identity<'a>>, Failure> {
        let Some(jwt) = &mut self.jwt else { return Ok(None) };
        let admits_all = matches!(self.shown, Some(Proof::Login(_)));
        let admits_user = |name: &str| admits_all || name == ROOT;
        let found = jwt.identity(authenticator.jwt.as_deref(), access, admits_user, now());
        if jwt.refusal() == Some(Refusal::Expired) {
            return Err(self.refusal(access, authenticator));
        }
        Ok(found)
    }

    fn refusal(&self, access: &Access, authenticator: &Authenticator) -> Failure {
        if access.mode() == Mode::Off {
            return Failure::new(ErrorCode::Unauthenticated, CLOSED);
        }
        if let Some(text) = self.jwt.as_ref().and_then(|jwt| jwt.refusal_text()) {
            return unknown(&text);
        }
        unknown(match &self.shown {
            Some(Proof::Token(token))
                if token.user(access, authenticator.node_status.store()).is_some() =>
            {
                "a user's login token works only in etcd's API, while users are enabled"
            }
            Some(_) => "the token is not known here, or was revoked",
            None => "the cluster asks for a token, but the client sent none",
        })
    }

    /// When the caller's token or JWT expires, in seconds since 1970.
    fn end(&self) -> Option<u64> {
        let of_jwt = self.jwt.as_ref().and_then(|jwt| jwt.ends_at());
        self.token_ends_at().into_iter().chain(self.secret_ends_at).chain(of_jwt).min()
    }

    /// How long the last check holds, if it has succeeded and the token or JWT expires.
    pub(crate) fn time_left(&self) -> Option<Duration> {
        let end = self.end().filter(|_| self.is_authenticated())?;
        Some(Duration::from_millis(end.saturating_mul(1_000).saturating_sub(unix_ms())))
    }

    /// Whether the caller's JWT is refused for a cause that newer tokens or users cannot remove.
    pub(crate) fn has_bad_jwt(&self) -> bool {
        let refusal = self.jwt.as_ref().and_then(|jwt| jwt.refusal());
        refusal.is_some_and(|it| !it.is_about_name())
    }

    /// Checks that the caller may perform `op`.
    ///
    /// # Errors
    /// A failure that names the missing right.
    pub fn may(&self, op: &Op) -> Result<(), Failure> {
        self.rights()?.check(&self.name, || needs(op))
    }

    /// Like [`Self::may`], for a read.
    pub(crate) fn may_read(&self, op: &ReadOp) -> Result<(), Failure> {
        self.rights()?.check(&self.name, || op.needs())
    }

    /// Like [`Self::may`], for a write.
    pub fn may_write(&self, op: &WriteOp) -> Result<(), Failure> {
        self.rights()?.check(&self.name, || op.needs())
    }

    /// Whether the caller has presented neither a token nor a certificate.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.shown.is_none()
    }

    /// Whether the caller has sent a token, but counted as anybody at the last check.
    pub(crate) fn has_ignored_token(&self) -> bool {
        self.token.is_none()
            && !matches!(self.shown, None | Some(Proof::Certificate(_) | Proof::UserName(_)))
    }

    /// When the stored token that the caller stands for expires, in seconds since 1970.
    pub(crate) fn token_ends_at(&self) -> Option<u64> {
        Some(self.ends_at).filter(|end| *end != 0)
    }

    /// Whether the caller has a genuine login token that is too old.
    pub(crate) fn has_expired(&self) -> bool {
        self.has_expired == Some(true)
    }

    /// Whether the last check has succeeded.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.rights.is_some()
    }

    /// What the caller may do.
    ///
    /// # Errors
    /// If it is not authenticated.
    pub fn rights(&self) -> Result<&Rights, Failure> {
        self.rights.as_ref().ok_or_else(|| unknown("the token has not been checked"))
    }

    /// The caller's role and prefixes, unless it is a user with roles.
    pub fn grant(&self) -> Option<&Grant> {
        match self.rights.as_ref()? {
            Rights::Grant(grant) => Some(grant),
            Rights::Roles(_) => None,
        }
    }

    /// See [`gateway::may_gain_rights`].
    pub(crate) fn may_gain_rights(&self) -> bool {
        self.rights.as_ref().is_some_and(gateway::may_gain_rights)
    }

    /// How many times the caller's rights have shrunk from all keys to some, as when authentication
    /// is turned on.
    pub(crate) fn narrowings(&self) -> u64 {
        self.narrowings
    }

    /// Whether the caller's rights cover only some keys.
    pub(crate) fn is_limited(&self) -> bool {
        self.rights.as_ref().is_none_or(|rights| !rights.is_for_all_keys())
    }

    /// Whether the caller is one of etcd's users, and may not use all keys.
    pub(crate) fn is_limited_user(&self) -> bool {
        matches!(self.rights, Some(Rights::Roles(_))) && self.is_limited()
    }

    /// See [`Rights::restrict`].
    pub(crate) fn restrict(&self, lease: &mut Lease) -> bool {
        match &self.rights {
            Some(rights) => rights.restrict(lease),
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
