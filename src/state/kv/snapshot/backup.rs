//! A state as a backup file, and back.
//!
//! [`quorate_protocol::backup`] has the file's framing. Its chunks have the same format as a
//! snapshot's.

use bytes::Bytes;
use quorate_protocol::backup::{CHUNK_BYTES, Chunks, FORMAT, Framer};
pub use quorate_protocol::backup::{Head, KnownArchive, MAGIC};
use quorate_protocol::types::ClusterId;

use super::builder::read_chunk;
use crate::kv::record::KEY;
use crate::kv::{Builder, Outline, Record, RecordError, StateMachine};

impl StateMachine {
    /// Describes this state as it is, which may be [nameless](Self::nameless).
    #[must_use]
    pub fn backup_head(&self, cluster: &str, cluster_id: ClusterId, version: &str) -> Head {
        let summary = self.summary();
        Head {
            format: FORMAT,
            cluster: cluster.to_owned(),
            cluster_id,
            version: version.to_owned(),
            position: self.position(),
            revision: summary.revision,
            keys: summary.keys,
            records: self.record_count(),
            hash: summary.hash,
            archives: Vec::new(),
            store: self.store(),
        }
    }
}

/// An iterator that produces the bytes of a backup file.
pub struct Writer {
    state: StateMachine,
    framer: Framer,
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
    /// Starts a backup of `state`. The store id is left out, because a restored cluster is a
    /// different store.
    #[must_use]
    pub fn new(state: StateMachine, cluster: &str, cluster_id: ClusterId, version: &str) -> Self {
        Self::base(state.nameless(), cluster, cluster_id, version)
    }

    /// Starts a backup that keeps the store id and history, so that the log can be applied
    /// to it.
    #[must_use]
    pub fn base(state: StateMachine, cluster: &str, cluster_id: ClusterId, version: &str) -> Self {
        let head = state.backup_head(cluster, cluster_id, version);
        Self::with_head(state, &head)
    }

    /// Starts a backup of a state as it is. `head` must [describe](StateMachine::backup_head) it.
    #[must_use]
    pub fn with_head(state: StateMachine, head: &Head) -> Self {
        let mut framer = Framer::default();
        let head = Some(framer.head(head));
        Self { state, framer, after: Bytes::new(), head, stage: NextPart::Chunks }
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
        match (self.head.take(), self.stage) {
            (Some(head), _) => Some(head),
            (None, NextPart::Chunks) => {
                let chunk = self.state.chunk(&self.after, CHUNK_BYTES);
                self.after = chunk.last;
                if chunk.done {
                    self.stage = NextPart::End;
                }
                Some(self.framer.chunk(&chunk.bytes))
            }
            (None, NextPart::End) => {
                self.stage = NextPart::Done;
                Some(self.framer.end())
            }
            (None, NextPart::Done) => None,
        }
    }
}

/// Reads a backup from any source of bytes.
pub struct Reader<R> {
    chunks: Chunks<R>,
    /// The backup's header.
    pub head: Head,
}

impl<R: FnMut(&mut [u8]) -> Result<(), String>> Reader<R> {
    /// Reads the header. `from` must fill the whole buffer or return an error.
    ///
    /// # Errors
    /// If the input is not a backup, has another format, or cannot be read.
    pub fn new(from: R) -> Result<Self, String> {
        let (head, chunks) = Chunks::open(from)?;
        Ok(Self { chunks, head })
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
        let chunks = std::iter::from_fn(move || self.chunks.next_chunk().transpose()).fuse();
        chunks.map(|chunk| keys_in(&chunk?).map_err(|RecordError(what)| what))
    }

    fn fill(
        &mut self,
        mut builder: Builder,
        mut progress: impl FnMut(u64),
    ) -> Result<Builder, String> {
        while let Some(chunk) = self.chunks.next_chunk()? {
            builder.add_chunk(&chunk).map_err(|RecordError(what)| what)?;
            progress(builder.count());
        }
        Ok(builder)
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
