//! Builds a state from its records, and verifies it: the record counts and the recomputed state hash
//! must match the header.
//!
//! That hash does not cover the history. One that contradicts itself is loaded, but not read. One that
//! cannot be decoded is worse, since the state would then evict other changes than its replicas. So it
//! is refused, and the node gets a snapshot. Only a state without replicas goes on without it.

use std::sync::Arc;

use quorate_protocol::types::Position;
use xxhash_rust::xxh3::xxh3_64;

use crate::kv::applied::Applied;
use crate::kv::data::Data;
use crate::kv::dirty_records::Changes;
use crate::kv::history::{self, History};
use crate::kv::identity::Identity;
use crate::kv::item::Item;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::overwrite_budget::Overwrites;
use crate::kv::quotas::Quotas;
use crate::kv::record::{
    self, FORMAT, Header, HeaderExtension, LeaseRecord, Name, RecordError, SessionRecord,
};
use crate::kv::sessions::Sessions;
use crate::kv::state_machine::StateMachine;
use crate::kv::value::encoding::Loader;
use crate::kv::value::files::ValueStore;
use crate::kv::value::in_memory_store::MemoryFiles;

/// How many keys are added to the map at once.
const BATCH: usize = 1_024;

/// Builds a state from its records.
#[derive(Debug, Default)]
pub struct Builder {
    header: Option<Header>,
    data: Data,
    /// The latest keys, which are not in `data` yet.
    batch: Vec<(SmallBytes, Item)>,
    sessions: Sessions,
    history: History,
    /// The name of the last added record. The buffer is reused.
    last: Vec<u8>,
    count: u64,
    keys: u64,
    /// Whether keys are only counted and hashed.
    skips_keys: bool,
    /// If the history's parts are only decoded and not kept, how many there were.
    skipped_parts: Option<u64>,
    /// Whether no replica has to evict the same changes.
    is_alone: bool,
    /// The sum of the keys' links to the history.
    links: u64,
    loader: Loader,
}

impl Builder {
    /// Creates an empty builder.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a builder for [checkpoint records](StateMachine::checkpoint_records). Values that are
    /// in `files` stay there until [`StateMachine::current_values`] are loaded.
    #[must_use]
    pub fn of_checkpoint(files: Arc<dyn ValueStore>) -> Self {
        Self { loader: Loader::Checkpoint(files), ..Self::default() }
    }

    /// Creates a builder for a snapshot. If the state has a retention, its large values go to
    /// `files` as they arrive. This saves memory while the old state still exists.
    #[must_use]
    pub fn of_snapshot(files: Arc<dyn ValueStore>) -> Self {
        Self { loader: Loader::of_snapshot(files), ..Self::default() }
    }

    /// Creates a builder for the state of an [`Outline`](crate::kv::Outline).
    pub(super) fn skipping_keys() -> Self {
        Self { skips_keys: true, ..Self::default() }
    }

    /// Accepts a history that cannot be decoded, whatever the members are. A restore drops the history,
    /// and a replay of an archive compares its hashes.
    pub(in crate::kv) fn for_backup(self) -> Self {
        Self { is_alone: true, ..self }
    }

    /// Creates a builder that only checks the records of a checkpoint, in little memory. Its state
    /// lacks the keys and the history.
    #[must_use]
    pub fn verifying() -> Self {
        let no_files = Self::of_checkpoint(Arc::new(MemoryFiles::default()));
        Self { skips_keys: true, skipped_parts: Some(0), ..no_files }
    }

    /// How many keys were added.
    pub(super) fn keys(&self) -> u64 {
        self.keys
    }

    /// The name of the last record that was added; empty before the first.
    #[must_use]
    pub fn last(&self) -> &[u8] {
        &self.last
    }

    /// How many records were added.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Whether large values go to files as they are added.
    #[must_use]
    pub fn writes_files(&self) -> bool {
        matches!(self.loader, Loader::Snapshot(..))
    }

    /// The size of the values that have gone to files, or are about to.
    #[must_use]
    pub fn written_bytes(&self) -> u64 {
        if let Loader::Snapshot(files) = &self.loader { files.bytes } else { 0 }
    }

    /// The state's last applied entry, once the header has been added.
    #[must_use]
    pub fn position(&self) -> Option<Position> {
        self.header.as_ref().map(|header| header.applied)
    }

    /// The total number of records to expect, once the header has been added.
    #[must_use]
    pub fn records(&self) -> Option<u64> {
        self.header.as_ref().map(|header| {
            let HeaderExtension { leases, history, .. } = &header.later;
            let counts = [header.keys, header.sessions, header.replies, *leases, history.chunks];
            counts.into_iter().fold(1, u64::saturating_add)
        })
    }

    /// Adds a record. Records must be added in order of their names.
    ///
    /// # Errors
    /// If the record is invalid or out of order.
    pub fn add(&mut self, name: &[u8], value: &[u8]) -> Result<(), RecordError> {
        if *name <= self.last[..] {
            return Err(RecordError("records out of order".to_owned()));
        }
        let parsed = Name::parse(name).ok_or_else(|| RecordError("an unknown name".to_owned()))?;
        if !matches!(parsed, Name::Key(_)) && !self.batch.is_empty() {
            self.data.load(&mut self.batch);
        }
        match parsed {
            Name::Header => self.begin(record::decode(value)?)?,
            _ if self.header.is_none() => {
                return Err(RecordError("the header is missing".to_owned()));
            }
            Name::Key(key) => self.add_key(key, value)?,
            Name::Session(session) => {
                self.sessions.insert(session, &record::decode::<SessionRecord>(value)?);
            }
            Name::History(part) => self.add_history(part, value)?,
            Name::Lease(lease) => {
                self.data.leases_mut().insert(lease, &record::decode::<LeaseRecord>(value)?);
            }
            Name::Reply(session, id) => {
                self.sessions.insert_reply(session, id, value)?;
            }
        }
        self.last.clear();
        self.last.extend_from_slice(name);
        self.count += 1;
        Ok(())
    }

    fn add_history(&mut self, part: u64, value: &[u8]) -> Result<(), RecordError> {
        if let Some(count) = &mut self.skipped_parts {
            *count += 1;
            return history::encoding::decode(value, &mut self.loader).map(drop);
        }
        match self.history.insert(part, value, &mut self.loader) {
            Err(_) if self.may_lose_history() => {
                self.history.insert_lost();
                Ok(())
            }
            inserted => inserted,
        }
    }

    /// A snapshot has a sender, and its errors may come from the disk.
    fn may_lose_history(&self) -> bool {
        self.is_alone && !self.writes_files()
    }

    fn add_key(&mut self, key: &[u8], value: &[u8]) -> Result<(), RecordError> {
        let item = Item::of_stored(key, &record::decode(value)?, &mut self.loader, false)?;
        self.links = self.links.wrapping_add(self.history.link(key, item.mod_revision));
        if self.skips_keys {
            self.data.tally_only(key, &item);
        } else {
            self.batch.push((SmallBytes::copied(key), item));
        }
        if self.batch.len() == BATCH {
            self.data.load(&mut self.batch);
        }
        self.keys += 1;
        Ok(())
    }

    fn begin(&mut self, header: Header) -> Result<(), RecordError> {
        if header.format != FORMAT {
            let format = header.format;
            return Err(RecordError(format!(
                "the state has format {format}, but this version reads {FORMAT}"
            )));
        }
        if !self.skips_keys {
            self.data.reserve(header.keys);
        }
        self.data.set_revision(header.revision);
        self.sessions.set_clock(header.clock_ms);
        let limits = header.later.limits.clone().unwrap_or_default();
        self.sessions.set_reply_limit(limits.reply_bytes);
        self.data.set_quotas(Quotas::of_records(limits.quotas));
        self.history = History::of_head(&header.later.history, header.clock_ms);
        if self.history.retention().is_none() {
            self.loader = Loader::Memory;
        }
        self.is_alone |= header.membership.as_ref().is_some_and(|it| it.members.len() == 1);
        self.header = Some(header);
        Ok(())
    }

    /// Adds a piece of a snapshot.
    ///
    /// # Errors
    /// If the checksum is wrong or a record is invalid.
    pub fn add_chunk(&mut self, chunk: &[u8]) -> Result<(), RecordError> {
        read_chunk(chunk, |name, value| self.add(name, value))
    }

    /// Verifies and returns the state.
    ///
    /// # Errors
    /// If records are missing, or the state hash does not match the header.
    pub fn finish(self) -> Result<StateMachine, RecordError> {
        let built = self.build()?;
        let Built { counts: [there, wanted], hash, .. } = built;
        if there != wanted {
            return Err(RecordError(format!(
                "the numbers of keys, sessions, replies, leases and history parts are {there:?}, and should be {wanted:?}"
            )));
        }
        if built.state.hash() != hash {
            let ours = built.state.hash();
            return Err(RecordError(format!(
                "the state's hash is {ours:016x}, and should be {hash:016x}"
            )));
        }
        Ok(built.state)
    }

    /// Returns how many of the history's `wanted` parts are accounted for.
    fn finish_history(&mut self, wanted: u64) -> u64 {
        let mut there = self.skipped_parts.unwrap_or_else(|| self.history.head().chunks);
        if self.skipped_parts.is_none() && there != wanted && self.may_lose_history() {
            self.history.insert_lost();
            there = wanted;
        }
        self.history.link_prefixes(self.data.map());
        self.history.review(self.data.revision(), self.links);
        there
    }

    pub(super) fn build(mut self) -> Result<Built, RecordError> {
        self.loader.flush()?;
        self.data.load(&mut self.batch);
        let parts =
            self.finish_history(self.header.as_ref().map_or(0, |it| it.later.history.chunks));
        let header = self.header.ok_or_else(|| RecordError("there is no header".to_owned()))?;
        let Header { applied, membership, keys, sessions, replies, hash, later, .. } = header;
        let HeaderExtension { store, leases, history, access, awaits_revision, copy, .. } = later;
        let awaits_revision = awaits_revision.unwrap_or(false);
        self.data.set_copy(copy.flatten());
        let access = Arc::new(access.with_digest());
        let data = self.data;
        let changes = Changes::with_history(data.revision(), self.history);
        let state = StateMachine::of_parts(
            Applied::new(applied, membership),
            Identity::of(store, awaits_revision),
            data,
            self.sessions,
            access,
            Overwrites::of_stored(header.overwrites),
            changes,
        );
        let there = [
            self.keys,
            state.sessions().len(),
            state.sessions().replies_len(),
            state.data().leases().len(),
            parts,
        ];
        let wanted = [keys, sessions, replies, leases, history.chunks];
        Ok(Built { state, counts: [there, wanted], hash })
    }
}

/// A state that is not verified yet.
pub(super) struct Built {
    pub(super) state: StateMachine,
    /// The numbers of keys, sessions, replies, leases and history parts: as found, and in the header.
    pub(super) counts: [[u64; 5]; 2],
    /// The hash in the header.
    pub(super) hash: u64,
}

/// Verifies a chunk's checksum, and calls `each` with the name and value of each record.
pub(super) fn read_chunk(
    chunk: &[u8],
    mut each: impl FnMut(&[u8], &[u8]) -> Result<(), RecordError>,
) -> Result<(), RecordError> {
    let wrong = || RecordError("a piece that is cut short".to_owned());
    let checksum = chunk.get(..8).and_then(|bytes| bytes.try_into().ok());
    let checksum = checksum.map(u64::from_le_bytes).ok_or_else(wrong)?;
    let mut rest = chunk.get(8..).unwrap_or_default();
    if xxh3_64(rest) != checksum {
        return Err(RecordError("a piece with a wrong checksum".to_owned()));
    }
    while !rest.is_empty() {
        let name = take_bytes(&mut rest).ok_or_else(wrong)?;
        let value = take_bytes(&mut rest).ok_or_else(wrong)?;
        each(name, value)?;
    }
    Ok(())
}

fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, tail) = rest.split_first_chunk::<4>()?;
    let (taken, tail) = tail.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *rest = tail;
    Some(taken)
}
