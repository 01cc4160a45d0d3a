//! Reads the files of an open sled database again, and checks sled's own checksums. Reading through
//! sled would only show its cache, and opening a copy would cost as much as a start.
//!
//! See `sled-0.34.7:src/pagecache/logger.rs` and `sled-0.34.7:src/serialization.rs`:
//!
//! ```text
//!   a segment   checksum 4 │ its place in sled's log 8 │ 8 │ messages ..      or only zeros
//!   a message   checksum 4 │ kind 1 │ length │ segment │ page │ body
//! ```

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::sled_db::SEGMENT_BYTES;
use crate::values::forget_cached;

const SEGMENT: u64 = SEGMENT_BYTES as u64;
const SEGMENT_HEAD: usize = 20;
/// The longest head of a message. No message begins in a segment's last bytes of this length.
const MESSAGE_HEAD: usize = 32;
/// The kind of the message that fills the rest of a segment.
const CAP: u8 = 2;
const READ_BYTES: usize = 64 << 10;

/// Lists the segments in which damage was found. If a start accepts the checkpoint after that, the
/// damage is in bytes that nothing uses.
const SEEN: &str = "damage-seen";

/// Checks one database, in passes of short steps.
pub struct SledScrub {
    path: PathBuf,
    /// How much of sled's log is in the file.
    written: Arc<AtomicU64>,
    /// The checksums of the files that sled writes only when it opens.
    fixed: BTreeMap<PathBuf, u32>,
    harmless: String,
    /// The offset of the next segment or message.
    next: u64,
    /// The place in sled's log of the segment that is being read.
    base: Option<u64>,
    /// Whether the previous step has failed. sled may have been writing there, so the next pass
    /// begins with the same step.
    has_doubt: bool,
}

impl SledScrub {
    pub(crate) fn new(path: &Path, written: Arc<AtomicU64>) -> Self {
        let is_fixed =
            |name: &str| name == "conf" || (name.starts_with("snap.") && name.len() == 21);
        let files = path.read_dir().into_iter().flatten().flatten();
        let fixed = files.filter(|file| file.file_name().to_str().is_some_and(is_fixed));
        Self {
            path: path.to_owned(),
            written,
            fixed: fixed
                .filter_map(|it| Some((it.path(), checksum_of(&it.path()).ok()?)))
                .collect(),
            harmless: std::fs::read_to_string(path.join(SEEN)).unwrap_or_default(),
            next: 0,
            base: None,
            has_doubt: false,
        }
    }

    /// Checks one more message. Returns whether the pass goes on; the next call begins another.
    ///
    /// # Errors
    /// Describes the damage.
    pub fn step(&mut self) -> Result<bool, String> {
        let path = self.path.join("db");
        // A missing file and a lack of descriptors have their own alarms.
        let Ok(file) = File::open(&path) else { return Ok(false) };
        let checked = self.check_next(&file);
        let had_doubt = std::mem::replace(&mut self.has_doubt, checked.is_err());
        match checked {
            Ok(goes_on) => Ok(goes_on),
            Err(_) if !had_doubt => Ok(false),
            Err(error) => {
                if let Some(base) = self.base {
                    let seen = format!("{}{base}\n", self.harmless);
                    drop(crate::private::write(&self.path.join(SEEN), seen.as_bytes()));
                }
                Err(format!("{}: {error}", self.path.display()))
            }
        }
    }

    fn check_next(&mut self, file: &File) -> io::Result<bool> {
        let start = self.next - self.next % SEGMENT;
        let written = self.written.load(Ordering::Acquire);
        if start >= file.metadata()?.len() {
            self.base = None;
            self.check_whole(file, written)?;
            self.next = 0;
            return Ok(false);
        }
        let base = base_of(file, start)?;
        if self.next == start {
            forget_cached(file, start, SEGMENT);
            self.base = base;
            base.map_or_else(|| check_zeros(file, start), |_| Ok(()))?;
            self.next += SEGMENT_HEAD as u64;
        }
        let offset = self.next - start;
        // A segment whose place has changed was freed meanwhile.
        let base = base.filter(|base| Some(*base) == self.base && base + offset < written);
        let is_due =
            base.is_some_and(|it| !self.harmless.lines().any(|line| line.parse() == Ok(it)));
        let end = start + SEGMENT;
        let after = if is_due { check_message(file, self.next, end)? } else { end };
        self.next = if after + MESSAGE_HEAD as u64 >= end { end } else { after };
        Ok(true)
    }

    /// Checks the small files, and that the newest segment is there.
    fn check_whole(&self, file: &File, written: u64) -> io::Result<()> {
        for (path, known) in &self.fixed {
            let found = checksum_of(path);
            if found.map_or_else(|error| error.kind() == ErrorKind::NotFound, |it| it != *known) {
                let name = path.file_name().unwrap_or_default().display();
                return Err(io::Error::other(format!("{name} was changed or removed")));
            }
        }
        let mut end = 0;
        for start in (0..file.metadata()?.len()).step_by(SEGMENT_BYTES) {
            end = end.max(base_of(file, start)?.map_or(0, |base| base + SEGMENT));
        }
        if end < written { Err(io::Error::other("db lacks its newest data")) } else { Ok(()) }
    }
}

/// A segment's place in sled's log; `None` unless it has a valid head.
fn base_of(file: &File, start: u64) -> io::Result<Option<u64>> {
    let mut head = [0; SEGMENT_HEAD];
    let read = file.read_at(&mut head, start)?;
    let (checksum, rest) = head.split_at(4);
    let is_valid = read == SEGMENT_HEAD && (!crc32fast::hash(rest)).to_le_bytes() == checksum;
    let base = rest.first_chunk().map(|base| u64::from_le_bytes(*base) ^ (u64::MAX >> 1));
    Ok(base.filter(|_| is_valid))
}

fn check_zeros(file: &File, start: u64) -> io::Result<()> {
    let mut bytes = vec![0; READ_BYTES];
    let read = file.read_at(&mut bytes, start)?;
    if bytes[..read].iter().all(|byte| *byte == 0) { Ok(()) } else { Err(damaged(start)) }
}

/// Returns the offset after the message.
fn check_message(file: &File, start: u64, segment_end: u64) -> io::Result<u64> {
    let mut head = [0; MESSAGE_HEAD];
    let read = file.read_at(&mut head, start)?;
    let mut rest = head.get(5..read).unwrap_or_default();
    let [Some(length), Some(_), Some(_)] = [(); 3].map(|()| take_number(&mut rest)) else {
        return Err(damaged(start));
    };
    let head = &head[..read - rest.len()];
    let body = start + head.len() as u64;
    let end = body.checked_add(length).filter(|end| *end <= segment_end);
    let end = end.ok_or_else(|| damaged(start))?;
    let mut checksum = crc32fast::Hasher::new();
    let mut bytes = Vec::new();
    for offset in (body..end).step_by(READ_BYTES) {
        bytes.resize(usize::try_from(end - offset).map_or(0, |left| left.min(READ_BYTES)), 0);
        file.read_exact_at(&mut bytes, offset)?;
        checksum.update(&bytes);
    }
    checksum.update(&head[4..]);
    if (!checksum.finalize()).to_le_bytes() != head[..4] {
        return Err(damaged(start));
    }
    Ok(if head[4] == CAP { segment_end } else { end })
}

/// Reads a number whose first byte says how many follow.
fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    let first = *bytes.split_off_first()?;
    let join = |number: u64, byte: &u8| (number << 8) + u64::from(*byte);
    Some(match first {
        ..=240 => first.into(),
        241..=248 => 240 + join(u64::from(first - 241), bytes.split_off_first()?),
        249 => 2_288 + bytes.split_off(..2)?.iter().fold(0, join),
        250.. => bytes.split_off(..usize::from(first - 247))?.iter().rev().fold(0, join),
    })
}

fn damaged(offset: u64) -> io::Error {
    io::Error::other(format!("db has a wrong checksum at byte {offset}"))
}

fn checksum_of(path: &Path) -> io::Result<u32> {
    std::fs::read(path).map(|bytes| crc32fast::hash(&bytes))
}
