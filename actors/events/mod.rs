//! What has happened on a node: Raft's recent events for the web UI, and the [`event_log`] for
//! operators. EventStoreActor owns both.

use std::collections::VecDeque;

use quorate_protocol::types::{NodeId, Term};
use quorate_raft::{NoVote, Note, TransferCause};
use serde::{Deserialize, Serialize};

pub mod describe;
pub mod event_log;

/// The most events that are kept.
const KEPT: usize = 4_096;

/// A Raft event. Other versions may send additional fields and kinds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Event {
    /// The event's sequence number, starting at 1.
    pub number: u64,
    /// The time, in microseconds on the node's clock.
    pub at: u64,
    /// The kind of event.
    pub what: EventKind,
    /// The term concerned; 0 for none.
    pub term: u64,
    /// The other node involved; 0 for none.
    pub other: u64,
    /// Human-readable details.
    pub why: String,
    /// The time of the last message before a silence, on the node's clock. In an election, it
    /// is when the previous leader was last heard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// In an election, the last index in the node's log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_index: Option<u64>,
    /// The number of voters in an election, or of entries removed from the log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
}

impl Event {
    fn in_term(what: EventKind, term: Term) -> Self {
        Self { what, term: term.0, ..Self::default() }
    }

    /// Creates an event that involves another node.
    #[must_use]
    pub fn about(what: EventKind, other: NodeId) -> Self {
        Self { what, other: other.0, ..Self::default() }
    }

    fn with(self, other: NodeId) -> Self {
        Self { other: other.0, ..self }
    }

    fn because(self, why: &(impl ToString + ?Sized)) -> Self {
        Self { why: why.to_string(), ..self }
    }

    /// Converts a note from the core.
    pub(crate) fn of(note: &Note) -> Self {
        match note {
            Note::Follows { term, leader } => {
                Self::in_term(EventKind::Follows, *term).with(leader.unwrap_or_default())
            }
            Note::AsksPreVotes { term } => Self::in_term(EventKind::AsksPreVotes, *term),
            Note::Campaigns { term } => Self::in_term(EventKind::Campaigns, *term),
            Note::Leads { term, .. } => Self::in_term(EventKind::Leads, *term),
            Note::Serves { term } => Self::in_term(EventKind::Serves, *term),
            Note::SteppedDown { term, why, .. } => {
                Self::in_term(EventKind::StepsDown, *term).because(why)
            }
            Note::Voted { term, candidate } => {
                Self::in_term(EventKind::Votes, *term).with(*candidate)
            }
            Note::WouldVote { term, candidate } => {
                Self::in_term(EventKind::WouldVote, *term).with(*candidate)
            }
            Note::NoVote { term, would, candidate, why } => {
                let what = if *would { EventKind::WouldNotVote } else { EventKind::NoVote };
                Self::in_term(what, *term).with(*candidate).because(&refusal_reason(why))
            }
            Note::Truncated { from, count } => {
                Self { what: EventKind::Truncates, count: Some(*count), ..Self::default() }
                    .because(&format!("{count}, starting at index {from}"))
            }
            Note::Diverged { .. } => {
                Self { what: EventKind::Dropped, ..Self::default() }.because(&note.to_string())
            }
            Note::WentBack { peer, .. } => {
                Self::about(EventKind::Dropped, *peer).because("its log went back")
            }
            Note::Dropped { from, what } => Self::about(EventKind::Dropped, *from).because(what),
            Note::NeedsSnapshot { peer } => Self::about(EventKind::SendsSnapshot, *peer),
            Note::SnapshotSent { peer, index } => {
                Self::about(EventKind::SentSnapshot, *peer).because(&format!("up to {index}"))
            }
            Note::Members { voters, others, joint, .. } => {
                Self::about(EventKind::Members, NodeId(0)).because(&members(voters, others, *joint))
            }
            Note::Transfers { to, cause } => {
                let event = Self::about(EventKind::HandsOver, *to);
                match cause {
                    TransferCause::Asked => event,
                    TransferCause::Priority => {
                        event.because(&format!("n{to} has a higher priority"))
                    }
                    TransferCause::Stuck => event.because("it does not apply entries"),
                    TransferCause::Trouble => event.because("it has an alarm or little disk space"),
                }
            }
            Note::TransferFailed { to } => Self::about(EventKind::KeepsLeading, *to),
            Note::Installed { position, .. } => {
                let upto = format!("up to {}", position.index);
                Self::about(EventKind::InstalledSnapshot, NodeId(0)).because(&upto)
            }
        }
    }
}

/// Lists the voters and non-voters for display.
fn members(voters: &[NodeId], others: &[NodeId], joint: bool) -> String {
    let names =
        |ids: &[NodeId]| ids.iter().map(|id| format!("n{id}")).collect::<Vec<_>>().join(", ");
    let mut text = format!("voters {}", names(voters));
    if !others.is_empty() {
        text += &format!("; non-voters {}", names(others));
    }
    if joint {
        text += "; a change is under way";
    }
    text
}

/// Explains a refused vote for display.
fn refusal_reason(why: &NoVote) -> String {
    match why {
        NoVote::Lacks { own, theirs } if own.index != theirs.index => {
            format!("its log ends at {}, the other's at {}", own.index, theirs.index)
        }
        NoVote::Lacks { own, theirs } => {
            format!("its last entry is of term {}, the other's of term {}", own.term, theirs.term)
        }
        other => other.to_string(),
    }
}

/// The newest events.
#[derive(Debug, Default)]
pub(crate) struct RecentEvents {
    last: u64,
    events: VecDeque<Event>,
}

impl RecentEvents {
    /// Adds an event.
    pub(crate) fn add(&mut self, event: Event) {
        self.last += 1;
        let event = Event { number: self.last, ..event };
        if self.events.len() == KEPT {
            self.events.pop_front();
        }
        self.events.push_back(event);
    }

    /// Returns up to `most` events that come after `number`.
    #[must_use]
    pub(crate) fn since(&self, number: u64, most: usize) -> Vec<Event> {
        let from = self.events.partition_point(|event| event.number <= number);
        self.events.range(from..).take(most).cloned().collect()
    }
}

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

        /// Each kind needs a sentence in `describe.rs` and a row in
        /// `src/server/ui/page/events.js`.
        pub const ALL_KINDS: &[(EventKind, &str)] = &[$((EventKind::$kind, $name)),*];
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
    /// The old leader's last message. Only replays contain it.
    LastHeard = "last heard",
}

impl EventKind {
    /// Whether the event asks for votes or pre-votes.
    pub fn is_request(&self) -> bool {
        matches!(self, Self::AsksPreVotes | Self::Campaigns)
    }

    /// Whether the event refuses a vote or pre-vote.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, Self::WouldNotVote | Self::NoVote)
    }

    /// Whether the event is a request for votes or an answer to one.
    pub fn is_about_votes(&self) -> bool {
        self.is_request() || self.is_refusal() || matches!(self, Self::WouldVote | Self::Votes)
    }
}

impl Default for EventKind {
    fn default() -> Self {
        Self::Unknown(String::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_events_are_kept_in_order() {
        let mut events = RecentEvents::default();
        for term in 1..=KEPT as u64 + 5 {
            events.add(Event { at: term, ..Event::of(&Note::Campaigns { term: Term(term) }) });
        }
        let first = events.since(0, 3);
        assert_eq!(first.iter().map(|event| event.number).collect::<Vec<_>>(), [6, 7, 8]);
        let last = events.since(KEPT as u64 + 4, 10);
        assert_eq!(last.len(), 1);
        assert_eq!((last[0].term, last[0].at), (KEPT as u64 + 5, KEPT as u64 + 5));
    }
}
