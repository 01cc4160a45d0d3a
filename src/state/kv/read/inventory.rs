//! Lists for operators: keys and history by prefix, and leases and sessions, also by owner. They take
//! linear time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Bound;

use quorate_protocol::types::{LeaseId, TokenId};
use quorate_protocol::wire::client::rights::Rights;

use crate::kv::access::Access;
use crate::kv::data::Data;
use crate::kv::data::leases::LEASE_BYTES;
use crate::kv::history::History;
use crate::kv::queues::failure_room::counted_bytes;
use crate::kv::sessions::SessionSummary;
use crate::kv::sessions::Sessions;

/// The size of the keys with one prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Folder<'a> {
    /// The prefix.
    pub prefix: &'a [u8],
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
pub struct Folders<'a> {
    /// The sum of all folders.
    pub total: Folder<'a>,
    /// The folders, largest first by their size plus their history. Each key counts in one folder.
    pub rows: Vec<Folder<'a>>,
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

    pub(in crate::kv) fn usage(
        &self,
        prefix: &'a [u8],
        depth: usize,
        most: usize,
        rights: &Rights,
    ) -> Folders<'a> {
        // `memcmp` can be slow with the dangling pointer of an empty slice.
        let is_inside = |key: &[u8]| prefix.is_empty() || key.starts_with(prefix);
        let mut history = BTreeMap::new();
        for (change, _) in self.history.stamped() {
            if is_inside(change.key()) && rights.may_read(change.key()) {
                *history.entry(folder_of(change.key(), prefix.len(), depth)).or_default() +=
                    change.bytes();
            }
        }
        let mut largest = Largest::below(prefix, most);
        // A folder is complete at the first key that lacks its prefix. So only those around the
        // current key are in memory, however many there are.
        let mut open: Vec<Folder<'a>> = Vec::new();
        let keys = self.data.from(Bound::Included(prefix));
        let keys = keys.take_while(|(key, _)| is_inside(key));
        for (key, item) in keys.filter(|(key, _)| rights.may_read(key)) {
            while let Some(complete) = open.pop_if(|it| !key.starts_with(it.prefix)) {
                largest.add(complete);
            }
            let name = folder_of(key, prefix.len(), depth);
            let mut folder = open.pop_if(|it| it.prefix.len() == name.len()).unwrap_or_else(|| {
                let history_bytes = history.remove(name).unwrap_or(0);
                Folder { prefix: name, history_bytes, ..Folder::default() }
            });
            folder.keys += 1;
            folder.bytes += (key.len() + item.value.len()) as u64;
            folder.size_bytes += counted_bytes(key, item.value.len());
            open.push(folder);
        }
        let emptied = history.into_iter();
        let emptied = emptied.map(|(prefix, history_bytes)| Folder {
            prefix,
            history_bytes,
            ..Folder::default()
        });
        open.into_iter().chain(emptied).for_each(|folder| largest.add(folder));
        largest.into_folders()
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

/// Keeps the largest folders, and sums up all.
struct Largest<'a> {
    most: usize,
    total: Folder<'a>,
    /// The smallest is on top.
    kept: BinaryHeap<(Reverse<u64>, Folder<'a>)>,
    omitted: usize,
}

impl<'a> Largest<'a> {
    fn below(prefix: &'a [u8], most: usize) -> Self {
        let total = Folder { prefix, ..Folder::default() };
        Self { most, total, kept: BinaryHeap::new(), omitted: 0 }
    }

    fn add(&mut self, folder: Folder<'a>) {
        self.total.keys += folder.keys;
        self.total.bytes += folder.bytes;
        self.total.size_bytes += folder.size_bytes;
        self.total.history_bytes += folder.history_bytes;
        self.kept.push((Reverse(folder.size_bytes + folder.history_bytes), folder));
        if self.kept.len() > self.most {
            self.kept.pop();
            self.omitted += 1;
        }
    }

    fn into_folders(self) -> Folders<'a> {
        let rows = self.kept.into_sorted_vec().into_iter().map(|(_, folder)| folder).collect();
        Folders { total: self.total, rows, omitted: self.omitted }
    }
}

fn folder_of(key: &[u8], from: usize, depth: usize) -> &[u8] {
    let slashes = key.iter().enumerate().skip(from).filter(|(_, byte)| **byte == b'/');
    let end = slashes.take(depth).last().map_or(from, |(place, _)| place + 1);
    key.get(..end).unwrap_or(key)
}
