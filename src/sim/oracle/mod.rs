//! The oracle: a naive second state machine, written from the documentation instead of the real
//! code. It executes each committed entry once, and every node's results are compared with its own.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::types::Payload;
use quorate_protocol::wire::client::{
    Append, CompareAndSwap, Delete, ErrorCode, Expect, Failure, Increment, KeyValue, Mode, Op,
    OpResult, Put, Resolved, Success, Token, TokenHash, Transaction,
};
use quorate_state::kv::{Command, WriteOp};

use crate::history::reported_order::LoggedWrite;
use crate::lease_workload::is_leased;

mod etcd;
mod events;
mod expiry;
mod history;
mod leases;
mod multi_key;
pub(crate) mod queue_items;
mod queues;
mod quotas;
mod reads;
mod retention;
pub mod rights;
mod sessions;
mod sizes;
mod tokens;

pub use events::Change;
use history::Kept;
use leases::Lease;
use quotas::Quota;
use retention::Retained;
use sessions::Session;
pub use sizes::Sizes;
pub(crate) use sizes::needs_space;

/// What an entry did.
#[derive(Clone, Debug)]
pub struct Execution {
    /// The entry's index.
    pub index: u64,
    /// The entry's term.
    pub term: u64,
    /// The session of the entry's write; 0 if it has none.
    pub session: u64,
    /// The request's id within the session.
    pub id: u64,
    /// The entry's write, if it has one.
    pub op: Option<WriteOp>,
    /// Whether this entry executed the write. False for a retry, or if the session refused it.
    pub fresh: bool,
    /// How many revisions the entry created. Each expired lease can create one.
    pub raised: u64,
    /// The result; `None` for an entry without a command.
    pub result: Option<OpResult>,
}

/// The reference state machine.
#[derive(Clone, Debug, Default)]
pub struct Oracle {
    executions: Vec<Execution>,
    /// The sizes after each entry.
    sizes: Vec<Sizes>,
    data: BTreeMap<Bytes, KeyValue>,
    sessions: BTreeMap<u64, Session>,
    leases: BTreeMap<u64, Lease>,
    /// Expired leases, as pairs of the entry's index and the lease's id.
    expired: Vec<(u64, u64)>,
    /// The leases whose last key the current write has overwritten, or deleted singly.
    emptied: Vec<u64>,
    /// The key of each step of the current write that has kept its value's bytes.
    extended: Vec<Bytes>,
    /// Whether the history weighs an append without the old value.
    stores_prefixes: bool,
    kept: Kept,
    retained: Retained,
    mode: Mode,
    /// The existing tokens, by the index of the entry that created each.
    tokens: BTreeMap<u64, Token>,
    hashes: BTreeMap<u64, TokenHash>,
    /// Each token's replaced secrets with their ends, the newest first.
    old_secrets: BTreeMap<u64, Vec<(TokenHash, u64)>>,
    /// The token of the command that is being executed; 0 for none.
    caller: u64,
    quotas: BTreeMap<Bytes, Quota>,
    /// Whether the current write has appended.
    has_appended: bool,
    /// Whether the current write has taken an item out of its queue for good.
    has_drained: bool,
    /// The limit on the replies of all sessions; 0 for none.
    reply_limit: u64,
    /// Whether the newest entry has dropped a reply because of that limit.
    pub(crate) has_dropped_reply: bool,
    clock_ms: u64,
    /// One below the store's revision.
    writes: u64,
    /// What each revision changed.
    changes: Vec<Change>,
}

fn refused(code: ErrorCode) -> OpResult {
    Err(Failure::new(code, "as the oracle has it"))
}

impl Oracle {
    /// Everything executed, from index 1.
    #[must_use]
    pub fn executions(&self) -> &[Execution] {
        &self.executions
    }

    /// What the entry at an index did.
    #[must_use]
    pub fn at(&self, index: u64) -> Option<&Execution> {
        self.executions.get(usize::try_from(index.checked_sub(1)?).ok()?)
    }

    /// The executed writes, in the form that the history checkers need. A write to several keys or
    /// to a leased key appears only as one placeholder per revision that it created.
    #[must_use]
    pub fn logged_writes(&self) -> Vec<LoggedWrite> {
        self.executions.iter().flat_map(logged).collect()
    }

    /// The store's revision.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.writes + 1
    }

    /// The key with the longest value among those of the plain workload, such as `k3.0`.
    #[must_use]
    pub fn largest_plain_key(&self) -> Option<Bytes> {
        let plain =
            self.data.values().filter(|it| matches!(*it.key, [b'k' | b'n', b'0'..=b'9', ..]));
        plain.max_by_key(|entry| entry.value.len()).map(|entry| entry.key.clone())
    }

    /// Executes the next entry.
    ///
    /// # Panics
    /// When entries are skipped, or one cannot be read.
    pub fn execute(&mut self, index: u64, term: u64, payload: &Payload) {
        assert!(index == self.executions.len() as u64 + 1, "the oracle skips an entry");
        let session = 0;
        let id = 0;
        let raised = 0;
        let op = None;
        let fresh = false;
        let result = None;
        let mut execution = Execution { index, term, session, id, op, fresh, raised, result };
        let writes = self.writes;
        let changes = self.changes.len();
        let clock_ms = self.clock_ms;
        self.has_dropped_reply = false;
        if let Payload::Command(bytes) = payload {
            let command = Command::decode(bytes).expect("committed commands can be read");
            execution.result = Some(self.command_of_anybody(&mut execution, command));
        }
        execution.raised = self.writes - writes;
        self.end_entry(changes, clock_ms);
        self.executions.push(execution);
        self.sizes.push(self.count());
    }

    fn command(&mut self, execution: &mut Execution, command: Command) -> OpResult {
        match command {
            Command::OpenSession { ttl_ms, window, max_sessions, number } => {
                let id = if number == 0 { execution.index } else { number };
                self.open_session(id, ttl_ms, window, max_sessions)
            }
            Command::KeepAlive { session } => match self.touch(session) {
                true => Ok(Success::Empty),
                false => refused(ErrorCode::SessionExpired),
            },
            Command::CloseSession { session } => {
                self.sessions.remove(&session);
                Ok(Success::Empty)
            }
            Command::NameStore { .. } | Command::Time { .. } => Ok(Success::Empty),
            Command::Due { unix_ms } => self.noting(None, |oracle| oracle.make_due(unix_ms)),
            Command::KeepHistory { bytes, stores_prefixes } => {
                self.stores_prefixes = stores_prefixes;
                self.keep_history(bytes);
                Ok(Success::Empty)
            }
            Command::Retain(retention) => {
                self.retain(execution.index, retention);
                Ok(Success::Empty)
            }
            Command::Clock { advance_ms, renewed } => {
                self.renew(&renewed);
                self.clock_ms += advance_ms;
                let now = self.clock_ms;
                self.sessions.retain(|_, session| session.deadline_ms > now);
                self.end_leases();
                Ok(Success::Empty)
            }
            Command::LimitReplies { bytes } => {
                self.reply_limit = bytes;
                self.limit_replies();
                Ok(Success::Empty)
            }
            Command::By { token, command } => self.command_by(execution, token, *command),
            Command::Resolve { session, id } => {
                Ok(Success::Resolved(Box::new(self.resolve(session, id))))
            }
            Command::Write { session, id, acked, value_bytes, op } => {
                execution.session = session;
                execution.id = id;
                execution.op = Some(op.clone());
                self.write(execution, acked, value_bytes, op)
            }
        }
    }

    fn operate(&mut self, op: WriteOp, value_bytes: u64, index: u64) -> OpResult {
        match op {
            WriteOp::Put { key, value, return_previous, lease } => {
                if lease != 0 && !self.leases.contains_key(&lease) {
                    return refused(ErrorCode::NotFound);
                }
                let before = self.data.get(&key).cloned();
                let revision = self.set(key, value, Some(lease));
                let previous = return_previous.then_some(before);
                Ok(Success::Put { revision, index, previous })
            }
            WriteOp::Update { key, value, lease, return_previous } => {
                self.extended.extend(value.is_none().then(|| key.clone()));
                self.update(key, value, lease, return_previous, index)
            }
            WriteOp::Append { key, value } => {
                self.has_appended = true;
                self.extended.push(key.clone());
                let mut whole =
                    self.data.get(&key).map(|old| old.value.to_vec()).unwrap_or_default();
                whole.extend_from_slice(&value);
                let length = whole.len() as u64;
                if length > value_bytes {
                    return refused(ErrorCode::TooLarge);
                }
                let revision = self.set(key, whole.into(), None);
                Ok(Success::Append { revision, index, length })
            }
            WriteOp::Delete { key, return_previous } => {
                let before = self.unset(&key);
                let deleted = u64::from(before.is_some());
                let previous = return_previous.then_some(before);
                Ok(Success::Delete { revision: self.writes + 1, index, deleted, previous })
            }
            WriteOp::CompareAndSwap { key, expect, value } => {
                let swapped = self.is_as_expected(&key, &expect);
                match value {
                    Some(value) if swapped => drop(self.set(key.clone(), value, None)),
                    None if swapped => drop(self.unset(&key)),
                    Some(_) | None => {}
                }
                let entry = self.data.get(&key).cloned();
                let revision = self.writes + 1;
                Ok(Success::CompareAndSwap { revision, index, swapped, entry })
            }
            WriteOp::Increment { key, by } => self.increment(key, by, index),
            WriteOp::DeleteRange { keys, return_previous } => {
                self.delete_range(&keys, return_previous, value_bytes, index)
            }
            WriteOp::Transaction(transaction) => self.transact(&transaction, value_bytes, index),
            WriteOp::GrantLease { lease, ttl_ms } => self.grant(lease, ttl_ms),
            WriteOp::RevokeLease { lease } => self.revoke(lease, index),
            WriteOp::EndLeaseWhenEmpty { lease } => self.end_when_empty(lease),
            WriteOp::Compact { revision } => self.compact(revision, index),
            WriteOp::SetQuota { prefix, bytes } => {
                self.set_quota(prefix, bytes);
                Ok(Success::Put { revision: self.writes + 1, index, previous: None })
            }
            WriteOp::Queue { op, unix_ms } => self.write_to_queue(*op, unix_ms, index),
            WriteOp::Expiring { op, ttl_ms } => {
                self.write_expiring(*op, ttl_ms, value_bytes, index)
            }
            WriteOp::Touch { key, ttl_ms } => self.touch_key(key, ttl_ms, index),
            WriteOp::Users(_) | WriteOp::Copy(_) => {
                unreachable!("these have their own simulations")
            }
            WriteOp::Access(op) => self.access(*op, index),
        }
    }

    fn is_as_expected(&self, key: &Bytes, expect: &Expect) -> bool {
        let found = self.data.get(key);
        match expect {
            Expect::Absent | Expect::ModRevision(0) => found.is_none(),
            Expect::Value(value) => found.is_some_and(|entry| entry.value == *value),
            Expect::ModRevision(at) => found.is_some_and(|entry| entry.mod_revision == *at),
        }
    }

    fn increment(&mut self, key: Bytes, by: i64, index: u64) -> OpResult {
        let number = match self.data.get(&key) {
            None => Some(0),
            Some(entry) => number(&entry.value),
        };
        let Some(number) = number.and_then(|number| number.checked_add(by)) else {
            return refused(ErrorCode::BadRequest);
        };
        let revision = self.set(key, Bytes::from(number.to_string()), None);
        Ok(Success::Increment { revision, index, number })
    }

    /// Writes a key and attaches it to `lease`. With `None`, the key keeps its current lease.
    fn set(&mut self, key: Bytes, value: Bytes, lease: Option<u64>) -> u64 {
        self.writes += 1;
        let revision = self.writes + 1;
        let before = self.data.get(&key);
        let entry = KeyValue {
            key: key.clone(),
            value,
            create_revision: before.map_or(revision, |old| old.create_revision),
            mod_revision: revision,
            version: before.map_or(1, |old| old.version + 1),
            lease: lease.unwrap_or_else(|| before.map_or(0, |old| old.lease)),
        };
        let before = self.data.insert(key, entry);
        self.note_departure(before.as_ref());
        revision
    }

    fn unset(&mut self, key: &Bytes) -> Option<KeyValue> {
        let before = self.data.remove(key);
        self.writes += u64::from(before.is_some());
        self.note_departure(before.as_ref());
        before
    }
}

/// A decimal number, written as the store writes it.
fn number(text: &[u8]) -> Option<i64> {
    if text.starts_with(b"+") {
        return None;
    }
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Converts an executed entry for the history checkers.
fn logged(done: &Execution) -> Vec<LoggedWrite> {
    let index = done.index;
    match &done.op {
        Some(op) if is_judged(op) => {
            let worked = done.fresh && matches!(done.result, Some(Ok(_)));
            worked.then(|| LoggedWrite { index, op: op_of(op) }).into_iter().collect()
        }
        _ => {
            let silent = || LoggedWrite { index, op: Op::Transaction(Transaction::default()) };
            (0..done.raised).map(|_| silent()).collect()
        }
    }
}

/// Whether the history checkers cover this write.
fn is_judged(op: &WriteOp) -> bool {
    op.key().is_some_and(|key| !is_leased(key))
}

/// The client operation that corresponds to a write.
fn op_of(op: &WriteOp) -> Op {
    match op.clone() {
        WriteOp::Put { key, value, return_previous, lease } => {
            Op::Put(Put { key, value, lease, return_previous })
        }
        WriteOp::Append { key, value } => Op::Append(Append { key, value }),
        WriteOp::Delete { key, return_previous } => Op::Delete(Delete { key, return_previous }),
        WriteOp::CompareAndSwap { key, expect, value } => {
            Op::CompareAndSwap(CompareAndSwap { key, expect, value })
        }
        WriteOp::Increment { key, by } => Op::Increment(Increment { key, by }),
        WriteOp::DeleteRange { .. }
        | WriteOp::Update { .. }
        | WriteOp::Transaction(_)
        | WriteOp::GrantLease { .. }
        | WriteOp::RevokeLease { .. }
        | WriteOp::EndLeaseWhenEmpty { .. }
        | WriteOp::Access(_)
        | WriteOp::Users(_)
        | WriteOp::Copy(_)
        | WriteOp::SetQuota { .. }
        | WriteOp::Queue { .. }
        | WriteOp::Expiring { .. }
        | WriteOp::Touch { .. }
        | WriteOp::Compact { .. } => Op::Transaction(Transaction::default()),
    }
}

/// Whether two results are equal, ignoring message texts and the amount of history kept.
#[must_use]
pub fn same(one: &OpResult, other: &OpResult) -> bool {
    match (one, other) {
        (Ok(Success::Resolved(one)), Ok(Success::Resolved(other))) => match (&**one, &**other) {
            (Resolved::Executed(one), Resolved::Executed(other)) => same(one, other),
            (one, other) => one == other,
        },
        (Ok(one @ Success::Compact { .. }), Ok(other @ Success::Compact { .. })) => {
            one.place() == other.place()
        }
        (Ok(one), Ok(other)) => one == other,
        (Err(one), Err(other)) => {
            let revisions = one.revision.zip(other.revision);
            one.code == other.code && revisions.is_none_or(|(one, other)| one == other)
        }
        (Ok(_), Err(_)) | (Err(_), Ok(_)) => false,
    }
}
