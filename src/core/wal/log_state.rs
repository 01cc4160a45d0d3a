//! Applies the records that a start reads, and decides whether it may pass over a hole among them.
//!
//! A hole may have held any records: entries, truncations, a reset, a vote. So after a hole, two
//! things are unknown, and each must be stated again before the log ends.
//!
//! * The term and vote are known again at the next record or header that has them.
//! * The entries are known again at the first point where the log's last entry is known, and is one
//!   that the checkpoint covers. The log then begins after that entry, as if it had been trimmed
//!   there. Whatever the hole held, the log had no later entry at that point, so none is forgotten.

use super::format::{
    Kind, LogRecord, Summary, decode_entry, decode_hard_state, decode_index, decode_position,
};
use super::{Keep, Replay};
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Entry, HardState, Index, Position};

/// The log's state after the records read so far.
pub(super) struct LogState {
    pub(super) hard_state: HardState,
    pub(super) log: Replay,
    pub(super) sealed: bool,
    /// The lowest truncation in the current segment.
    pub(super) cuts_from: Option<Index>,
    /// The damage that hides the entries, while it does.
    hides_entries: Option<StoreError>,
    /// The damage that hides the term and vote, while it does.
    hides_vote: Option<StoreError>,
    /// The latest hole.
    hole: Option<StoreError>,
}

impl LogState {
    pub(super) fn new(keep: Keep) -> Self {
        Self {
            hard_state: HardState::default(),
            log: Replay::new(Position::default(), keep),
            sealed: false,
            cuts_from: None,
            hides_entries: None,
            hides_vote: None,
            hole: None,
        }
    }

    /// Notes that records are missing here.
    pub(super) fn lose(&mut self, damage: &StoreError) {
        self.hides_entries.get_or_insert_with(|| damage.clone());
        self.hides_vote.get_or_insert_with(|| damage.clone());
        self.hole = Some(damage.clone());
    }

    /// The damage that keeps a part of the state unknown.
    pub(super) fn obstacle(&self) -> Option<&StoreError> {
        self.hides_entries.as_ref().or(self.hides_vote.as_ref())
    }

    /// Learns the term, the vote and the last entry from a mark or a header, if a hole hid them.
    pub(super) fn resume(&mut self, summary: Summary) {
        if self.hides_vote.take().is_some() {
            self.hard_state = summary.hard_state;
        }
        if self.hides_entries.is_some() {
            self.begin_after(summary.last);
        }
    }

    /// Applies a record, or returns what is wrong with it.
    pub(super) fn take(&mut self, record: &LogRecord) -> Result<(), &'static str> {
        match record.kind {
            Kind::Entry => {
                self.append(decode_entry(&record.payload).ok_or("an entry that cannot be read")?)
            }
            Kind::Truncate => self
                .truncate(decode_index(&record.payload).ok_or("a truncation that cannot be read")?),
            Kind::HardState => {
                let new = decode_hard_state(&record.payload).ok_or("a term that cannot be read")?;
                if new.term < self.hard_state.term {
                    return Err("the term falls");
                }
                self.hard_state = new;
                self.hides_vote = None;
                Ok(())
            }
            Kind::Seal => {
                self.sealed = true;
                Ok(())
            }
            Kind::Mark => {
                if let Some(summary) = Summary::decode(&record.payload) {
                    self.resume(summary);
                }
                Ok(())
            }
            Kind::Reset => {
                self.reset(decode_position(&record.payload).ok_or("a reset that cannot be read")?);
                Ok(())
            }
        }
    }

    fn append(&mut self, entry: Entry) -> Result<(), &'static str> {
        if self.hides_entries.is_none() {
            return self.log.append(entry);
        }
        self.begin_after(entry.position());
        Ok(())
    }

    fn begin_after(&mut self, last: Position) {
        if self.log.may_begin_after(last.index) {
            self.log.restart_after(last);
            self.hides_entries = None;
        }
    }

    fn truncate(&mut self, from: Index) -> Result<(), &'static str> {
        self.cuts_from = Some(self.cuts_from.map_or(from, |lowest| lowest.min(from)));
        if self.hides_entries.is_some() {
            return Ok(());
        }
        let truncated = self.log.truncate_from(from);
        if truncated.is_err() && self.hole.is_some() {
            // It reaches back into the hole, so the term of the new last entry is unknown.
            self.hides_entries.clone_from(&self.hole);
            return Ok(());
        }
        truncated
    }

    fn reset(&mut self, base: Position) {
        self.hides_entries = None;
        self.log.restart_after(base);
    }
}
