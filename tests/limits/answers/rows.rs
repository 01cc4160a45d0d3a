//! The table of large answers, and the check that it lacks no operation and no call of etcd's.

use std::collections::BTreeSet;

use quorate_protocol::wire::client::Op;

use super::requests::{Request, Target, Wire, with_retries};
use super::store::Values;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Native,
    Grpc,
    /// etcd's calls in JSON.
    Json,
    /// Quorate's own paths.
    Http,
}

/// A call that can have a large answer. It reads one group of keys, unless it is *long*, and reads all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    Get,
    Range,
    LongRange,
    /// Sorted by value.
    SortedRange,
    RangeStream,
    ReadTxn,
    LongReadTxn,
    /// A transaction of a small put and a range.
    WriteTxn,
    LongWriteTxn,
    /// Creates a key if it is absent, and else returns it.
    FailedSwap,
    /// This write and the next two return the previous values.
    Put,
    Delete,
    DeleteRange,
    /// This and the next read the item of a queue, which has the group's value.
    Take,
    QueueItems,
    Queues,
    /// From the first revision.
    Watch,
    Leader,
    Observe,
    /// Of a failed swap.
    Resolve,
    LeaseKeys,
    Leases,
    Tokens,
    Role,
    Roles,
    User,
    Users,
    Usage,
    Changes,
    Backup,
    /// From its first entry.
    Log,
}

impl Call {
    /// Whether each execution takes a revision.
    pub(super) fn changes_keys(self) -> bool {
        use Call::{Delete, DeleteRange, LongWriteTxn, Put, Take, WriteTxn};
        matches!(self, WriteTxn | LongWriteTxn | Put | Delete | DeleteRange | Take)
    }

    /// Whether a session can keep its reply.
    pub(super) fn can_be_kept(self) -> bool {
        self == Self::FailedSwap || (self.changes_keys() && self != Self::LongWriteTxn)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub(super) protocol: Protocol,
    pub(super) call: Call,
    pub(super) values: Values,
}

use Protocol::{Grpc, Http, Json, Native};
use Values::{Distinct, Equal, LongKeys, Old, Overwritten, Records, Tiny};

const TABLE: &[(Values, Call, &[Protocol])] = &[
    (Equal, Call::Get, &[Native, Grpc, Json, Http]),
    (Equal, Call::FailedSwap, &[Grpc, Json, Native]),
    (Equal, Call::ReadTxn, &[Native, Grpc]),
    (Equal, Call::WriteTxn, &[Native]),
    (Equal, Call::Leader, &[Grpc, Json]),
    (Equal, Call::Observe, &[Grpc, Json]),
    (Equal, Call::Watch, &[Native, Grpc]),
    (Equal, Call::Log, &[Http]),
    (Distinct, Call::Range, &[Native, Grpc, Json, Http]),
    (Distinct, Call::LongRange, &[Grpc, Json]),
    (Distinct, Call::RangeStream, &[Grpc]),
    (Distinct, Call::ReadTxn, &[Native]),
    (Distinct, Call::LongReadTxn, &[Grpc]),
    (Distinct, Call::WriteTxn, &[Json, Grpc, Native]),
    (Distinct, Call::LongWriteTxn, &[Grpc]),
    (Distinct, Call::Watch, &[Json]),
    (Distinct, Call::Backup, &[Grpc, Json, Http]),
    (Overwritten, Call::Range, &[Native]),
    (Overwritten, Call::Get, &[Http, Native, Grpc]),
    (Overwritten, Call::Leader, &[Grpc]),
    (Overwritten, Call::Put, &[Grpc, Native]),
    (Overwritten, Call::FailedSwap, &[Native]),
    (Overwritten, Call::Delete, &[Native]),
    (Overwritten, Call::DeleteRange, &[Native, Grpc, Json]),
    (Overwritten, Call::WriteTxn, &[Grpc]),
    (Overwritten, Call::Take, &[Native]),
    (Overwritten, Call::QueueItems, &[Native]),
    (Old, Call::Range, &[Grpc, Http, Native]),
    (Old, Call::Get, &[Http, Native]),
    (Old, Call::LongRange, &[Json, Grpc]),
    (Old, Call::SortedRange, &[Grpc]),
    (Old, Call::RangeStream, &[Grpc]),
    (Old, Call::LongReadTxn, &[Json, Grpc]),
    (Old, Call::ReadTxn, &[Grpc]),
    (Old, Call::WriteTxn, &[Grpc]),
    (Old, Call::Watch, &[Json, Native, Grpc]),
    (Tiny, Call::RangeStream, &[Grpc]),
    (Tiny, Call::ReadTxn, &[Grpc, Native]),
    (Tiny, Call::WriteTxn, &[Native, Grpc]),
    (Tiny, Call::Range, &[Grpc, Native, Http]),
    (LongKeys, Call::Range, &[Native, Grpc]),
    (LongKeys, Call::LeaseKeys, &[Native, Grpc, Json]),
    (LongKeys, Call::WriteTxn, &[Grpc]),
    (LongKeys, Call::Usage, &[Http]),
    (LongKeys, Call::Changes, &[Http]),
    (Records, Call::Leases, &[Grpc, Native]),
    (Records, Call::Tokens, &[Native]),
    (Records, Call::Resolve, &[Native]),
    (Records, Call::Role, &[Json, Grpc]),
    (Records, Call::Roles, &[Grpc]),
    (Records, Call::User, &[Grpc]),
    (Records, Call::Users, &[Grpc]),
    (Records, Call::Queues, &[Native]),
];

/// The operations whose answers do not grow with what clients store.
const SHORT_OPERATIONS: &str = "hello ping bye append increment compact status members wait unwatch
    lease_grant lease_keep_alive lease_revoke lease_end_when_empty token_create token_revoke access
    touch ttl queue_put queue_acknowledge queue_give_back queue_retry queue_remove
    token_grant token_rotate
    add_member promote_member remove_member move_member transfer_leadership snapshot";

/// The same for etcd's calls, by service and method. Locks and campaigns return one key.
const SHORT_METHODS: &str = "KV/Compact Lease/LeaseGrant Lease/LeaseRevoke Lease/LeaseKeepAlive
    Lock/Lock Lock/Unlock Election/Campaign Election/Proclaim Election/Resign
    Cluster/MemberList Cluster/MemberAdd Cluster/MemberRemove Cluster/MemberUpdate
    Cluster/MemberPromote Health/Check Health/Watch
    Maintenance/Status Maintenance/Alarm Maintenance/Hash Maintenance/HashKV Maintenance/Downgrade
    Maintenance/Defragment Maintenance/MoveLeader
    Auth/Authenticate Auth/AuthStatus Auth/AuthEnable Auth/AuthDisable Auth/UserAdd
    Auth/UserChangePassword Auth/UserGrantRole Auth/UserRevokeRole Auth/UserDelete Auth/RoleAdd
    Auth/RoleGrantPermission Auth/RoleRevokePermission Auth/RoleDelete
    Copy/Step Copy/Report Session/Open Session/Renew Session/Close
    Retry/LeaseGrant Retry/LeaseRevoke Retry/Lock Retry/Unlock Retry/Campaign Retry/Proclaim
    Retry/Resign";

fn all() -> impl Iterator<Item = Row> {
    TABLE.iter().flat_map(|&(values, call, protocols)| {
        protocols.iter().map(move |&protocol| Row { protocol, call, values })
    })
}

pub(super) fn of(values: Values) -> impl Iterator<Item = Row> {
    all().filter(move |row| row.values == values)
}

/// A gRPC path without its package.
fn short_name(path: &str) -> String {
    path.rsplit('.').next().unwrap().to_owned()
}

#[test]
fn every_operation_and_every_call_of_etcd_has_a_row_or_a_short_answer() {
    let mut known = BTreeSet::new();
    for row in all() {
        match Request::of(row, Target::default()).wire {
            Wire::Native(op) => known.extend([op.name().to_owned()]),
            Wire::Etcd(call) => {
                let retry = row.call.can_be_kept().then(|| with_retries(call.grpc_path));
                known.extend(retry.as_deref().into_iter().chain([call.grpc_path]).map(short_name));
            }
            Wire::Http(_) => {}
        }
    }
    for name in SHORT_OPERATIONS.split_whitespace().chain(SHORT_METHODS.split_whitespace()) {
        assert!(known.insert(name.to_owned()), "{name} is listed as short, and has a row");
    }
    // An exhaustive match on `Op` yields these names.
    let operations = Op::NAMES.iter().map(|name| (*name).to_owned());
    let texts = include_str!("../../../src/server/etcd/methods.rs").split('"').skip(1).step_by(2);
    let methods = texts.filter(|text| text.starts_with('/') && text.contains('.')).map(short_name);
    let served: BTreeSet<String> = operations.chain(methods).collect();
    let odd: Vec<_> = served.symmetric_difference(&known).collect();
    assert!(odd.is_empty(), "give each of these a row, or list it as short: {odd:?}");
}
