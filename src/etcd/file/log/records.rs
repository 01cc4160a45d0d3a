//! The records in a file of etcd's log (`etcd:server/storage/wal/decoder.go`).

use std::io::Read;

use bytes::Bytes;
use prost::Message;

/// A disk writes this many bytes whole, or not at all.
const SECTOR_BYTES: usize = 512;
const FRAME_BYTES: usize = 8;

pub(super) const METADATA: i64 = 1;
pub(super) const ENTRY: i64 = 2;
pub(super) const STATE: i64 = 3;
pub(super) const CHECKSUM: i64 = 4;
pub(super) const SNAPSHOT: i64 = 5;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Record {
    #[prost(int64, tag = "1")]
    pub(super) kind: i64,
    /// The CRC-32C of all data so far, also in earlier files.
    #[prost(uint32, tag = "2")]
    pub(super) checksum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) data: Bytes,
}

/// Calls `each` with a file's records. `checksum` is that of the earlier files, or 0. Only the last
/// file may end with a record that a crash has torn.
pub(super) fn read(
    mut from: impl Read,
    is_last: bool,
    checksum: &mut u32,
    mut each: impl FnMut(Record) -> Result<(), String>,
) -> Result<(), String> {
    let mut offset = 0;
    loop {
        // etcd fills a new file with zeros.
        let frame = take(&mut from, FRAME_BYTES as u64)?.try_into().map_or(0, u64::from_le_bytes);
        if frame == 0 {
            return Ok(());
        }
        let length = frame & (u64::MAX >> 8);
        let padding = if frame >> 63 == 1 { usize::from(frame.to_be_bytes()[0] & 7) } else { 0 };
        let bytes = Bytes::from(take(&mut from, length + padding as u64)?);
        let is_cut = (bytes.len() as u64) < length + padding as u64;
        let record = (!is_cut).then(|| verified(bytes.slice(..bytes.len() - padding), *checksum));
        let Some(record) = record.flatten() else {
            let is_torn = is_last && (is_cut || has_blank_sector(&bytes, offset + FRAME_BYTES));
            return is_torn.then_some(()).ok_or(format!("its record at byte {offset} is damaged"));
        };
        *checksum = record.checksum;
        offset += FRAME_BYTES + bytes.len();
        each(record)?;
    }
}

fn take(from: &mut impl Read, most: u64) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    from.take(most).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    Ok(bytes)
}

fn verified(bytes: Bytes, before: u32) -> Option<Record> {
    Record::decode(bytes).ok().filter(|record| match record.kind {
        CHECKSUM => before == 0 || before == record.checksum,
        _ => crc32c::crc32c_append(before, &record.data) == record.checksum,
    })
}

fn has_blank_sector(bytes: &[u8], offset: usize) -> bool {
    let (first, rest) = bytes.split_at((SECTOR_BYTES - offset % SECTOR_BYTES).min(bytes.len()));
    [first].into_iter().chain(rest.chunks(SECTOR_BYTES)).any(|it| it.iter().all(|byte| *byte == 0))
}
