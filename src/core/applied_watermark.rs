//! Keeps a node from answering from an older state than one that it has served.
//!
//! A node starts from its checkpoint, and Raft does not store the commit index. So the node records
//! the last applied entry before it answers anything from that state. That entry is its *applied
//! watermark* at the next start. It is committed and on the node's own disk, so the node applies
//! its log up to there without a leader. Until then it answers no stale read or status, and starts
//! no watch.
//!
//! The record is written without a sync, which is enough to survive a crash of the process. It is
//! synced twice a second, so a power failure takes a node back by less than a second.

use std::time::Duration;

use quorate_protocol::store::StoreError;
use quorate_protocol::types::{NodeId, Position, Term};
use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_raft::{Boot, Input};

/// How often the record is synced.
pub const SYNC_INTERVAL: Duration = Duration::from_millis(500);

/// How long a request waits for the applied watermark before its client is sent elsewhere.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The record of the last applied entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Applied {
    /// The entry.
    pub entry: Position,
    /// Where it was durable. The [startup check](crate::file_consistency) expects to find it there.
    pub source: DurableIn,
}

/// Where an applied entry was durable, ordered by how much that says about the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DurableIn {
    /// In a snapshot from a leader.
    Snapshot,
    /// Stored data needs this: a slot may end after its checksum.
    Unknown,
    /// In the node's log.
    Log,
}

/// Stores the last applied entry of a node.
pub trait WatermarkStore: Send + Sync {
    /// The entry that was stored when the node started, if the record could be read.
    fn found(&self) -> Option<Position>;

    /// Replaces the record without a sync. Only one thread calls this.
    ///
    /// # Errors
    /// Any I/O error. It is fatal.
    fn record(&self, applied: Applied) -> Result<(), StoreError>;

    /// Makes the record durable, if it has changed. It does not hold up `record`.
    ///
    /// # Errors
    /// Any I/O error. It is fatal.
    fn sync(&self) -> Result<(), StoreError>;
}

/// The entry that a node must apply before it answers from its own state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppliedWatermark {
    entry: Position,
    is_committed: bool,
}

impl AppliedWatermark {
    /// The applied watermark of a starting node. Without a record, as after an upgrade, the node
    /// may have served any entry in its log, and only a leader knows whether the last one is
    /// committed.
    #[must_use]
    pub fn at_start(recorded: Option<Position>, boot: &Boot) -> Self {
        if let Some(entry) = recorded {
            return Self { entry, is_committed: true };
        }
        // No leader is elected in term 1, so a log that ends there has members and no data.
        let entry = Some(boot.last()).filter(|last| last.term > Term(1)).unwrap_or_default();
        Self { entry, is_committed: false }
    }

    /// The input that makes Raft apply the log up to the applied watermark without a leader.
    #[must_use]
    pub fn replay(self) -> Option<Input> {
        self.is_committed.then_some(Input::Committed(self.entry))
    }

    /// Whether a state is at least as new as all that the node has served. An entry of a later term
    /// follows all that was committed in the watermark's term, even if it replaced the watermark's
    /// entry.
    #[must_use]
    pub fn is_reached_by(self, applied: Position) -> bool {
        applied >= self.entry
    }
}

/// The refusal of a request that a node cannot answer before it has reached its applied watermark.
#[must_use]
pub fn below_watermark(node: NodeId) -> Failure {
    let text = format!(
        "node {node} has restarted, and has not caught up with the data that it served before the \
         restart: ask another node, or retry after a pause"
    );
    Failure::new(ErrorCode::NoLeader, text)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use quorate_protocol::types::{Entry, Index, Membership, Payload};

    fn at(term: u64, index: u64) -> Position {
        Position { term: Term(term), index: Index(index) }
    }

    /// A log whose entry 2 is a command, and whose entry 3 is not.
    fn boot() -> Boot {
        let mut boot = Boot::first(Membership::default());
        for (index, payload) in [(2, Payload::Command("put".into())), (3, Payload::Noop)] {
            boot.entries.push(Entry { term: Term(2), index: Index(index), payload });
        }
        boot
    }

    #[test]
    fn a_new_node_has_served_nothing() {
        let watermark = AppliedWatermark::at_start(None, &Boot::first(Membership::default()));
        assert!(watermark.is_reached_by(Position::default()));
    }

    #[test]
    fn a_recorded_entry_is_applied_without_a_leader() {
        let watermark = AppliedWatermark::at_start(Some(at(2, 2)), &boot());
        assert_matches!(watermark.replay(), Some(Input::Committed(entry)) if entry == at(2, 2));
        assert!(!watermark.is_reached_by(at(1, 1)));
        assert!(watermark.is_reached_by(at(2, 2)));
    }

    #[test]
    fn without_a_record_the_last_entry_must_be_applied_or_replaced() {
        let watermark = AppliedWatermark::at_start(None, &boot());
        assert!(watermark.replay().is_none(), "the entry may not be committed");
        assert!(!watermark.is_reached_by(at(2, 2)), "the status shows the applied index too");
        assert!(watermark.is_reached_by(at(2, 3)));
        assert!(watermark.is_reached_by(at(3, 2)));
    }
}
