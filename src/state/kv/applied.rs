//! How far the log is applied, and the membership at that point.

use std::sync::OnceLock;

use quorate_protocol::types::{Entry, Index, Membership, Payload, Position};

use super::digest;

/// The last entry applied, and the newest membership up to it.
#[derive(Clone, Debug, Default)]
pub(super) struct Applied {
    position: Position,
    membership: Option<Membership>,
    /// The membership's hash, once that was needed. Computing it encodes all members.
    members_hash: OnceLock<u64>,
}

impl Applied {
    pub(super) fn new(position: Position, membership: Option<Membership>) -> Self {
        Self { position, membership, members_hash: OnceLock::new() }
    }

    /// Moves on to `entry`, which must be the next one.
    pub(super) fn advance(&mut self, entry: &Entry) {
        let index = entry.index;
        let applied = self.position.index;
        assert!(index == applied.next(), "entry {index} is applied after entry {applied}");
        assert!(entry.term >= self.position.term, "the terms of applied entries fall");
        self.position = entry.position();
        if let Payload::Membership(membership) = &entry.payload {
            self.membership = Some(membership.clone());
            self.members_hash.take();
        }
    }

    pub(super) fn position(&self) -> Position {
        self.position
    }

    pub(super) fn index(&self) -> Index {
        self.position.index
    }

    pub(super) fn membership(&self) -> Option<&Membership> {
        self.membership.as_ref()
    }

    pub(super) fn members_hash(&self) -> u64 {
        *self.members_hash.get_or_init(|| digest::membership(self.membership()))
    }
}
