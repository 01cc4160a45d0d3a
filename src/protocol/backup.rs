//! The framing of a backup file: a header, chunks and a checksum.
//!
//! ```text
//!   "QRTE-BKP" │ length 4 │ head (MessagePack) │ length 4 │ chunk │ ... │ 0 │ checksum 8
//! ```
//!
//! The checksum covers every byte before the zero length, so a client can tell a damaged or truncated
//! file without the state machine. `src/state/kv/snapshot/backup.rs` encodes and decodes the chunks.

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3Default;

use crate::types::{ClusterId, Position, StoreId};
use crate::wire::deserialize;

/// The first bytes of a backup.
pub const MAGIC: &[u8; 8] = b"QRTE-BKP";
/// The format that this version writes, and the only one that it reads.
pub const FORMAT: u64 = 1;
/// The target size of a chunk. A chunk exceeds it by one record at most.
pub const CHUNK_BYTES: usize = 256 << 10;
/// The longest chunk that the reader accepts.
const LONGEST: u32 = 256 << 20;

/// The header of a backup, which describes its contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The format of the file.
    pub format: u64,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id.
    pub cluster_id: ClusterId,
    /// The version of Quorate that wrote the backup.
    pub version: String,
    /// The last log entry that the backup includes.
    pub position: Position,
    /// The store's revision.
    pub revision: u64,
    /// How many keys there are.
    pub keys: u64,
    /// How many records there are in all.
    pub records: u64,
    /// The hash of the state.
    pub hash: u64,
    /// The cluster's continuous backups. A restored cluster raises an alarm unless they go on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub archives: Vec<KnownArchive>,
    /// The store that the backup was taken from, although its state may be nameless. Stored data
    /// needs the default: a backup's head may lack this field.
    #[serde(default)]
    pub store: StoreId,
}

/// An archive of `quorate backup follow`, as its cluster knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownArchive {
    /// The number in the archive's label.
    pub id: u64,
    /// The destination, as the follower names it.
    pub name: String,
    /// A longer lag raises the alarm.
    pub patience_ms: u64,
}

/// Makes the pieces of one backup file. Call its methods in the order of the file.
#[derive(Default)]
pub struct Framer {
    hash: Xxh3Default,
}

impl Framer {
    /// The start of the file.
    ///
    /// # Panics
    /// Never: writing into memory cannot fail.
    pub fn head(&mut self, head: &Head) -> Bytes {
        self.piece(MAGIC, &rmp_serde::to_vec_named(head).expect("writes into memory cannot fail"))
    }

    /// The next chunk, which must not be empty.
    pub fn chunk(&mut self, chunk: &[u8]) -> Bytes {
        self.piece(&[], chunk)
    }

    /// The end of the file.
    #[must_use]
    pub fn end(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(12);
        out.put_u32_le(0);
        out.put_u64_le(self.hash.digest());
        out.freeze()
    }

    fn piece(&mut self, start: &[u8], body: &[u8]) -> Bytes {
        let mut out = BytesMut::with_capacity(start.len() + 4 + body.len());
        out.extend_from_slice(start);
        out.put_u32_le(u32::try_from(body.len()).unwrap_or(u32::MAX));
        out.extend_from_slice(body);
        self.hash.update(&out);
        out.freeze()
    }
}

/// Reads the chunks of a backup from any source of bytes.
pub struct Chunks<R> {
    from: R,
    hash: Xxh3Default,
}

impl<R: FnMut(&mut [u8]) -> Result<(), String>> Chunks<R> {
    /// Reads the header. `from` must fill the whole buffer or return an error.
    ///
    /// # Errors
    /// If the input is not a backup, has another format, or cannot be read.
    pub fn open(mut from: R) -> Result<(Head, Self), String> {
        let mut hash = Xxh3Default::new();
        let mut start = [0; 12];
        from(&mut start)?;
        hash.update(&start);
        let (magic, length) = start.split_at(8);
        if magic != MAGIC {
            return Err("it is not a Quorate backup".to_owned());
        }
        let length = u32::from_le_bytes(length.try_into().unwrap_or_default());
        if length > 1 << 16 {
            return Err("its head is damaged".to_owned());
        }
        let mut head = vec![0; length as usize];
        from(&mut head)?;
        hash.update(&head);
        let head: Head = deserialize::from_slice(&head)
            .map_err(|error| format!("its head is damaged: {error}"))?;
        if head.format != FORMAT {
            let format = head.format;
            return Err(format!("it has format {format}, but this version reads {FORMAT}"));
        }
        Ok((head, Self { from, hash }))
    }

    /// Reads a chunk. After the last one, verifies the file's checksum and returns `None`.
    ///
    /// # Errors
    /// If the backup is damaged, truncated or cannot be read.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, String> {
        let mut length = [0; 4];
        (self.from)(&mut length)?;
        let bytes = u32::from_le_bytes(length);
        if bytes == 0 {
            let mut checksum = [0; 8];
            (self.from)(&mut checksum)?;
            if u64::from_le_bytes(checksum) != self.hash.digest() {
                return Err("its checksum is wrong".to_owned());
            }
            return Ok(None);
        }
        if bytes > LONGEST {
            return Err("a length in it is damaged".to_owned());
        }
        // The length may be damaged, so the buffer grows only as the bytes arrive.
        let mut chunk = Vec::new();
        while chunk.len() < bytes as usize {
            let read = chunk.len();
            let more = (bytes as usize - read).min(read.max(4 * CHUNK_BYTES));
            chunk.reserve_exact(more);
            chunk.resize(read + more, 0);
            (self.from)(chunk.split_at_mut(read).1)?;
        }
        self.hash.update(&length);
        self.hash.update(&chunk);
        Ok(Some(chunk.into()))
    }

    /// Reads the rest of the file, only to verify its checksum.
    ///
    /// # Errors
    /// If the backup is damaged, truncated or cannot be read.
    pub fn verify(mut self) -> Result<(), String> {
        while self.next_chunk()?.is_some() {}
        Ok(())
    }
}
