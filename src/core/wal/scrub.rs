//! Reads a log that is in use, a little at a time, to find damage before a start needs the data.
//!
//! It runs beside the writer and takes no lock. So it also meets the end that is being written, and
//! files that are being trimmed or reused. It therefore only reports where it could not read on.
//! The writer knows whether a record must be there, and [decides](quorate_raft::LogStore::repair).

use super::Identity;
use super::format::{self, HEADER, Header, Kind};
use super::reader::Reader;
use super::recover::sequences;
use crate::fs::Fs;
use quorate_raft::LogPlace;

/// About how many bytes one step reads.
const STEP_BYTES: usize = 256 << 10;

/// One pass over the segments that exist at its start.
pub struct Scrub {
    identity: Identity,
    /// The segments that are still to be opened, newest first.
    waiting: Vec<u64>,
    current: Option<Open>,
    has_read_first: bool,
}

/// The result of one step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScrubStep {
    /// A part was intact.
    Part,
    /// The next step begins to read this file.
    Opened(String),
    /// Nothing can be read here. The rest of that segment is left to the next pass.
    Doubt(LogPlace),
    /// The pass is over.
    End,
}

/// The segment that is being read.
struct Open {
    sequence: u64,
    file: Reader,
    offset: usize,
}

impl Scrub {
    /// Begins a pass.
    #[must_use]
    pub fn new(fs: &dyn Fs, identity: Identity) -> Self {
        let mut waiting = sequences(fs).unwrap_or_default();
        waiting.reverse();
        Self { identity, waiting, current: None, has_read_first: false }
    }

    /// Reads a little more. A file that cannot be opened is skipped, since it may have been trimmed.
    pub fn step(&mut self, fs: &dyn Fs) -> ScrubStep {
        if let Some(open) = self.current.take() {
            return self.read(open);
        }
        if !std::mem::replace(&mut self.has_read_first, true)
            && let Ok(mut file) = Reader::open(fs, format::FIRST)
        {
            let named = file.bytes(0, HEADER).map(|it| format::decode_first(&self.identity, it));
            if !matches!(named, Ok(Some(_))) {
                return ScrubStep::Doubt(LogPlace::Beginning);
            }
        }
        let Some(sequence) = self.waiting.pop() else { return ScrubStep::End };
        let path = format::path(sequence);
        let Ok(file) = Reader::open(fs, &path) else { return ScrubStep::Part };
        self.current = Some(Open { sequence, file, offset: 0 });
        ScrubStep::Opened(path)
    }

    fn read(&mut self, Open { sequence, mut file, mut offset }: Open) -> ScrubStep {
        let doubt =
            |offset: usize| ScrubStep::Doubt(LogPlace::Segment { sequence, offset: offset as u64 });
        if offset == 0 {
            if !file.bytes(0, HEADER).is_ok_and(|bytes| Header::decode(bytes).is_ok()) {
                return doubt(0);
            }
            offset = HEADER;
        }
        let seed = format::seed(&self.identity, sequence);
        let until = offset + STEP_BYTES;
        while offset < until {
            match file.record(offset, seed) {
                Ok(Some(record)) if record.kind == Kind::Seal => return ScrubStep::Part,
                Ok(Some(record)) => offset += record.size,
                Ok(None) | Err(_) => return doubt(offset),
            }
        }
        self.current = Some(Open { sequence, file, offset });
        ScrubStep::Part
    }
}
