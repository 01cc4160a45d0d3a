//! Packs changes into steps. A step has only whole revisions, so that readers never see half of
//! one.

use quorate_backup::etcd_snapshot::Longest;
use quorate_etcd::messages::CopyReport;
use quorate_state::kv::copy::{CopyStep, Removal, Version, keys_digest};

use super::Halt;
use super::target::Target;
use crate::etcd_limits::check_lengths;

/// The usual size of a step.
const STEP_BYTES: u64 = 1 << 20;
/// The most that the encoding adds to a key and its value, and to a step.
const VERSION_OVERHEAD: u64 = 48;
const STEP_OVERHEAD: u64 = 128;

/// The usual and the largest size of the versions in one step, in bytes.
pub(super) fn room(limits: &CopyReport) -> (u64, u64) {
    let most = limits.request_bytes.saturating_sub(STEP_OVERHEAD);
    (most.min(STEP_BYTES), most)
}

pub(super) fn size_of(version: &Version) -> u64 {
    (version.key.len() + version.value.len()) as u64 + VERSION_OVERHEAD
}

pub(super) struct Batches<'a> {
    target: &'a Target,
    limits: &'a CopyReport,
    attempt: u64,
    /// The target has all revisions up to this one.
    pub(super) sent: u64,
    /// Whole revisions that wait to be sent.
    ready: Vec<Version>,
    ready_bytes: u64,
    /// The changes of the newest revision, which may still be incomplete.
    open: Vec<Version>,
}

impl<'a> Batches<'a> {
    pub(super) fn new(target: &'a Target, limits: &'a CopyReport, attempt: u64, sent: u64) -> Self {
        Self { target, limits, attempt, sent, ready: Vec::new(), ready_bytes: 0, open: Vec::new() }
    }

    pub(super) async fn add(&mut self, change: Version) -> Result<(), Halt> {
        // If a change is too large, the copy restarts from a later state. That fails if the key is
        // still too large in that state.
        let fits =
            check_lengths(&Longest::of(&change), self.limits.key_bytes, self.limits.value_bytes);
        fits.map_err(|_| Halt::TooLarge(change.mod_revision))?;
        if self.open.last().is_some_and(|last| last.mod_revision < change.mod_revision) {
            self.close_revision().await?;
        }
        self.open.push(change);
        Ok(())
    }

    /// Sends all that was added, which must be all changes up to revision `until`.
    pub(super) async fn flush(&mut self, until: u64) -> Result<(), Halt> {
        self.close_revision().await?;
        self.send(until).await
    }

    async fn close_revision(&mut self) -> Result<(), Halt> {
        let changes = std::mem::take(&mut self.open);
        let Some(revision) = changes.first().map(|first| first.mod_revision) else { return Ok(()) };
        let bytes: u64 = changes.iter().map(size_of).sum();
        let (usual, most) = room(self.limits);
        if self.ready_bytes + bytes > usual && self.sent + 1 < revision {
            self.send(revision - 1).await?;
        }
        if bytes > most {
            return self.send_removal(&changes, revision).await;
        }
        self.ready.extend(changes);
        self.ready_bytes += bytes;
        Ok(())
    }

    async fn send(&mut self, until: u64) -> Result<(), Halt> {
        let changes = std::mem::take(&mut self.ready);
        self.target
            .step(self.attempt, CopyStep::Changes { after: self.sent, until, changes })
            .await?;
        self.ready_bytes = 0;
        self.sent = until;
        Ok(())
    }

    async fn send_removal(&mut self, changes: &[Version], revision: u64) -> Result<(), Halt> {
        let keys = || changes.iter().map(|change| &change.key);
        let bounds = keys().min().cloned().zip(keys().max().cloned());
        let bounds = bounds.filter(|_| changes.iter().all(Version::is_removal));
        let (first, last) = bounds.ok_or(Halt::TooLarge(revision))?;
        let digest = keys_digest(keys().map(|key| &key[..]));
        let removal = CopyStep::Removal(Removal { revision, first, last, digest });
        self.target.step(self.attempt, removal).await.map_err(|halt| match halt {
            Halt::Refused(_) => Halt::TooLarge(revision),
            other => other,
        })?;
        self.sent = revision;
        Ok(())
    }
}
