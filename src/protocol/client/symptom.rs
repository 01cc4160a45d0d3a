//! Reads the reason why a call has failed. The clients' public errors have only a text for it, which
//! may name both the last trouble and the one before. Its writers use the words that are defined here.

use crate::wire::client::ErrorCode;

pub(super) const WITHOUT_ANSWER: &str = "without an answer";
pub(super) const NO_ANSWER_FOR: &str = "no answer for";
/// Nodes send this, so it must never change. The limit for one address begins with it too.
const CONNECTION_LIMIT: &str = "(limits.connections";

/// Something that a client has met on its way to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// The node has refused with this code.
    Refused(ErrorCode),
    /// The node has not answered in time.
    Late,
    /// The node has too many clients.
    TooManyConnections,
}

impl Symptom {
    /// All symptoms that the text of a client's error names.
    #[must_use]
    pub fn all_in(reason: &str) -> Vec<Self> {
        let refusals = ErrorCode::ALL.iter().map(|code| (code.as_str(), Self::Refused(*code)));
        let others = [
            (WITHOUT_ANSWER, Self::Late),
            (NO_ANSWER_FOR, Self::Late),
            (CONNECTION_LIMIT, Self::TooManyConnections),
        ];
        let found = refusals.chain(others).filter(|(words, _)| reason.contains(words));
        found.map(|(_, symptom)| symptom).collect()
    }
}

/// A node's words for [`Symptom::TooManyConnections`].
#[must_use]
pub fn too_many_connections(open: usize, most: usize) -> String {
    format!("{open} connections are open, the limit is {most} {CONNECTION_LIMIT})")
}
