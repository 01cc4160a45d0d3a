//! Executes a single write, alone or as a step of a transaction.

use std::convert::Infallible;

use bytes::Bytes;
use quorate_protocol::types::{Index, LeaseId};
use quorate_protocol::wire::client::{ErrorCode, Expect, Failure, KeyValue, OpResult, Success};

use super::transaction_run::TransactionRun;
use crate::kv::command::write::WriteOp;
use crate::kv::data::hash_checks::found_damage;
use crate::kv::data::leases::{named_lease, no_key, no_lease};
use crate::kv::data::ranges::REMOVED;
use crate::kv::data::reply_size::answer_bytes;
use crate::kv::data::{Attachment, Data};
use crate::kv::dirty_records::Changes;
use crate::kv::history::Rewrite;
use crate::kv::item::Item;
use crate::kv::value::Value;

/// Executes the write of the entry at `index`. `value_bytes` is the limit on the length of a value.
pub(super) struct WriteExecutor<'a> {
    data: &'a mut Data,
    changes: &'a mut Changes,
    index: Index,
    value_bytes: u64,
    /// Whether the write may still be rolled back.
    is_tentative: bool,
}

impl<'a> WriteExecutor<'a> {
    pub(super) fn new(
        data: &'a mut Data,
        changes: &'a mut Changes,
        index: Index,
        value_bytes: u64,
    ) -> Self {
        Self { data, changes, index, value_bytes, is_tentative: false }
    }

    /// For a step of a transaction, which commits its appends later.
    pub(super) fn tentative(self) -> Self {
        Self { is_tentative: true, ..self }
    }

    /// Checks and executes a write that is not part of a transaction.
    pub(super) fn execute(&mut self, op: WriteOp) -> OpResult {
        self.data.require_open()?;
        self.data.checks().check_write(&op)?;
        self.data.check_lease_room(&op)?;
        self.data.leases_mut().begin_write();
        let success = if self.data.quotas().may_refuse(&op) {
            // Only the result shows whether it exceeds a quota, so the write must be undoable.
            self.transaction_run().try_write(op)?
        } else {
            self.execute_unchecked(op)?
        };
        self.data.leases_mut().end_emptied(self.changes);
        Ok(success)
    }

    /// Executes [`Command::Due`](crate::kv::Command::Due). During a copy the source owns the keys.
    pub(super) fn make_due(&mut self, unix_ms: u64) -> OpResult {
        if self.data.copying().is_some() {
            return Ok(Success::Empty);
        }
        self.data.leases_mut().begin_write();
        let success = self.transaction_run().make_due(unix_ms)?;
        self.data.leases_mut().end_emptied(self.changes);
        Ok(success)
    }

    /// Like [`Self::execute`], but the caller checks the key's hash, the quotas, and that its lease
    /// has room.
    pub(super) fn execute_unchecked(&mut self, op: WriteOp) -> OpResult {
        match op {
            WriteOp::Put { key, value, return_previous, lease } => {
                let lease = LeaseId::new(lease);
                self.data.leases().check_exists(lease)?;
                Ok(self.put(&key, &value, lease, return_previous))
            }
            WriteOp::Update { key, value, lease, return_previous } => {
                self.data.leases().check_exists(lease.and_then(LeaseId::new))?;
                let item = self.data.existing(&key)?;
                let lease = lease.map_or(item.lease, LeaseId::new);
                match value {
                    Some(value) => Ok(self.put(&key, &value, lease, return_previous)),
                    None => self.keep_value(&key, lease, return_previous),
                }
            }
            WriteOp::Append { key, value } => self.append(&key, &value),
            WriteOp::Delete { key, return_previous } => Ok(self.delete(&key, return_previous)),
            WriteOp::CompareAndSwap { key, expect, value } => {
                Ok(self.compare_and_swap(copied(&key), &expect, value, Attachment::Keep))
            }
            WriteOp::Increment { key, by } => self.increment(&key, by, Attachment::Keep),
            WriteOp::Expiring { op, ttl_ms } => self.expiring(*op, ttl_ms),
            WriteOp::Touch { key, ttl_ms } => self.touch(&key, ttl_ms),
            op @ WriteOp::Queue { .. } => self.transaction_run().try_write(op),
            WriteOp::DeleteRange { keys, return_previous } => {
                let room = return_previous.then(|| answer_bytes(self.value_bytes));
                let count = self.data.count_for_removal(&keys, REMOVED, 0)?;
                let success = self.data.result_of_removal(&keys, count, room, self.index)?;
                self.data.remove_range(&keys, self.changes);
                Ok(success)
            }
            WriteOp::Transaction(transaction) => self.transaction_run().transact(*transaction),
            WriteOp::GrantLease { lease, ttl_ms } => {
                // The node that took the request has replaced 0 by a random number.
                let unnumbered = || Failure::new(ErrorCode::BadRequest, "a lease has the number 0");
                let lease = LeaseId::new(lease).ok_or_else(unnumbered)?;
                self.data.leases_mut().grant(lease, ttl_ms, self.changes).map(Success::Lease)
            }
            WriteOp::RevokeLease { lease } => {
                let deleted = self
                    .data
                    .end_lease(named_lease(lease)?, self.changes)
                    .ok_or_else(|| no_lease(lease))?;
                let revision = self.data.revision();
                let index = self.index.0;
                let previous = None;
                Ok(Success::Delete { revision, index, deleted, previous })
            }
            WriteOp::EndLeaseWhenEmpty { lease } => self
                .data
                .leases_mut()
                .end_when_empty(named_lease(lease)?, self.changes)
                .map(Success::Lease),
            WriteOp::Access(_) | WriteOp::Users(_) | WriteOp::Copy(_) => {
                Err(Failure::new(ErrorCode::Internal, "this write cannot be in a transaction"))
            }
            WriteOp::SetQuota { prefix, bytes } => {
                self.data.set_quota(&prefix, bytes)?;
                Ok(Success::Put {
                    revision: self.data.revision(),
                    index: self.index.0,
                    previous: None,
                })
            }
            WriteOp::Compact { revision } => {
                let oldest = self.changes.history.compact(revision, self.data.revision())?;
                Ok(Success::Compact { revision: self.data.revision(), index: self.index.0, oldest })
            }
        }
    }

    /// Executes a write that gives its key a lease of its own.
    fn expiring(&mut self, op: WriteOp, ttl_ms: u64) -> OpResult {
        let key = op.key().cloned().unwrap_or_default();
        self.with_own_lease(&key, ttl_ms, |executor, lease| {
            let attachment = Attachment::Set(Some(lease));
            if let WriteOp::Put { value, return_previous, lease: 0, .. } = op {
                Ok(executor.put(&key, &value, Some(lease), return_previous))
            } else if let WriteOp::CompareAndSwap { expect, value, .. } = op {
                Ok(executor.compare_and_swap(copied(&key), &expect, value, attachment))
            } else if let WriteOp::Increment { by, .. } = op {
                // A counter keeps its expiry, however busy it is.
                let expires = executor.data.map().get(&key).is_some_and(|it| it.lease.is_some());
                executor.increment(&key, by, if expires { Attachment::Keep } else { attachment })
            } else {
                Err(Failure::new(ErrorCode::BadRequest, "this write cannot have a time to live"))
            }
        })
    }

    fn touch(&mut self, key: &[u8], ttl_ms: Option<u64>) -> OpResult {
        let present = self.data.map().get(key).ok_or_else(no_key)?.lease;
        let present = present.and_then(|lease| self.data.leases().info(lease, 0, false).ok());
        let Some(ttl_ms) = ttl_ms.or(present.map(|lease| lease.ttl_ms)) else {
            return Ok(Success::Put {
                revision: self.data.revision(),
                index: self.index.0,
                previous: None,
            });
        };
        self.with_own_lease(key, ttl_ms, |executor, lease| {
            executor.keep_value(key, Some(lease), false)
        })
    }

    /// Offers `write` a new lease, and grants it if the key has it afterwards.
    fn with_own_lease(
        &mut self,
        key: &[u8],
        ttl_ms: u64,
        write: impl FnOnce(&mut Self, LeaseId) -> OpResult,
    ) -> OpResult {
        let lease = self.data.leases().number_for(key, self.data.revision() + 1);
        let success = write(self, lease)?;
        if self.data.map().get(key).is_some_and(|item| item.lease == Some(lease)) {
            self.data.leases_mut().grant_own(lease, ttl_ms, self.changes)?;
        }
        Ok(success)
    }

    fn put(
        &mut self,
        key: &[u8],
        value: &[u8],
        lease: Option<LeaseId>,
        return_previous: bool,
    ) -> Success {
        let mut previous = None;
        let Ok(_) =
            self.data.write(key, Attachment::Set(lease), Rewrite::Replaces, self.changes, |item| {
                if return_previous {
                    previous = Some(item.map(|item| item.entry(copied(key))));
                }
                Ok::<_, Infallible>(Value::copied(value))
            });
        Success::Put { revision: self.data.revision(), index: self.index.0, previous }
    }

    fn keep_value(
        &mut self,
        key: &[u8],
        lease: Option<LeaseId>,
        return_previous: bool,
    ) -> OpResult {
        let previous =
            return_previous.then(|| self.data.map().get(key).map(|it| it.entry(copied(key))));
        self.extend(key, &Bytes::new(), Attachment::Set(lease), u64::MAX)?;
        Ok(Success::Put { revision: self.data.revision(), index: self.index.0, previous })
    }

    fn append(&mut self, key: &[u8], tail: &Bytes) -> OpResult {
        let length = self.extend(key, tail, Attachment::Keep, self.value_bytes)?;
        Ok(Success::Append { revision: self.data.revision(), index: self.index.0, length })
    }

    /// Adds `tail` to the value of `key`, and returns the new length, which may be at most `limit`.
    fn extend(
        &mut self,
        key: &[u8],
        tail: &Bytes,
        lease: Attachment,
        limit: u64,
    ) -> Result<u64, Failure> {
        let mut length = 0;
        let mut touched = Ok(0);
        let written = self.data.write(key, lease, Rewrite::Extends, self.changes, |item| {
            length = item.map_or(0, |item| item.value.len()) as u64 + tail.len() as u64;
            if length > limit {
                return Err(too_large(length, limit));
            }
            let Some(head) = item else { return Ok(Value::copied(tail)) };
            let appended = match self.is_tentative {
                true => head.value.tentatively_appended(tail),
                false => head.value.appended(tail),
            };
            touched = appended.as_ref().map(|it| it.touched).map_err(|cause| *cause);
            appended.map(|it| it.value).map_err(|_| found_damage())
        });
        match touched {
            Ok(bytes) => self.data.work().touch(bytes),
            Err(cause) => self.data.note_damage(cause),
        }
        written.map(|_| length)
    }

    fn delete(&mut self, key: &Bytes, return_previous: bool) -> Success {
        let removed = self.data.remove(key, self.changes);
        let deleted = u64::from(removed.is_some());
        let previous = return_previous.then(|| removed.map(|item| item.entry(copied(key))));
        Success::Delete { revision: self.data.revision(), index: self.index.0, deleted, previous }
    }

    fn increment(&mut self, key: &[u8], by: i64, lease: Attachment) -> OpResult {
        let mut number = 0;
        self.data.write(key, lease, Rewrite::Replaces, self.changes, |item| {
            let found = item.map_or(Some(0), |item| item.value.with(parse_number));
            let found = found.ok_or_else(not_a_number)?;
            number = found.checked_add(by).ok_or_else(|| overflow(found, by))?;
            Ok(Value::copied(number.to_string().as_bytes()))
        })?;
        Ok(Success::Increment { revision: self.data.revision(), index: self.index.0, number })
    }

    fn compare_and_swap(
        &mut self,
        key: Bytes,
        expect: &Expect,
        value: Option<Bytes>,
        lease: Attachment,
    ) -> Success {
        let found = self.data.map().get(&key);
        let swapped = is_expected(expect, found);
        let entry = if !swapped {
            found.map(|item| item.entry(key))
        } else if let Some(value) = value {
            Some(self.swap(key, &value, lease))
        } else {
            self.data.remove(&key, self.changes);
            None
        };
        Success::CompareAndSwap {
            revision: self.data.revision(),
            index: self.index.0,
            swapped,
            entry,
        }
    }

    /// Writes `key`, and returns its new entry.
    fn swap(&mut self, key: Bytes, value: &[u8], lease: Attachment) -> KeyValue {
        let stored = Value::copied(value);
        // The session caches the reply, which should not hold a second copy of the value.
        let value = stored.read_or_exit();
        let Ok(written) = self
            .data
            .write(&key, lease, Rewrite::Replaces, self.changes, |_| Ok::<_, Infallible>(stored));
        KeyValue {
            key,
            value,
            create_revision: written.create_revision,
            mod_revision: self.data.revision(),
            version: written.version,
            lease: LeaseId::or_zero(written.lease),
        }
    }

    fn transaction_run(&mut self) -> TransactionRun<'_> {
        TransactionRun::new(self.data, self.changes, self.index, self.value_bytes)
    }
}

/// Copies a key for a reply. The session keeps the reply, and a slice would keep the whole batch in
/// memory.
fn copied(key: &[u8]) -> Bytes {
    Bytes::copy_from_slice(key)
}

pub(super) fn is_expected(expect: &Expect, found: Option<&Item>) -> bool {
    match expect {
        Expect::Absent | Expect::ModRevision(0) => found.is_none(),
        Expect::Value(value) => found.is_some_and(|item| item.value.with(|own| own == value)),
        Expect::ModRevision(revision) => found.is_some_and(|item| item.mod_revision == *revision),
    }
}

/// Parses an `i64` written as ASCII digits with an optional leading `-`. Rejects a `+`, spaces and
/// an empty value. Accepts leading zeros and `-0`, although an increment never writes them.
pub(super) fn parse_number(value: &[u8]) -> Option<i64> {
    if value.first() == Some(&b'+') {
        return None;
    }
    std::str::from_utf8(value).ok()?.parse().ok()
}

fn not_a_number() -> Failure {
    let message = "the value is not a decimal integer of 64 bits, so nothing can be added to \
                   it: put a number first";
    Failure::new(ErrorCode::BadRequest, message)
}

fn overflow(found: i64, by: i64) -> Failure {
    let message = format!("{found} plus {by} overflows a 64-bit integer: use a `by` closer to 0");
    Failure::new(ErrorCode::BadRequest, message)
}

fn too_large(size: u64, limit: u64) -> Failure {
    let message =
        format!("the value would be {size} bytes long, the limit is {limit}: append less");
    Failure::new(ErrorCode::TooLarge, message)
}
