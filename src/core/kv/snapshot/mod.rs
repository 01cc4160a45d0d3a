//! Converts a state to records, and builds a state from records.
//!
//! The records are read from a clone of the [`StateMachine`], while the original keeps applying
//! entries. A checkpoint stores them, and a snapshot sends them in [chunks](StateMachine::chunk). A
//! [`Builder`] loads and verifies them: the record counts and the recomputed state hash must match
//! the header.

pub mod backup;
pub(super) mod checkpoint;
pub(super) mod outline;
pub(super) mod restored;

use std::ops::Bound;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use xxhash_rust::xxh3::xxh3_64;

use super::access::Access;
use super::changes::Changes;
use super::data::Data;
use super::history::History;
use super::record::{
    self, FORMAT, Header, HeaderExtension, LeaseRecord, Name, Record, RecordError, SessionRecord,
};
use super::sessions::Sessions;
use super::state::StateMachine;
use crate::types::{Membership, Position, StoreId};

/// A piece of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The encoded records, with a checksum.
    pub bytes: Bytes,
    /// The name of the last record. The next chunk starts after it.
    pub last: Bytes,
    /// The number of records in this chunk.
    pub records: u64,
    /// Whether this is the last chunk.
    pub done: bool,
}

impl StateMachine {
    /// The last entry applied, and its term.
    #[must_use]
    pub fn position(&self) -> Position {
        self.applied
    }

    /// The membership in effect at the applied index; `None` before the first.
    #[must_use]
    pub fn membership(&self) -> Option<&Membership> {
        self.membership.as_ref()
    }

    /// Removes the store's number and history, so that a new store can start from this state.
    /// Version 0.1.0 can read the result if it has no leases and no tokens.
    #[must_use]
    pub fn nameless(self) -> Self {
        let changes = Changes::since(self.data.revision());
        Self { store: StoreId::UNKNOWN, awaits_revision: false, changes, ..self }
    }

    /// Removes all tokens and turns access control off.
    #[must_use]
    pub fn without_tokens(self) -> Self {
        Self { access: Arc::default(), ..self }
    }

    /// Starts a new, empty local history of about `bytes` bytes; 0 keeps none. Does nothing if the
    /// history is shared by all nodes.
    pub fn keep_history(&mut self, bytes: usize) {
        if self.history().shared_bound().is_none() {
            self.changes.history = History::starting_after(self.data.revision(), bytes);
        }
    }

    /// Makes the events from `from_revision` on readable, including future ones. Writes cost a
    /// little more until [`close_history`](Self::close_history) is called.
    pub fn open_history(&mut self, from_revision: u64) {
        self.changes.history.open(from_revision, self.data.map());
    }

    /// The revision at which to start a watch of `key` that asks for `from`. If `from` is compacted
    /// but none of the dropped events concern this key, returns the oldest retained revision.
    /// Otherwise returns `from`.
    #[must_use]
    pub fn first_event_of(&self, key: &[u8], from: u64) -> u64 {
        let history = self.history();
        let oldest = self.history().oldest();
        let newest = self.data.map().get(key).map(|item| item.mod_revision);
        let has_all = |newest| history.is_complete_for(key, from, newest);
        if (1..oldest).contains(&from) && newest.is_some_and(has_all) { oldest } else { from }
    }

    /// Stops preparing events for watches, which makes writes cheaper.
    pub fn close_history(&mut self) {
        self.changes.history.close();
    }

    /// Drops the events that exceed the history's size limit. Call this after all applied changes
    /// were published to the watches.
    pub fn trim_history(&mut self) {
        self.changes.history.trim();
    }

    /// The recent changes that this node keeps.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.changes.history
    }

    /// Returns the records that changed since the last call.
    pub fn take_changes(&mut self) -> Changes {
        self.changes.take(self.data.revision())
    }

    /// Iterates in order over the records after the name `after`. An empty name gives all records.
    pub fn records<'a>(&'a self, after: &'a Bytes) -> impl Iterator<Item = Record> + 'a {
        let place = Name::parse(after);
        let kind = after.first().copied().unwrap_or(0);
        // Take the remaining records of `after`'s kind, and then all records of later kinds.
        let numbered = |number: Option<u64>| number.map_or(Bound::Unbounded, Bound::Excluded);
        let header = after.is_empty().then(|| self.header_record());
        let from_key = (kind <= record::KEY).then_some(match &place {
            Some(Name::Key(key)) => Bound::Excluded(*key),
            _ => Bound::Unbounded,
        });
        let keys = from_key.map(|from| self.data.records(from)).into_iter().flatten();
        let from_session = (kind <= record::SESSION).then_some(numbered(match &place {
            Some(Name::Session(session)) => Some(*session),
            _ => None,
        }));
        let sessions = from_session.into_iter().flat_map(|from| self.sessions.records(from));
        let from_reply = (kind <= record::REPLY).then_some(match &place {
            Some(Name::Reply(session, id)) => (*session, *id),
            _ => (0, 0),
        });
        let replies = from_reply.into_iter().flat_map(|from| self.sessions.replies(from));
        let from_lease = (kind <= record::LEASE).then_some(numbered(match &place {
            Some(Name::Lease(lease)) => Some(*lease),
            _ => None,
        }));
        let leases = from_lease.into_iter().flat_map(|from| self.data.leases.records(from));
        let part = if let Some(Name::History(part)) = &place { Some(*part) } else { None };
        let all = header.into_iter().chain(keys).chain(sessions).chain(replies).chain(leases);
        all.chain(self.history_records(part))
    }

    /// The records of the shared history's chunks, after chunk number `after`.
    fn history_records(&self, after: Option<u64>) -> impl Iterator<Item = Record> {
        let (first, end) = self.history().chunk_numbers();
        let from = after.map_or(first, |part| first.max(part + 1));
        (from..end).filter_map(|part| self.record(&record::history_name(part)))
    }

    /// How many records there are.
    #[must_use]
    pub fn record_count(&self) -> u64 {
        let (first, end) = self.history().chunk_numbers();
        let of_sessions = self.sessions.len() + self.sessions.replies_len();
        1 + self.data.map().len() as u64 + of_sessions + self.data.leases.len() + end - first
    }

    /// Counts the records up to and including `name`. Takes linear time.
    #[must_use]
    pub fn records_until(&self, name: &Bytes) -> u64 {
        self.record_count() - self.records(name).count() as u64
    }

    /// The record with this name, if it exists.
    #[must_use]
    pub fn record(&self, name: &Bytes) -> Option<Record> {
        let value = match Name::parse(name)? {
            Name::Header => return Some(self.header_record()),
            Name::Key(key) => self.data.record(key)?,
            Name::Session(session) => self.sessions.record(session)?,
            Name::Lease(lease) => self.data.leases.record(lease)?,
            Name::History(part) => self.history().chunk(part)?.encode(),
            Name::Reply(session, id) => self.sessions.reply(session, id)?.encode(),
        };
        Some(Record { name: name.clone(), value })
    }

    fn header_record(&self) -> Record {
        self.header_with(self.data.map().len() as u64)
    }

    /// The header of this state, given its number of keys.
    pub(super) fn header_with(&self, keys: u64) -> Record {
        let header = Header {
            format: FORMAT,
            applied: self.applied,
            membership: self.membership.clone(),
            revision: self.data.revision(),
            clock_ms: self.sessions.clock_ms(),
            keys,
            sessions: self.sessions.len(),
            replies: self.sessions.replies_len(),
            hash: self.hash(),
            later: HeaderExtension {
                store: self.store,
                leases: self.data.leases.len(),
                history: self.history().head(),
                access: Access::clone(&self.access),
                awaits_revision: self.awaits_revision,
            },
        };
        Record { name: record::header_name(), value: record::encode(&header) }
    }

    /// Encodes about `max_bytes` of the records after the name `after`. A larger record gets a
    /// chunk to itself. The same state and arguments always give the same chunk.
    #[must_use]
    pub fn chunk(&self, after: &Bytes, max_bytes: usize) -> Chunk {
        let mut out = BytesMut::with_capacity(max_bytes.min(1 << 20) + 64);
        out.put_u64_le(0);
        let mut last = after.clone();
        let mut count = 0;
        let mut records = self.records(after).peekable();
        while let Some(record) = records.peek() {
            let size = 8 + record.name.len() + record.value.len();
            if out.len() > 8 && out.len() + size > max_bytes {
                break;
            }
            let Some(record) = records.next() else { break };
            put_bytes(&mut out, &record.name);
            put_bytes(&mut out, &record.value);
            last = record.name;
            count += 1;
        }
        let done = records.next().is_none();
        let checksum = xxh3_64(out.get(8..).unwrap_or_default());
        if let Some(place) = out.get_mut(..8) {
            place.copy_from_slice(&checksum.to_le_bytes());
        }
        Chunk { bytes: out.freeze(), last, records: count, done }
    }
}

fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    out.put_u32_le(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
    out.extend_from_slice(bytes);
}

/// Builds a state from its records.
#[derive(Debug, Default)]
pub struct Builder {
    header: Option<Header>,
    data: Data,
    sessions: Sessions,
    history: History,
    /// The name of the last added record. The buffer is reused.
    last: Vec<u8>,
    count: u64,
    keys: u64,
    /// Whether keys are only counted and hashed.
    skips_keys: bool,
}

impl Builder {
    /// Creates an empty builder.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a builder for the state of an [`Outline`](super::Outline).
    pub(super) fn skipping_keys() -> Self {
        Self { skips_keys: true, ..Self::default() }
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
            1 + header.keys + header.sessions + header.replies + leases + history.chunks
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
        match parsed {
            Name::Header => self.begin(record::decode(value)?)?,
            _ if self.header.is_none() => {
                return Err(RecordError("the header is missing".to_owned()));
            }
            Name::Key(key) => self.add_key(key, value)?,
            Name::Session(session) => {
                self.sessions.insert(session, &record::decode::<SessionRecord>(value)?);
            }
            Name::History(part) => self.history.insert(part, value)?,
            Name::Lease(lease) => {
                self.data.leases.insert(lease, &record::decode::<LeaseRecord>(value)?);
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

    fn add_key(&mut self, key: &[u8], value: &[u8]) -> Result<(), RecordError> {
        let record = record::decode(value)?;
        if self.skips_keys {
            self.data.tally_only(key, &record);
        } else {
            self.data.insert(key, &record);
        }
        self.keys += 1;
        Ok(())
    }

    fn begin(&mut self, header: Header) -> Result<(), RecordError> {
        if header.format != FORMAT {
            let format = header.format;
            return Err(RecordError(format!(
                "the state is of format {format}, this version reads {FORMAT}"
            )));
        }
        if !self.skips_keys {
            self.data.reserve(header.keys);
        }
        self.data.set_revision(header.revision);
        self.sessions.set_clock(header.clock_ms);
        self.history = History::of_head(&header.later.history);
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
        let header = self.header.ok_or_else(|| RecordError("there is no header".to_owned()))?;
        let Header { applied, membership, keys, sessions, replies, hash, later, .. } = header;
        let HeaderExtension { store, leases, history, access, awaits_revision } = later;
        let access = Arc::new(access.with_digest());
        let data = self.data;
        let changes = Changes::with_history(data.revision(), self.history);
        let sessions_here = self.sessions;
        let state = StateMachine {
            used_level: 0,
            applied,
            store,
            awaits_revision,
            membership,
            data,
            sessions: sessions_here,
            access,
            changes,
        };
        let there = [
            self.keys,
            state.sessions.len(),
            state.sessions.replies_len(),
            state.data.leases.len(),
            state.history().head().chunks,
        ];
        let wanted = [keys, sessions, replies, leases, history.chunks];
        if there != wanted {
            return Err(RecordError(format!(
                "keys, sessions, replies, leases and parts of the history are {there:?}, and should be {wanted:?}"
            )));
        }
        if state.hash() != hash {
            let ours = state.hash();
            return Err(RecordError(format!(
                "the state's hash is {ours:016x}, and should be {hash:016x}"
            )));
        }
        Ok(state)
    }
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
