//! Writing the log: staging, one write and one sync, rolling to the next segment.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::correction::{locator, size_with_locator};
use super::format::{
    self, HEADER, Header, Kind, Summary, encode_entry, encode_hard_state, encode_position,
    encode_record, io, record_size,
};
use super::offset_index::OffsetIndex;
use super::recover::{Extent, Scan, recover};
use super::repair::{Condition, write_back};
use super::segment::{Segment, Spare};
use super::{Flaw, Keep, Options, Recovered, Terms};
use crate::fs::Fs;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Entry, HardState, Index, Position};
use quorate_raft::{Fetched, LogFindings, LogPlace, LogStore};

/// The most trimmed segments that are kept for reuse. One trim frees about this many when
/// checkpoints are expensive, and therefore rare.
const SPARES: usize = 3;

/// An open write-ahead log.
pub struct Wal {
    pub(super) fs: Arc<dyn Fs>,
    pub(super) options: Options,
    segment: Segment,
    next_sequence: u64,
    /// The sealed segments, oldest first.
    sealed: VecDeque<Extent>,
    /// The offsets of entries, for fetches.
    pub(super) offsets: OffsetIndex,
    syncs: u64,
    /// The log's positions, including staged changes.
    pub(super) terms: Terms,
    hard_state: HardState,
    staged: Staged,
    /// The write buffer, kept to reuse its allocation.
    out: Vec<u8>,
    /// Trimmed segments that are kept for reuse.
    spares: Vec<Spare>,
    /// Segments that were trimmed, oldest first, whose space is still to be freed.
    gone: VecDeque<Spare>,
    /// The segments with damage that cannot be corrected, until they are trimmed.
    damaged: BTreeSet<u64>,
    /// The newest segment that was sealed to free its space. It may have been trimmed since.
    sealed_for_space: Option<u64>,
    /// What was repaired since the last call of `findings`.
    repaired: Vec<String>,
    failed: Option<StoreError>,
}

/// The records that wait for the next sync. They are chained when they are written.
#[derive(Default)]
struct Staged {
    payloads: Vec<u8>,
    records: Vec<(Kind, usize)>,
    /// The size of the records on disk.
    size: usize,
    /// The log's state before these records, for the header if they start a new segment.
    before: Option<(Position, HardState)>,
    /// The lowest truncation among them.
    cuts_from: Option<Index>,
}

impl Wal {
    /// Opens and recovers the log in a directory, or creates it.
    ///
    /// # Errors
    /// `Foreign` if the log belongs to another node, `Damaged` if durable data was lost, and `Io`
    /// if the disk fails. The log's contents are then unchanged.
    pub fn open(fs: Arc<dyn Fs>, options: Options) -> Result<(Self, Recovered), StoreError> {
        Self::open_keeping(fs, options, Keep::ALL)
    }

    /// Like `open`, but loads only the entries that `keep` selects, to limit memory use.
    ///
    /// # Errors
    /// The same as for `open`.
    pub fn open_keeping(
        fs: Arc<dyn Fs>,
        options: Options,
        keep: Keep,
    ) -> Result<(Self, Recovered), StoreError> {
        let scan = recover(&*fs, &options, keep)?;
        Self::resume(fs, options, scan)
    }

    /// Opens a log that has been [scanned](super::scan). This corrects flipped bits, cuts a torn
    /// tail, and removes obsolete files.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn resume(
        fs: Arc<dyn Fs>,
        options: Options,
        scan: Scan,
    ) -> Result<(Self, Recovered), StoreError> {
        fs.create_dir(format::DIR).map_err(|error| io("create", format::DIR, &error))?;
        for (path, correction) in &scan.corrections {
            write_back(&*fs, path, *correction)?;
        }
        let Scan { recovered, tail, next_sequence, mut segments, offsets, terms, .. } = scan;
        let reopened = match (&tail, segments.last()) {
            (Some(tail), Some(extent)) => Segment::reopen(&*fs, &options, tail, extent)?,
            (_, _) => None,
        };
        let (segment, next_sequence) = match reopened {
            Some(segment) => {
                segments.pop();
                (segment, next_sequence)
            }
            None => {
                let header = header(&options, next_sequence, terms.last(), recovered.hard_state);
                (Segment::create(&*fs, &options, &header, None)?, next_sequence + 1)
            }
        };
        let wal = Self {
            fs,
            options,
            segment,
            next_sequence,
            sealed: segments.into(),
            offsets,
            syncs: 0,
            terms,
            hard_state: recovered.hard_state,
            staged: Staged::default(),
            out: vec![],
            spares: vec![],
            gone: VecDeque::new(),
            damaged: scan.damaged,
            sealed_for_space: None,
            repaired: vec![],
            failed: None,
        };
        if scan.is_first_wrong {
            wal.name_first(wal.first().sequence)?;
        }
        scan.leftovers.iter().try_for_each(|path| wal.remove(path))?;
        Ok((wal, recovered))
    }

    fn usable(&self) -> Result<(), StoreError> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    fn first(&self) -> Extent {
        self.sealed.front().copied().unwrap_or(self.segment.extent())
    }

    fn stage(&mut self, kind: Kind, write: impl FnOnce(&mut Vec<u8>)) {
        let before = (self.terms.last(), self.hard_state);
        let staged = &mut self.staged;
        staged.before.get_or_insert(before);
        let start = staged.payloads.len();
        write(&mut staged.payloads);
        let length = staged.payloads.len() - start;
        staged.records.push((kind, length));
        staged.size += size_with_locator(length);
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        let room = self.segment.end + (self.staged.size + 2 * record_size(0)) as u64;
        if room > self.options.segment_bytes && self.segment.end > HEADER as u64 {
            self.roll()?;
        }
        let Staged { payloads, records, size, before, cuts_from } = &mut self.staged;
        if let Some(from) = cuts_from.take() {
            self.segment.cuts(from);
        }
        let out = &mut self.out;
        out.clear();
        out.reserve(*size);
        let Segment { mut chain, synced, seed, .. } = self.segment;
        let mut rest = payloads.as_slice();
        for (kind, length) in records.drain(..) {
            let (payload, after) = rest.split_at(length);
            rest = after;
            if let Some(index) = format::entry_index(kind, payload) {
                let offset = self.segment.end + out.len() as u64;
                self.offsets.pass(self.segment.sequence, offset, index);
            }
            chain = encode_record(out, kind, payload, chain, synced, seed);
            if let Some(locator) = locator(payload) {
                chain = encode_record(out, Kind::Mark, &locator, chain, synced, seed);
            }
        }
        self.segment.grow(out.len() as u64, self.options.preallocate_bytes)?;
        payloads.clear();
        *size = 0;
        *before = None;
        self.segment.write(out, chain)?;
        self.segment.sync()?;
        self.syncs += 1;
        Ok(())
    }

    /// Seals the segment and begins the next one.
    fn roll(&mut self) -> Result<(), StoreError> {
        let mut seal = Vec::new();
        let Segment { chain, synced, seed, .. } = self.segment;
        let chain = encode_record(&mut seal, Kind::Seal, &[], chain, synced, seed);
        self.segment.write(&mut seal, chain)?;
        self.segment.sync()?;
        let now = (self.terms.last(), self.hard_state);
        let (last, hard_state) = self.staged.before.unwrap_or(now);
        let header = header(&self.options, self.next_sequence, last, hard_state);
        let spare = self.spares.pop();
        let next = Segment::create(&*self.fs, &self.options, &header, spare.as_ref())?;
        let full = std::mem::replace(&mut self.segment, next);
        self.sealed.push_back(full.extent());
        self.next_sequence += 1;
        Ok(())
    }

    fn remove_until(&mut self, through: Index) -> Result<(), StoreError> {
        let current = self.segment.extent();
        let mut keep = 0;
        // A staged truncation also needs the segments with the entries that it removes.
        let mut cuts_from = self.staged.cuts_from;
        let all = self.sealed.iter().chain([&current]).enumerate();
        for (place, extent) in all.collect::<Vec<_>>().into_iter().rev() {
            cuts_from = match (cuts_from, extent.cuts_from) {
                (Some(a), Some(b)) => Some(a.min(b)),
                (a, b) => a.or(b),
            };
            let whole = cuts_from.is_none_or(|from| from > extent.base.index);
            let covered = extent.base.index <= through && (place == 0 || extent.base.index.0 > 0);
            if covered && whole {
                keep = place;
                break;
            }
        }
        if keep == 0 {
            return Ok(());
        }
        let gone: Vec<Extent> = self.sealed.drain(..keep).collect();
        let first = self.first();
        self.name_first(first.sequence)?;
        self.offsets.forget_before(first.sequence);
        self.damaged = self.damaged.split_off(&first.sequence);
        self.retire(&gone)?;
        if first.base.index > self.terms.begin().index {
            // Do not use the header's term: a snapshot may have replaced that entry since.
            self.terms.trim_through(self.terms.at(first.base.index));
        }
        Ok(())
    }

    /// Judges the place where a segment's header or one of its records should begin. Returns whether
    /// it has corrected a bit there.
    pub(super) fn repair_segment(
        &mut self,
        sequence: u64,
        offset: u64,
    ) -> Result<bool, StoreError> {
        let is_written = (sequence, offset) < (self.segment.sequence, self.segment.end);
        if sequence < self.first().sequence || !is_written {
            return Ok(false);
        }
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        match Condition::at(&*self.fs, &self.options.identity, sequence, offset) {
            Ok(Condition::Intact) | Err(_) => Ok(false),
            Ok(Condition::Damaged) => {
                self.note_damage(sequence);
                Ok(false)
            }
            Ok(Condition::FlippedBit(correction)) => {
                let path = format::path(sequence);
                let written = write_back(&*self.fs, &path, correction);
                self.failed = written.clone().err();
                let offset = correction.offset as u64;
                self.repaired.push(Flaw::Corrected { path, offset }.to_string());
                written.map(|()| true)
            }
        }
    }

    pub(super) fn note_damage(&mut self, sequence: u64) {
        self.damaged.insert(sequence);
    }

    /// The base of the oldest segment after `sequence` with which the log can begin.
    fn base_after(&self, sequence: u64) -> Option<Index> {
        let mut lowest_cut = Index(u64::MAX);
        let mut oldest = None;
        let all = self.sealed.iter().copied().chain([self.segment.extent()]);
        for extent in all.rev().take_while(|extent| extent.sequence > sequence) {
            lowest_cut = lowest_cut.min(extent.cuts_from.unwrap_or(lowest_cut));
            if lowest_cut > extent.base.index && extent.base.index > Index(0) {
                oldest = Some(extent.base.index);
            }
        }
        oldest
    }

    /// Makes sure that a trim can remove this segment, and returns the entry through which it must
    /// reach. A new segment's header restates the last entry, the term and the vote.
    fn seal_off(&mut self, sequence: u64) -> Result<Option<Index>, StoreError> {
        self.make_durable()?;
        if self.base_after(sequence).is_none() && self.last_index() > Index(0) {
            let rolled = self.roll();
            self.failed = rolled.clone().err();
            rolled?;
        }
        Ok(self.base_after(sequence))
    }

    /// Durably records the log's first segment. Earlier segments are ignored from then on, so they
    /// can be removed in any order.
    fn name_first(&self, sequence: u64) -> Result<(), StoreError> {
        let failed = |error: std::io::Error| io("write", format::FIRST, &error);
        let mut file = self.fs.open(format::NEW_FIRST, true).map_err(failed)?;
        file.set_len(0).map_err(failed)?;
        let content = format::encode_first(&self.options.identity, sequence);
        file.write_at(0, &content).map_err(failed)?;
        file.sync().map_err(failed)?;
        // The content is reachable only through its name, so sync the name before renaming.
        self.fs.sync_dir(format::DIR).map_err(failed)?;
        self.fs.rename(format::NEW_FIRST, format::FIRST).map_err(failed)?;
        self.fs.sync_dir(format::DIR).map_err(failed)
    }

    /// Retires trimmed segments. Some are kept for reuse: they need no zero-filling, and their
    /// blocks are already allocated and usually cached.
    fn retire(&mut self, gone: &[Extent]) -> Result<(), StoreError> {
        let before = self.spares.len();
        for extent in gone {
            let path = format::path(extent.sequence);
            let bytes = extent.bytes;
            if self.spares.len() == SPARES || bytes > 2 * self.options.segment_bytes {
                self.gone.push_back(Spare { path, bytes });
                continue;
            }
            let spare = format::spare_path(extent.sequence);
            self.fs.rename(&path, &spare).map_err(|error| io("rename", &path, &error))?;
            self.spares.push(Spare { path: spare, bytes });
        }
        if self.spares.len() > before {
            // The new names must be durable before anything is written to these files.
            let renamed = self.fs.sync_dir(format::DIR);
            renamed.map_err(|error| io("rename", format::DIR, &error))?;
        }
        Ok(())
    }

    /// Frees up to `most` bytes of trimmed segments, shrinking one file at a time from its end.
    fn free(&mut self, mut most: u64) -> Result<(), StoreError> {
        while most > 0
            && let Some(Spare { path, bytes }) = self.gone.front_mut()
        {
            if *bytes > most {
                let failed = |error: std::io::Error| io("shorten", path, &error);
                *bytes -= most;
                return self
                    .fs
                    .open(path, false)
                    .and_then(|mut file| file.set_len(*bytes))
                    .map_err(failed);
            }
            most -= *bytes;
            let path = std::mem::take(path);
            self.gone.pop_front();
            self.remove(&path)?;
        }
        Ok(())
    }

    fn remove(&self, path: &str) -> Result<(), StoreError> {
        self.fs.remove(path).map_err(|error| io("remove", path, &error))
    }
}

fn header(options: &Options, sequence: u64, base: Position, hard_state: HardState) -> Header {
    Header { identity: options.identity, sequence, base, hard_state, reused: false }
}

impl LogStore for Wal {
    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.usable()?;
        for entry in entries {
            self.stage(Kind::Entry, |out| encode_entry(out, entry));
            self.terms.append(entry.position());
        }
        Ok(())
    }

    fn truncate_from(&mut self, from: Index) -> Result<(), StoreError> {
        self.usable()?;
        if from > self.terms.last().index {
            return Ok(());
        }
        self.stage(Kind::Truncate, |out| out.extend_from_slice(&from.0.to_le_bytes()));
        let lowest = self.staged.cuts_from.map_or(from, |lowest| lowest.min(from));
        self.staged.cuts_from = Some(lowest);
        self.terms.truncate_from(from);
        Ok(())
    }

    fn reset(&mut self, base: Position) -> Result<(), StoreError> {
        self.usable()?;
        self.stage(Kind::Reset, |out| out.extend_from_slice(&encode_position(base)));
        self.terms = Terms::after(base);
        Ok(())
    }

    /// Removes as many old segments as possible. The first remaining segment must have its base at
    /// or below `through`, and no remaining truncation may reach into a removed segment.
    fn trim(&mut self, through: Index) -> Result<(), StoreError> {
        self.usable()?;
        let removed = self.remove_until(through);
        self.failed = removed.clone().err();
        removed
    }

    /// A crash may leave obsolete files, which the next start removes.
    fn reclaim(&mut self, most: u64, all: bool) -> Result<bool, StoreError> {
        self.usable()?;
        if all {
            self.gone.extend(self.spares.drain(..));
        }
        let freed = self.free(most);
        self.failed = freed.clone().err();
        freed.map(|()| !self.gone.is_empty())
    }

    fn save_hard_state(&mut self, hard_state: HardState) -> Result<(), StoreError> {
        self.usable()?;
        assert!(hard_state.term >= self.hard_state.term, "the term falls");
        self.stage(Kind::HardState, |out| {
            out.extend_from_slice(&encode_hard_state(hard_state));
        });
        self.hard_state = hard_state;
        Ok(())
    }

    fn make_durable(&mut self) -> Result<(), StoreError> {
        self.usable()?;
        if self.staged.records.is_empty() {
            return Ok(());
        }
        let flushed = self.flush();
        self.failed = flushed.clone().err();
        flushed
    }

    /// Only the last batch needs a mark, because every record shows what was durable before it.
    fn mark_durable(&mut self) -> Result<(), StoreError> {
        self.usable()?;
        if !self.segment.needs_durable_mark() {
            return Ok(());
        }
        // The mark must not speak of what is only staged.
        let written = self.staged.before.unwrap_or((self.terms.last(), self.hard_state));
        let marked = self.segment.mark(Summary { last: written.0, hard_state: written.1 });
        self.failed = marked.clone().err();
        marked
    }

    fn fetch(
        &mut self,
        after: Index,
        to: Index,
        entries: usize,
        bytes: usize,
    ) -> Result<Option<Fetched>, StoreError> {
        self.usable()?;
        self.read_back(after, to, entries, bytes)
    }

    fn repair(&mut self, place: LogPlace) -> Result<(), StoreError> {
        self.usable()?;
        match place {
            LogPlace::Segment { sequence, offset } => {
                self.repair_segment(sequence, offset).map(drop)
            }
            LogPlace::Beginning => {
                let named = self.name_first(self.first().sequence);
                self.failed = named.clone().err();
                self.repaired.push(format!("{} was damaged, and is written again", format::FIRST));
                named
            }
        }
    }

    fn findings(&mut self) -> LogFindings {
        let damaged = self.damaged.iter().copied().map(format::path).collect();
        LogFindings { repaired: std::mem::take(&mut self.repaired), damaged }
    }

    fn seal_off_damage(&mut self) -> Result<Option<Index>, StoreError> {
        let Some(damaged) = self.damaged.last().copied() else { return Ok(None) };
        self.seal_off(damaged)
    }

    /// The answer stays the same until the trim, so that a checkpoint can reach it while the log grows.
    fn seal_for_space(&mut self, least_gain: u64, free: u64) -> Result<Option<Index>, StoreError> {
        let new_bytes = self.options.preallocate_bytes.max(HEADER as u64);
        if free < 2 * new_bytes {
            return Ok(None);
        }
        // A reused file would keep its whole length.
        self.gone.extend(self.spares.drain(..));
        let bytes = self.sealed.iter().map(|it| it.bytes).sum::<u64>() + self.segment.length;
        let is_worthwhile = bytes.saturating_sub(new_bytes) >= least_gain;
        let untrimmed = self.sealed_for_space.filter(|it| *it >= self.first().sequence);
        self.sealed_for_space = untrimmed.or(is_worthwhile.then_some(self.segment.sequence));
        self.sealed_for_space.map_or(Ok(None), |sequence| self.seal_off(sequence))
    }

    fn last_index(&self) -> Index {
        self.terms.last().index
    }

    fn bytes(&self) -> u64 {
        let left = self.spares.iter().chain(&self.gone).map(|file| file.bytes).sum::<u64>();
        self.sealed.iter().map(|extent| extent.bytes).sum::<u64>() + self.segment.length + left
    }

    fn syncs(&self) -> u64 {
        self.syncs
    }
}
