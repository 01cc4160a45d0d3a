//! The oracle's model of what counts towards the quota. It counts everything again after each
//! entry, and learns what a write adds by executing it on a copy of the keys.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::types::Index;
use quorate_protocol::wire::client::{AccessOp, ItemState, QueueAction, Retries};
use quorate_state::kv::{Account, Command, Growth, StateMachine, Step, WriteOp};
use serde::Serialize;

use super::queue_items::unused_room;
use super::quotas::{KEY_BYTES, size};
use super::sessions::Session;
use super::{Oracle, number};

const LEASE_BYTES: u64 = 192;
const SESSION_BYTES: u64 = 256;

/// The sizes and the limits of a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// The parts of the store.
    pub account: Account,
    /// Their sum.
    pub total: u64,
    /// The limit on all replies; 0 for none.
    pub reply_limit: u64,
    /// The size and the quota of each prefix that has a quota.
    pub prefixes: Vec<(u64, u64)>,
    /// How many of those have reached four fifths of their quota.
    pub nearly_full: u64,
}

impl Sizes {
    /// What a real state reports.
    pub(crate) fn of(state: &StateMachine) -> Self {
        let summary = state.summary();
        Self {
            account: summary.account,
            total: summary.size_bytes,
            reply_limit: summary.reply_limit_bytes,
            prefixes: state.quotas().map(|(_, it)| (it.size_bytes, it.quota_bytes)).collect(),
            nearly_full: summary.prefixes_near_quota,
        }
    }
}

impl Oracle {
    /// What the keys under a prefix count towards its quota.
    pub(crate) fn size_under(&self, prefix: &[u8]) -> u64 {
        size(&self.data, prefix)
    }

    /// The sizes after the entry at `index`.
    #[must_use]
    pub fn sizes_at(&self, index: Index) -> Option<&Sizes> {
        self.sizes.get(usize::try_from(index.0.checked_sub(1)?).ok()?)
    }

    pub(super) fn count(&self) -> Sizes {
        let keys = size(&self.data, b"") + unused_room(&self.data);
        let leases = self.leases.len() as u64 * LEASE_BYTES;
        let sessions = self.sessions.len() as u64 * SESSION_BYTES;
        let replies = self.sessions.values().map(Session::reply_bytes).sum();
        let tokens = self.tokens.iter().map(|(number, it)| (number, self.stored(*number, it)));
        let tokens: BTreeMap<_, _> = tokens.collect();
        // The table begins with the letter of its mode.
        let access = if tokens.is_empty() { 0 } else { access_bytes(&("o", tokens)) };
        let prefixes = self.quotas.iter().map(|(prefix, it)| (size(&self.data, prefix), it.bytes));
        let prefixes: Vec<_> = prefixes.collect();
        let nearly_full = prefixes.iter().filter(|(size, quota)| *size >= quota / 5 * 4).count();
        Sizes {
            account: Account { keys, leases, sessions, replies, access },
            total: keys + leases + sessions + replies + access,
            reply_limit: self.reply_limit,
            prefixes,
            nearly_full: nearly_full as u64,
        }
    }

    /// An oracle that has only the keys of a revision, and the present leases.
    pub(crate) fn keys_at(&self, revision: u64) -> Self {
        let data = self.data_at(revision);
        Self { data, writes: revision - 1, leases: self.leases.clone(), ..Self::default() }
    }

    /// Checks a node's forecast for a command.
    pub(crate) fn check_growth(&self, command: &Bytes, found: Growth) -> Result<(), String> {
        let op = write_of(command);
        let expected = match &op {
            None => Growth::default(),
            Some(WriteOp::Access(op)) => {
                Growth { most_bytes: access_bytes(op), is_small: true, changes_access: true }
            }
            Some(WriteOp::GrantLease { .. }) => {
                Growth { most_bytes: LEASE_BYTES, ..Growth::default() }
            }
            Some(op) if single_writes(op).into_iter().any(is_rough) => {
                let is_right = self.may_expect(op, found);
                return is_right
                    .then_some(())
                    .ok_or_else(|| format!("expects {found:?} of {op:?}"));
            }
            Some(op) => {
                let most_bytes = self.most_added(op);
                let is_small = most_bytes == 0 || self.is_small(op).unwrap_or(found.is_small);
                Growth { most_bytes, is_small, changes_access: false }
            }
        };
        if found != expected {
            return Err(format!("expects {found:?} instead of {expected:?} of {op:?}"));
        }
        Ok(())
    }

    /// Checks a [rough](is_rough) forecast: a full store can be drained, and cannot be filled further.
    fn may_expect(&self, op: &WriteOp, found: Growth) -> bool {
        let is_free = found.most_bytes == 0;
        let queue = match op {
            WriteOp::Queue { op, .. } => op,
            WriteOp::Transaction(_) => return true,
            _ => return found.most_bytes >= self.added(op),
        };
        match &queue.action {
            QueueAction::Put { .. } => !found.is_small && found.most_bytes >= self.added(op),
            QueueAction::Take { retries: Retries { dead: None, .. }, .. } => {
                let has_claims = !self.items_in(&queue.queue, ItemState::Taken).is_empty();
                found.is_small && (is_free || has_claims)
            }
            QueueAction::Take { .. }
            | QueueAction::GiveBack { retries: Retries { dead: Some(_), .. }, .. }
            | QueueAction::Retry { to: Some(_), .. } => found.is_small,
            QueueAction::Acknowledge { .. }
            | QueueAction::GiveBack { .. }
            | QueueAction::Retry { .. }
            | QueueAction::Remove { .. } => is_free,
        }
    }

    /// What a write adds to the keys, apart from the digit by which a queue's counter may grow.
    fn added(&self, op: &WriteOp) -> u64 {
        let mut after = self.clone();
        drop(after.operate(op.clone(), u64::MAX, 0));
        size(&after.data, b"").saturating_sub(size(&self.data, b"") + 1)
    }

    /// What a write adds if each key gets the longest value that any branch can give it.
    fn most_added(&self, op: &WriteOp) -> u64 {
        let stored = |key: &Bytes| self.data.get(key).map(|entry| entry.value.len());
        let mut longest = BTreeMap::new();
        for (key, op) in single_writes(op).into_iter().filter_map(|op| Some((op.key()?, op))) {
            let before = longest.get(key).copied().unwrap_or(stored(key));
            let after = match op {
                WriteOp::Update { value: None, .. } => continue,
                WriteOp::Put { value, .. }
                | WriteOp::Update { value: Some(value), .. }
                | WriteOp::CompareAndSwap { value: Some(value), .. } => Some(value.len()),
                WriteOp::Append { value, .. } => Some(before.unwrap_or(0) + value.len()),
                WriteOp::Increment { by, .. } => {
                    let entry = self.data.get(key).filter(|_| !longest.contains_key(key));
                    let sum = entry.and_then(|entry| number(&entry.value)?.checked_add(*by));
                    Some(sum.unwrap_or(i64::MIN).to_string().len())
                }
                _ => None,
            };
            longest.insert(key, before.max(after));
        }
        let bytes = |key: &Bytes, it: Option<usize>| it.map_or(0, |it| key.len() + it + KEY_BYTES);
        longest.iter().map(|(key, it)| (bytes(key, *it) - bytes(key, stored(key))) as u64).sum()
    }

    /// Whether a write may use the reserve. `None` if it fails, or if a node cannot know that
    /// without executing it.
    fn is_small(&self, op: &WriteOp) -> Option<bool> {
        let mut after = self.clone();
        after.operate(op.clone(), u64::MAX, 0).ok()?;
        let added = size(&after.data, b"").saturating_sub(size(&self.data, b""));
        let creates = after.data.keys().any(|key| !self.data.contains_key(key));
        let is_small = added == 0 || (!creates && !after.has_appended && added <= 4_096);
        let writes = single_writes(op);
        // A new number counts with its greatest length, which may outweigh a delete.
        let is_rough =
            writes.len() > 1 && writes.iter().any(|it| matches!(it, WriteOp::Increment { .. }));
        // A forecast does not see that such an update may change a later condition.
        let may_mislead = writes.iter().any(|it| matches!(it, WriteOp::Update { value: None, .. }));
        let is_known = if is_small { !is_rough && !reads_own_writes(op) } else { !may_mislead };
        is_known.then_some(is_small)
    }
}

/// Whether the documentation gives only bounds for the forecast of this write.
fn is_rough(op: &WriteOp) -> bool {
    matches!(op, WriteOp::Queue { .. } | WriteOp::Expiring { .. } | WriteOp::Touch { .. })
}

/// Whether any branch of a command stores something, so that it needs space.
pub(crate) fn needs_space(command: &Bytes) -> bool {
    write_of(command).iter().flat_map(single_writes).any(|op| match op {
        WriteOp::Put { .. }
        | WriteOp::Update { .. }
        | WriteOp::Append { .. }
        | WriteOp::Increment { .. }
        | WriteOp::Expiring { .. }
        | WriteOp::Touch { .. }
        | WriteOp::GrantLease { .. } => true,
        WriteOp::Queue { op, .. } => match &op.action {
            QueueAction::Put { .. } | QueueAction::Take { .. } => true,
            // A queue that the caller names needs room for its counter.
            QueueAction::GiveBack { retries: Retries { dead: to, .. }, .. }
            | QueueAction::Retry { to, .. } => to.is_some(),
            QueueAction::Acknowledge { .. } | QueueAction::Remove { .. } => false,
        },
        WriteOp::CompareAndSwap { value, .. } => value.is_some(),
        WriteOp::Access(op) => matches!(**op, AccessOp::Create { .. } | AccessOp::Grant { .. }),
        WriteOp::Delete { .. }
        | WriteOp::DeleteRange { .. }
        | WriteOp::RevokeLease { .. }
        | WriteOp::EndLeaseWhenEmpty { .. }
        | WriteOp::SetQuota { .. }
        | WriteOp::Compact { .. }
        | WriteOp::Transaction(_) => false,
        WriteOp::Users(_) | WriteOp::Copy(_) => unreachable!("these have their own simulations"),
    })
}

fn write_of(command: &Bytes) -> Option<WriteOp> {
    let command = Command::decode(command).ok()?;
    let command = if let Command::By { command, .. } = command { *command } else { command };
    if let Command::Write { op, .. } = command { Some(op) } else { None }
}

fn writes_in(steps: &[Step]) -> impl Iterator<Item = &WriteOp> {
    steps.iter().filter_map(|step| if let Step::Write(op) = step { Some(op) } else { None })
}

/// The writes of all branches, without the transactions around them.
fn single_writes(op: &WriteOp) -> Vec<&WriteOp> {
    let WriteOp::Transaction(all) = op else { return vec![op] };
    writes_in(&all.success).chain(writes_in(&all.failure)).flat_map(single_writes).collect()
}

/// Whether a condition or a range follows a write in some branch.
fn reads_own_writes(op: &WriteOp) -> bool {
    use WriteOp::{CompareAndSwap, DeleteRange, Transaction};
    let Transaction(all) = op else { return false };
    let reads =
        |op: &WriteOp| matches!(op, Transaction(_) | CompareAndSwap { .. } | DeleteRange { .. });
    let mut branches = [&all.success, &all.failure].into_iter();
    branches.any(|it| writes_in(it).skip(1).any(reads) || writes_in(it).any(reads_own_writes))
}

/// Tokens count with eight times their stored size.
fn access_bytes(stored: &impl Serialize) -> u64 {
    rmp_serde::to_vec(stored).map_or(0, |bytes| bytes.len() as u64 * 8)
}
