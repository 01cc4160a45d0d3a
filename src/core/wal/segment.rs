//! The active segment: the file that new records are appended to.

use std::io;

use super::Options;
use super::format::{
    self, HEADER, Header, Kind, RECORD, SUMMARY, Summary, encode_record, io, record_size,
};
use super::recover::{Extent, Tail, checksum_of_header};
use crate::fs::{File, Fs};
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Index, Position};

/// The active segment.
pub(super) struct Segment {
    pub(super) sequence: u64,
    /// The last entry before this segment.
    pub(super) base: Position,
    /// The lowest index from which a record in this segment truncates the log.
    pub(super) cuts_from: Option<Index>,
    pub(super) path: String,
    pub(super) file: Box<dyn File>,
    /// The offset of the next record.
    pub(super) end: u64,
    pub(super) chain: u64,
    /// The offset up to which the file is durable.
    pub(super) synced: u64,
    /// The file's length, including the preallocated space after `end`.
    pub(super) length: u64,
    pub(super) seed: u64,
}

/// The file of a trimmed segment.
pub(super) struct Spare {
    pub(super) path: String,
    pub(super) bytes: u64,
}

impl Segment {
    /// Creates a segment. Its header, its preallocated zeros and its name are durable on return.
    pub(super) fn create(
        fs: &dyn Fs,
        options: &Options,
        header: &Header,
        spare: Option<&Spare>,
    ) -> Result<Self, StoreError> {
        let path = format::path(header.sequence);
        let header = &Header { reused: spare.is_some(), ..*header };
        let failed = |error: std::io::Error| io("create", &path, &error);
        let (file, length) = match spare {
            Some(spare) => Self::reuse(fs, header, spare, &path).map_err(failed)?,
            None => Self::begin(fs, options, header, &path).map_err(failed)?,
        };
        fs.sync_dir(format::DIR).map_err(failed)?;
        let end = HEADER as u64;
        let chain = checksum_of_header(&header.encode());
        let seed = format::seed(&options.identity, header.sequence);
        let sequence = header.sequence;
        let base = header.base;
        Ok(Self {
            sequence,
            base,
            cuts_from: None,
            path,
            file,
            end,
            chain,
            synced: end,
            length,
            seed,
        })
    }

    /// Creates a file with a header followed by zeros.
    fn begin(
        fs: &dyn Fs,
        options: &Options,
        header: &Header,
        path: &str,
    ) -> io::Result<(Box<dyn File>, u64)> {
        let mut file = fs.open(path, true)?;
        // A file left by an interrupted attempt may contain anything.
        file.set_len(0)?;
        file.write_at(0, &header.encode())?;
        let length = options.preallocate_bytes.max(HEADER as u64);
        write_zeros(&mut *file, HEADER as u64, length)?;
        file.sync()?;
        Ok((file, length))
    }

    /// Writes a new header into a spare file. The file is renamed only once the header is durable,
    /// so the new name never refers to the old header. The old records stay in place, but their
    /// checksums are invalid under the new seed.
    fn reuse(
        fs: &dyn Fs,
        header: &Header,
        spare: &Spare,
        path: &str,
    ) -> io::Result<(Box<dyn File>, u64)> {
        let mut file = fs.open(&spare.path, false)?;
        let first = [header.encode().as_slice(), &[0; RECORD]].concat();
        file.write_at(0, &first)?;
        file.sync()?;
        fs.rename(&spare.path, path)?;
        Ok((fs.open(path, false)?, spare.bytes))
    }

    pub(super) fn extent(&self) -> Extent {
        let Self { sequence, base, cuts_from, length: bytes, .. } = *self;
        Extent { sequence, base, bytes, cuts_from }
    }

    pub(super) fn cuts(&mut self, from: Index) {
        self.cuts_from = Some(self.cuts_from.map_or(from, |lowest| lowest.min(from)));
    }

    /// Makes the recovered last segment durable, and returns it unless it is sealed.
    ///
    /// A torn tail is cleared, so that a later crash cannot bring part of it back. Data that no
    /// record shows to be durable is rewritten, because it may exist only in the page cache. A sync
    /// alone is not enough: after a failed sync the kernel treats those pages as written.
    pub(super) fn reopen(
        fs: &dyn Fs,
        options: &Options,
        tail: &Tail,
        extent: &Extent,
    ) -> Result<Option<Self>, StoreError> {
        let path = format::path(tail.sequence);
        let failed = |error: std::io::Error| io("open", &path, &error);
        let mut file = fs.open(&path, false).map_err(failed)?;
        let mut length = tail.length;
        if tail.torn {
            file.set_len(tail.end).map_err(failed)?;
            length = tail.end;
        }
        let unsure = usize::try_from(tail.end - tail.known_durable).unwrap_or(usize::MAX);
        let mut bytes = vec![0; unsure];
        let read = file.read_at(tail.known_durable, &mut bytes).map_err(failed)?;
        if read != unsure {
            let what = "the file is shorter than it was a moment ago".to_owned();
            return Err(StoreError::Damaged { path, offset: tail.known_durable, what });
        }
        file.write_at(tail.known_durable, &bytes).map_err(failed)?;
        file.sync().map_err(failed)?;
        fs.sync_dir(format::DIR).map_err(failed)?;
        let seed = format::seed(&options.identity, tail.sequence);
        let end = tail.end;
        let chain = tail.chain;
        let Extent { sequence, base, cuts_from, .. } = *extent;
        let segment =
            Self { sequence, base, cuts_from, path, file, end, chain, synced: end, length, seed };
        Ok((!tail.sealed).then_some(segment))
    }

    /// Makes room for `bytes` more bytes, extending the file with zeros in multiples of `step`.
    pub(super) fn grow(&mut self, bytes: u64, step: u64) -> Result<(), StoreError> {
        // Leave room for a mark and an empty record header.
        let wanted = self.end + bytes + (record_size(SUMMARY) + RECORD) as u64;
        if wanted <= self.length {
            return Ok(());
        }
        let new = wanted.next_multiple_of(step.max(4_096));
        let written = write_zeros(&mut *self.file, self.length, new);
        written.map_err(|error| io("write", &self.path, &error))?;
        self.length = new;
        Ok(())
    }

    /// Writes complete records, followed by the empty record header that marks the end.
    pub(super) fn write(&mut self, bytes: &mut Vec<u8>, chain: u64) -> Result<(), StoreError> {
        let end = bytes.len();
        bytes.extend_from_slice(&[0; RECORD]);
        let written = self.file.write_at(self.end, bytes);
        written.map_err(|error| io("write", &self.path, &error))?;
        self.length = self.length.max(self.end + bytes.len() as u64);
        self.end += end as u64;
        self.chain = chain;
        Ok(())
    }

    pub(super) fn sync(&mut self) -> Result<(), StoreError> {
        self.file.sync().map_err(|error| io("sync", &self.path, &error))?;
        self.synced = self.end;
        Ok(())
    }

    /// Whether the segment has records and nothing has been written since the last sync.
    pub(super) fn needs_durable_mark(&self) -> bool {
        self.end == self.synced && self.end > HEADER as u64
    }

    /// Writes a mark, which shows that the records before it are durable.
    pub(super) fn mark(&mut self, summary: Summary) -> Result<(), StoreError> {
        let mut mark = Vec::new();
        let chain = self.chain;
        let synced = self.synced;
        let chain =
            encode_record(&mut mark, Kind::Mark, &summary.encode(), chain, synced, self.seed);
        self.write(&mut mark, chain)
    }
}

/// Fills `[from, to)` with zeros, without allocating.
fn write_zeros(file: &mut dyn File, from: u64, to: u64) -> io::Result<()> {
    static ZEROS: [u8; 64 << 10] = [0; 64 << 10];
    let mut at = from;
    while at < to {
        let count = usize::try_from(to - at).unwrap_or(usize::MAX).min(ZEROS.len());
        file.write_at(at, ZEROS.get(..count).unwrap_or_default())?;
        at += count as u64;
    }
    Ok(())
}
