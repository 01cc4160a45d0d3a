//! What can be said of an operation without executing it.
//!
//! # To add an operation
//!
//! Follow `increment`, the plainest one. The compiler leads to most places, and a test fails where one of the others
//! is forgotten.
//!
//! | | |
//! |---|---|
//! | the words | `Op` and `Success` in `wire/client.rs`; here; `encode.rs`; `decode/arguments.rs`; `replies.rs`; `names.rs`, if a transaction may have it |
//! | the log and the state | `kv/write.rs`, `kv/data.rs`, `kv/record.rs` |
//! | who may | `rights.rs`, whose test misses it where it is forgotten |
//! | upgrades and the audit log | `levels/needs.rs`; `actors/shared/audit.rs` |
//! | who asks | `src/client` (`answers`, `handle`, `store`, `txn`); `src/cli/args.rs`, `src/cli/keys.rs`, `src/cli/txn` |
//! | the proof | `sim/habits.rs`, which asks for it; `sim/oracle.rs`, written from the page; `sim/history` |
//! | the judges of real processes | `tests/harness/history.rs`, `tests/second_opinion` |
//! | the page | `docs/protocol.md`; a test notices when it is missing there |

use bytes::Bytes;

use super::{AccessOp, Admin, Consistency, ErrorCode, LeaseOp, Op, WatchOp};

macro_rules! names {
    ($($op:pat => $name:literal,)*) => {
        impl Op {
            /// The names of all operations of this version, as the wire bears them.
            pub const NAMES: &[&str] = &[$($name,)*];

            /// The operation's name, as the wire bears it.
            #[must_use]
            pub fn name(&self) -> &'static str {
                match self { $($op => $name,)* }
            }
        }
    };
}

names! {
    Op::Hello(_) => "hello",
    Op::Ping => "ping",
    Op::Bye => "bye",
    Op::Put(_) => "put",
    Op::Append(_) => "append",
    Op::Get(_) => "get",
    Op::Delete(_) => "delete",
    Op::CompareAndSwap(_) => "compare_and_swap",
    Op::Increment(_) => "increment",
    Op::Range(_) => "range",
    Op::DeleteRange(_) => "delete_range",
    Op::Transaction(_) => "transaction",
    Op::Lease(LeaseOp::Grant { .. }) => "lease_grant",
    Op::Lease(LeaseOp::KeepAlive(_)) => "lease_keep_alive",
    Op::Lease(LeaseOp::Revoke(_)) => "lease_revoke",
    Op::Lease(LeaseOp::Info(_)) => "lease_info",
    Op::Lease(LeaseOp::List(_)) => "leases",
    Op::Resolve { .. } => "resolve",
    Op::Compact { .. } => "compact",
    Op::Status => "status",
    Op::Members => "members",
    Op::Admin(Admin::AddMember { .. }) => "add_member",
    Op::Admin(Admin::PromoteMember { .. }) => "promote_member",
    Op::Admin(Admin::RemoveMember { .. }) => "remove_member",
    Op::Admin(Admin::MoveMember { .. }) => "move_member",
    Op::Admin(Admin::TransferLeadership { .. }) => "transfer_leadership",
    Op::Admin(Admin::Snapshot) => "snapshot",
    Op::Tokens => "tokens",
    Op::Access(AccessOp::Create { .. }) => "token_create",
    Op::Access(AccessOp::Revoke(_)) => "token_revoke",
    Op::Access(AccessOp::Set(_)) => "access",
    Op::Watch(WatchOp::Begin(_)) => "watch",
    Op::Watch(WatchOp::End(_)) => "unwatch",
}

impl Op {
    /// Whether it goes through the log under the session's protection: executed at most once.
    #[must_use]
    pub fn is_write(&self) -> bool {
        match self {
            Op::Put(_)
            | Op::Append(_)
            | Op::Delete(_)
            | Op::CompareAndSwap(_)
            | Op::Increment(_)
            | Op::DeleteRange(_)
            | Op::Transaction(_)
            | Op::Lease(LeaseOp::Grant { .. } | LeaseOp::Revoke(_))
            | Op::Compact { .. }
            | Op::Access(_) => true,
            Op::Hello(_)
            | Op::Ping
            | Op::Bye
            | Op::Get(_)
            | Op::Range(_)
            | Op::Lease(LeaseOp::KeepAlive(_) | LeaseOp::Info(_) | LeaseOp::List(_))
            | Op::Resolve { .. }
            | Op::Status
            | Op::Members
            | Op::Admin(_)
            | Op::Tokens
            | Op::Watch(_) => false,
        }
    }

    /// The key it is about, where it is about a single one.
    #[must_use]
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Op::Put(put) => Some(&put.key),
            Op::Append(append) => Some(&append.key),
            Op::Get(get) => Some(&get.key),
            Op::Delete(delete) => Some(&delete.key),
            Op::CompareAndSwap(swap) => Some(&swap.key),
            Op::Increment(increment) => Some(&increment.key),
            Op::Range(_) | Op::DeleteRange(_) | Op::Transaction(_) => None,
            Op::Hello(_) | Op::Ping | Op::Bye | Op::Status | Op::Members | Op::Admin(_) => None,
            Op::Watch(_) | Op::Lease(_) | Op::Resolve { .. } | Op::Compact { .. } => None,
            Op::Tokens | Op::Access(_) => None,
        }
    }

    /// The value that it writes or adds, where it is about a single key and brings one.
    #[must_use]
    pub fn value(&self) -> Option<&Bytes> {
        match self {
            Op::Put(put) => Some(&put.value),
            Op::Append(append) => Some(&append.value),
            Op::CompareAndSwap(swap) => swap.value.as_ref(),
            Op::Get(_) | Op::Delete(_) | Op::Increment(_) => None,
            Op::Range(_) | Op::DeleteRange(_) | Op::Transaction(_) => None,
            Op::Hello(_) | Op::Ping | Op::Bye | Op::Status | Op::Members | Op::Admin(_) => None,
            Op::Watch(_) | Op::Lease(_) | Op::Resolve { .. } | Op::Compact { .. } => None,
            Op::Tokens | Op::Access(_) => None,
        }
    }
}

impl Consistency {
    /// The word for it on the wire.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Consistency::Linearizable => "linearizable",
            Consistency::Lease => "lease",
            Consistency::Stale => "stale",
        }
    }

    /// The consistency of that word.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        [Consistency::Linearizable, Consistency::Lease, Consistency::Stale]
            .into_iter()
            .find(|known| known.as_str() == text)
    }
}

impl ErrorCode {
    /// Whether it says that this sending was not executed, and that another may be.
    #[must_use]
    pub fn is_refusal(self) -> bool {
        matches!(self, ErrorCode::NotLeader | ErrorCode::NoLeader | ErrorCode::Overloaded)
    }
}
