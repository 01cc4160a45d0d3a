//! Reads a file of the log through a small window, so that recovery never holds a whole segment.

use bytes::Bytes;

use super::format::{self, LogRecord, RECORD, io};
use crate::fs::{File, Fs};
use quorate_protocol::store::StoreError;

/// An open file, and the part of it that was read last.
pub(super) struct Reader {
    file: Box<dyn File>,
    path: String,
    /// The file's length.
    pub(super) length: usize,
    /// The fewest bytes that are read at a time.
    step: usize,
    window: Bytes,
    /// The window's offset in the file.
    start: usize,
}

impl Reader {
    /// Opens a file. The window is a 256th of its size, so even small test files need several
    /// reads.
    pub(super) fn open(fs: &dyn Fs, path: &str) -> Result<Self, StoreError> {
        let file = fs.open(path, false).map_err(|error| io("open", path, &error))?;
        let length = file.len().map_err(|error| io("read", path, &error))?;
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let step = (length / 256).clamp(512, 1 << 20);
        Ok(Self { file, path: path.to_owned(), length, step, window: Bytes::new(), start: 0 })
    }

    /// The `count` bytes at an offset; fewer only at the end of the file.
    pub(super) fn bytes(&mut self, offset: usize, count: usize) -> Result<&[u8], StoreError> {
        let left = self.length.saturating_sub(offset);
        let count = count.min(left);
        if offset < self.start || offset + count > self.start + self.window.len() {
            let mut window = vec![0; count.max(self.step).min(left)];
            let read = self.file.read_at(offset as u64, &mut window);
            window.truncate(read.map_err(|error| io("read", &self.path, &error))?);
            self.window = window.into();
            self.start = offset;
        }
        let rest = self.window.get(offset - self.start..).unwrap_or_default();
        Ok(rest.get(..count).unwrap_or(rest))
    }

    /// The record at an offset, if it is complete and its checksum is valid.
    pub(super) fn record(
        &mut self,
        offset: usize,
        seed: u64,
    ) -> Result<Option<LogRecord>, StoreError> {
        let size = format::claimed_size(self.bytes(offset, RECORD)?);
        let Some(size) = size.filter(|size| offset + size <= self.length) else {
            return Ok(None);
        };
        self.bytes(offset, size)?;
        Ok(format::decode_record(&self.window, offset - self.start, seed))
    }

    /// The highest `synced` of the complete records from an offset on, even if their `chain` does
    /// not match; `None` if there is no such record. Records begin at multiples of eight.
    pub(super) fn most_synced(
        &mut self,
        from: usize,
        seed: u64,
    ) -> Result<Option<u64>, StoreError> {
        let mut most = None;
        let mut from = from.next_multiple_of(8);
        while let Some((offset, record)) = self.next_record(from, seed)? {
            most = most.max(Some(record.synced));
            from = offset + 8;
        }
        Ok(most)
    }

    /// The first complete record from an offset on, and its offset.
    pub(super) fn next_record(
        &mut self,
        mut offset: usize,
        seed: u64,
    ) -> Result<Option<(usize, LogRecord)>, StoreError> {
        while offset < self.length {
            if let Some(record) = self.record(offset, seed)? {
                return Ok(Some((offset, record)));
            }
            offset = self.next_head(offset + 8);
        }
        Ok(None)
    }

    /// Skips the offsets in the window at which no record can begin. A segment has millions.
    fn next_head(&self, mut offset: usize) -> usize {
        while let Some(head) = self.window.get(offset - self.start..offset - self.start + RECORD)
            && format::claimed_size(head).is_none()
        {
            offset += 8;
        }
        offset
    }

    /// Whether the file has only zeros in `[from, to)`.
    pub(super) fn is_zero(&mut self, from: usize, to: usize) -> Result<bool, StoreError> {
        for offset in (from..to.min(self.length)).step_by(self.step) {
            if self.bytes(offset, self.step.min(to - offset))?.iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
