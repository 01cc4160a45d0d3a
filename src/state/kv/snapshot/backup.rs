//! The backup file format: a state with a header and a checksum.
//!
//! ```text
//!   "QRTE-BKP" │ length 4 │ head (MessagePack) │ length 4 │ chunk │ ... │ 0 │ checksum 8
//! ```
//!
//! The chunks have the same format as a snapshot's. The final checksum covers every byte before the
//! zero length, so a truncated file is detected.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_protocol::types::{ClusterId, Position, StoreId};
use quorate_protocol::wire::deserialize;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3Default;

use super::builder::read_chunk;
use crate::kv::record::KEY;
use crate::kv::{Builder, Outline, Record, RecordError, StateMachine};

/// The first bytes of a backup.
pub const MAGIC: &[u8; 8] = b"QRTE-BKP";
/// The format that this version writes, and the only one that it reads.
const FORMAT: u64 = 1;
/// The target size of a chunk. A chunk exceeds it by one record at most.
const CHUNK_BYTES: usize = 256 << 10;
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

impl Head {
    /// Describes a state as it is, which may be [nameless](StateMachine::nameless).
    #[must_use]
    pub fn of(state: &StateMachine, cluster: &str, cluster_id: ClusterId, version: &str) -> Self {
        let summary = state.summary();
        Self {
            format: FORMAT,
            cluster: cluster.to_owned(),
            cluster_id,
            version: version.to_owned(),
            position: state.position(),
            revision: summary.revision,
            keys: summary.keys,
            records: state.record_count(),
            hash: summary.hash,
            archives: Vec::new(),
            store: state.store(),
        }
    }
}

/// An iterator that produces the bytes of a backup file.
pub struct Writer {
    state: StateMachine,
    hash: Xxh3Default,
    after: Bytes,
    head: Option<Bytes>,
    stage: NextPart,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum NextPart {
    Chunks,
    End,
    Done,
}

impl Writer {
    /// Starts a backup of `state`. The store's number is left out, because a restored cluster is a
    /// different store.
    #[must_use]
    pub fn new(state: StateMachine, cluster: &str, cluster_id: ClusterId, version: &str) -> Self {
        Self::base(state.nameless(), cluster, cluster_id, version)
    }

    /// Starts a backup that keeps the store's number and history, so that the log can be applied
    /// to it.
    #[must_use]
    pub fn base(state: StateMachine, cluster: &str, cluster_id: ClusterId, version: &str) -> Self {
        let head = Head::of(&state, cluster, cluster_id, version);
        Self::with_head(state, &head)
    }

    /// Starts a backup of a state as it is. `head` must be [of](Head::of) that state.
    ///
    /// # Panics
    /// Never: writing into memory cannot fail.
    #[must_use]
    pub fn with_head(state: StateMachine, head: &Head) -> Self {
        let head = rmp_serde::to_vec_named(head).expect("writes into memory cannot fail");
        let mut out = BytesMut::with_capacity(head.len() + 12);
        out.extend_from_slice(MAGIC);
        out.put_u32_le(u32::try_from(head.len()).unwrap_or(u32::MAX));
        out.extend_from_slice(&head);
        let hash = Xxh3Default::new();
        let after = Bytes::new();
        let stage = NextPart::Chunks;
        Self { state, hash, after, head: Some(out.freeze()), stage }
    }

    /// The state, if only the file's end is left to write. It is then time to
    /// [verify](StateMachine::verify) it.
    #[must_use]
    pub fn before_its_end(&self) -> Option<&StateMachine> {
        (self.stage == NextPart::End).then_some(&self.state)
    }
}

impl Iterator for Writer {
    type Item = Bytes;

    /// The next bytes of the file.
    fn next(&mut self) -> Option<Bytes> {
        let piece = match (self.head.take(), self.stage) {
            (Some(head), _) => head,
            (None, NextPart::Chunks) => {
                let chunk = self.state.chunk(&self.after, CHUNK_BYTES);
                self.after = chunk.last;
                if chunk.done {
                    self.stage = NextPart::End;
                }
                let mut out = BytesMut::with_capacity(chunk.bytes.len() + 4);
                out.put_u32_le(u32::try_from(chunk.bytes.len()).unwrap_or(u32::MAX));
                out.extend_from_slice(&chunk.bytes);
                out.freeze()
            }
            (None, NextPart::End) => {
                self.stage = NextPart::Done;
                let mut out = BytesMut::with_capacity(12);
                out.put_u32_le(0);
                out.put_u64_le(self.hash.digest());
                return Some(out.freeze());
            }
            (None, NextPart::Done) => return None,
        };
        self.hash.update(&piece);
        Some(piece)
    }
}

/// Reads a backup from any source of bytes.
pub struct Reader<R> {
    from: R,
    hash: Xxh3Default,
    /// The backup's header.
    pub head: Head,
}

impl<R: FnMut(&mut [u8]) -> Result<(), String>> Reader<R> {
    /// Reads the header. `from` must fill the whole buffer or return an error.
    ///
    /// # Errors
    /// If the input is not a backup, has another format, or cannot be read.
    pub fn new(mut from: R) -> Result<Self, String> {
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
        Ok(Self { from, hash, head })
    }

    /// Reads and verifies the state. Calls `progress` with the number of records read so far.
    ///
    /// # Errors
    /// If the backup is damaged, truncated or cannot be read.
    pub fn state(mut self, progress: impl FnMut(u64)) -> Result<StateMachine, String> {
        let builder = self.fill(Builder::new().for_backup(), progress)?;
        self.finish(builder)
    }

    /// Makes all the checks of [`state`](Self::state), but keeps no key in memory.
    ///
    /// # Errors
    /// If the backup is damaged, truncated or cannot be read.
    pub fn outline(mut self, progress: impl FnMut(u64)) -> Result<Outline, String> {
        let builder = self.fill(Builder::skipping_keys().for_backup(), progress)?;
        let keys = builder.keys();
        Ok(Outline { state: self.finish(builder)?, keys })
    }

    /// Reads the records of the keys, one chunk at a time. Verifies the checksums, but not the
    /// state's hash. The caller must stop at the first error.
    pub fn keys(mut self) -> impl Iterator<Item = Result<Vec<Record>, String>> {
        let chunks = std::iter::from_fn(move || self.next_chunk().transpose()).fuse();
        chunks.map(|chunk| keys_in(&chunk?).map_err(|RecordError(what)| what))
    }

    fn fill(
        &mut self,
        mut builder: Builder,
        mut progress: impl FnMut(u64),
    ) -> Result<Builder, String> {
        while let Some(chunk) = self.next_chunk()? {
            builder.add_chunk(&chunk).map_err(|RecordError(what)| what)?;
            progress(builder.count());
        }
        Ok(builder)
    }

    /// Reads a chunk. After the last one, verifies the file's checksum and returns `None`.
    fn next_chunk(&mut self) -> Result<Option<Bytes>, String> {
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

    fn finish(&self, builder: Builder) -> Result<StateMachine, String> {
        let state = builder.finish().map_err(|RecordError(what)| what)?;
        if state.position() != self.head.position || state.hash() != self.head.hash {
            return Err("the state in it does not match its header".to_owned());
        }
        Ok(state)
    }
}

fn keys_in(chunk: &Bytes) -> Result<Vec<Record>, RecordError> {
    let mut keys = Vec::new();
    read_chunk(chunk, |name, value| {
        if name.first() == Some(&KEY) {
            keys.push(Record { name: chunk.slice_ref(name), value: chunk.slice_ref(value) });
        }
        Ok(())
    })?;
    Ok(keys)
}
