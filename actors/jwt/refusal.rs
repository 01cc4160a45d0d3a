//! Why a JWT is refused.

use std::sync::Arc;

use super::rules::SUBJECT_BYTES;
use super::token::LONGEST_BYTES;

/// The cause of a refusal, in the order of the checks. The causes from `Issuer` on are given only
/// for a JWT whose signature is right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Refusal {
    NoKeys,
    TooLong,
    Malformed,
    Kind,
    Algorithm,
    UnknownKey,
    Signature,
    Issuer,
    Audience,
    NoExpiry,
    NoSubject,
    Unverified,
    NoRule,
    Expired,
    Early,
    UnknownName,
    UserOutsideEtcd,
    AdminByPattern,
}

impl Refusal {
    /// The value of the metrics' label `cause`.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::TooLong | Self::Malformed | Self::Kind => "form",
            Self::Algorithm => "algorithm",
            Self::NoKeys | Self::UnknownKey => "key",
            Self::Signature => "signature",
            Self::NoExpiry => "no_expiry",
            Self::Expired => "expired",
            Self::Early => "early",
            Self::Issuer => "issuer",
            Self::Audience => "audience",
            Self::NoSubject | Self::Unverified | Self::NoRule => "subject",
            Self::UnknownName | Self::UserOutsideEtcd | Self::AdminByPattern => "name",
        }
    }

    /// Whether the cause is in the cluster's tokens or users, and not in the JWT.
    pub(crate) fn is_about_name(self) -> bool {
        self >= Self::UnknownName
    }

    /// The cause in words. They name keys of the configuration's `section`, but not their values.
    pub(crate) fn text(self, section: &str) -> String {
        match self {
            Self::NoKeys => format!("this node accepts no JWTs, because {section}.keys is not set"),
            Self::TooLong => format!("the JWT is longer than {} KiB", LONGEST_BYTES >> 10),
            Self::Malformed => "the JWT is malformed, or encrypted".into(),
            Self::Kind => "the JWT's `typ` or `crit` marks it for another purpose".into(),
            Self::Algorithm => {
                format!("the JWT's algorithm is not that of a key in {section}.keys")
            }
            Self::UnknownKey => format!("the JWT's key is not in {section}.keys"),
            Self::Signature => format!("the JWT's signature fits no key in {section}.keys"),
            Self::NoExpiry => "the JWT needs an `exp`, in seconds since 1970".into(),
            Self::Expired => "the JWT has expired".into(),
            Self::Early => "the JWT is not valid yet, by this node's clock".into(),
            Self::Issuer => format!("the JWT's issuer is not {section}.issuer"),
            Self::Audience => format!("the JWT's audience is not {section}.audience"),
            Self::NoSubject => format!(
                "the JWT lacks the claim that names its holder ({section}.claim), as a text of at \
                 most {SUBJECT_BYTES} bytes"
            ),
            Self::Unverified => {
                "the JWT's issuer has not verified the address that names it".into()
            }
            Self::NoRule => format!("the JWT's subject matches no rule in {section}.names"),
            Self::UnknownName => {
                "the JWT names a token or user that is not known here, or was revoked".into()
            }
            Self::UserOutsideEtcd => "the JWT names a user, so it works only in etcd's API".into(),
            Self::AdminByPattern => format!(
                "the JWT names an admin, which needs an earlier rule in {section}.names that has no \
                 * in its name"
            ),
        }
    }
}

/// The result for a JWT that is not genuine. Of two, the greater has passed more checks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Refused {
    pub(super) is_signed: bool,
    pub(crate) cause: Refusal,
    pub(crate) text: Arc<str>,
}

impl Refused {
    /// For a JWT that anybody may have written, so the text quotes nothing of it.
    pub(crate) fn unsigned(cause: Refusal, section: &str) -> Self {
        Self { is_signed: false, cause, text: cause.text(section).into() }
    }

    /// For a JWT that a key of `section` has signed.
    pub(super) fn signed(cause: Refusal, section: &str, subject: Option<&str>) -> Self {
        let subject = subject.map(|subject| format!(" ({subject:?})")).unwrap_or_default();
        Self { is_signed: true, cause, text: (cause.text(section) + &subject).into() }
    }
}
