//! Opens and recovers a log in sled, checking every record.

use std::collections::VecDeque;
use std::path::Path;

use bytes::Bytes;
use quorate_core::wal::{Identity, Keep, Recovered, Replay, Replayed, Terms};
use quorate_protocol::store::StoreError;

use super::SledLog;
use super::format::{
    Extent, IDENTITY, Item, META, Meta, RECORD, Staged, decode_identity, encode_identity,
    next_item, parse_key, parse_record,
};
use crate::disk::make_dir;
use crate::sled_db::{Db, NotOpened, Space, catching, io_error};
use crate::sled_watermark::{DurableEnd, SledWatermark};

/// The name of sled's directory inside the log's directory.
pub(super) const DATABASE: &str = "sled";
/// The name of the watermark file inside the log's directory.
pub(super) const WATERMARK: &str = "watermark";

pub(super) fn damaged(path: &Path, what: impl Into<String>) -> StoreError {
    StoreError::Damaged { path: path.display().to_string(), offset: 0, what: what.into() }
}

/// Opens or creates a log. sled may panic on damaged data.
pub(super) fn open(
    path: &Path,
    cache_bytes: u64,
    identity: &Identity,
    keep: Keep,
) -> Result<(SledLog, Recovered), StoreError> {
    make_dir(path).map_err(|error| io_error("create", path, &error))?;
    let watermark = SledWatermark::open(&path.join(WATERMARK))?;
    let db = Db::open(&path.join(DATABASE), cache_bytes, Space::Reclaimed)
        .map_err(|error| refused(path, error))?;
    let mark = watermark.as_ref().map(SledWatermark::newest);
    match check(path, &db, mark, identity, keep)?.zip(watermark) {
        Some((scan, watermark)) => scan.into_log(db, watermark),
        None => begin(path, db, identity),
    }
}

/// Runs `work`, and reports a panic of sled as an error.
pub(super) fn without_panic<T>(
    path: &Path,
    work: impl FnOnce() -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    catching(work).unwrap_or_else(|panic| Err(refused(path, NotOpened::of_panic(path, &panic))))
}

/// Reads all records, and compares them with the watermark; `None` if the log was never begun.
pub(super) fn check(
    path: &Path,
    db: &Db,
    mark: Option<DurableEnd>,
    identity: &Identity,
    keep: Keep,
) -> Result<Option<SledScan>, StoreError> {
    let get = |key| db.db.get(key).map_err(|error| refused(path, NotOpened::of(path, error)));
    let Some(whose) = get(IDENTITY)? else {
        if mark.is_some_and(|mark| mark != DurableEnd::default()) || !db.db.is_empty() {
            return Err(damaged(path, "sled has lost everything that it held"));
        }
        return Ok(None);
    };
    check_identity(path, &whose, identity)?;
    let Some(mark) = mark else {
        return Err(damaged(path, "its watermark is missing, so lost entries cannot be detected"));
    };
    let meta = get(META)?.ok_or_else(|| damaged(path, "its metadata is missing"))?;
    let meta = Meta::decode(&meta).ok_or_else(|| damaged(path, "its metadata is unreadable"))?;
    check_mark(path, &meta, &mark)?;
    read(path, db, mark, meta, keep).map(Some)
}

/// Converts sled's failure to open or read the log.
pub(super) fn refused(path: &Path, error: NotOpened) -> StoreError {
    match error {
        NotOpened::Damaged(what) => damaged(path, what),
        NotOpened::Store(error) => error,
    }
}

fn begin(path: &Path, db: Db, identity: &Identity) -> Result<(SledLog, Recovered), StoreError> {
    // Create the watermark first: a non-empty log without one counts as damaged.
    let watermark = SledWatermark::create(&path.join(WATERMARK))?;
    let meta = Meta { first: 1, ..Meta::default() };
    let mut batch = sled::Batch::default();
    batch.insert(IDENTITY, encode_identity(identity));
    batch.insert(META, meta.encode());
    db.db.apply_batch(batch).map_err(|error| db.failed("write", error))?;
    db.sync()?;
    let (log, _) = SledScan::new(meta, Keep::ALL).into_log(db, watermark)?;
    Ok((log, Recovered::default()))
}

fn check_identity(path: &Path, whose: &[u8], ours: &Identity) -> Result<(), StoreError> {
    let foreign = |what| Err(StoreError::Foreign { path: path.display().to_string(), what });
    match decode_identity(whose) {
        None => Err(damaged(path, "its identity cannot be read")),
        Some(Err(format)) => {
            foreign(format!("it has format {format}, which this version does not read"))
        }
        Some(Ok(theirs)) if theirs != *ours => foreign(ours.mismatch(&theirs)),
        Some(Ok(_)) => Ok(()),
    }
}

/// Checks that the log contains everything that the watermark records as durable.
fn check_mark(path: &Path, meta: &Meta, mark: &DurableEnd) -> Result<(), StoreError> {
    let ours = meta.hard_state;
    let theirs = mark.hard_state;
    let same = meta.last == mark.batch;
    let lost = meta.last < mark.batch
        || ours.term < theirs.term
        || (same && (meta.checksum != mark.checksum || ours != theirs))
        || (ours.term == theirs.term && theirs.vote.is_some() && ours.vote != theirs.vote);
    if !lost {
        return Ok(());
    }
    Err(damaged(
        path,
        format!(
            "it ends with record {} in term {}, but record {} in term {} had been synced, up to \
             entry {}",
            meta.last, ours.term, mark.batch, theirs.term, mark.last
        ),
    ))
}

fn read(
    path: &Path,
    db: &Db,
    mark: DurableEnd,
    meta: Meta,
    keep: Keep,
) -> Result<SledScan, StoreError> {
    let mut found = SledScan::new(meta, keep);
    for item in db.db.scan_prefix([RECORD]) {
        let (key, piece) = item.map_err(|error| refused(path, NotOpened::of(path, error)))?;
        let taken = found.piece(&key, &piece, &mark);
        taken.map_err(|what| damaged(path, what))?;
    }
    found.end_of_record(&mark).map_err(|what| damaged(path, what))?;
    if found.next != meta.last + 1 || found.chain.is_some_and(|chain| chain != meta.checksum) {
        return Err(damaged(path, format!("its last record should be {}", meta.last)));
    }
    Ok(found)
}

/// The log's state after the records read so far.
pub(super) struct SledScan {
    log: Replay,
    meta: Meta,
    next: u64,
    chain: Option<u64>,
    extents: VecDeque<Extent>,
    /// The number and the pieces of the record that is being assembled.
    current: Option<(u64, Vec<sled::IVec>)>,
    /// The keys of trimmed records that the previous process had not removed yet.
    leftovers: Vec<Vec<u8>>,
}

impl SledScan {
    fn new(meta: Meta, keep: Keep) -> Self {
        Self {
            log: Replay::new(meta.base, keep),
            meta,
            next: meta.first,
            chain: None,
            extents: VecDeque::new(),
            current: None,
            leftovers: vec![],
        }
    }

    /// Adds the next piece, or returns what is wrong with it.
    fn piece(&mut self, key: &[u8], piece: &sled::IVec, mark: &DurableEnd) -> Result<(), String> {
        let parsed = parse_key(key).ok_or_else(|| "a key does not belong to the log".to_owned());
        let (number, place) = parsed?;
        if number < self.meta.first {
            self.leftovers.push(key.to_vec());
            return Ok(());
        }
        if self.current.as_ref().is_some_and(|(of, _)| *of != number) {
            self.end_of_record(mark)?;
        }
        let (_, pieces) = self.current.get_or_insert_with(|| (number, Vec::new()));
        if place as usize != pieces.len() {
            return Err(format!("a piece of record {number} is missing"));
        }
        pieces.push(piece.clone());
        Ok(())
    }

    /// Verifies and applies the record whose pieces have been collected.
    fn end_of_record(&mut self, mark: &DurableEnd) -> Result<(), String> {
        let Some((number, pieces)) = self.current.take() else { return Ok(()) };
        let whole = Bytes::from(pieces.concat());
        let pieces = u32::try_from(pieces.len()).unwrap_or(u32::MAX);
        let mut extent = Extent { number, pieces, base: self.log.last(), cuts_from: None };
        if number != self.next {
            return Err(format!("record {} is missing", self.next));
        }
        let parsed = parse_record(number, &whole);
        let (checksum, chain, mut payload) =
            parsed.ok_or_else(|| format!("record {number} has a wrong checksum"))?;
        if self.chain.is_some_and(|before| before != chain) {
            return Err(format!("record {number} does not follow the one before it"));
        }
        if number == mark.batch && checksum != mark.checksum {
            return Err(format!("record {number} differs from the one that had been synced"));
        }
        while let Some(item) = next_item(&mut payload) {
            self.take_item(item, &mut extent).map_err(|what| format!("record {number}: {what}"))?;
        }
        if !payload.is_empty() {
            return Err(format!("record {number} cannot be read"));
        }
        self.extents.push_back(extent);
        self.next += 1;
        self.chain = Some(checksum);
        Ok(())
    }

    fn take_item(&mut self, item: Item, extent: &mut Extent) -> Result<(), &'static str> {
        match item {
            Item::Entry(entry) => self.log.append(entry),
            Item::Truncation(from) => {
                extent.cuts_from = Some(extent.cuts_from.map_or(from, |lowest| lowest.min(from)));
                self.log.truncate_from(from)
            }
        }
    }

    /// The recovered data, and the terms of all entries.
    pub(super) fn finish(self) -> (Recovered, Terms) {
        let Replayed { terms, base, unloaded, entries, settled } = self.log.finish();
        let hard_state = self.meta.hard_state;
        (Recovered { hard_state, base, unloaded, entries, settled, ..Recovered::default() }, terms)
    }

    /// Returns the open log, without its trimmed records, and the recovered data.
    fn into_log(
        mut self,
        db: Db,
        watermark: SledWatermark,
    ) -> Result<(SledLog, Recovered), StoreError> {
        let bytes = db.bytes()?;
        let meta = self.meta;
        let extents = std::mem::take(&mut self.extents);
        let leftovers = std::mem::take(&mut self.leftovers);
        let (recovered, terms) = self.finish();
        let log = SledLog {
            db,
            watermark,
            meta,
            extents,
            staged: Staged::default(),
            terms,
            syncs: 0,
            bytes,
            failed: None,
        };
        log.remove(leftovers)?;
        Ok((log, recovered))
    }
}
