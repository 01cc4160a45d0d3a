//! Builds the newest state that a data directory still gives, for `quorate recover`.
//!
//! The result is the state after some entry of the log, without the keys whose values are lost.
//! Entries after a gap are left out: their outcome may depend on the missing ones.

use std::cmp::Reverse;
use std::path::Path;

use bytes::Bytes;
use quorate_core::file_consistency::{LogDamage, StartupCheck};
use quorate_core::wal::{self, Keep, Salvaged};
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Entry, Index, Payload, Position};
use quorate_state::kv::{Command, Flaw, Replay, StateMachine, WriteOp};

use crate::checkpoint::{CheckpointError, Loaded};
use crate::sled_db::catching;
use crate::startup_check::{Examined, StartupExaminer};
use crate::{damaged_checkpoints, log_engines};

/// What a directory still gives.
pub struct Salvage {
    /// The result of the directory's startup check.
    pub startup_check: StartupCheck,
    /// The last entry that the node is known to have had.
    pub known: Index,
    /// Whether it may have had later entries, of which nothing is left.
    pub is_end_unknown: bool,
    /// The best state.
    pub best: Rebuilt,
}

/// A checkpoint with the entries after it.
pub struct Rebuilt {
    /// The state, without `lost_keys`.
    pub state: StateMachine,
    /// The last entry that the checkpoint covers.
    pub from: Index,
    /// The last entry of the log that the state covers.
    pub to: Position,
    /// The keys whose values cannot be read.
    pub lost_keys: Vec<Bytes>,
    /// What was wrong with the checkpoint's records.
    pub flaws: Vec<Flaw>,
}

/// Applies the log to the node's checkpoint. If that leaves something out, also tries the
/// checkpoints that were set aside, and the log alone.
///
/// # Errors
/// If the log is another node's, or the disk fails.
pub fn salvage(examiner: &StartupExaminer<'_>) -> Result<Salvage, StoreError> {
    let Examined { startup_check, log, checkpoint, applied } = examiner.examine()?;
    let covered = checkpoint.map_or(Index(0), |loaded| loaded.state.applied());
    require_own_log(examiner, &startup_check)?;
    let dir = examiner.data.path();
    let entries = match &startup_check {
        StartupCheck::Start => {
            // Only with its checkpoint can a log be read past damage.
            let log = examiner.log(Keep::ALL).or_else(|_| examiner.log(Keep::after(covered)))?;
            log.iter().flat_map(|log| &log.found().entries).cloned().collect()
        }
        StartupCheck::Repair { .. } | StartupCheck::Stop(_) => {
            log_engines::salvage(dir, &examiner.options.identity)?
        }
    };
    let is_end_unknown = matches!(startup_check, StartupCheck::Stop(_));
    let end = log.filter(|_| !is_end_unknown).map_or(entries.last(), |log| log.found().last());
    let newest = applied.map_or(end, |applied| applied.entry.max(end));
    let own = dir.join("state");
    let others = damaged_checkpoints::found(&own);
    let mut best = Rebuilt::of(StateMachine::default(), Index(0), Vec::new());
    for path in [&own].into_iter().chain(&others).map(|it| Some(it.as_path())).chain([None]) {
        let found = rebuild(examiner, path, &entries)?;
        best = found.filter(|found| found.rank() > best.rank()).unwrap_or(best);
        if startup_check == StartupCheck::Start || best.to >= newest && best.losses() == 0 {
            break;
        }
    }
    // A log that predates a snapshot may be longer than the state, but is of no use.
    let is_obsolete = startup_check == StartupCheck::Start && best.from == best.to.index;
    let known = if is_obsolete { best.to } else { newest.max(best.to) }.index;
    Ok(Salvage { startup_check, known, is_end_unknown, best })
}

/// Another node's entries may not belong to this checkpoint.
fn require_own_log(
    examiner: &StartupExaminer<'_>,
    startup_check: &StartupCheck,
) -> Result<(), StoreError> {
    let own = examiner.options.identity;
    let what = match (startup_check, wal::owner(&*examiner.disk)) {
        (StartupCheck::Stop(LogDamage::Unreadable(StoreError::Foreign { what, .. })), _)
            if examiner.data.has_known_owner() =>
        {
            what.clone()
        }
        // A trimmed log fails a checksum before it gets to compare the owner.
        (_, Some(owner)) if owner != own => own.mismatch(&owner),
        _ => return Ok(()),
    };
    Err(StoreError::Foreign {
        path: examiner.data.path().join("log").display().to_string(),
        what: format!("{what}. If identity.toml is wrong, move it away and try again"),
    })
}

/// The last entry that a directory still has, in its log or its checkpoint.
///
/// # Errors
/// The same as for [`salvage`].
pub fn reach(examiner: &StartupExaminer<'_>) -> Result<Position, StoreError> {
    let Examined { startup_check, log, checkpoint, .. } = examiner.examine()?;
    let state = checkpoint.map(|loaded| loaded.state.position()).unwrap_or_default();
    match startup_check {
        StartupCheck::Stop(_) => Ok(salvage(examiner)?.best.to),
        StartupCheck::Start | StartupCheck::Repair { .. } => {
            Ok(log.map_or(state, |log| log.found().last().max(state)))
        }
    }
}

/// Applies the entries to the checkpoint in `path`, or to an empty state. `None` if nothing of the
/// checkpoint can be used.
fn rebuild(
    examiner: &StartupExaminer<'_>,
    path: Option<&Path>,
    entries: &Salvaged,
) -> Result<Option<Rebuilt>, StoreError> {
    let load = |path| Loaded::salvage(path, examiner.cache_bytes);
    let mut usable = usize::MAX;
    loop {
        let (mut state, flaws) = match path.map(load) {
            None => Default::default(),
            Some(Ok(loaded)) => loaded,
            Some(Err(CheckpointError::Damaged { .. })) => return Ok(None),
            Some(Err(CheckpointError::Store(error))) => return Err(error),
        };
        let from = state.position();
        let mut done = 0;
        let replayed = catching(|| {
            let mut replay = Replay::default();
            for entry in entries.after(from).take(usable) {
                replay.apply(&mut state, entry);
                done += 1;
            }
        });
        if replayed.is_ok() {
            let rebuilt = catching(|| Rebuilt::of(state, from.index, flaws)).ok();
            return Ok(rebuilt.filter(|it| it.state.current_values().load().is_ok()));
        }
        // An entry needed a lost value, and is half applied. Begin again, and stop before it.
        usable = done;
    }
}

impl Rebuilt {
    fn of(mut state: StateMachine, from: Index, flaws: Vec<Flaw>) -> Self {
        let to = state.position();
        let lost_keys = state.unreadable_keys();
        for key in &lost_keys {
            let op = WriteOp::Delete { key: key.clone(), return_previous: false };
            let command = Command::Write { session: 0, id: 0, acked: 0, value_bytes: 0, op };
            let payload = Payload::Command(command.encode());
            state.apply(&Entry { term: to.term, index: state.applied().next(), payload });
        }
        Self { state, from, to, lost_keys, flaws }
    }

    fn losses(&self) -> u64 {
        let of_flaws = self.flaws.iter().map(|flaw| match flaw {
            Flaw::Corrected(_) | Flaw::Unreadable(..) => 0,
            Flaw::MissingKeys(count) => *count,
            Flaw::MissingSessions | Flaw::WrongHash => 1,
        });
        self.lost_keys.len() as u64 + of_flaws.sum::<u64>()
    }

    fn rank(&self) -> (Position, Reverse<u64>) {
        (self.to, Reverse(self.losses()))
    }
}
