//! Copies the committed log into the archive.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::log_feed::{Excerpt, FORMAT, Head, StateStamp, fingerprint};
use quorate_protocol::types::{Entry, Index, Payload};
use quorate_state::kv::Command;

use super::super::checksum::Checksummed;
use super::super::file_names::{File, Kind, Moment};
use super::super::storage::{Storage, write_whole};
use super::host::{Complaints, Nodes};
use super::job::Job;
use super::timeline::Start;
use crate::error::Error;

/// Pending entries are written to a log file as soon as they reach this size.
const FILE_BYTES: usize = 4 << 20;
/// The most marks that wait for their entries.
const MOST_MARKS: usize = 1_024;
/// How many rounds to wait for a silent node before recording a gap. That node may have entries
/// that the others lack.
const GAP_ROUNDS: usize = 10;
/// How long a node may take in a first round. Each further round waits longer.
const TIMEOUT: Duration = Duration::from_secs(2);
const LONGEST_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) enum Ended {
    Stopped(Result<(), Error>),
    OtherStore,
    WentBack,
}

/// The failed requests since a node last continued the log.
#[derive(Default)]
struct Misses {
    count: usize,
    /// In this round, the state of each node that no longer has the next entry.
    trimmed: Vec<StateStamp>,
    has_other_store: bool,
}

pub(super) struct Tail {
    job: Arc<Job>,
    nodes: Box<dyn Nodes>,
    /// The entries that the archive lacks so far.
    pending: Excerpt,
    pending_bytes: usize,
    /// Whether they change something that a restore keeps.
    has_writes: bool,
    /// The fingerprint of the last entry, and the newest known moment up to that entry.
    fingerprint: u32,
    moment: Moment,
    /// When the cluster had that moment, if this process has seen it.
    seen: Option<Duration>,
    /// States that nodes have reported, which wait until all entries up to them have arrived.
    marks: VecDeque<(StateStamp, Duration)>,
    /// When the last log was begun. The first one is due at once.
    written: Option<Duration>,
    stopped: Option<Duration>,
    /// The node to ask.
    turn: usize,
    misses: Misses,
    complaints: Box<dyn Complaints>,
}

impl Tail {
    pub(super) fn new(job: &Arc<Job>, start: &Start) -> Self {
        let (store, after) = (job.timeline.store(), start.index);
        let head = Head {
            format: FORMAT,
            store,
            after,
            after_fingerprint: start.fingerprint,
            marks: vec![],
        };
        Self {
            job: Arc::clone(job),
            nodes: job.host.connect(),
            pending: Excerpt { head, entries: Vec::new() },
            pending_bytes: 0,
            has_writes: false,
            fingerprint: start.fingerprint,
            moment: start.moment,
            marks: VecDeque::new(),
            seen: None,
            written: None,
            stopped: None,
            turn: start
                .contact
                .addresses
                .iter()
                .position(|it| *it == start.contact.address)
                .unwrap_or(0),
            misses: Misses::default(),
            complaints: job.host.complaints(),
        }
    }

    /// Asks a node, and writes a log if one is due. Returns whether to go on without a pause.
    pub(super) fn step(&mut self, stops: bool) -> Result<bool, Ended> {
        if stops {
            self.stopped.get_or_insert(self.job.host.now());
        }
        let asked = if self.pending_bytes < FILE_BYTES { self.ask() } else { Ok(true) };
        let is_behind = matches!(asked, Ok(true));
        // After a stop signal, first archive the writes made so far, but only for a limited time.
        let is_last =
            self.stopped.is_some_and(|at| !is_behind || self.job.since(at) > self.job.within);
        match self.write_if_due(is_last || asked.is_err()).map_err(|error| self.job.failed(&error))
        {
            written if is_last => Err(Ended::Stopped(written)),
            Ok(()) => asked,
            Err(failed) => {
                self.note_trouble(failed.message);
                Ok(false)
            }
        }
    }

    /// Asks one node. Returns whether to ask again at once.
    fn ask(&mut self) -> Result<bool, Ended> {
        let (addresses, timeline) = (self.job.progress().addresses.clone(), self.job.timeline);
        let address = &addresses[self.turn % addresses.len()];
        let rounds = u32::try_from(self.misses.count / addresses.len()).unwrap_or(u32::MAX);
        let time_limit = LONGEST_TIMEOUT.min(TIMEOUT.saturating_mul(rounds.saturating_add(1)));
        let (last, asked) = (self.pending.last(), self.job.host.now());
        let highest = last.max(self.job.progress().highest);
        let why = match self.nodes.log(address, (timeline.store(), last), time_limit) {
            Ok((excerpt, _)) if excerpt.head.store != timeline.store() => {
                self.misses.has_other_store = true;
                "it has another store".to_owned()
            }
            Ok((excerpt, mark)) if mark.index < highest || self.differs(&excerpt) => {
                let text = "the cluster has gone back to an earlier state, so a new timeline \
                    begins in the archive";
                self.job.host.warn(text);
                return Err(Ended::WentBack);
            }
            Ok((excerpt, mark)) if excerpt.head.after == last => {
                self.heard(address, asked);
                self.add(excerpt.entries, (mark, asked));
                return Ok(self.pending.last() < mark.index);
            }
            Ok((_, mark)) => {
                self.heard(address, asked);
                self.misses.trimmed.push(mark);
                "it no longer has the next entry".to_owned()
            }
            Err(why) => why,
        };
        self.miss(format!("no node provides its log ({address}: {why})"))
    }

    fn differs(&self, excerpt: &Excerpt) -> bool {
        let both = [excerpt.head.after_fingerprint, self.fingerprint];
        !both.contains(&0) && both[0] != both[1]
    }

    fn heard(&self, address: &str, asked: Duration) {
        let mut progress = self.job.progress();
        progress.compared = Some(asked);
        address.clone_into(&mut progress.address);
    }

    /// Turns to the next node. Once all have been asked, decides whether to record a gap, end the
    /// timeline or keep trying.
    fn miss(&mut self, why: String) -> Result<bool, Ended> {
        self.turn += 1;
        self.misses.count += 1;
        let nodes = self.job.progress().addresses.len();
        if !self.misses.count.is_multiple_of(nodes) {
            return Ok(true);
        }
        let trimmed = std::mem::take(&mut self.misses.trimmed);
        let is_sure = trimmed.len() == nodes || self.misses.count >= GAP_ROUNDS * nodes;
        let present = trimmed.last().copied().filter(|_| is_sure);
        match (present, std::mem::take(&mut self.misses.has_other_store) && trimmed.is_empty()) {
            (Some(mark), _) => {
                if let Err(error) = self.record_gap(mark) {
                    self.note_trouble(self.job.failed(&error).message);
                }
            }
            (None, true) => return Err(Ended::OtherStore),
            (None, false) => self.note_trouble(why),
        }
        Ok(false)
    }

    fn add(&mut self, entries: Vec<Entry>, mark: (StateStamp, Duration)) {
        self.misses = Misses::default();
        self.has_writes = self.has_writes || entries.iter().any(is_write);
        self.pending_bytes += entries.iter().map(Entry::weight).sum::<usize>();
        self.fingerprint = entries.last().map_or(self.fingerprint, fingerprint);
        self.pending.entries.extend(entries);
        self.marks.truncate(MOST_MARKS);
        self.marks.push_back(mark);
        let last = self.pending.last();
        let reached = self.marks.iter().take_while(|(mark, _)| mark.index <= last).count();
        for (mark, seen) in self.marks.drain(..reached) {
            // A lease that ends removes keys without a write.
            self.has_writes |= mark.revision != self.moment.revision;
            (self.moment, self.seen) = (mark.into(), Some(seen));
            self.pending.head.marks.truncate(MOST_MARKS);
            self.pending.head.marks.push(mark);
        }
    }

    fn write_if_due(&mut self, is_forced: bool) -> io::Result<()> {
        // A log without writes lets `restore` name the times up to now.
        let rest = if self.has_writes { self.job.within / 2 } else { self.job.within };
        let is_due = is_forced
            || self.pending_bytes >= FILE_BYTES
            || self.written.is_none_or(|at| self.job.since(at) >= rest);
        if is_due {
            self.write()?;
        }
        if self.misses.count == 0 && (is_due || !self.has_writes) {
            self.note_success();
        }
        Ok(())
    }

    fn write(&mut self) -> io::Result<()> {
        if self.pending.entries.is_empty() && self.pending.head.marks.is_empty() {
            return Ok(());
        }
        let began = self.job.host.now();
        let bytes = self.pending.encode();
        let file =
            self.job.file(Kind::Log, self.pending.head.after, self.pending.last(), self.moment);
        let file = File { fingerprint: self.fingerprint, ..file };
        self.store(file, &bytes)?;
        self.begin_after(file.last);
        self.written = Some(began);
        let mut progress = self.job.progress();
        (progress.index, progress.written) = (file.last, began);
        Ok(())
    }

    fn store(&self, file: File, bytes: &[u8]) -> io::Result<()> {
        let Job { recipients, storage, read_backs, .. } = &*self.job;
        let mut out = recipients.encrypt(Checksummed::new(storage.begin(&file.name())?))?;
        out.write_all(bytes)?;
        let out = out.finish()?;
        if file.is_encrypted {
            read_backs.note_written(file, out.sum());
        }
        out.to.finish()
    }

    fn begin_after(&mut self, index: Index) {
        let Excerpt { head, entries } = &mut self.pending;
        (head.after, head.after_fingerprint) = (index, self.fingerprint);
        head.marks.clear();
        entries.clear();
        (self.pending_bytes, self.has_writes) = (0, false);
    }

    /// Records a gap and continues from the cluster's present state. The maintenance task then
    /// writes a base.
    fn record_gap(&mut self, mark: StateStamp) -> io::Result<()> {
        self.write()?;
        let gap = self.job.file(Kind::Gap, self.pending.last(), mark.index, mark.into());
        write_whole(&self.job.storage, &gap.name(), &[])?;
        let text = format!(
            "the cluster no longer has the entries after {}: the archive gets a gap, and a new \
             full backup",
            self.moment
        );
        self.job.host.warn(&text);
        (self.fingerprint, self.moment, self.seen) = (0, mark.into(), None);
        self.marks.clear();
        self.begin_after(mark.index);
        let mut progress = self.job.progress();
        (progress.index, progress.gaps) = (mark.index, progress.gaps + 1);
        Ok(())
    }

    /// The archive has every write up to `moment`.
    fn note_success(&mut self) {
        let now = self.job.host.now();
        let mut progress = self.job.progress();
        progress.log_trouble = None;
        if let Some(seen) = self.seen.filter(|_| progress.is_covered(now)) {
            progress.restorable = Some((self.moment.revision, seen));
        }
        drop(progress);
        if self.complaints.end() {
            self.job.host.note("the log is being archived again");
        }
    }

    fn note_trouble(&mut self, text: String) {
        self.complaints.complain(&text);
        self.job.progress().log_trouble = Some(text);
    }
}

/// Whether a restore keeps this entry's effect. Even an idle cluster has entries for sessions and
/// the clock, and a restore drops those.
fn is_write(entry: &Entry) -> bool {
    let Payload::Command(bytes) = &entry.payload else { return false };
    match Command::decode(bytes) {
        Ok(Command::By { command, .. }) => matches!(*command, Command::Write { .. }),
        Ok(Command::Write { .. }) | Err(_) => true,
        Ok(_) => false,
    }
}
