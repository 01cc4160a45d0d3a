//! Reads the files of a sled database, and checks sled's own checksums. Reading through sled would
//! only show its cache, and opening a copy would cost as much as a start.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_protocol::store::Scrubbed;
use quorate_sync::Published;

use crate::open_file_check::Inode;
use crate::sled_db::SEGMENT_BYTES;
use crate::sled_format::{self, Head, MESSAGE_HEAD, SEGMENT, SEGMENT_HEAD, after, intact_message};
use crate::values::forget_cached;

const READ_BYTES: usize = 64 << 10;

/// What other threads know of the file of an open database.
#[derive(Debug)]
pub(crate) struct OpenFile {
    pub(crate) inode: Inode,
    /// How much of sled's log was in the file at the last sync.
    pub(crate) written: AtomicU64,
    pub(crate) is_damaged: AtomicBool,
}

/// The file of the current checkpoint; `None` while another one takes its place.
pub(crate) type CurrentFile = Arc<Published<Option<Arc<OpenFile>>>>;

/// Checks the current database, in passes of short steps.
pub struct SledScrub {
    path: PathBuf,
    current: CurrentFile,
    pass: Option<Pass>,
}

/// How far one file has been checked.
struct Pass {
    file: Arc<OpenFile>,
    /// The checksums of the files that sled writes only when it opens.
    fixed: Vec<(PathBuf, u32)>,
    /// The offset of the next segment or message.
    next: u64,
    /// The place in sled's log of the segment that is being read.
    base: Option<u64>,
    /// Whether the previous step has failed. sled may have been writing there, so the next pass
    /// begins with the same step.
    has_doubt: bool,
}

impl SledScrub {
    pub(crate) fn new(path: &Path, current: CurrentFile) -> Self {
        let pass = current.copy().map(|file| Pass::of(path, file));
        Self { path: path.to_owned(), current, pass }
    }

    /// Checks one more message. After the end of a pass, the next call begins another.
    pub fn step(&mut self) -> Scrubbed {
        let Some(current) = self.current.copy() else { return Scrubbed::Nothing };
        self.pass.take_if(|pass| !Arc::ptr_eq(&pass.file, &current));
        let pass = self.pass.get_or_insert_with(|| Pass::of(&self.path, current));
        let is_current =
            |file: &File| file.metadata().is_ok_and(|it| [it.dev(), it.ino()] == pass.file.inode);
        // A missing file and a lack of descriptors have their own alarms.
        let Some(file) = File::open(self.path.join("db")).ok().filter(is_current) else {
            return Scrubbed::Nothing;
        };
        let checked = pass.check_next(&file);
        let had_doubt = std::mem::replace(&mut pass.has_doubt, checked.is_err());
        match checked {
            Ok(true) => Scrubbed::Part,
            Ok(false) => Scrubbed::All,
            Err(_) if !had_doubt => Scrubbed::Nothing,
            Err(error) => {
                pass.file.is_damaged.store(true, Ordering::Release);
                Scrubbed::Damage(format!("{}: {error}", self.path.display()))
            }
        }
    }
}

impl Pass {
    fn of(path: &Path, file: Arc<OpenFile>) -> Self {
        let is_fixed =
            |name: &str| name == "conf" || (name.starts_with("snap.") && name.len() == 21);
        let files = path.read_dir().into_iter().flatten().flatten();
        let fixed = files.filter(|file| file.file_name().to_str().is_some_and(is_fixed));
        let fixed = fixed.filter_map(|it| Some((it.path(), checksum_of(&it.path()).ok()?)));
        Self { file, fixed: fixed.collect(), next: 0, base: None, has_doubt: false }
    }

    /// Returns whether the pass goes on.
    fn check_next(&mut self, file: &File) -> io::Result<bool> {
        let start = self.next - self.next % SEGMENT;
        let written = self.file.written.load(Ordering::Acquire);
        if start >= file.metadata()?.len() {
            self.base = None;
            self.check_small_files()?;
            check_end(file, written)?;
            self.next = 0;
            return Ok(false);
        }
        let base = base_of(file, start)?;
        if self.next == start {
            forget_cached(file, start, SEGMENT);
            self.base = base;
            if base.is_none() && !is_zero(file, start, start + READ_BYTES as u64)? {
                return Err(damaged(start));
            }
            self.next += SEGMENT_HEAD as u64;
        }
        // A segment whose place has changed was freed meanwhile.
        let is_due = |base| Some(base) == self.base && base + self.next - start < written;
        self.next = match base.is_some_and(is_due) {
            true => check_message(file, self.next)?.ok_or_else(|| damaged(self.next))?,
            false => start + SEGMENT,
        };
        Ok(true)
    }

    fn check_small_files(&self) -> io::Result<()> {
        for (path, known) in &self.fixed {
            let found = checksum_of(path);
            if found.map_or_else(|error| error.kind() == ErrorKind::NotFound, |it| it != *known) {
                let name = path.file_name().unwrap_or_default().display();
                return Err(io::Error::other(format!("{name} was changed or removed")));
            }
        }
        Ok(())
    }
}

/// Checks that the newest segment is there.
fn check_end(file: &File, written: u64) -> io::Result<()> {
    let mut end = 0;
    for start in (0..file.metadata()?.len()).step_by(SEGMENT_BYTES) {
        end = end.max(base_of(file, start)?.map_or(0, |base| base + SEGMENT));
    }
    if end < written { Err(io::Error::other("db lacks its newest data")) } else { Ok(()) }
}

/// Whether sled can open this file without changing a byte of it. Its segments must be in order, all
/// messages must be intact, and the last segment must be filled up with zeros.
///
/// A crash in the middle of a write fails this test, and so does a file whose segments were reused.
pub(crate) fn is_clean(file: &File) -> io::Result<bool> {
    let length = file.metadata()?.len();
    // sled itself fills all but the last byte (`advance_snapshot`).
    let mut is_clean =
        length > 0 && (length.is_multiple_of(SEGMENT) || length % SEGMENT == SEGMENT - 1);
    for start in (0..length).step_by(SEGMENT_BYTES) {
        let end = start + SEGMENT;
        is_clean = is_clean && base_of(file, start)? == Some(start);
        let mut offset = start + SEGMENT_HEAD as u64;
        while is_clean && offset < end {
            let Some(next) = check_message(file, offset)? else {
                return Ok(end >= length && is_zero(file, offset, end)?);
            };
            offset = next;
        }
    }
    Ok(is_clean)
}

fn base_of(file: &File, start: u64) -> io::Result<Option<u64>> {
    let mut head = [0; SEGMENT_HEAD];
    let read = file.read_at(&mut head, start)?;
    Ok(sled_format::base_of(&head[..read]))
}

/// Bytes beyond the file's end count as zeros.
fn is_zero(file: &File, start: u64, end: u64) -> io::Result<bool> {
    let mut bytes = vec![0; READ_BYTES];
    for offset in (start..end).step_by(READ_BYTES) {
        let read = file.read_at(&mut bytes, offset)?;
        if bytes[..read] != [0; READ_BYTES][..read] {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the offset of the next message or segment; `None` if this message is damaged.
fn check_message(file: &File, start: u64) -> io::Result<Option<u64>> {
    let offset = usize::try_from(start % SEGMENT).unwrap_or_default();
    let mut bytes = vec![0; MESSAGE_HEAD];
    let read = file.read_at(&mut bytes, start)?;
    let head = Head::of(&bytes[..read]).filter(|head| head.all_bytes <= SEGMENT_BYTES - offset);
    let Some(head) = head else { return Ok(None) };
    bytes.resize(head.all_bytes, 0);
    match file.read_exact_at(&mut bytes, start) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
        read => read?,
    }
    Ok(intact_message(&bytes).map(|head| start + (after(offset, head) - offset) as u64))
}

fn damaged(offset: u64) -> io::Error {
    io::Error::other(format!("db has a wrong checksum at byte {offset}"))
}

fn checksum_of(path: &Path) -> io::Result<u32> {
    std::fs::read(path).map(|bytes| crc32fast::hash(&bytes))
}
