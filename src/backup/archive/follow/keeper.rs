//! Keeps an archive restorable and small: it writes bases, and removes what `--keep` no longer needs.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use quorate_client::download::{Download, exact_reader};
use quorate_protocol::types::{Index, StoreId};
use quorate_state::kv::backup::{Head, Reader};
use quorate_state::kv::in_words;

use super::super::catalog::Catalog;
use super::super::label::{self, Label};
use super::super::names::{File, Kind, Moment};
use super::super::reader::failed;
use super::super::storage::catalog;
use super::host::Complaints;
use super::job::{Job, Progress, weight};

/// Logs that weigh less than this are replayed in about a second, so a new base would not help.
const LEAST_WEIGHT: u64 = 64 << 20;
/// The pause after a base, as a multiple of the time that the base took.
const REST: u32 = 30;
/// The longest time between two listings of the archive's files.
const REVIEW: Duration = Duration::from_secs(3_600);
/// The time limit for each step of a download.
const PATIENCE: Duration = Duration::from_secs(30);

/// What the last review found: the base from which the newest moment would be restored.
struct Reviewed {
    base: File,
    /// The weight of the logs after it.
    weight: u64,
    progress: Progress,
    at: Instant,
    /// When the base was last seen.
    seen: Instant,
}

struct Keeper<'a> {
    job: &'a Job,
    reviewed: Option<Reviewed>,
    rests_until: Instant,
    /// The attempts in a row that have failed.
    failures: usize,
    /// The warnings about old files that could not be removed.
    unpruned: Box<dyn Complaints>,
}

pub(super) fn keep(job: &Job) {
    let unpruned = job.host.complaints();
    let mut keeper =
        Keeper { job, reviewed: None, rests_until: Instant::now(), failures: 0, unpruned };
    let mut complaints = job.host.complaints();
    while !job.has_ended() {
        let began = Instant::now();
        let trouble = keeper.step().err().map(|error| failed(&*job.storage, &error).message);
        job.progress().base_trouble.clone_from(&trouble);
        let Some(trouble) = trouble else {
            complaints.end();
            keeper.failures = 0;
            std::thread::sleep(job.pause());
            continue;
        };
        complaints.complain(&trouble);
        (keeper.reviewed, keeper.failures) = (None, keeper.failures + 1);
        // Pause, or a destination that fails at the end of each upload would make a node send bases
        // nonstop.
        std::thread::sleep(began.elapsed().clamp(job.pause(), REVIEW / 10));
    }
}

impl Keeper<'_> {
    fn step(&mut self) -> io::Result<()> {
        let progress = self.job.progress().clone();
        // Until the tail thread has compared the logs, the cluster may not belong to this line.
        if !progress.is_compared || self.is_all_well(&progress)? {
            return Ok(());
        }
        if let Err(error) =
            Label::read(&*self.job.storage).and_then(|it| it.ok_or_else(label::gone))
        {
            self.job.progress().based = None;
            return Err(error);
        }
        let catalog = catalog(&*self.job.storage)?;
        self.reviewed = review(&catalog, self.job, progress.clone());
        self.job.progress().based = self.reviewed.as_ref().map(|_| progress.gaps);
        // This comes first, because a base may need the space.
        if let Err(error) = self.prune(&catalog, &progress) {
            let message = failed(&*self.job.storage, &error).message;
            self.unpruned.complain(&format!("old files were not removed: {message}"));
        }
        if self.reviewed.as_ref().is_none_or(|reviewed| self.is_base_due(reviewed, &progress)) {
            self.reviewed = None;
            return self.write_base(&progress);
        }
        Ok(())
    }

    /// Whether the last review is still valid. Also checks that its base still exists, because a
    /// bucket's rule or a person may remove it.
    fn is_all_well(&mut self, progress: &Progress) -> io::Result<bool> {
        let is_current = |it: &Reviewed| {
            it.progress.gaps == progress.gaps
                && it.at.elapsed() < REVIEW.min(self.job.keep / 4)
                && !self.is_base_due(it, progress)
        };
        let is_current = self.reviewed.as_ref().is_some_and(is_current);
        let Some(reviewed) = self.reviewed.as_mut().filter(|_| is_current) else {
            return Ok(false);
        };
        if reviewed.seen.elapsed() < self.job.within * 6 {
            return Ok(true);
        }
        reviewed.seen = Instant::now();
        Ok(!self.job.storage.list(&reviewed.base.name())?.is_empty())
    }

    /// A base is due once the log is half as large as the last base. Old files can be removed only
    /// after a new base, so a store that changes also gets two bases within `--keep`.
    fn is_base_due(&self, reviewed: &Reviewed, progress: &Progress) -> bool {
        let Reviewed { base, .. } = reviewed;
        let weight = reviewed.weight + progress.weight - reviewed.progress.weight;
        let age = Duration::from_millis(progress.now_ms().saturating_sub(base.moment.time_ms));
        let has_changed = progress.restorable.is_some_and(|it| it.revision > base.moment.revision);
        let is_due =
            weight > LEAST_WEIGHT.max(base.bytes / 2) || (has_changed && age > self.job.keep / 2);
        is_due && Instant::now() >= self.rests_until
    }

    fn prune(&self, catalog: &Catalog, progress: &Progress) -> io::Result<()> {
        let Job { storage, line, keep, .. } = self.job;
        if let Err(error) = storage.tidy() {
            log::debug!("unfinished files were not removed: {error}");
        }
        // Use the earlier of two clocks, so that one that has jumped ahead cannot empty the
        // archive.
        let own_ms = Timestamp::now().as_millisecond().try_into().unwrap_or(0);
        let keep_ms = keep.as_millis().try_into().unwrap_or(u64::MAX);
        let horizon_ms = progress.now_ms().min(own_ms).saturating_sub(keep_ms);
        catalog.obsolete(*line, horizon_ms).iter().try_for_each(|file| storage.remove(&file.name()))
    }

    fn write_base(&mut self, progress: &Progress) -> io::Result<()> {
        let Job { line, storage, recipients, .. } = self.job;
        let began = Instant::now();
        let address = match self.failures {
            0 => &progress.address,
            failures => &progress.addresses[failures % progress.addresses.len()],
        };
        let no_base = |why: String| io::Error::other(format!("no base from {address}: {why}"));
        let nodes = self.job.host.connect();
        let (head, from) =
            nodes.base(address, line.store(), PATIENCE).and_then(head_of).map_err(no_base)?;
        // Take the time after the state, so that the base has no write later than its time.
        let (_, mark) =
            nodes.log(address, (StoreId::UNKNOWN, Index(0)), PATIENCE).map_err(no_base)?;
        let moment = Moment { revision: head.revision, time_ms: mark.time_ms };
        let file = self.job.file(Kind::Base, head.position.index, head.position.index, moment);
        let file = File { fingerprint: recipients.fingerprint(), ..file };
        let mut out = recipients.encrypt(storage.begin(&file.name())?)?;
        let bytes = copy_checked(from, &mut out)?.map_err(no_base)?;
        if self.job.has_ended() {
            return Ok(());
        }
        out.finish()?.finish()?;
        self.rests_until = Instant::now() + (began.elapsed() * REST).min(self.job.keep / 2);
        self.job.host.note(&format!("wrote a base of {} at {moment}", in_words(bytes)));
        Ok(())
    }
}

/// Finds the newest base that is encrypted to the current keys, and whose log is unbroken to the
/// end. `None` if there is no such base.
fn review(catalog: &Catalog, job: &Job, progress: Progress) -> Option<Reviewed> {
    let span = catalog.spans(job.line).pop().filter(|span| span.last >= progress.index)?;
    let base = *span.bases.iter().rfind(|base| base.fingerprint == job.recipients.fingerprint())?;
    let weight = span.logs_after(base).map(|log| weight(&log)).sum();
    Some(Reviewed { base, weight, progress, at: Instant::now(), seen: Instant::now() })
}

/// Returns a backup's head, and all its bytes.
fn head_of(mut from: Download) -> Result<(Head, impl io::Read), String> {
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
