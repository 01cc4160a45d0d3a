//! Encodes a state as records, in the order of their names, and packs them into chunks.

use std::ops::Bound;

use bytes::{BufMut, Bytes, BytesMut};
use xxhash_rust::xxh3::xxh3_64;

use crate::kv::access::Access;
use crate::kv::applied::Applied;
use crate::kv::data::Data;
use crate::kv::history::History;
use crate::kv::identity::Identity;
use crate::kv::overwrite_budget::Overwrites;
use crate::kv::record;
use crate::kv::record::{FORMAT, Header, HeaderExtension, LimitsRecord, Name, Record};
use crate::kv::sessions::Sessions;
use crate::kv::totals::Totals;
use crate::kv::value::encoding::Form;
use crate::kv::value::files::LargeValues;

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

/// Borrows all that a snapshot, a checkpoint or a backup stores.
/// [`StateMachine`](crate::kv::StateMachine) documents the methods that it forwards.
#[derive(Clone, Copy)]
pub(in crate::kv) struct SnapshotWriter<'a> {
    applied: &'a Applied,
    identity: Identity,
    data: &'a Data,
    sessions: &'a Sessions,
    access: &'a Access,
    history: &'a History,
    overwrites: &'a Overwrites,
}

impl<'a> SnapshotWriter<'a> {
    pub(in crate::kv) fn new(
        applied: &'a Applied,
        identity: Identity,
        data: &'a Data,
        sessions: &'a Sessions,
        access: &'a Access,
        history: &'a History,
        overwrites: &'a Overwrites,
    ) -> Self {
        Self { applied, identity, data, sessions, access, history, overwrites }
    }

    pub(in crate::kv) fn checkpoint_records(self) -> impl Iterator<Item = Record> {
        static FIRST: Bytes = Bytes::new();
        self.records_as(self.history.checkpoint_form(), &FIRST)
    }

    pub(in crate::kv) fn checkpoint_values(self) -> LargeValues {
        if self.history.checkpoint_form() == Form::Whole {
            return LargeValues::default();
        }
        // Write the history's values in eviction order, so that whole files become unused over time.
        let current = self.data.map().iter().map(|(_, item)| &item.value);
        LargeValues::from_iter(self.history.values().chain(current))
            .with_prefixes(self.history.prefixes())
    }

    pub(in crate::kv) fn records(self, after: &'a Bytes) -> impl Iterator<Item = Record> + 'a {
        self.records_as(Form::Whole, after)
    }

    pub(in crate::kv) fn key_records(self) -> impl Iterator<Item = Record> {
        self.data.records(Bound::Unbounded, Form::Whole)
    }

    fn records_as(self, form: Form, after: &'a Bytes) -> impl Iterator<Item = Record> + 'a {
        let place = Name::parse(after);
        let kind = after.first().copied().unwrap_or(0);
        // Take the remaining records of `after`'s kind, and then all records of later kinds.
        let header = after.is_empty().then(|| self.header_record());
        let from_key = (kind <= record::KEY).then_some(match &place {
            Some(Name::Key(key)) => Bound::Excluded(*key),
            _ => Bound::Unbounded,
        });
        let keys = from_key.map(move |from| self.data.records(from, form)).into_iter().flatten();
        let from_session = (kind <= record::SESSION).then_some(match &place {
            Some(Name::Session(session)) => Bound::Excluded(*session),
            _ => Bound::Unbounded,
        });
        let sessions = from_session.into_iter().flat_map(move |from| self.sessions.records(from));
        let from_reply = (kind <= record::REPLY).then_some(match &place {
            Some(Name::Reply(session, id)) => Some((*session, *id)),
            _ => None,
        });
        let replies = from_reply.into_iter().flat_map(move |from| self.sessions.replies(from));
        let from_lease = (kind <= record::LEASE).then_some(match &place {
            Some(Name::Lease(lease)) => Bound::Excluded(*lease),
            _ => Bound::Unbounded,
        });
        let leases = from_lease.into_iter().flat_map(move |from| self.data.leases().records(from));
        let part = if let Some(Name::History(part)) = &place { Some(*part) } else { None };
        let all = header.into_iter().chain(keys).chain(sessions).chain(replies).chain(leases);
        all.chain(self.history_records(part, form))
    }

    /// The records of the shared history's chunks, after chunk number `after`.
    fn history_records(self, after: Option<u64>, form: Form) -> impl Iterator<Item = Record> {
        let (first, end) = self.history.chunk_numbers();
        let from = after.map_or(first, |part| first.max(part + 1));
        (from..end).filter_map(move |part| {
            let value = self.history.chunk(part)?.encode(form);
            Some(Record { name: record::history_name(part), value })
        })
    }

    pub(in crate::kv) fn record_count(self) -> u64 {
        let (first, end) = self.history.chunk_numbers();
        let of_sessions = self.sessions.len() + self.sessions.replies_len();
        1 + self.data.map().len() as u64 + of_sessions + self.data.leases().len() + end - first
    }

    pub(in crate::kv) fn records_until(self, name: &Bytes) -> u64 {
        // In this form, no value is read from a file.
        self.record_count() - self.records_as(Form::Placed, name).count() as u64
    }

    pub(in crate::kv) fn record(self, name: &Bytes) -> Option<Record> {
        let value = match Name::parse(name)? {
            Name::Header => return Some(self.header_record()),
            Name::Key(key) => self.data.record(key)?,
            Name::Session(session) => self.sessions.record(session)?,
            Name::Lease(lease) => self.data.leases().record(lease)?,
            Name::History(part) => self.history.chunk(part)?.encode(Form::Whole),
            Name::Reply(session, id) => self.sessions.reply(session, id)?.encode(),
        };
        Some(Record { name: name.clone(), value })
    }

    fn header_record(self) -> Record {
        self.header_with(self.data.map().len() as u64)
    }

    /// The header of this state, given its number of keys.
    pub(in crate::kv) fn header_with(self, keys: u64) -> Record {
        let reply_bytes = self.sessions.reply_limit();
        let limits = LimitsRecord { reply_bytes, quotas: self.data.quotas().records() };
        let limits = Some(limits).filter(|limits| *limits != LimitsRecord::default());
        let copy = Some(self.data.copy()).filter(|copy| copy.is_some() || limits.is_some());
        let totals =
            Totals::new(self.applied, self.identity, self.data, self.sessions, self.access);
        let header = Header {
            format: FORMAT,
            applied: self.applied.position(),
            membership: self.applied.membership().cloned(),
            revision: self.data.revision(),
            clock_ms: self.sessions.clock_ms(),
            keys,
            sessions: self.sessions.len(),
            replies: self.sessions.replies_len(),
            hash: totals.hash(),
            later: HeaderExtension {
                store: self.identity.store(),
                leases: self.data.leases().len(),
                history: self.history.head(),
                access: Access::clone(self.access),
                awaits_revision: Some(self.identity.awaits_revision())
                    .filter(|it| *it || copy.is_some()),
                copy,
                limits,
            },
            overwrites: self.overwrites.stored(),
        };
        Record { name: record::header_name(), value: header.encode() }
    }

    pub(in crate::kv) fn chunk(self, after: &Bytes, max_bytes: usize) -> Chunk {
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
