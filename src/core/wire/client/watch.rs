//! Watches: what is asked for, and what a node streams.

use bytes::Bytes;

use super::KeyValue;

/// What is asked about watches. A watch belongs to its connection, and has no part in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchOp {
    /// `watch`: tell what becomes of keys.
    Begin(Begin),
    /// `unwatch`: end the watch of that number.
    End(u64),
}

/// Arguments of `watch`: those that programs give, and what they may leave to their client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Begin {
    /// What is asked for.
    pub watch: Watch,
    /// What of a revision is too long with the entries before is told without them. Otherwise the
    /// watch ends there.
    pub omit_long_previous: bool,
}

impl From<Watch> for Begin {
    fn from(watch: Watch) -> Self {
        Self { watch, omit_long_previous: false }
    }
}

/// What is to be told, of which keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watch {
    /// Which keys.
    pub keys: Watched,
    /// The first revision that is told; 0 for the next one.
    pub from_revision: u64,
    /// Only events of these kinds; none for all.
    pub filters: Vec<EventKind>,
    /// Whether events bear the entry that was there before.
    pub return_previous: bool,
    /// How often the newest revision is told, in milliseconds; 0 for never.
    pub progress_ms: u64,
}

impl Watch {
    /// A watch of these keys from now on, without more.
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
    /// One.
    Key(Bytes),
    /// Those from `start` on and before `end`; an empty `end` is behind the last key.
    Range {
        /// The first one.
        start: Bytes,
        /// The first one behind them.
        end: Bytes,
    },
    /// Those that begin so; with an empty prefix, all.
    Prefix(Bytes),
}

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    /// It was written.
    Put,
    /// It was removed.
    Delete,
}

impl EventKind {
    /// All there are.
    pub const ALL: &[EventKind] = &[EventKind::Put, EventKind::Delete];

    /// The word for it on the wire.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            EventKind::Put => "put",
            EventKind::Delete => "delete",
        }
    }

    /// The kind of that word.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.as_str() == text)
    }
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// What happened.
    pub kind: EventKind,
    /// The entry as it is afterwards. Of a key that was removed: the key and, as `mod_revision`,
    /// the revision that removed it; all else is empty or 0.
    pub entry: KeyValue,
    /// Present where asked for: the entry before, or nil. Absent also where it is too long to be told
    /// and the watch is to go on without it.
    pub previous: Option<Option<KeyValue>>,
}

/// The map behind `event`: what a watch has of one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Events {
    /// The revision: all events up to it have been told.
    pub revision: u64,
    /// Its events, in the order in which they happened; none reports progress only.
    pub events: Vec<Event>,
}
