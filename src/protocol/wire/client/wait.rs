//! Types for waiting: for an item of a queue, or for the turn in a lock or an election.

use bytes::Bytes;

/// Arguments of `wait`. Like a watch, a wait belongs to its connection, and is not in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Waits to be woken for a ready item.
    Item {
        /// The queue's name.
        queue: String,
    },
    /// Waits until a place holds its lock or leadership, and then until the place is gone.
    Turn {
        /// The place's key.
        place: Bytes,
        /// The revision that created the key.
        fence: u64,
        /// The number of slots that the first in the wait queue must have; 0 for any.
        slots: u64,
    },
}

impl Wait {
    /// The prefix of the keys of the work queue or the wait queue.
    #[must_use]
    pub fn folder(&self) -> Bytes {
        match self {
            Self::Item { queue } => super::QueueKey::folder(queue),
            Self::Turn { place, .. } => {
                place.slice(..place.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1))
            }
        }
    }
}

/// What a node says of a wait, in its reply or in a later notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitState {
    /// Nothing has happened yet. Only a reply says this.
    Waiting,
    /// An item is ready, and this waiter should take it.
    Ready,
    /// The place holds its lock or leadership.
    Turn,
    /// The place does not exist any more.
    Gone,
}

impl WaitState {
    /// All variants.
    pub const ALL: [Self; 4] = [Self::Waiting, Self::Ready, Self::Turn, Self::Gone];

    /// The name used on the wire.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Ready => "ready",
            Self::Turn => "turn",
            Self::Gone => "gone",
        }
    }

    /// Whether the wait has ended with this state.
    #[must_use]
    pub fn is_final(self) -> bool {
        matches!(self, Self::Ready | Self::Gone)
    }
}
