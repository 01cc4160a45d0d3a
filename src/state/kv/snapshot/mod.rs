//! Converts a state to records, and builds a state from records.
//!
//! The records are read from a clone of the [`StateMachine`], while the original keeps applying
//! entries. A checkpoint stores them, and a snapshot sends them in [chunks](StateMachine::chunk). A
//! [`Builder`](builder::Builder) loads and verifies them.

pub mod backup;
pub(super) mod builder;
pub(super) mod checkpoint;
pub(super) mod from_other_store;
pub(super) mod outline;
pub(super) mod restored;
pub(super) mod revision_order;
pub(super) mod salvage;

use std::ops::Bound;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_protocol::types::{Membership, Position, StoreId};
use xxhash_rust::xxh3::xxh3_64;

use super::access::Access;
use super::dirty_records::Changes;
use super::history::History;
use super::record::{self, FORMAT, Header, HeaderExtension, LimitsRecord, Name, Record};
use super::state::StateMachine;
use super::value::encoding::Form;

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
    pub fn nameless(mut self) -> Self {
        self.data.copy = None;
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
            self.settle_history();
        }
    }

    /// Makes the events from `from_revision` on readable, including future ones. Writes cost a
    /// little more until [`close_history`](Self::close_history) is called.
    pub fn open_history(&mut self, from_revision: u64) {
        self.changes.history.open(from_revision, self.data.map());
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
        self.records_as(Form::Whole, after)
    }

    /// The records of all keys, in order.
    pub fn key_records(&self) -> impl Iterator<Item = Record> {
        self.data.records(Bound::Unbounded, Form::Whole)
    }

    fn records_as<'a>(&'a self, form: Form, after: &'a Bytes) -> impl Iterator<Item = Record> + 'a {
        let place = Name::parse(after);
        let kind = after.first().copied().unwrap_or(0);
        // Take the remaining records of `after`'s kind, and then all records of later kinds.
        let header = after.is_empty().then(|| self.header_record());
        let from_key = (kind <= record::KEY).then_some(match &place {
            Some(Name::Key(key)) => Bound::Excluded(*key),
            _ => Bound::Unbounded,
        });
        let keys = from_key.map(|from| self.data.records(from, form)).into_iter().flatten();
        let from_session = (kind <= record::SESSION).then_some(match &place {
            Some(Name::Session(session)) => Bound::Excluded(*session),
            _ => Bound::Unbounded,
        });
        let sessions = from_session.into_iter().flat_map(|from| self.sessions.records(from));
        let from_reply = (kind <= record::REPLY).then_some(match &place {
            Some(Name::Reply(session, id)) => Some((*session, *id)),
            _ => None,
        });
        let replies = from_reply.into_iter().flat_map(|from| self.sessions.replies(from));
        let from_lease = (kind <= record::LEASE).then_some(match &place {
            Some(Name::Lease(lease)) => Bound::Excluded(*lease),
            _ => Bound::Unbounded,
        });
        let leases = from_lease.into_iter().flat_map(|from| self.data.leases.records(from));
        let part = if let Some(Name::History(part)) = &place { Some(*part) } else { None };
        let all = header.into_iter().chain(keys).chain(sessions).chain(replies).chain(leases);
        all.chain(self.history_records(part, form))
    }

    /// The records of the shared history's chunks, after chunk number `after`.
    fn history_records(&self, after: Option<u64>, form: Form) -> impl Iterator<Item = Record> {
        let (first, end) = self.history().chunk_numbers();
        let from = after.map_or(first, |part| first.max(part + 1));
        (from..end).filter_map(move |part| {
            let value = self.history().chunk(part)?.encode(form);
            Some(Record { name: record::history_name(part), value })
        })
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
        // In this form, no value is read from a file.
        self.record_count() - self.records_as(Form::Placed, name).count() as u64
    }

    /// The record with this name, if it exists.
    #[must_use]
    pub fn record(&self, name: &Bytes) -> Option<Record> {
        let value = match Name::parse(name)? {
            Name::Header => return Some(self.header_record()),
            Name::Key(key) => self.data.record(key)?,
            Name::Session(session) => self.sessions.record(session)?,
            Name::Lease(lease) => self.data.leases.record(lease)?,
            Name::History(part) => self.history().chunk(part)?.encode(Form::Whole),
            Name::Reply(session, id) => self.sessions.reply(session, id)?.encode(),
        };
        Some(Record { name: name.clone(), value })
    }

    fn header_record(&self) -> Record {
        self.header_with(self.data.map().len() as u64)
    }

    /// The header of this state, given its number of keys.
    pub(super) fn header_with(&self, keys: u64) -> Record {
        let reply_bytes = self.sessions.reply_limit();
        let limits = LimitsRecord { reply_bytes, quotas: self.data.quotas().records() };
        let limits = Some(limits).filter(|limits| *limits != LimitsRecord::default());
        let copy = Some(self.data.copy).filter(|copy| copy.is_some() || limits.is_some());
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
                awaits_revision: Some(self.awaits_revision).filter(|it| *it || copy.is_some()),
                copy,
                limits,
            },
            overwrites: self.overwrites.stored(),
        };
        Record { name: record::header_name(), value: header.encode() }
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
