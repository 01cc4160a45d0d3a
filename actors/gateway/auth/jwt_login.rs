//! The JWT of one caller, and the token or user that it stands for.

use std::net::IpAddr;
use std::sync::Arc;

use quorate_protocol::types::TokenId;
use quorate_protocol::wire::client::rights::Need;
use quorate_protocol::wire::client::{Mode, Role, TokenHash};
use quorate_state::kv::Access;

use super::caller::Identity;
use crate::jwt::{Claims, Refusal, Refused, Token, Verdict, Verifier};

/// A JWT that a caller presented, with what is known about it.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    token: Token,
    /// It stays here, so that a connection does not depend on the cache.
    verdict: Option<Verdict>,
    /// The number that the name had at first. A new token with that name may have other rights, and
    /// must not inherit a connection's watches.
    number: Option<TokenId>,
    /// Why the last check has failed.
    refusal: Option<Refusal>,
}

impl Login {
    /// `None` if the text does not look like a JWT.
    pub(crate) fn of(text: &str, hash: TokenHash) -> Option<Self> {
        Some(Self { token: Token::of(text, hash)?, verdict: None, number: None, refusal: None })
    }

    /// Takes the verdict from the cache if need be. Returns whether there is one.
    pub(crate) fn has_verdict(&mut self, verifier: Option<&Verifier>) -> bool {
        if self.verdict.is_none() {
            self.verdict = match verifier {
                Some(verifier) => verifier.cached(&self.token),
                None => Some(Err(Refused::unsigned(Refusal::NoKeys, "jwt"))),
            };
        }
        self.verdict.is_some()
    }

    /// Returns this login with a verdict.
    pub(crate) async fn verified(self, verifier: Arc<Verifier>, from: Option<IpAddr>) -> Self {
        Self { verdict: verifier.check(self.token.clone(), from).await, ..self }
    }

    /// The token or user that the JWT stands for now, unless tokens are off. `admits_user` says which
    /// users the caller's protocol can serve.
    pub(super) fn identity<'a>(
        &mut self,
        verifier: Option<&Verifier>,
        access: &'a Access,
        admits_user: impl Fn(&str) -> bool,
        now_seconds: u64,
    ) -> Option<Identity<'a>> {
        if access.mode() == Mode::Off {
            self.number = None;
            self.refusal = None;
            return None;
        }
        let found = verifier.ok_or(Refusal::NoKeys).and_then(|verifier| {
            let verdict = self.verdict.as_ref().ok_or(Refusal::Signature)?;
            let genuine = verdict.as_ref().map_err(|refused| refused.cause)?;
            let issuer = verifier.issuer_of(genuine).ok_or(Refusal::UnknownKey)?;
            genuine.claims.check_time(now_seconds)?;
            let found = find(&genuine.claims, access, issuer.rules.only_users, admits_user)?;
            if genuine.claims.is_named_by_pattern && is_admin(access, found.number) {
                return Err(Refusal::AdminByPattern);
            }
            let is_same = *self.number.get_or_insert(found.number) == found.number;
            if is_same { Ok(found) } else { Err(Refusal::UnknownName) }
        });
        self.refusal = found.as_ref().err().copied();
        found.ok()
    }

    pub(crate) fn refusal(&self) -> Option<Refusal> {
        self.refusal
    }

    /// The last refusal in words. Only the holder of a genuine JWT learns the name that it stands for.
    pub(crate) fn refusal_text(&self) -> Option<String> {
        let refusal = self.refusal?;
        let Claims { section, subject, name, .. } = match self.verdict.as_ref()? {
            Ok(genuine) => &genuine.claims,
            Err(refused) => return Some(refused.text.to_string()),
        };
        let named = if subject == name { String::new() } else { format!(" as {name:?}") };
        Some(format!("{} ({subject:?}{named})", refusal.text(section)))
    }

    /// The subject of a JWT that was accepted at the last check.
    pub(crate) fn subject(&self) -> Option<&str> {
        self.accepted().map(|claims| claims.subject.as_str())
    }

    /// When such a JWT expires, in seconds since 1970.
    pub(crate) fn ends_at(&self) -> Option<u64> {
        self.accepted().map(|claims| claims.ends_at)
    }

    /// Counts and logs the last check, if it has failed or the JWT `is_new` to this node.
    pub(crate) fn record(&self, verifier: &Verifier, is_new: bool, from: Option<IpAddr>) {
        if let Some((refusal, text)) = self.refusal.zip(self.refusal_text()) {
            verifier.record_refusal(refusal, &text, from);
        } else if is_new && let Some(claims) = self.accepted() {
            verifier.record_login(claims, from);
        }
    }

    fn accepted(&self) -> Option<&Claims> {
        self.claims().filter(|_| self.number.is_some() && self.refusal.is_none())
    }

    fn claims(&self) -> Option<&Claims> {
        Some(&self.verdict.as_ref()?.as_ref().ok()?.claims)
    }
}

fn is_admin(access: &Access, number: TokenId) -> bool {
    access.rights(number).is_some_and(|rights| rights.meets(&Need::Role(Role::Admin)))
}

fn find<'a>(
    claims: &Claims,
    access: &'a Access,
    only_users: bool,
    admits_user: impl Fn(&str) -> bool,
) -> Result<Identity<'a>, Refusal> {
    let users = access.users();
    if let Some((name, user)) = users.users.get_key_value(&claims.name).filter(|_| users.is_enabled)
    {
        let number = user.id().ok_or(Refusal::UnknownName)?;
        let identity = Identity { number, name, ends_at: 0 };
        return if admits_user(name) { Ok(identity) } else { Err(Refusal::UserOutsideEtcd) };
    }
    let token = access.tokens().find(|(_, known)| known.token.name == claims.name);
    let (number, known) = token.filter(|_| !only_users).ok_or(Refusal::UnknownName)?;
    Ok(Identity { number, name: &known.token.name, ends_at: known.token.ends_at })
}
