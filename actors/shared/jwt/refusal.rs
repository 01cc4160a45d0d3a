//! Why a JWT is refused.

/// The cause of a refusal. Its text quotes neither the JWT nor the settings. The causes from
/// `NoExpiry` on are given only for a JWT whose signature is right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    NoKeys,
    TooLong,
    Malformed,
    Kind,
    Algorithm,
    UnknownKey,
    Signature,
    NoExpiry,
    Expired,
    Early,
    Issuer,
    Audience,
    NoSubject,
    NoRule,
    UnknownName,
    UserOutsideEtcd,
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
            Self::NoSubject | Self::NoRule => "subject",
            Self::UnknownName | Self::UserOutsideEtcd => "name",
        }
    }

    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::NoKeys => "this node accepts no JWTs, because jwt.keys is not set",
            Self::TooLong => "the JWT is longer than 8 KiB",
            Self::Malformed => "the JWT is malformed, or encrypted",
            Self::Kind => "the JWT's `typ` or `crit` marks it for another purpose",
            Self::Algorithm => "the JWT's algorithm is not that of a key in jwt.keys",
            Self::UnknownKey => "the JWT's key is not in jwt.keys",
            Self::Signature => "the JWT's signature fits no key in jwt.keys",
            Self::NoExpiry => "the JWT needs an `exp`, in seconds since 1970",
            Self::Expired => "the JWT has expired",
            Self::Early => "the JWT is not valid yet, by this node's clock",
            Self::Issuer => "the JWT's issuer is not jwt.issuer",
            Self::Audience => "the JWT's audience is not jwt.audience",
            Self::NoSubject => "the JWT lacks the claim that names its holder (jwt.claim)",
            Self::NoRule => "the JWT's subject matches no rule in jwt.names",
            Self::UnknownName => {
                "the JWT names a token or user that is not known here, or was revoked"
            }
            Self::UserOutsideEtcd => "the JWT names a user, so it works only in etcd's API",
        }
    }
}
