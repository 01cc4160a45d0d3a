//! Reduces a request to its operation and one key or prefix.

use bytes::Bytes;
use quorate_protocol::wire::client::{KeyRange, QueueKey, Watched};
use quorate_state::kv::{ReadOp, Transaction, WriteOp};

/// The most bytes kept of a key. A longer one counts as a prefix.
const KEY_BYTES: usize = 128;

/// What an [`Activity`]'s key stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// The operation has no key.
    Nothing,
    Key,
    /// Some or all keys that begin with the key.
    Prefix,
}

/// What a request does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Activity {
    pub(super) operation: &'static str,
    pub(super) key: Bytes,
    pub(super) reach: Reach,
    pub(super) is_write: bool,
    /// The key of a refused write is not looked up, because the client may have no right to it.
    pub(super) is_refused: bool,
}

impl Activity {
    /// An operation without a key.
    pub(crate) fn named(operation: &'static str) -> Self {
        Self::on(operation, (Bytes::new(), Reach::Nothing))
    }

    pub(crate) fn refused_if(self, is_refused: bool) -> Self {
        Self { is_refused, ..self }
    }

    pub(crate) fn of_write(op: &WriteOp) -> Self {
        let on_key = |operation, key: &Bytes| Self::on(operation, (key.clone(), Reach::Key));
        let activity = match op {
            WriteOp::Put { key, .. } | WriteOp::Update { key, .. } => on_key("put", key),
            WriteOp::Append { key, .. } => on_key("append", key),
            WriteOp::Delete { key, .. } => on_key("delete", key),
            WriteOp::CompareAndSwap { key, .. } => on_key("compare_and_swap", key),
            WriteOp::Increment { key, .. } => on_key("increment", key),
            WriteOp::DeleteRange { keys, .. } => Self::on_range("delete", "delete_range", keys),
            WriteOp::Transaction(transaction) => return Self::of_transaction(transaction),
            WriteOp::Expiring { op, .. } => return Self::of_write(op),
            WriteOp::Touch { key, .. } => on_key("touch", key),
            WriteOp::Queue { op, .. } => Self::on_queue(op.name(), &op.queue),
            WriteOp::GrantLease { .. } => Self::named("lease_grant"),
            WriteOp::RevokeLease { .. } => Self::named("lease_revoke"),
            WriteOp::EndLeaseWhenEmpty { .. } => Self::named("lease_end_when_empty"),
            WriteOp::Compact { .. } => Self::named("compact"),
            WriteOp::Access(_) | WriteOp::Users(_) => Self::named("access"),
            WriteOp::SetQuota { .. } => Self::named("quota"),
            WriteOp::Copy(_) => Self::named("migrate"),
        };
        Self { is_write: true, ..activity }
    }

    /// A transaction is represented by its first write or, if it has none, by its first comparison.
    fn of_transaction(transaction: &Transaction) -> Self {
        let operation = "transaction";
        if let Some(write) = transaction.writes().next() {
            return Self { operation, ..Self::of_write(write) };
        }
        match transaction.compare.first() {
            Some(compare) => Self::on(operation, (compare.key.clone(), Reach::Key)),
            None => Self::named(operation),
        }
    }

    pub(crate) fn of_read(op: &ReadOp) -> Self {
        match op {
            ReadOp::Get(get) => Self::on("get", (get.key.clone(), Reach::Key)),
            ReadOp::Range(range, ..) => Self::of_range(&range.keys),
            ReadOp::Select(selection) => Self::of_range(&selection.range.keys),
            ReadOp::Lease(..) | ReadOp::LeaseTime(_) => Self::named("lease_info"),
            ReadOp::Leases(_) => Self::named("leases"),
            ReadOp::Ttl(key) => Self::on("ttl", (key.clone(), Reach::Key)),
            ReadOp::Queues(_) => Self::named("queues"),
            ReadOp::QueueItems(asked, _) => Self::on_queue("queue_items", &asked.queue),
            ReadOp::Tokens => Self::named("tokens"),
        }
    }

    pub(crate) fn of_range(keys: &KeyRange) -> Self {
        Self::on_range("get", "range", keys)
    }

    pub(crate) fn of_watch(keys: &Watched) -> Self {
        let subject = match keys {
            Watched::Key(key) => (key.clone(), Reach::Key),
            Watched::Prefix(prefix) => (prefix.clone(), Reach::Prefix),
            Watched::Range { start, end } => between(start, end),
        };
        Self::on("watch", subject)
    }

    fn on_queue(operation: &'static str, queue: &str) -> Self {
        Self::on(operation, (QueueKey::folder(queue), Reach::Prefix))
    }

    fn on_range(of_one: &'static str, of_many: &'static str, keys: &KeyRange) -> Self {
        let subject = match keys {
            KeyRange::Prefix(prefix) => (prefix.clone(), Reach::Prefix),
            KeyRange::Between { start, end } => between(start, end),
        };
        Self::on(if subject.1 == Reach::Key { of_one } else { of_many }, subject)
    }

    fn on(operation: &'static str, (key, reach): (Bytes, Reach)) -> Self {
        Self { operation, key, reach, is_write: false, is_refused: false }
    }

    /// A copy that is small, and does not keep the request's whole message in memory.
    pub(super) fn kept(&self) -> Self {
        let key = Bytes::copy_from_slice(&self.key[..self.key.len().min(KEY_BYTES)]);
        let reach = if key.len() < self.key.len() { Reach::Prefix } else { self.reach };
        Self { key, reach, ..*self }
    }
}

/// The key or the longest prefix that covers `[start, end)`. etcd's clients write both as a range.
fn between(start: &Bytes, end: &[u8]) -> (Bytes, Reach) {
    if end.strip_suffix(&[0]) == Some(start) {
        return (start.clone(), Reach::Key);
    }
    let shared = shared_length(start, end);
    let is_next = |(own, last): (&u8, &u8)| own.checked_add(1) == Some(*last);
    let ends_prefix =
        end.len() == shared + 1 && start.get(shared).zip(end.last()).is_some_and(is_next);
    (start.slice(..shared + usize::from(ends_prefix)), Reach::Prefix)
}

/// How many bytes both keys begin with.
pub(super) fn shared_length(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}
