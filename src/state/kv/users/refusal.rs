//! The reasons for refusing a change to users or roles.

use quorate_protocol::wire::client::{ErrorCode, Failure};

/// Why a [`UserOp`](super::UserOp) was refused. It travels as a `bad_request` with a fixed message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// A user with this name already exists.
    UserExists,
    /// No user has this name.
    NoUser,
    /// A role with this name already exists.
    RoleExists,
    /// No role has this name.
    NoRole,
    /// The user does not have the role.
    RoleNotGranted,
    /// The role has no permission for exactly these keys.
    PermissionNotGranted,
    /// Enabling needs the user `root`.
    NoRootUser,
    /// Enabling needs the user `root` to have the role `root`.
    NoRootRole,
    /// The user `root` would lose its rights.
    LocksOutRoot,
    /// The user is meant for certificates only.
    NoPassword,
    /// The table is at its size limit.
    Full,
    /// Users are already disabled, but the cluster still requires tokens.
    TokensRequired,
    /// Disabling users would also stop the checking of tokens.
    TokensUnprotected,
}

impl Refusal {
    const ALL: [Self; 13] = [
        Self::UserExists,
        Self::NoUser,
        Self::RoleExists,
        Self::NoRole,
        Self::RoleNotGranted,
        Self::PermissionNotGranted,
        Self::NoRootUser,
        Self::NoRootRole,
        Self::LocksOutRoot,
        Self::NoPassword,
        Self::Full,
        Self::TokensRequired,
        Self::TokensUnprotected,
    ];

    /// The refusal that a failure was made from.
    #[must_use]
    pub fn of(failure: &Failure) -> Option<Self> {
        Self::ALL.into_iter().find(|refusal| refusal.message() == failure.message)
    }

    /// The message. Sessions store it and etcd's clients match it, so it must never change.
    #[must_use]
    pub fn message(self) -> &'static str {
        match self {
            Self::UserExists => "user name already exists",
            Self::NoUser => "user name not found",
            Self::RoleExists => "role name already exists",
            Self::NoRole => "role name not found",
            Self::RoleNotGranted => "role is not granted to the user",
            Self::PermissionNotGranted => "permission is not granted to the role",
            Self::NoRootUser => "root user does not exist",
            Self::NoRootRole => "root user does not have root role",
            Self::LocksOutRoot => "invalid auth management",
            Self::NoPassword => "the user was added without a password: delete it and add it again",
            Self::Full => "the users and roles would exceed 1 MiB: delete some",
            Self::TokensRequired => {
                "the cluster requires Quorate's own tokens: `quorate auth mode off` opens it"
            }
            Self::TokensUnprotected => {
                "the cluster has tokens, and would be open to everybody: first run \
                 `quorate auth mode require`, or `quorate token revoke` for each token"
            }
        }
    }

    pub(in crate::kv) fn failure(self) -> Failure {
        Failure::new(ErrorCode::BadRequest, self.message())
    }
}
