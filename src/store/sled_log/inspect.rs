//! Reads a log in sled from a copy, so that its files stay as they are.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use quorate_core::wal::{Identity, Keep, Recovered, Salvaged};
use quorate_protocol::store::StoreError;

use super::format::{Item, RECORD, next_item, parse_key, parse_record};
use super::scan::{DATABASE, WATERMARK, check, refused, without_panic};
use super::{CACHE_BYTES, SledLog};
use crate::scratch_copy::{ScratchCopy, WithoutRoom};
use crate::sled_db::{Db, Space};
use crate::sled_watermark::SledWatermark;

impl SledLog {
    /// Checks a data directory's log as [`open`](Self::open) does; `None` if it was never begun.
    pub(crate) fn inspect(
        data_dir: &Path,
        identity: &Identity,
        keep: Keep,
        without_room: WithoutRoom,
    ) -> Result<Option<Recovered>, StoreError> {
        let path = data_dir.join("log");
        let mark = SledWatermark::read(&path.join(WATERMARK))?;
        with_copy(data_dir, without_room, |db| {
            Ok(check(&path, db, mark, identity, keep)?.map(|scan| scan.finish().0))
        })
    }

    /// The entries of the records that sled still returns.
    pub(crate) fn salvage(data_dir: &Path) -> Result<Salvaged, StoreError> {
        let mut records = BTreeMap::<u64, Vec<u8>>::new();
        let read = with_copy(data_dir, WithoutRoom::Fail, |db| {
            for (key, piece) in db.db.scan_prefix([RECORD]).map_while(Result::ok) {
                if let Some((number, _)) = parse_key(&key) {
                    records.entry(number).or_default().extend_from_slice(&piece);
                }
            }
            Ok(())
        });
        if let Err(error @ StoreError::Io { .. }) = read {
            return Err(error);
        }
        let mut found = Salvaged::default();
        let mut previous = None;
        for (number, bytes) in records {
            let record = parse_record(number, &Bytes::from(bytes));
            let Some((checksum, chain, mut payload)) = record else { continue };
            if previous.replace(checksum) != Some(chain) {
                found.skip();
            }
            while let Some(item) = next_item(&mut payload) {
                match item {
                    Item::Entry(entry) => found.append(entry),
                    Item::Truncation(from) => found.truncate_from(from),
                }
            }
        }
        Ok(found)
    }
}

fn with_copy<T>(
    data_dir: &Path,
    without_room: WithoutRoom,
    read: impl FnOnce(&Db) -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    let path = data_dir.join("log");
    let scratch = ScratchCopy::of(data_dir, &path.join(DATABASE), without_room)?;
    without_panic(&path, || {
        read(
            &Db::open(&scratch.path, CACHE_BYTES, Space::Reclaimed)
                .map_err(|error| refused(&path, error))?,
        )
    })
}
