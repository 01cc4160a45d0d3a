//! The kinds of event that the web UI shows. A new kind also needs a sentence in
//! `ui/story/sentences.rs` and a row in `ui/page/events.js`.

use serde::{Deserialize, Serialize};

/// Defines the enum and the list of its variants together, so that the list is always complete.
macro_rules! event_kinds {
    ($($(#[$doc:meta])* $kind:ident = $name:literal,)*) => {
        /// The kind of an event. The names are sent to other nodes and saved in replay files, so
        /// they must never change.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum EventKind {
            $($(#[$doc])* #[serde(rename = $name)] $kind,)*
            /// A kind that only another version knows. Its name is passed on unchanged.
            #[serde(untagged)]
            Unknown(String),
        }

        #[cfg(test)]
        pub(crate) const ALL_KINDS: &[(EventKind, &str)] = &[$((EventKind::$kind, $name)),*];
    };
}

event_kinds! {
    /// The connection from another node closed.
    Lost = "lost",
    /// The node asked for pre-votes.
    AsksPreVotes = "asks",
    /// The node granted a pre-vote.
    WouldVote = "would vote",
    /// The node refused a pre-vote.
    WouldNotVote = "would not vote",
    /// The node started an election.
    Campaigns = "campaigns",
    /// The node granted its vote.
    Votes = "votes",
    /// The node refused its vote.
    NoVote = "no vote",
    /// The node won an election.
    Leads = "leads",
    /// The leader committed the first entry of its term.
    Serves = "serves",
    /// The node learned of a new term or leader.
    Follows = "follows",
    /// The leader stepped down.
    StepsDown = "steps down",
    /// The leader began a leadership transfer.
    HandsOver = "hands over",
    /// A leadership transfer timed out.
    KeepsLeading = "keeps leading",
    /// The node removed uncommitted entries from its log.
    Truncates = "truncates",
    /// The leader began to send a snapshot.
    SendsSnapshot = "sends a snapshot",
    /// The leader finished sending a snapshot.
    SentSnapshot = "sent a snapshot",
    /// The node installed a snapshot.
    InstalledSnapshot = "installed a snapshot",
    /// The node ignored a message.
    Dropped = "dropped",
    /// The membership changed.
    Members = "members",
    /// The node's process started.
    Starts = "starts",
    /// The node's process runs again after a pause.
    StoodStill = "stood still",
    /// The leader has not heard from a follower for several election timeouts.
    Misses = "misses",
    /// The leader heard from a follower for the first time, or again after missing it.
    Hears = "hears",
    /// The leader asked the node to succeed it.
    TakesOver = "takes over from",
    /// The old leader's last sign of life. Only replays contain it.
    LastHeard = "last heard",
}

impl EventKind {
    /// Whether the event asks for votes or pre-votes.
    pub(crate) fn is_request(&self) -> bool {
        matches!(self, Self::AsksPreVotes | Self::Campaigns)
    }

    /// Whether the event refuses a vote or pre-vote.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, Self::WouldNotVote | Self::NoVote)
    }

    /// Whether the event is a request for votes or an answer to one.
    pub(crate) fn is_about_votes(&self) -> bool {
        self.is_request() || self.is_refusal() || matches!(self, Self::WouldVote | Self::Votes)
    }
}

impl Default for EventKind {
    fn default() -> Self {
        Self::Unknown(String::new())
    }
}
