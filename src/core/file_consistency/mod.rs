//! Checks that the log and the checkpoint fit together, for [the decision at a start](crate::start).
//!
//! Checksums show that a file was changed, but not that its end is gone, or that it is an older
//! copy. Only the other files can show that. So the caller reads all of them, changes none, and
//! calls [`judge`]. The node, `doctor`, `recover` and the simulator all do.
//!
//! A leader can replace a checkpoint, which holds only committed entries. It cannot replace the
//! log, which holds this node's promises: its vote, and the entries that it has acknowledged.

use std::fmt;

use crate::applied_watermark::{Applied, DurableIn};
use crate::wal::Recovered;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Index, NodeId, Position};
use quorate_state::kv::StateMachine;

#[cfg(test)]
mod tests;

/// What the files of a data directory say.
#[derive(Clone, Copy, Debug)]
pub struct Evidence<'a> {
    /// From the identity: whether the node has had a log.
    pub is_initialized: bool,
    /// From the identity: whether the node joined a cluster, and so began with an empty log.
    pub has_joined: bool,
    /// The log, `None` if it has no files, or why it cannot be read.
    pub log: Result<Option<&'a Recovered>, &'a StoreError>,
    /// The checkpoint, or why its records or the keys' current values cannot be read.
    pub checkpoint: Result<Checkpoint, &'a str>,
    /// The record in the file `applied`, if it can be read.
    pub applied: Option<Applied>,
}

/// A checkpoint that can be read. The default stands for none.
#[derive(Clone, Copy, Debug, Default)]
pub struct Checkpoint {
    /// The last entry that it covers.
    pub position: Position,
    /// Whether the node was the only member, so that no leader can have sent this state.
    pub is_alone: bool,
}

impl Checkpoint {
    /// Describes the state that `node` has loaded.
    #[must_use]
    pub fn of(state: &StateMachine, node: NodeId) -> Self {
        let is_alone = state.membership().is_some_and(|members| members.ids().eq([node]));
        Self { position: state.position(), is_alone }
    }
}

/// What a node does with its directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartupCheck {
    /// The files agree. A torn tail may be cut, and unused files may be removed.
    Start,
    /// The log is whole, so the node may vote. It sets its checkpoint aside.
    Repair {
        /// What is wrong with the checkpoint.
        cause: String,
        /// Whether the state must come from a leader, because the log is trimmed.
        needs_leader: bool,
    },
    /// The node could break a promise, so it does not start, and changes nothing.
    Stop(LogDamage),
}

/// What is wrong with a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogDamage {
    /// It fails its own checks, or belongs to another node.
    Unreadable(StoreError),
    /// Nothing is left of it.
    Lost,
    /// It lacks an entry that had been synced there.
    Shortened {
        /// Its last entry.
        last: Position,
        /// The entry that it lacks.
        synced: Position,
    },
}

impl fmt::Display for LogDamage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(error) => error.fmt(f),
            Self::Lost => f.write_str("the log is empty, but it held entries before"),
            Self::Shortened { last, synced } => write!(
                f,
                "the log ends at {last} and lacks entry {synced}, which had been synced and applied"
            ),
        }
    }
}

/// Compares the evidence. No crash or power failure leads to a result other than `Start`.
#[must_use]
pub fn judge(evidence: &Evidence<'_>) -> StartupCheck {
    let empty = Recovered::default();
    let log = match evidence.log {
        Ok(log) => log.unwrap_or(&empty),
        Err(error) => return StartupCheck::Stop(LogDamage::Unreadable(error.clone())),
    };
    if evidence.has_lost_log() {
        return StartupCheck::Stop(LogDamage::Lost);
    }
    if let Some(synced) = evidence.synced().filter(|synced| !covers(log, *synced)) {
        return StartupCheck::Stop(LogDamage::Shortened { last: log.last(), synced });
    }
    match evidence.checkpoint_fault(log) {
        Some(cause) => StartupCheck::Repair { cause, needs_leader: log.trimmed() > Index(0) },
        None => StartupCheck::Start,
    }
}

impl Evidence<'_> {
    fn has_lost_log(&self) -> bool {
        match self.log {
            Ok(Some(log)) => {
                self.is_initialized && !self.has_joined && log.last() == Position::default()
            }
            Ok(None) | Err(_) => {
                self.is_initialized || self.checkpoint.is_ok_and(|it| it.position.index > Index(0))
            }
        }
    }

    /// The last committed entry that is known to have been synced in this log. A snapshot proves
    /// nothing about the log, which is reset only after the snapshot is durable and applied.
    fn synced(&self) -> Option<Position> {
        let checkpoint = self.checkpoint.unwrap_or_default();
        let applied = self.applied.filter(|applied| match applied.source {
            DurableIn::Log => true,
            DurableIn::Snapshot => false,
            DurableIn::Unknown => applied.entry.index > checkpoint.position.index,
        });
        applied.map(|it| it.entry).max(checkpoint.is_alone.then_some(checkpoint.position))
    }

    fn checkpoint_fault(&self, log: &Recovered) -> Option<String> {
        let position = match self.checkpoint {
            Ok(checkpoint) => checkpoint.position,
            Err(what) => return Some(what.to_owned()),
        };
        if position.index < log.trimmed() {
            let base = log.base;
            return Some(format!(
                "it holds the state up to {position}, but the log only begins after {base}"
            ));
        }
        let is_committed = self.synced().is_some_and(|synced| position.index <= synced.index);
        (is_committed && !covers(log, position))
            .then(|| format!("it ends at {position}, but the log has another entry there"))
    }
}

/// Whether the log has this entry, or begins after it.
fn covers(log: &Recovered, entry: Position) -> bool {
    if entry.index < log.base.index {
        return entry.term <= log.base.term;
    }
    log.term_at(entry.index) == Some(entry.term)
}
