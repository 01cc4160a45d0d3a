//! What the claims of a JWT must say, and which name they stand for.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::Refusal;
use super::public_key::Algorithm;
use super::token::Object;

/// The end of the year 9999. A later `exp` is in milliseconds by mistake, and would never come.
const LAST_SECOND: u64 = 253_402_300_799;
/// How far the issuer's clock may be ahead. A JWT is used as soon as it is issued.
const CLOCK_SKEW_SECONDS: u64 = 60;
/// This bounds the cache and the log's lines. A service account's subject has at most 339 bytes.
pub(super) const SUBJECT_BYTES: usize = 512;

/// An issuer's section of the configuration, without its file.
#[derive(Clone, Debug)]
pub struct Rules {
    /// The section's name: `jwt`, or `jwt.NAME`.
    pub section: Arc<str>,
    /// What `iss` must be; `None` for anything.
    pub issuer: Option<String>,
    /// What `aud` must be or contain; `None` for anything.
    pub audience: Option<String>,
    /// The claim that holds the subject.
    pub claim: String,
    /// The first rule that matches a subject gives its name. Only etcd's JWTs may have no rules:
    /// their subject is the name, even that of an admin.
    pub names: Vec<NameRule>,
    /// Whether a name can stand only for one of etcd's users, and not for a token.
    pub only_users: bool,
    /// The algorithm of RSA keys that name none.
    pub rsa: Algorithm,
}

/// Gives some subjects the name of a token or user.
#[derive(Clone, Debug)]
pub struct NameRule {
    /// A subject, or the start of subjects and then `*`.
    pub subject: String,
    /// The name. A `*` in it stands for the rest of the subject.
    pub name: String,
}

impl NameRule {
    fn name_of(&self, subject: &str) -> Option<String> {
        match self.subject.strip_suffix('*') {
            Some(start) => Some(self.name.replace('*', subject.strip_prefix(start)?)),
            None => (self.subject == subject).then(|| self.name.clone()),
        }
    }
}

/// What a node keeps of a JWT that follows the rules.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Claims {
    /// The section of its issuer.
    pub(crate) section: Arc<str>,
    pub(crate) subject: String,
    /// The name of a token or user, which need not exist.
    pub(crate) name: String,
    /// Whether a `*` has let the issuer choose the name, which must then not be an admin's.
    pub(crate) is_named_by_pattern: bool,
    /// In seconds since 1970.
    pub(crate) ends_at: u64,
    begins_at: u64,
}

impl Claims {
    pub(crate) fn check_time(&self, now_seconds: u64) -> Result<(), Refusal> {
        if now_seconds >= self.ends_at {
            return Err(Refusal::Expired);
        }
        if now_seconds + CLOCK_SKEW_SECONDS < self.begins_at { Err(Refusal::Early) } else { Ok(()) }
    }
}

impl Rules {
    /// Checks all that does not depend on the time. etcd's claim `revision` is not read: a name has
    /// the rights that it has now.
    pub(super) fn check(&self, claims: &Object) -> Result<Claims, Refusal> {
        let claim = |name: &str| claims.get(name).unwrap_or(&Value::Null);
        if self.issuer.as_ref().is_some_and(|issuer| claim("iss") != issuer) {
            return Err(Refusal::Issuer);
        }
        let audience = claim("aud");
        let audiences = audience.as_array().map_or(std::slice::from_ref(audience), Vec::as_slice);
        if self.audience.as_ref().is_some_and(|own| !audiences.iter().any(|it| it == own)) {
            return Err(Refusal::Audience);
        }
        let ends_at = seconds(claim("exp")).ok_or(Refusal::NoExpiry)?;
        let begins_at = claims.get("nbf").map_or(Some(0), seconds).ok_or(Refusal::Malformed)?;
        let subject = self.subject(claims).ok_or(Refusal::NoSubject)?;
        if [&self.claim, "email"].iter().any(|name| is_unverified(claims, name, subject)) {
            return Err(Refusal::Unverified);
        }
        let (name, is_named_by_pattern) = self.name_of(subject).ok_or(Refusal::NoRule)?;
        let section = Arc::clone(&self.section);
        Ok(Claims {
            section,
            subject: subject.into(),
            name,
            is_named_by_pattern,
            ends_at,
            begins_at,
        })
    }

    pub(super) fn subject<'a>(&self, claims: &'a Object) -> Option<&'a str> {
        claims.get(&self.claim)?.as_str().filter(|it| (1..=SUBJECT_BYTES).contains(&it.len()))
    }

    /// A subject's name, and whether a pattern has made it.
    fn name_of(&self, subject: &str) -> Option<(String, bool)> {
        if self.names.is_empty() {
            return Some((subject.to_owned(), false));
        }
        self.names.iter().find_map(|rule| Some((rule.name_of(subject)?, rule.name.contains('*'))))
    }
}

/// Whether the claim `name` holds the subject, and the issuer says that nobody has checked it, as by
/// `email_verified` (OpenID Connect Core §5.1). Many issuers send no such flag, and some send a text.
fn is_unverified(claims: &Object, name: &str, subject: &str) -> bool {
    let value = claims.get(name).and_then(Value::as_str);
    value.is_some_and(|value| value.eq_ignore_ascii_case(subject))
        && claims.get(&format!("{name}_verified")).is_some_and(|it| *it != true && it != "true")
}

/// A date may have a fraction (RFC 7519 §2).
fn seconds(date: &Value) -> Option<u64> {
    let since_1970 = Duration::try_from_secs_f64(date.as_f64()?).ok()?;
    Some(since_1970.as_secs()).filter(|seconds| *seconds <= LAST_SECOND)
}
