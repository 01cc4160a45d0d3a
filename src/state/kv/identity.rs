//! Which store a state belongs to.

use quorate_protocol::types::StoreId;

/// A store gets its id from the first [`Command::NameStore`](super::Command::NameStore).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Identity {
    /// The store has no id yet.
    Unnamed,
    /// The store was restored. It has no number yet, and still has the backup's revision.
    AwaitsRevision,
    Named(StoreId),
}

impl Identity {
    /// Reads the two fields that a header stores.
    pub(super) fn of(store: StoreId, awaits_revision: bool) -> Self {
        if store.is_known() {
            Self::Named(store)
        } else if awaits_revision {
            Self::AwaitsRevision
        } else {
            Self::Unnamed
        }
    }

    pub(super) fn store(self) -> StoreId {
        match self {
            Self::Named(store) => store,
            Self::Unnamed | Self::AwaitsRevision => StoreId::UNKNOWN,
        }
    }

    pub(super) fn awaits_revision(self) -> bool {
        self == Self::AwaitsRevision
    }
}
