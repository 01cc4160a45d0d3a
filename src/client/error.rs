//! The errors of a call. Each says whether the call may have been executed.

use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{ErrorCode, Failure, Leader, Success};

/// Why `resolve` fails if the session has ended, or too many newer writes have been sent.
pub(crate) const FORGOTTEN: &str =
    "the outcome is no longer recorded: read the keys to see whether the write happened";

/// Why a call did not succeed. Only [`Error::Unknown`] leaves open whether it was executed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The call was not executed and never will be.
    #[error("not executed: {code}: {message}")]
    NotExecuted {
        /// The kind of refusal.
        code: ErrorCode,
        /// One sentence that says what to do.
        message: String,
        /// The leader, if the node knew it.
        leader: Option<Leader>,
    },
    /// The requested revision is no longer in the history.
    #[error("compacted: {message}")]
    Compacted {
        /// The oldest revision whose events are kept.
        revision: u64,
        /// One sentence that says what to do.
        message: String,
    },
    /// A write was sent, and was executed either once or not at all. Use
    /// [`Client::resolve`](crate::Client::resolve) to settle it. For an operator's command, look at
    /// the members or the leader instead.
    #[error("outcome unknown (session {session}, id {id}): {reason}")]
    Unknown {
        /// The write's session, or 0 for a sessionless client or an operator's command.
        session: u64,
        /// The write's request id in that session.
        id: u64,
        /// Why no reply arrived.
        reason: String,
    },
    /// No node could be reached in time. The call was not executed and never will be.
    #[error("unreachable: {reason}")]
    Unreachable {
        /// Why no node could be reached.
        reason: String,
    },
}

impl Error {
    /// Whether it is certain that the call was not executed and never will be.
    #[must_use]
    pub fn is_certain(&self) -> bool {
        !matches!(self, Error::Unknown { .. })
    }

    /// Whether a retry is safe and may succeed: nothing was executed, and the cause is temporary,
    /// such as a cluster that has no leader, is overloaded or is unreachable.
    #[must_use]
    pub fn may_retry(&self) -> bool {
        match self {
            Error::Unreachable { .. } => true,
            Error::NotExecuted { code, .. } => matches!(
                code,
                ErrorCode::NotLeader
                    | ErrorCode::NoLeader
                    | ErrorCode::Overloaded
                    | ErrorCode::Timeout
                    | ErrorCode::SessionExpired
            ),
            Error::Compacted { .. } | Error::Unknown { .. } => false,
        }
    }

    /// Whether the outcome is unknown and [`Client::resolve`](crate::Client::resolve) is worth
    /// trying. This is false once `resolve` has found that the outcome is no longer recorded.
    #[must_use]
    pub fn may_resolve(&self) -> bool {
        matches!(self, Error::Unknown { session: 1.., reason, .. } if reason != FORGOTTEN)
    }

    /// Reports an unknown outcome of a preparatory write as "not executed". Otherwise the caller
    /// could resolve that write and wrongly conclude that the main write was executed.
    pub(crate) fn before_main_write(self) -> Self {
        match self {
            Error::Unknown { reason, .. } => Error::Unreachable { reason },
            certain => certain,
        }
    }

    pub(crate) fn is_out_of_space(&self) -> bool {
        matches!(self, Error::NotExecuted { code, message, .. } if Failure::new(*code, message).is_out_of_space())
    }

    pub(crate) fn refused(code: ErrorCode, message: &str) -> Self {
        Failure::new(code, message).into()
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let Failure { code, message, leader, revision } = failure;
        match (code, revision) {
            (ErrorCode::Compacted, Some(revision)) => Error::Compacted { revision, message },
            (_, _) => Error::NotExecuted { code, message, leader },
        }
    }
}

/// Converts the core's outcome to a `Result`.
pub(crate) fn result(outcome: Outcome) -> Result<Success, Error> {
    match outcome {
        Outcome::Done(success) => Ok(success),
        Outcome::NotExecuted(failure) => Err(failure.into()),
        Outcome::Unreachable { reason } => Err(Error::Unreachable { reason }),
        Outcome::Unknown { session, id, reason } => {
            Err(Error::Unknown { session, id, reason: without_all_clear(&reason) })
        }
    }
}

/// Removes a refusal's words that nothing happened. They hold only for the last attempt, and would
/// mislead after an earlier one that may have been executed.
#[must_use]
pub fn without_all_clear(reason: &str) -> String {
    let words = [
        ": nothing was done, retry after a pause",
        "nothing was done, ",
        ": nothing was done",
        ". Nothing was done",
        "nothing was changed: ",
    ];
    words.iter().fold(reason.to_owned(), |text, words| text.replace(words, ""))
}

/// The error for a call of a client whose runtime has shut down. No retry can succeed.
pub(crate) fn stopped(may_be_executed: bool) -> Error {
    let reason = "the client has stopped with the tokio runtime that it was started in: start it \
                  in a runtime that lasts, or outside of tokio";
    if may_be_executed {
        Error::Unknown { session: 0, id: 0, reason: reason.to_owned() }
    } else {
        Error::refused(ErrorCode::Internal, reason)
    }
}
