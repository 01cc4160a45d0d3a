//! etcd's errors. Clients compare the texts literally, so nothing may be added to them.

use std::borrow::Cow;

use quorate_protocol::wire::client::{ErrorCode, Failure, shortened};
use quorate_state::kv::copy::is_copying;
use quorate_state::kv::is_reused_id;

/// How much larger than its request limit a message may be before etcd's transport refuses it.
const TRANSPORT_MARGIN_BYTES: u64 = 512 << 10;

/// A failed call: a gRPC status.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The kind of failure.
    pub code: Code,
    /// etcd's text, or an explanation where etcd has no such error.
    pub message: Cow<'static, str>,
}

impl Error {
    /// An error with a text of its own, which is [`shortened`].
    pub fn new(code: Code, message: impl Into<Cow<'static, str>>) -> Self {
        Self { code, message: shortened(&message.into()).into_owned().into() }
    }

    /// The node's own error code, if the translation of a [`Failure`] has appended it.
    #[must_use]
    pub fn cause(&self) -> Option<ErrorCode> {
        ErrorCode::parse(self.message.strip_suffix(']')?.rsplit_once('[')?.1)
    }

    /// The error for a request of `size` bytes that exceeds `limit`. etcd has two, depending on the
    /// excess, and Kubernetes recognizes both by their text.
    #[must_use]
    pub fn too_large(size: u64, limit: u64) -> Self {
        let most = limit.saturating_add(TRANSPORT_MARGIN_BYTES);
        if size <= most {
            return Self::REQUEST_TOO_LARGE;
        }
        Self::message_too_large(size, most)
    }

    /// gRPC's own error for a message of `size` bytes that exceeds `most`.
    #[must_use]
    pub fn message_too_large(size: u64, most: u64) -> Self {
        let message = format!("grpc: received message larger than max ({size} vs. {most})");
        Self::new(Code::ResourceExhausted, message)
    }

    const fn fixed(code: Code, message: &'static str) -> Self {
        Self { code, message: Cow::Borrowed(message) }
    }
}

#[expect(missing_docs, reason = "each text describes its error")]
impl Error {
    pub const CANCELED: Self = Self::fixed(Code::Canceled, "context canceled");
    pub const DEADLINE_EXCEEDED: Self =
        Self::fixed(Code::DeadlineExceeded, "context deadline exceeded");
    pub const COMPRESSED: Self =
        Self::fixed(Code::Unimplemented, "quorate: requests can be compressed only with gzip");
    pub const NO_STORE: Self =
        Self::fixed(Code::Unavailable, "quorate: this member has no store yet: use another member");
    pub const EMPTY_KEY: Self =
        Self::fixed(Code::InvalidArgument, "etcdserver: key is not provided");
    pub const KEY_NOT_FOUND: Self = Self::fixed(Code::InvalidArgument, "etcdserver: key not found");
    pub const VALUE_PROVIDED: Self =
        Self::fixed(Code::InvalidArgument, "etcdserver: value is provided");
    pub const LEASE_PROVIDED: Self =
        Self::fixed(Code::InvalidArgument, "etcdserver: lease is provided");
    pub const DUPLICATE_KEY: Self =
        Self::fixed(Code::InvalidArgument, "etcdserver: duplicate key given in txn request");
    pub const TOO_MANY_OPS: Self =
        Self::fixed(Code::InvalidArgument, "etcdserver: too many operations in txn request");
    pub const INVALID_SORT_OPTION: Self =
        Self::fixed(Code::InvalidArgument, "etcdserver: invalid sort option");
    pub const REQUEST_TOO_LARGE: Self =
        Self::fixed(Code::InvalidArgument, "etcdserver: request is too large");
    pub const COMPACTED: Self =
        Self::fixed(Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted");
    pub const FUTURE_REVISION: Self =
        Self::fixed(Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision");
    pub const NO_SPACE: Self =
        Self::fixed(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded");
    pub const TOO_MANY_REQUESTS: Self =
        Self::fixed(Code::ResourceExhausted, "etcdserver: too many requests");
    pub const LEASE_NOT_FOUND: Self =
        Self::fixed(Code::NotFound, "etcdserver: requested lease not found");
    pub const LEASE_EXISTS: Self =
        Self::fixed(Code::FailedPrecondition, "etcdserver: lease already exists");
    pub const LEASE_TTL_TOO_LARGE: Self =
        Self::fixed(Code::OutOfRange, "etcdserver: too large lease TTL");
    pub const USER_EMPTY: Self =
        Self::fixed(Code::InvalidArgument, "etcdserver: user name is empty");
    pub const AUTH_FAILED: Self = Self::fixed(
        Code::InvalidArgument,
        "etcdserver: authentication failed, invalid user ID or password",
    );
    pub const AUTH_NOT_ENABLED: Self =
        Self::fixed(Code::FailedPrecondition, "etcdserver: authentication is not enabled");
    pub const INVALID_TOKEN: Self =
        Self::fixed(Code::Unauthenticated, "etcdserver: invalid auth token");
    pub const PERMISSION_DENIED: Self =
        Self::fixed(Code::PermissionDenied, "etcdserver: permission denied");
    pub const USER_NOT_FOUND: Self =
        Self::fixed(Code::FailedPrecondition, "etcdserver: user name not found");
    pub const ROLE_NOT_FOUND: Self =
        Self::fixed(Code::FailedPrecondition, "etcdserver: role name not found");
    pub const MEMBER_NOT_FOUND: Self = Self::fixed(Code::NotFound, "etcdserver: member not found");
    pub const MEMBER_BAD_URLS: Self =
        Self::fixed(Code::InvalidArgument, "etcdserver: given member URLs are invalid");
    pub const PEER_URLS_EXIST: Self =
        Self::fixed(Code::FailedPrecondition, "etcdserver: Peer URLs already exists");
    pub const NOT_LEARNER: Self =
        Self::fixed(Code::FailedPrecondition, "etcdserver: can only promote a learner member");
    pub const LEARNER_NOT_READY: Self = Self::fixed(
        Code::FailedPrecondition,
        "etcdserver: can only promote a learner member which is in sync with leader",
    );
    pub const NOT_ENOUGH_STARTED: Self = Self::fixed(
        Code::FailedPrecondition,
        "etcdserver: re-configuration failed due to not enough started members",
    );
    pub const BAD_TRANSFEREE: Self =
        Self::fixed(Code::FailedPrecondition, "etcdserver: bad leader transferee");
    pub const NO_LEADER: Self = Self::fixed(Code::Unavailable, "etcdserver: no leader");
    pub const TIMEOUT: Self = Self::fixed(Code::Unavailable, "etcdserver: request timed out");
    pub const UNREADABLE: Self =
        Self::fixed(Code::Unavailable, "quorate: this node could not read a value from its disk");
    pub const INCOMPLETE_SNAPSHOT: Self = Self::fixed(
        Code::Unavailable,
        "quorate: the snapshot is incomplete, because this node has found damage in its data: try again",
    );
    pub const STOPPED: Self = Self::fixed(Code::Unavailable, "etcdserver: server stopped");
    pub const ELECTION_NO_LEADER: Self = Self::fixed(Code::Unknown, "election: no leader");
    pub const ELECTION_NOT_LEADER: Self = Self::fixed(Code::Unknown, "election: not leader");
}

/// The translation that does not depend on the request. Callers that know what `bad_request` means
/// for their request handle it first.
impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let is_reused = is_reused_id(&failure);
        let is_copying = is_copying(&failure);
        let explained = |code| Self::new(code, failure.message);
        match failure.code {
            ErrorCode::NotLeader | ErrorCode::NoLeader => Self::NO_LEADER,
            ErrorCode::UnknownOutcome | ErrorCode::Timeout => Self::TIMEOUT,
            ErrorCode::Overloaded => Self::TOO_MANY_REQUESTS,
            ErrorCode::Unauthenticated => Self::INVALID_TOKEN,
            ErrorCode::PermissionDenied => Self::PERMISSION_DENIED,
            ErrorCode::Compacted => Self::COMPACTED,
            ErrorCode::NotFound => Self::LEASE_NOT_FOUND,
            ErrorCode::BadRequest if is_reused => explained(Code::FailedPrecondition),
            ErrorCode::BadRequest | ErrorCode::TooLarge => explained(Code::InvalidArgument),
            // Programs of 0.9.0 match the error's code and text, so only append the name of the
            // cause.
            cause @ (ErrorCode::SessionExpired | ErrorCode::StaleRequest) => {
                let Self { code, message } = explained(Code::FailedPrecondition);
                Self::new(code, format!("{message} [{}]", cause.as_str()))
            }
            // The copy is temporary, but a client would treat `Unimplemented` as permanent.
            ErrorCode::Unsupported if is_copying => explained(Code::FailedPrecondition),
            ErrorCode::Unsupported => explained(Code::Unimplemented),
            ErrorCode::Internal => explained(Code::Internal),
        }
    }
}

/// A gRPC status code other than OK.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "gRPC defines the codes")]
pub enum Code {
    Canceled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    AlreadyExists = 6,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    Aborted = 10,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    DataLoss = 15,
    Unauthenticated = 16,
}

impl Code {
    /// The code's number on the wire.
    #[must_use]
    pub fn number(self) -> u32 {
        self as u32
    }

    /// The code's name, as Go prints it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Canceled => "Canceled",
            Self::Unknown => "Unknown",
            Self::InvalidArgument => "InvalidArgument",
            Self::DeadlineExceeded => "DeadlineExceeded",
            Self::NotFound => "NotFound",
            Self::AlreadyExists => "AlreadyExists",
            Self::PermissionDenied => "PermissionDenied",
            Self::ResourceExhausted => "ResourceExhausted",
            Self::FailedPrecondition => "FailedPrecondition",
            Self::Aborted => "Aborted",
            Self::OutOfRange => "OutOfRange",
            Self::Unimplemented => "Unimplemented",
            Self::Internal => "Internal",
            Self::Unavailable => "Unavailable",
            Self::DataLoss => "DataLoss",
            Self::Unauthenticated => "Unauthenticated",
        }
    }

    /// The HTTP status that the JSON gateway of etcd 3.5 sends with this code.
    #[must_use]
    pub fn http_status(self) -> u16 {
        match self {
            Self::InvalidArgument | Self::FailedPrecondition | Self::OutOfRange => 400,
            Self::Unauthenticated => 401,
            Self::PermissionDenied => 403,
            Self::NotFound => 404,
            Self::Canceled => 408,
            Self::AlreadyExists | Self::Aborted => 409,
            Self::ResourceExhausted => 429,
            Self::Unknown | Self::Internal | Self::DataLoss => 500,
            Self::Unimplemented => 501,
            Self::Unavailable => 503,
            Self::DeadlineExceeded => 504,
        }
    }
}
