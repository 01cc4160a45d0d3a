//! Why a message of another node cannot be read.

/// A message that is damaged or invalid. The connection that it came on must be closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The message is shorter than its seal says.
    #[error("a message that is cut short")]
    CutShort,
    /// The message does not match its seal's checksum.
    #[error("a message was damaged in transit: its checksum is wrong")]
    WrongChecksum,
    /// More follows where only one message may be.
    #[error("extra bytes after a message")]
    ExtraBytes,
    /// A message was lost or repeated.
    #[error("message {arrived} arrived in place of {expected}")]
    OutOfSequence {
        /// The number of the message.
        arrived: u64,
        /// The number that was due.
        expected: u64,
    },
    /// The seal is right, but the content is not. This has the decoder's own words.
    #[error("{0}")]
    Invalid(String),
}
