//! Checks again and again that the archive's newest moment can be restored with the current keys.
//!
//! A review lists the files from the current base on, and reads the logs that are new or have changed.
//! Reading a base may take long, so the maintenance task does that.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::types::Index;

use super::super::catalog::{Catalog, Span};
use super::super::file_names::{File, Kind, Moment};
use super::super::reader::in_parallel;
use super::super::storage::{catalog_from, write_whole};
use super::host::Complaints;
use super::job::{Job, Progress};
use super::timeline::Start;
use crate::error::Error;

/// The time between two reviews, as a multiple of `--within`.
const INTERVAL: u32 = 2;
/// How long the next review may take before a finding expires.
const GRACE: Duration = Duration::from_secs(10);
/// Logs that weigh less than this are replayed in about a second, so a new base would not help.
const LEAST_WEIGHT: u64 = 64 << 20;

/// The result of a review.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Finding {
    /// A sound base, whose logs are sound up to the newest entry.
    pub(super) base: Option<File>,
    /// A base that should be read back.
    pub(super) unread: Option<File>,
    /// Whether `base` is old enough to be replaced.
    pub(super) is_base_due: bool,
    /// The figures of [`Progress`] when the review began.
    pub(super) gaps: u64,
    pub(super) bases: u64,
    pub(super) expires: Duration,
}

pub(super) struct RestoreCheck {
    job: Arc<Job>,
    /// Files that end before this index are not listed.
    from: Index,
    due: Duration,
    /// The number of a higher timeline, and when it was first seen.
    higher: Option<(u64, Duration)>,
    noted_fork_marker: u64,
    complaints: Box<dyn Complaints>,
}

impl RestoreCheck {
    pub(super) fn new(job: &Arc<Job>, start: &Start) -> Self {
        Self {
            job: Arc::clone(job),
            from: start.newest_base,
            due: Duration::ZERO,
            higher: start.higher.map(|number| (number, Duration::ZERO)),
            noted_fork_marker: 0,
            complaints: job.host.complaints(),
        }
    }

    pub(super) fn step(&mut self) {
        let (now, progress) = (self.job.host.now(), self.job.progress().clone());
        // Until the tail has compared the logs, the cluster may not belong to this timeline.
        if progress.compared.is_none() || (now < self.due && progress.current_finding().is_some()) {
            return;
        }
        self.due = now + self.job.within * INTERVAL;
        let found = self.list(&progress).map_err(|error| self.job.failed(&error));
        let found = found.and_then(|catalog| self.judge(catalog, &progress));
        let trouble = match &found {
            Err(failed) => Some(failed.message.clone()),
            Ok(Finding { base: None, unread: None, .. }) if progress.restorable.is_some() => Some(
                "the archive's newest moment cannot be restored: a new full backup is needed"
                    .into(),
            ),
            Ok(_) => None,
        };
        match &trouble {
            Some(trouble) => self.complaints.complain(trouble),
            None => drop(self.complaints.end()),
        }
        let mut progress = self.job.progress();
        (progress.finding, progress.review_trouble) = (found.ok(), trouble);
    }

    fn list(&mut self, progress: &Progress) -> io::Result<Catalog> {
        let Job { storage, timeline, .. } = &*self.job;
        storage.confirm()?;
        let catalog = catalog_from(storage, *timeline, self.from)?;
        let own = catalog.files.iter().filter(|file| file.timeline == *timeline);
        self.job.progress().highest = own.map(|file| file.last).max().unwrap_or_default();
        self.note_fork_marker(&catalog, progress)?;
        Ok(catalog)
    }

    /// Records that this timeline's store still runs although a higher timeline has begun.
    /// `restore` then asks which one is meant, whatever the two stores' clocks say.
    fn note_fork_marker(&mut self, catalog: &Catalog, progress: &Progress) -> io::Result<()> {
        let job = &self.job;
        let highest = catalog.files.last().map_or(0, |file| file.timeline.number);
        if highest <= job.timeline.number {
            (self.higher, self.noted_fork_marker) = (None, 0);
            return Ok(());
        }
        self.higher.take_if(|(number, _)| *number != highest);
        let (_, seen) = *self.higher.get_or_insert_with(|| (highest, job.host.now()));
        if self.noted_fork_marker != highest && progress.compared > Some(seen) {
            let fork_marker = job.file(Kind::ForkMarker, Index(0), Index(0), Moment::default());
            let fork_marker =
                File { fingerprint: highest.try_into().unwrap_or(u32::MAX), ..fork_marker };
            write_whole(&job.storage, &fork_marker.name(), &[])?;
            self.noted_fork_marker = highest;
            job.host.warn(&format!(
                "another store has begun timeline {highest} of the archive, so `restore` needs \
                 --line. If that store is abandoned, restart this archiver once with --new-line"
            ));
        }
        Ok(())
    }

    fn judge(&mut self, mut catalog: Catalog, progress: &Progress) -> Result<Finding, Error> {
        let Job { timeline, read_backs, host, within, .. } = &*self.job;
        let mut finding =
            Finding { gaps: progress.gaps, bases: progress.bases, ..Finding::default() };
        loop {
            catalog.files = self.usable(&catalog).collect();
            let spans = catalog.spans(*timeline);
            let newest = spans.iter().filter(|span| span.last >= progress.index);
            let mut bases =
                newest.flat_map(|span| span.bases.iter().map(move |base| (span, *base)));
            finding.unread =
                bases.clone().next_back().map(|it| it.1).filter(|it| read_backs.is_due(*it));
            let Some((span, base)) = bases.rfind(|(_, it)| read_backs.verdict(*it) == Some(true))
            else {
                return Ok(finding);
            };
            let unread: Vec<File> =
                span.logs_after(base).filter(|log| read_backs.is_due(*log)).collect();
            let mut verdicts = in_parallel(&unread, |log| read_backs.read(&catalog, log));
            if verdicts.try_fold(true, |all, (_, verdict)| verdict.map(|it| all && it))? {
                self.from = base.last;
                read_backs.forget_before(base.last);
                let is_base_due = self.is_base_due(&catalog, span, base, progress);
                let expires = host.now() + *within * INTERVAL + GRACE;
                return Ok(Finding { base: Some(base), is_base_due, expires, ..finding });
            }
        }
    }

    /// The files that the current keys decrypt, and that may be sound.
    fn usable(&self, catalog: &Catalog) -> impl Iterator<Item = File> {
        let keys = self.job.recipients.fingerprint();
        let has_keys = move |file: &File| file.kind != Kind::Base || file.fingerprint == keys;
        let files = catalog.files.iter().copied().filter(has_keys);
        files.filter(|file| self.job.read_backs.may_be_sound(catalog, *file))
    }

    /// A base is due once the log is half as large as the last base. Old files can be removed only
    /// after a new base, so a store that changes also gets two bases within `--keep`.
    fn is_base_due(&self, catalog: &Catalog, span: &Span, base: File, progress: &Progress) -> bool {
        let weight: u64 = span.logs_after(base).map(|log| log.weight()).sum();
        let horizon = catalog.horizon(span.timeline, self.job.ages(progress), self.job.keep / 2);
        let is_old = horizon.is_some_and(|horizon| horizon.has_passed(&base));
        weight > LEAST_WEIGHT.max(base.bytes / 2)
            || (is_old && span.end.revision > base.moment.revision)
    }
}
