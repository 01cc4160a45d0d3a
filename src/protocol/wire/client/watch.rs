//! Types for watch requests and their events.

use bytes::Bytes;

use super::{KeyValue, Wait};

/// An operation on watches and waits. They belong to their connection, and are not in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchOp {
    /// `watch`: starts streaming changes to keys.
    Begin(Begin),
    /// `wait`: asks for a notice when an item is ready, or a place has its turn.
    Wait(Wait),
    /// `unwatch`: ends the watch or the wait with this id.
    End(u64),
}

/// Arguments of `watch`: the application's request, and options that the client library may set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Begin {
    /// The keys and events to watch.
    pub watch: Watch,
    /// Whether to leave out the previous entries if they make a revision's events too long.
    /// Otherwise the watch ends at that revision.
    pub omit_long_previous: bool,
    /// Whether one progress report for all watches of the connection may replace this watch's own.
    pub shared_progress: bool,
}

impl From<Watch> for Begin {
    fn from(watch: Watch) -> Self {
        Self { watch, omit_long_previous: false, shared_progress: false }
    }
}

/// The keys and events that a watch asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watch {
    /// The keys to watch.
    pub keys: Watched,
    /// The first revision to send; 0 starts at the next revision.
    pub from_revision: u64,
    /// The kinds of event to send. An empty list means all kinds.
    pub filters: Vec<EventKind>,
    /// Whether events include the previous entry.
    pub return_previous: bool,
    /// How often the node reports its current revision, in milliseconds; 0 for never.
    pub progress_ms: u64,
}

impl Watch {
    /// A watch of future changes to `keys`, with default options.
    #[must_use]
    pub fn of(keys: Watched) -> Self {
        let filters = Vec::new();
        let return_previous = false;
        Self { keys, from_revision: 0, filters, return_previous, progress_ms: 0 }
    }
}

/// Which keys are watched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Watched {
    /// A single key.
    Key(Bytes),
    /// The keys in `[start, end)`. An empty `end` means no upper bound.
    Range {
        /// The inclusive start.
        start: Bytes,
        /// The exclusive end.
        end: Bytes,
    },
    /// The keys that start with this prefix. An empty prefix matches all keys.
    Prefix(Bytes),
}

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    /// The key was written.
    Put,
    /// The key was deleted.
    Delete,
}

impl EventKind {
    /// All variants.
    pub const ALL: &[EventKind] = &[EventKind::Put, EventKind::Delete];

    /// The name used on the wire.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            EventKind::Put => "put",
            EventKind::Delete => "delete",
        }
    }

    /// Parses the name of an event kind.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.as_str() == text)
    }
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Whether the key was written or deleted.
    pub kind: EventKind,
    /// The entry after the change. For a deleted key, `mod_revision` is the revision of the delete,
    /// `lease` is the lease whose end caused it (or 0), and the value and other numbers are empty
    /// or 0.
    pub entry: KeyValue,
    /// The previous entry; `Some(None)` if the key did not exist. `None` if it was not requested,
    /// or was left out because of `omit_long_previous`.
    pub previous: Option<Option<KeyValue>>,
}

/// A watch's events for one revision: the `event` map of a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Events {
    /// The revision. All events up to and including it have now been sent.
    pub revision: u64,
    /// The events, in the order in which they happened. An empty list is a progress report.
    pub events: Vec<Event>,
}
