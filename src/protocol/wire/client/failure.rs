//! Request failures and their error codes.

use std::borrow::Cow;
use std::fmt;

use super::rights::shown;
use super::{Leader, Success};

/// The prefix of the message of a refusal for lack of space. It is part of the protocol.
const OUT_OF_SPACE: &str = "out of space: ";

/// The longest message that a node sends or logs. It must fit into a header of gRPC: some clients
/// limit those to 8 KiB, and escapes triple a text's length.
pub const REFUSAL_BYTES: usize = 2 << 10;

/// Leaves out the middle of a message that is too long, as one that quotes input may be. Its start
/// says what is wrong, and its end what to do.
///
/// Call this where a message leaves the node. Sessions keep whole messages, and all versions must
/// agree on those.
#[must_use]
pub fn shortened(message: &str) -> Cow<'_, str> {
    const GAP: &str = " [...] ";
    if message.len() <= REFUSAL_BYTES {
        return message.into();
    }
    let half = (REFUSAL_BYTES - GAP.len()) / 2;
    let (start, _) = message.split_at(message.floor_char_boundary(half));
    let (_, end) = message.split_at(message.ceil_char_boundary(message.len() - half));
    [start, GAP, end].concat().into()
}

/// Why an operation failed: the `error` map of a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The kind of failure.
    pub code: ErrorCode,
    /// A human-readable sentence that says what to do.
    pub message: String,
    /// The leader, if the node knows it.
    pub leader: Option<Leader>,
    /// With `compacted`: the oldest revision kept. With `not_found`: the fence of a lost claim.
    pub revision: Option<u64>,
}

impl Failure {
    /// Creates a failure with only a code and a message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), leader: None, revision: None }
    }

    /// The refusal of a write for which a quota or a disk has no room.
    #[must_use]
    pub fn out_of_space(why: &str) -> Self {
        Self::new(ErrorCode::Overloaded, format!("{OUT_OF_SPACE}{why}"))
    }

    /// Whether a write was refused for lack of space. Unlike other overload, a lack of space lasts
    /// until somebody makes room, so clients do not resend the write.
    #[must_use]
    pub fn is_out_of_space(&self) -> bool {
        matches!(self.code, ErrorCode::Overloaded | ErrorCode::TooLarge)
            && self.message.starts_with(OUT_OF_SPACE)
    }

    /// The failure of a write that needs a claim which has ended.
    #[must_use]
    pub fn lost_claim(queue: &str, number: u64, fence: u64) -> Self {
        let message = format!(
            "the claim on item {number} of the queue {} has ended, and another worker may have \
             the item",
            shown(queue.as_bytes())
        );
        Self { revision: Some(fence), ..Self::new(ErrorCode::NotFound, message) }
    }

    /// Whether this is a [lost claim](Self::lost_claim). No other `not_found` has a revision.
    #[must_use]
    pub fn is_lost_claim(&self) -> bool {
        self.code == ErrorCode::NotFound && self.revision.is_some()
    }

    /// Adapts this failure for a websocket without a session. A client may resend a write after
    /// `overloaded`, and without a session that write could be executed out of order.
    #[must_use]
    pub fn without_session(self) -> Self {
        if self.is_out_of_space() { Self { code: ErrorCode::TooLarge, ..self } } else { self }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

/// The outcome of a request.
pub type OpResult = Result<Success, Failure>;

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        /// The kinds of failure. Each says whether the request was executed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum ErrorCode { $($(#[$doc])* $name,)* }

        impl ErrorCode {
            /// Every code.
            pub const ALL: &[ErrorCode] = &[$(ErrorCode::$name,)*];

            /// The code's name on the wire.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self { $(ErrorCode::$name => $text,)* }
            }

            /// Parses a code's name.
            #[must_use]
            pub fn parse(text: &str) -> Option<Self> {
                match text { $($text => Some(ErrorCode::$name),)* _ => None }
            }
        }
    };
}

codes! {
    /// Not executed; go to the leader.
    NotLeader = "not_leader",
    /// Not executed; retry after a pause.
    NoLeader = "no_leader",
    /// Not executed; back off and retry.
    Overloaded = "overloaded",
    /// Perhaps executed; retry with the same session and id.
    UnknownOutcome = "unknown_outcome",
    /// Perhaps executed; handle it like `unknown_outcome`.
    Timeout = "timeout",
    /// This attempt was not executed. The outcome of an earlier attempt with the same id is
    /// unknown.
    SessionExpired = "session_expired",
    /// The request was answered before, and its reply is no longer cached.
    StaleRequest = "stale_request",
    /// Not executed; fix the request.
    BadRequest = "bad_request",
    /// Not executed; send less.
    TooLarge = "too_large",
    /// Not executed; present a token.
    Unauthenticated = "unauthenticated",
    /// Not executed; the token lacks the necessary rights.
    PermissionDenied = "permission_denied",
    /// Not executed; the revision asked for is compacted.
    Compacted = "compacted",
    /// Executed; the lease, token or other object that the request names does not exist.
    NotFound = "not_found",
    /// Not executed; unknown to this version.
    Unsupported = "unsupported",
    /// Perhaps executed; report it.
    Internal = "internal",
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_keeps_both_its_ends_and_no_part_of_a_character() {
        for letter in ["a", "é", "€", "🙂"] {
            let long = format!("wrong: {}: do this", letter.repeat(100_000));
            let short = shortened(&long);
            assert!(short.len() <= REFUSAL_BYTES && short.contains(" [...] "));
            assert!(short.starts_with("wrong: ") && short.ends_with(": do this"));
            assert_eq!(shortened(&short), short);
        }
    }
}
