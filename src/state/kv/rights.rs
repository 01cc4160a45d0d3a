//! The one table of the rights that requests need, whichever protocol they come from. A node checks
//! them when a request arrives, and those of a write again when its entry is applied. So a change
//! to a write's rights would also change the results of existing logs.

use bytes::Bytes;
use quorate_protocol::wire::client::rights::{Need, Rights};
use quorate_protocol::wire::client::{
    AccessOp, KeyRange, LeaseOp, Mode, Op, QueueAction, QueueKey, QueueOp, Queues, Role, Wait,
    WatchOp, Watched,
};

use super::copy::{CopyOp, CopyStep};
use super::users::{UserChange, UserOp};
use super::{Page, ReadOp, Step, Transaction, WriteOp};

/// Lists the rights that a client's operation needs. A read or a write needs those of the
/// [`ReadOp`] or [`WriteOp`] that it becomes.
///
/// # Panics
/// Never: every write has a `WriteOp`.
#[must_use]
pub fn needs(op: &Op) -> Vec<Need> {
    match op {
        Op::Hello(_) | Op::Ping | Op::Bye | Op::Status | Op::Members => vec![],
        Op::Watch(WatchOp::End(_)) => vec![],
        Op::Watch(WatchOp::Wait(Wait::Item { queue })) => {
            vec![Need::Queue(Role::Reader, queue.clone())]
        }
        Op::Watch(WatchOp::Wait(turn)) => vec![Need::Read(KeyRange::Prefix(turn.folder()))],
        Op::Watch(WatchOp::Begin(begin)) => vec![of_watch(&begin.watch.keys)],
        // Whether the lease or the write is the caller's own is checked later, against the state.
        Op::Lease(LeaseOp::KeepAlive(_)) | Op::Resolve { .. } => vec![Need::Role(Role::Writer)],
        Op::Admin(_) => Need::for_cluster(Role::Operator),
        Op::Get(get) => ReadOp::Get(get.clone()).needs(),
        Op::Range(range) => {
            ReadOp::Range(Box::new(range.clone()), Page { entries: 0, bytes: 0 }, None).needs()
        }
        Op::Lease(LeaseOp::Info(lease)) => ReadOp::Lease(*lease, true).needs(),
        Op::Lease(LeaseOp::List(after)) => ReadOp::Leases(*after).needs(),
        Op::Ttl { key } => ReadOp::Ttl(key.clone()).needs(),
        Op::Queues(asked) => ReadOp::Queues(asked.clone()).needs(),
        Op::QueueItems(asked) => {
            ReadOp::QueueItems(Box::new(asked.clone()), Page { entries: 0, bytes: 0 }).needs()
        }
        Op::Tokens => ReadOp::Tokens.needs(),
        Op::Put(_)
        | Op::Append(_)
        | Op::Delete(_)
        | Op::CompareAndSwap(_)
        | Op::Increment(_)
        | Op::DeleteRange(_)
        | Op::Transaction(_)
        | Op::Expiring { .. }
        | Op::Touch { .. }
        | Op::Queue(_)
        | Op::Lease(LeaseOp::Grant { .. } | LeaseOp::Revoke(_) | LeaseOp::EndWhenEmpty(_))
        | Op::Compact { .. }
        | Op::Access(_) => WriteOp::from_op(op).expect("these are the writes").needs(),
    }
}

fn of_watch(keys: &Watched) -> Need {
    match keys {
        Watched::Key(key) => Need::ReadKey(key.clone()),
        Watched::Prefix(prefix) => Need::Read(KeyRange::Prefix(prefix.clone())),
        Watched::Range { start, end } => Need::Read(KeyRange::between(start.clone(), end.clone())),
    }
}

impl ReadOp {
    /// Lists the rights that this read needs.
    #[must_use]
    pub fn needs(&self) -> Vec<Need> {
        let need = match self {
            Self::Get(get) => Need::ReadKey(get.key.clone()),
            Self::Range(range, ..) => Need::Read(range.keys.clone()),
            Self::Select(selection) => Need::Read(selection.range.keys.clone()),
            Self::Ttl(key) => Need::ReadKey(key.clone()),
            Self::Queues(Queues::Named(name)) => Need::Queue(Role::Reader, name.clone()),
            Self::Queues(Queues::Page { prefix, .. }) => {
                Need::Read(KeyRange::Prefix(QueueKey::counter(prefix)))
            }
            Self::QueueItems(asked, _) => Need::Queue(Role::Reader, asked.queue.clone()),
            // The reply must also pass `Grant::restrict`.
            Self::Lease(..) | Self::LeaseTime(_) => Need::Role(Role::Reader),
            Self::Leases(_) => Need::Read(KeyRange::all()),
            // The reply must also pass `Grant::includes`.
            Self::Tokens => Need::Role(Role::Admin),
        };
        vec![need]
    }

    /// Leaves out of a range the keys that a caller with these rights may list, but not see.
    pub fn confine(&mut self, rights: &Rights) {
        match self {
            Self::Range(range, _, listing) => *listing = rights.listing(&range.keys),
            Self::Select(selection) => selection.listing = rights.listing(&selection.range.keys),
            Self::Get(_)
            | Self::Lease(..)
            | Self::LeaseTime(_)
            | Self::Leases(_)
            | Self::Ttl(_)
            | Self::Queues(_)
            | Self::QueueItems(..)
            | Self::Tokens => {}
        }
    }
}

impl WriteOp {
    /// Lists the rights that this write needs, for both branches of each transaction within it.
    #[must_use]
    pub fn needs(&self) -> Vec<Need> {
        let mut all = Vec::with_capacity(2);
        add_write(self, &mut all);
        all
    }

    /// Whether this write gives somebody access that lasts beyond `end`, in seconds since 1970.
    #[must_use]
    pub fn gives_access_beyond(&self, end: u64) -> bool {
        if let Self::Access(op) = self {
            return match &**op {
                AccessOp::Create { token, .. } => token.ends_at == 0 || token.ends_at > end,
                AccessOp::Set(mode) => *mode != Mode::Require,
                // The last two depend on the token's stored end, so the state machine checks them.
                AccessOp::Revoke(_) | AccessOp::Grant { .. } | AccessOp::Rotate { .. } => false,
            };
        }
        // Users, their passwords and their roles never expire.
        if let Self::Copy(op) = self
            && let CopyOp::Step(_, CopyStep::Finish { users, .. }) = &**op
        {
            return users.is_enabled || !users.users.is_empty() || !users.roles.is_empty();
        }
        let Self::Users(op) = self else { return false };
        op.adds()
            || matches!(
                **op,
                UserOp::Enable | UserOp::Disable | UserOp::User(_, UserChange::SetPassword(_))
            )
    }
}

fn add_write(op: &WriteOp, all: &mut Vec<Need>) {
    let mut writes = |key: &Bytes, also_reads: bool| {
        all.push(Need::WriteKey(key.clone()));
        all.extend(also_reads.then(|| Need::ReadKey(key.clone())));
    };
    match op {
        WriteOp::Put { key, return_previous, .. }
        | WriteOp::Update { key, return_previous, .. }
        | WriteOp::Delete { key, return_previous } => writes(key, *return_previous),
        WriteOp::Append { key, .. } | WriteOp::Touch { key, .. } => writes(key, false),
        WriteOp::Expiring { op, .. } => add_write(op, all),
        WriteOp::Queue { op, .. } => add_queue_write(op, all),
        WriteOp::CompareAndSwap { key, .. } | WriteOp::Increment { key, .. } => {
            writes(key, true);
        }
        WriteOp::DeleteRange { keys, return_previous } => {
            all.push(Need::Write(keys.clone()));
            all.extend(return_previous.then(|| Need::Read(keys.clone())));
        }
        WriteOp::Transaction(transaction) => add_transaction(transaction, all),
        // The token must also cover the lease's keys. That is checked later, against the state.
        WriteOp::GrantLease { .. }
        | WriteOp::RevokeLease { .. }
        | WriteOp::EndLeaseWhenEmpty { .. } => {
            all.push(Need::Role(Role::Writer));
        }
        // A compaction discards the history of all keys, and a tenant must not lift its own quota.
        WriteOp::Compact { .. } | WriteOp::SetQuota { .. } => {
            all.extend(Need::for_cluster(Role::Operator));
        }
        WriteOp::Access(op) => match **op {
            AccessOp::Set(_) => all.extend(Need::for_cluster(Role::Admin)),
            // The token must also be within the admin's own grant. That is checked later.
            AccessOp::Create { .. }
            | AccessOp::Revoke(_)
            | AccessOp::Grant { .. }
            | AccessOp::Rotate { .. } => all.push(Need::Role(Role::Admin)),
        },
        WriteOp::Users(op) if op.is_rehash() => {}
        // This discards the history too.
        WriteOp::Copy(op) if matches!(**op, CopyOp::Raise(_)) => {
            all.extend(Need::for_cluster(Role::Operator));
        }
        // A user can be given rights to any key, and a copy imports users.
        WriteOp::Users(_) | WriteOp::Copy(_) => all.extend(Need::for_cluster(Role::Admin)),
    }
}

/// A write that adds an item to a queue also writes its counter.
fn add_queue_write(op: &QueueOp, all: &mut Vec<Need>) {
    all.push(Need::Queue(Role::Writer, op.queue.clone()));
    if matches!(op.action, QueueAction::Put { .. }) {
        all.push(Need::WriteKey(QueueKey::counter(&op.queue)));
    }
    if let Some(destination) = op.destination() {
        let counter = Need::WriteKey(QueueKey::counter(&destination));
        all.extend([Need::Queue(Role::Writer, destination), counter]);
    }
}

fn add_transaction(transaction: &Transaction, all: &mut Vec<Need>) {
    let Transaction { compare, success, failure, upfront } = transaction;
    all.extend(compare.iter().map(|compare| Need::ReadKey(compare.key.clone())));
    all.extend(upfront.iter().flatten().map(|compare| Need::Read(compare.keys.clone())));
    for step in success.iter().chain(failure) {
        match step {
            Step::Write(op) => add_write(op, all),
            Step::Get(key) => all.push(Need::ReadKey(key.clone())),
            Step::Scan(scan) | Step::WholeScan(scan) => all.push(Need::Read(scan.keys.clone())),
            Step::Abort(_) | Step::Require(_) | Step::LiftLimits => {}
        }
    }
}
