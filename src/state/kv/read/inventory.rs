//! Lists for operators: keys and history by prefix, and leases and sessions, also by owner. They take
//! linear time.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use quorate_protocol::types::{LeaseId, TokenId};
use quorate_protocol::wire::client::Lease;
use quorate_protocol::wire::client::rights::Rights;

use crate::kv::access::Access;
use crate::kv::data::Data;
use crate::kv::data::leases::LEASE_BYTES;
use crate::kv::history::History;
use crate::kv::sessions::SessionSummary;
use crate::kv::sessions::Sessions;
use crate::kv::space_accounting::key_bytes;

/// The size of the keys with one prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Folder {
    /// The prefix.
    pub prefix: Bytes,
    /// How many keys there are.
    pub keys: u64,
    /// The length of those keys and their values.
    pub bytes: u64,
    /// How many bytes those keys count towards a quota.
    pub size_bytes: u64,
    /// How many bytes their changes count towards the history's size, including changes of deleted
    /// keys.
    pub history_bytes: u64,
}

/// The largest folders below a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Folders {
    /// The sum of all folders.
    pub total: Folder,
    /// The folders, largest first by their size plus their history. Each key counts in one folder.
    pub rows: Vec<Folder>,
    /// How many smaller folders there are.
    pub omitted: usize,
}

/// The share of the quota that is used by one owner's leases, by one owner's sessions, or by all
/// tokens and users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holding {
    /// `leases`, `sessions` with their replies, or `access`.
    pub part: &'static str,
    /// The name of the token or user. It is empty if there was none, or it was revoked.
    pub owner: String,
    /// How many there are.
    pub count: u64,
    /// What they count.
    pub size_bytes: u64,
    /// The number of the largest session.
    pub largest: Option<u64>,
}

/// A summary of one session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The session's id.
    pub session: u64,
    /// The name of the token that opened the session. Empty if there was none, or it was revoked.
    pub token: String,
    /// The time until the session expires if it stays idle, in milliseconds.
    pub left_ms: u64,
    /// The session's time to live, in milliseconds.
    pub ttl_ms: u64,
}

/// The number of keys, their length, their size towards a quota, and their bytes of history.
type Sums = [u64; 4];

/// Lists what the store holds.
/// [`StateMachine`](crate::kv::StateMachine) documents the methods that it forwards.
#[derive(Clone, Copy)]
pub(in crate::kv) struct Inventory<'a> {
    data: &'a Data,
    history: &'a History,
    sessions: &'a Sessions,
    access: &'a Access,
}

impl<'a> Inventory<'a> {
    pub(in crate::kv) fn new(
        data: &'a Data,
        history: &'a History,
        sessions: &'a Sessions,
        access: &'a Access,
    ) -> Self {
        Self { data, history, sessions, access }
    }

    pub(in crate::kv) fn holders(&self, most: usize) -> Vec<Holder> {
        let holders = self.sessions.list().take(most).map(|session| {
            let SessionSummary { id, token, left_ms, ttl_ms, .. } = session;
            let token =
                token.and_then(|token| self.access.name(token)).cloned().unwrap_or_default();
            Holder { session: id.get(), token, left_ms, ttl_ms }
        });
        holders.collect()
    }

    pub(in crate::kv) fn held(&self, most: usize) -> Vec<Lease> {
        let leases = self.data.leases();
        let clock_ms = self.sessions.clock_ms();
        let listed = leases.list(None, clock_ms).into_iter().take(most);
        listed
            .filter_map(|lease| leases.info(LeaseId::new(lease.lease)?, clock_ms, true).ok())
            .collect()
    }

    pub(in crate::kv) fn usage(
        &self,
        prefix: &[u8],
        depth: usize,
        most: usize,
        rights: &Rights,
    ) -> Folders {
        let keys = self.data.from(Bound::Included(prefix));
        let keys = keys.take_while(|(key, _)| key.starts_with(prefix));
        let keys = keys.map(|(key, item)| {
            let length = item.value.len();
            (&key[..], [1, (key.len() + length) as u64, key_bytes(key, length), 0])
        });
        let changes = self.history.stamped().map(|(it, _)| (it.key(), [0, 0, 0, it.bytes()]));
        let changes = changes.filter(|(key, _)| key.starts_with(prefix));
        let mut total = Sums::default();
        let mut folders: BTreeMap<&[u8], Sums> = BTreeMap::new();
        for (key, sums) in keys.chain(changes).filter(|(key, _)| rights.may_read(key)) {
            add(&mut total, sums);
            add(folders.entry(folder_of(key, prefix.len(), depth)).or_default(), sums);
        }
        let mut rows: Vec<_> = folders.into_iter().collect();
        rows.sort_unstable_by_key(|(name, [_, _, size, history])| (Reverse(size + history), *name));
        Folders {
            total: folder((prefix, total)),
            omitted: rows.len().saturating_sub(most),
            rows: rows.into_iter().take(most).map(folder).collect(),
        }
    }

    pub(in crate::kv) fn holdings(&self) -> Vec<Holding> {
        let leases =
            self.data.leases().owners().map(|(_, token)| ("leases", token, LEASE_BYTES, None));
        let sessions =
            self.sessions.list().map(|it| ("sessions", it.token, it.bytes, Some(it.id.get())));
        let names = self.owner_names();
        let mut all = BTreeMap::<_, (u64, u64, (u64, Option<u64>))>::new();
        for (part, token, bytes, id) in leases.chain(sessions) {
            let owner = token.and_then(|token| names.get(&token).copied()).unwrap_or_default();
            let (count, size, largest) = all.entry((part, owner)).or_default();
            (*count, *size, *largest) = (*count + 1, *size + bytes, (*largest).max((bytes, id)));
        }
        if self.access.bytes() > 0 {
            all.insert(("access", ""), (names.len() as u64, self.access.bytes(), (0, None)));
        }
        let rows = all.into_iter().map(|((part, owner), (count, size_bytes, (_, largest)))| {
            Holding { part, owner: owner.to_owned(), count, size_bytes, largest }
        });
        let mut rows: Vec<_> = rows.collect();
        rows.sort_by_key(|row| Reverse(row.size_bytes));
        rows
    }

    pub(in crate::kv) fn lease_owner(&self, lease: u64) -> Option<&'a str> {
        self.owner_names().get(&self.data.leases().owner(LeaseId::new(lease)?)?).copied()
    }

    pub(in crate::kv) fn first_key_of(&self, lease: u64) -> Option<&'a [u8]> {
        self.data.leases().keys_of(LeaseId::new(lease)?).next().map(|key| &key[..])
    }

    pub(in crate::kv) fn leases_of(self, owner: &'a str) -> impl Iterator<Item = (u64, u64)> {
        let names = self.owner_names();
        let leases = self.data.leases().owners();
        let number = owner
            .strip_prefix('#')
            .and_then(|it| TokenId::new(it.parse().ok()?))
            .filter(|it| self.access.is_gone(*it));
        let own = leases.filter(move |(_, token)| {
            let name = token.and_then(|token| names.get(&token).copied());
            (number.is_some() && number == *token) || name.unwrap_or("") == owner
        });
        own.map(move |(lease, _)| (lease.get(), self.data.leases().key_count(lease)))
    }

    /// The names of all tokens and users, by number.
    fn owner_names(&self) -> BTreeMap<TokenId, &'a str> {
        let tokens = self.access.tokens().map(|(number, known)| (number, &known.token.name[..]));
        let users = self
            .access
            .users()
            .users
            .iter()
            .filter_map(|(name, user)| Some((user.id()?, &name[..])));
        tokens.chain(users).collect()
    }
}

fn add(sums: &mut Sums, more: Sums) {
    sums.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
}

fn folder((prefix, [keys, bytes, size_bytes, history_bytes]): (&[u8], Sums)) -> Folder {
    Folder { prefix: Bytes::copy_from_slice(prefix), keys, bytes, size_bytes, history_bytes }
}

fn folder_of(key: &[u8], from: usize, depth: usize) -> &[u8] {
    let slashes = key.iter().enumerate().skip(from).filter(|(_, byte)| **byte == b'/');
    let end = slashes.take(depth).last().map_or(from, |(place, _)| place + 1);
    key.get(..end).unwrap_or(key)
}
