//! Starts a copy from a snapshot of etcd: its keys at the last compaction, and all changes since.

use std::collections::BTreeSet;

use quorate_backup::etcd_snapshot::{Input, Longest, Snapshot};
use quorate_etcd::file::EtcdFile;
use quorate_etcd::messages::CopyReport;
use quorate_state::kv::copy::{Begin, CopyOp, CopyStep, Version};

use super::batches::{Batches, room, size_of};
use super::protection::lacks_tokens;
use super::{Halt, Migration, unreadable};
use crate::etcd_limits::{check_fits, check_lengths};
use crate::{Cause, Error};

impl Migration<'_> {
    /// Starts a new attempt at the copy, in place of the attempt `replaces`. Its history starts at
    /// revision `earliest` or later.
    pub(super) async fn load(&self, replaces: u64, earliest: u64) -> Result<(), Halt> {
        let file = self.source.snapshot(self.frontend).await?;
        let (snapshot, outline) = Snapshot::of(self.frontend, file, 0).map_err(unreadable)?;
        let (limits, _) = self.target.report().await?;
        check_fits(
            &snapshot,
            &outline,
            [limits.key_bytes, limits.value_bytes, limits.quota_bytes],
        )?;
        // etcd may have turned its logins on since this command began.
        if snapshot.file.served_users().is_enabled && limits.is_open {
            return Err(lacks_tokens(&limits).into());
        }
        let newest = outline.summary().revision;
        let has_too_long = snapshot.scan.longest_key as u64 > limits.key_bytes
            || snapshot.scan.longest_value as u64 > limits.value_bytes;
        let file = snapshot.into_file();
        let mut revision = file.compacted.saturating_sub(1).max(limits.revision).max(earliest);
        if has_too_long {
            revision = revision.max(last_too_long(&file, &limits, revision)?);
        }
        if revision > newest {
            return Err(super::ahead_of_source(revision, newest).into());
        }
        let attempt = getrandom::u64().map_err(|error| {
            Error::new(Cause::Internal, format!("cannot get a random number: {error}"))
        })?;
        self.attempt.set(Some(attempt));
        let source = self.source.cluster();
        let begin = Begin { source, attempt, replaces, revision, compacted: file.compacted };
        self.target.send(&CopyOp::Begin(begin)).await?;
        self.report_progress(attempt, newest).await?;
        self.target.set_leases(attempt, &file.leases, &[].into()).await?;
        self.leases.replace(file.leases.clone());
        self.send_keys(&file, &limits, begin).await?;
        self.send_changes(&file, &limits, begin, newest).await?;
        let keys = outline.summary().keys;
        Ok((self.on_stage)(
            "copied",
            newest,
            &format!("copied {keys} keys up to revision {newest}"),
        )?)
    }

    async fn send_keys(
        &self,
        file: &EtcdFile<Input>,
        limits: &CopyReport,
        Begin { attempt, revision, .. }: Begin,
    ) -> Result<(), Halt> {
        let scan = file.scan(revision, 0, |_| ()).map_err(unreadable)?;
        let bar = self.frontend.step("copying", file.size());
        let mut keys = Vec::new();
        let mut bytes = 0;
        for key in file.keys(&scan) {
            let key = key.map_err(unreadable)?;
            if bytes + size_of(&key) > room(limits).0 && !keys.is_empty() {
                self.target.step(attempt, CopyStep::Keys(std::mem::take(&mut keys))).await?;
                bar.add(std::mem::take(&mut bytes));
            }
            bytes += size_of(&key);
            keys.push(key);
        }
        self.target.step(attempt, CopyStep::Keys(keys)).await
    }

    async fn send_changes(
        &self,
        file: &EtcdFile<Input>,
        limits: &CopyReport,
        Begin { attempt, revision, .. }: Begin,
        newest: u64,
    ) -> Result<(), Halt> {
        let bar = self.frontend.step("history", file.size());
        let mut batches = Batches::new(&self.target, limits, attempt, revision);
        for change in file.changes_after(revision) {
            let change = change.map_err(unreadable)?;
            bar.add(size_of(&change));
            batches.add(change).await?;
            if self.is_report_due() {
                self.report_progress(attempt, newest).await?;
            }
        }
        batches.flush(newest).await
    }
}

/// The last revision after `start` that writes, replaces or removes a key or value which is too long.
/// The keys that exist now were checked before.
fn last_too_long(file: &EtcdFile<Input>, limits: &CopyReport, start: u64) -> Result<u64, Error> {
    let fits = |it: &Version| {
        check_lengths(&Longest::of(it), limits.key_bytes, limits.value_bytes).is_ok()
    };
    let scan = file.scan(start, 0, |_| ()).map_err(unreadable)?;
    let mut too_long = BTreeSet::new();
    let mut last = 0;
    for version in file.keys(&scan).chain(file.changes_after(start)) {
        let version = version.map_err(unreadable)?;
        if too_long.remove(&version.key) | !fits(&version) {
            last = last.max(version.mod_revision);
        }
        if !fits(&version) {
            too_long.insert(version.key);
        }
    }
    Ok(last)
}
