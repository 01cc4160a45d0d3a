//! Does the long work that a review asks for: it writes bases, reads them back, and removes old files.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use quorate_client::download::exact_reader;
use quorate_protocol::types::{Index, StoreId};
use quorate_state::kv::backup::{Head, Reader};
use quorate_state::kv::in_words;

use super::super::catalog::{Break, Catalog};
use super::super::checksum::Checksummed;
use super::super::file_names::{File, Kind, LOST, Moment};
use super::super::storage::{Storage, catalog, catalog_from, write_whole};
use super::host::Complaints;
use super::job::{Job, Progress};
use super::restore_check::Finding;
use crate::error::Error;

/// The pause after a base, as a multiple of the time that the base took.
const REST: u32 = 30;
/// The longest time between two removals of old files, and between two attempts at a repair.
const LONGEST_PAUSE: Duration = Duration::from_secs(3_600);
/// The time limit for each step of a download.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The times are the earliest for each kind of work.
pub(super) struct Maintenance {
    job: Arc<Job>,
    next_attempt: Duration,
    next_base: Duration,
    next_pruning: Duration,
    /// For a base that the newest moment lacks.
    next_repair: Duration,
    repair_pause: Duration,
    /// The attempts in a row that have failed.
    failures: usize,
    /// The files up to this index were written before the start. `None` once their losses are recorded.
    inherited: Option<Index>,
    complaints: Box<dyn Complaints>,
    /// The warnings about old files that could not be removed.
    unpruned: Box<dyn Complaints>,
}

impl Maintenance {
    pub(super) fn new(job: &Arc<Job>) -> Self {
        Self {
            job: Arc::clone(job),
            next_attempt: Duration::ZERO,
            next_base: Duration::ZERO,
            next_pruning: Duration::ZERO,
            next_repair: Duration::ZERO,
            repair_pause: Duration::ZERO,
            failures: 0,
            complaints: job.host.complaints(),
            unpruned: job.host.complaints(),
            inherited: Some(job.progress().index),
        }
    }

    pub(super) fn step(&mut self) {
        let (began, progress) = (self.job.host.now(), self.job.progress().clone());
        let Some(finding) = progress.current_finding().filter(|_| began >= self.next_attempt)
        else {
            return;
        };
        let trouble = self.work(finding, &progress).err().map(|failed| failed.message);
        self.job.progress().base_trouble.clone_from(&trouble);
        let Some(trouble) = trouble else {
            self.complaints.end();
            self.failures = 0;
            return;
        };
        self.complaints.complain(&trouble);
        self.failures += 1;
        // Pause, or a destination that fails at the end of each upload would make a node send bases
        // nonstop.
        self.next_attempt = self.job.host.now() + self.job.since(began).min(LONGEST_PAUSE / 10);
    }

    fn work(&mut self, finding: Finding, progress: &Progress) -> Result<(), Error> {
        let job = Arc::clone(&self.job);
        let (now, failed) = (job.host.now(), |error| job.failed(&error));
        // A base that has failed may need the space.
        if now >= self.next_pruning && (finding.base.is_some() || self.failures > 0) {
            self.next_pruning = now + LONGEST_PAUSE.min(job.keep / 4);
            if let Err(error) = self.prune(finding.base, progress) {
                self.unpruned.complain(&format!("old files were not removed: {error}"));
            }
        }
        if let Some(base) = finding.unread {
            let catalog = catalog_from(&job.storage, job.timeline, base.last).map_err(failed)?;
            job.read_backs.read(&catalog, base)?;
        } else if finding.base.is_none() && now >= self.next_repair {
            self.write_base(progress).map_err(failed)?;
            // A destination that loses files all the time must not get bases all the time.
            let is_repeated = now < self.next_repair + job.within * REST;
            let pause = (self.repair_pause * 2).max(job.pause()).min(LONGEST_PAUSE);
            self.repair_pause = if is_repeated { pause } else { Duration::ZERO };
            self.next_repair = job.host.now() + self.repair_pause;
        } else if finding.is_base_due && now >= self.next_base {
            self.write_base(progress).map_err(failed)?;
        } else {
            return Ok(());
        }
        job.progress().bases += 1;
        Ok(())
    }

    /// Keeps the newest base that is older than `--keep` and reads back whole, and all after it.
    fn prune(&mut self, current: Option<File>, progress: &Progress) -> Result<(), Error> {
        let job = Arc::clone(&self.job);
        let failed = |error| job.failed(&error);
        if let Err(error) = job.storage.tidy() {
            log::debug!("unfinished files were not removed: {error}");
        }
        let catalog = catalog(&job.storage).map_err(failed)?;
        if let Some(horizon) = catalog.horizon(job.timeline, job.ages(progress), job.keep) {
            let bases = catalog.spans(job.timeline).into_iter().flat_map(|span| span.bases);
            let old =
                bases.filter(|it| horizon.has_passed(it) && current.is_none_or(|own| *it <= own));
            for kept in old.rev().filter(|base| job.read_backs.may_be_sound(&catalog, *base)) {
                let obsolete = catalog.obsolete(kept, horizon);
                if obsolete.is_empty() || job.read_backs.read(&catalog, kept)? {
                    obsolete
                        .iter()
                        .try_for_each(|it| job.storage.remove(&it.name()))
                        .map_err(failed)?;
                    break;
                }
            }
        }
        current.map_or(Ok(()), |_| self.record_losses(&catalog).map_err(failed))
    }

    /// Turns the holes that the archive had at the start into gaps, so that `verify` fails only for
    /// new damage. A hole that opens later stays a fault until somebody restarts the archiver.
    fn record_losses(&mut self, catalog: &Catalog) -> io::Result<()> {
        let (job, Some(inherited)) = (&self.job, self.inherited) else { return Ok(()) };
        for span in catalog.spans(job.timeline).iter().filter(|span| span.last < inherited) {
            if let Some(hole @ Break::Missing(_, last)) = catalog.break_after(span) {
                let gap =
                    File { fingerprint: LOST, ..job.file(Kind::Gap, span.last, last, span.end) };
                write_whole(&job.storage, &gap.name(), &[])?;
                job.host.warn(&format!("{hole}: the archive has a gap there"));
            }
        }
        self.inherited = None;
        Ok(())
    }

    fn write_base(&mut self, progress: &Progress) -> io::Result<()> {
        let Job { timeline, storage, recipients, host, keep, .. } = &*self.job;
        let began = host.now();
        let address = match self.failures {
            0 => &progress.address,
            failures => &progress.addresses[failures % progress.addresses.len()],
        };
        let no_base =
            |why: String| io::Error::other(format!("no full backup from {address}: {why}"));
        let nodes = host.connect();
        let (head, from) =
            nodes.base(address, timeline.store(), TIMEOUT).and_then(head_of).map_err(no_base)?;
        // Take the time after the state, so that the base has no write later than its time.
        let (_, mark) =
            nodes.log(address, (StoreId::UNKNOWN, Index(0)), TIMEOUT).map_err(no_base)?;
        let moment = Moment { revision: head.revision, time_ms: mark.time_ms };
        let file = self.job.file(Kind::Base, head.position.index, head.position.index, moment);
        let file = File { fingerprint: recipients.fingerprint(), ..file };
        let mut out = recipients.encrypt(Checksummed::new(storage.begin(&file.name())?))?;
        let bytes = copy_checked(from, &mut out)?.map_err(no_base)?;
        if self.job.has_ended() {
            return Ok(());
        }
        let out = out.finish()?;
        write_whole(storage, &file.sum(out.sum()).name(), &[])?;
        out.to.finish()?;
        self.next_base = host.now() + (self.job.since(began) * REST).min(*keep / 2);
        host.note(&format!("wrote a full backup of {} at {moment}", in_words(bytes)));
        Ok(())
    }
}

/// Returns a backup's head, and all its bytes.
fn head_of(mut from: impl io::Read) -> Result<(Head, impl io::Read), String> {
    let mut start = Vec::new();
    let head = {
        let mut read = exact_reader(&mut from);
        Reader::new(|buffer: &mut [u8]| read(buffer).map(|()| start.extend_from_slice(buffer)))?
            .head
    };
    Ok((head, io::Read::chain(io::Cursor::new(start), from)))
}

/// Copies a backup and checks its checksums. The hash is not checked, because that would hold the
/// history in memory. The inner error is the source's, and the outer one the destination's.
fn copy_checked(from: impl io::Read, to: &mut impl Write) -> io::Result<Result<u64, String>> {
    let mut read = exact_reader(from);
    let (mut bytes, mut written) = (0, Ok(()));
    let copy = |buffer: &mut [u8]| {
        read(buffer)?;
        bytes += buffer.len() as u64;
        written = to.write_all(buffer);
        written.as_ref().copied().map_err(ToString::to_string)
    };
    let checked =
        Reader::new(copy).and_then(|reader| reader.keys().try_for_each(|keys| keys.map(drop)));
    written.map(|()| checked.map(|()| bytes))
}
