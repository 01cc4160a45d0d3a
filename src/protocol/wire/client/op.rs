//! The name and basic properties of each operation.
//!
//! # To add an operation
//!
//! Use `increment` as a model: `git grep -il increment` lists its files. Start with step 1, and the
//! compiler will point out most of the Rust code to change. It cannot do so for decoding,
//! `any_success`, `reply_bytes`, `QUICK`, the simulator's workload, or steps 7 and 10.
//!
//! 1. **Protocol.** Add variants to `Op` and `Success` in `wire/client/mod.rs`. In `wire/client/`,
//!    extend this file, `encode/`, `decode/arguments/` and `replies/`. A new result of a
//!    write also needs a case in `any_success` (`replies/resolve.rs`), which `resolve` uses.
//!    To allow the operation in transactions, extend `argument_names.rs` and `decode/multi_key.rs`.
//! 2. **State machine.** In `src/state/kv/`, define a write in `command/` and execute it in `executor/`.
//!    Store its reply in `src/state/kv/record/replies.rs`, and hash that in
//!    `src/state/kv/digest.rs`. If the reply contains keys or values, count them in `reply_bytes`
//!    (`src/state/kv/sessions/`). A read goes in `read/` instead.
//! 3. **Admission.** Extend `src/state/kv/rights.rs`, and for leases
//!    `src/state/kv/executor/authorizer.rs`. Say in `src/core/gateway/admission.rs` what a write stores,
//!    and in `src/core/gateway/wait_queue_keys.rs` if it can create a key.
//! 4. **Upgrades.** Give a new write the newest level in `src/state/feature_levels.rs`. Otherwise
//!    older nodes would stop at its log entry.
//! 5. **Node.** Route the request in `src/core/connection/requests.rs`, and decide in
//!    `actors/monitoring/audit.rs` whether it belongs in the audit log. Unless it waits by design, add
//!    it to `QUICK` in `actors/monitoring/metrics/requests.rs`.
//! 6. **Rust client and command line.** Extend `src/client/results.rs`, `src/client/client.rs`,
//!    `src/client/store.rs` and `src/client/txn.rs`; then `src/cli/args/` and `src/cli/data/`.
//! 7. **Python and JavaScript clients.** Under `clients/`, extend `quorate/client.py`,
//!    `quorate/sync/client.py`, `txn.py`, `store.js` and `txn.js`. Add a read to `READS` in
//!    `calls.py` and `call.js`. Add cases to `clients/scenarios.json` and to
//!    `tests/core/vectors.rs`, which generates `clients/vectors.json`.
//! 8. **Simulator.** Send the operation in `src/sim/call_generator.rs`, and model it in
//!    `src/sim/oracle/mod.rs` (from the documentation, not from the code) and in
//!    `src/sim/history/`.
//! 9. **Cluster tests.** Extend `tests/harness/history.rs` and `tests/second_opinion`.
//! 10. **Documentation.** Describe the operation in `docs/reference/protocol.md`; a test checks for it.
//!
//! An operation on several keys, such as a rename, should follow `delete_range` instead.
//! [`Op::key`] and `WriteOp::key` return `None` for it. Name all its keys in step 3, and save
//! them in `write_within` (`src/state/kv/executor/transaction_run.rs`), or a failed transaction will not
//! restore them.

use bytes::Bytes;

use super::{
    AccessOp, Admin, Consistency, ErrorCode, Expiring, LeaseOp, Op, QueueAction, QueueOp, WatchOp,
};

macro_rules! names {
    ($($op:pat => $name:literal,)* @queue $($action:pat => $on_queue:literal,)*) => {
        impl Op {
            /// The wire names of all operations in this version.
            pub const NAMES: &[&str] = &[$($name,)* $($on_queue,)*];

            /// The operation's name on the wire.
            #[must_use]
            pub fn name(&self) -> &'static str {
                match self {
                    $($op => $name,)*
                    Op::Queue(op) => op.name(),
                }
            }
        }

        impl QueueOp {
            /// The operation's name on the wire.
            #[must_use]
            pub fn name(&self) -> &'static str {
                match self.action { $($action => $on_queue,)* }
            }
        }
    };
}

names! {
    Op::Hello(_) => "hello",
    Op::Ping => "ping",
    Op::Bye => "bye",
    Op::Put(_) | Op::Expiring { write: Expiring::Put(_), .. } => "put",
    Op::Append(_) => "append",
    Op::Get(_) => "get",
    Op::Delete(_) => "delete",
    Op::CompareAndSwap(_) | Op::Expiring { write: Expiring::CompareAndSwap(_), .. }
        => "compare_and_swap",
    Op::Increment(_) | Op::Expiring { write: Expiring::Increment(_), .. } => "increment",
    Op::Range(_) => "range",
    Op::DeleteRange(_) => "delete_range",
    Op::Transaction(_) => "transaction",
    Op::Lease(LeaseOp::Grant { .. }) => "lease_grant",
    Op::Lease(LeaseOp::KeepAlive(_)) => "lease_keep_alive",
    Op::Lease(LeaseOp::Revoke(_)) => "lease_revoke",
    Op::Lease(LeaseOp::EndWhenEmpty(_)) => "lease_end_when_empty",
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
    Op::Access(AccessOp::Grant { .. }) => "token_grant",
    Op::Access(AccessOp::Rotate { .. }) => "token_rotate",
    Op::Access(AccessOp::Set(_)) => "access",
    Op::Watch(WatchOp::Begin(_)) => "watch",
    Op::Watch(WatchOp::Wait(_)) => "wait",
    Op::Watch(WatchOp::End(_)) => "unwatch",
    Op::Touch { .. } => "touch",
    Op::Ttl { .. } => "ttl",
    Op::Queues(_) => "queues",
    Op::QueueItems(_) => "queue_items",
    @queue
    QueueAction::Put { .. } => "queue_put",
    QueueAction::Take { .. } => "queue_take",
    QueueAction::Acknowledge { .. } => "queue_acknowledge",
    QueueAction::GiveBack { .. } => "queue_give_back",
    QueueAction::Retry { .. } => "queue_retry",
    QueueAction::Remove { .. } => "queue_remove",
}

impl Op {
    /// Whether the operation is a write, which goes through the log and runs at most once in a
    /// session.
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
            | Op::Expiring { .. }
            | Op::Touch { .. }
            | Op::Queue(_)
            | Op::Lease(LeaseOp::Grant { .. } | LeaseOp::Revoke(_) | LeaseOp::EndWhenEmpty(_))
            | Op::Compact { .. }
            | Op::Access(_) => true,
            Op::Hello(_)
            | Op::Ping
            | Op::Bye
            | Op::Get(_)
            | Op::Range(_)
            | Op::Ttl { .. }
            | Op::Queues(_)
            | Op::QueueItems(_)
            | Op::Lease(LeaseOp::KeepAlive(_) | LeaseOp::Info(_) | LeaseOp::List(_))
            | Op::Resolve { .. }
            | Op::Status
            | Op::Members
            | Op::Admin(_)
            | Op::Tokens
            | Op::Watch(_) => false,
        }
    }

    /// Whether the operation is a write or an operator's command. If its reply is lost, its outcome
    /// is unknown.
    #[must_use]
    pub fn has_effect(&self) -> bool {
        self.is_write() || matches!(self, Op::Admin(_))
    }

    /// The key, if the operation reads or writes a single key.
    #[must_use]
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Op::Put(put) => Some(&put.key),
            Op::Append(append) => Some(&append.key),
            Op::Get(get) => Some(&get.key),
            Op::Delete(delete) => Some(&delete.key),
            Op::CompareAndSwap(swap) => Some(&swap.key),
            Op::Increment(increment) => Some(&increment.key),
            Op::Expiring { write, .. } => Some(write.key()),
            Op::Touch { key, .. } | Op::Ttl { key } => Some(key),
            Op::Queue(_) | Op::Queues(_) | Op::QueueItems(_) => None,
            Op::Range(_) | Op::DeleteRange(_) | Op::Transaction(_) => None,
            Op::Hello(_) | Op::Ping | Op::Bye | Op::Status | Op::Members | Op::Admin(_) => None,
            Op::Watch(_) | Op::Lease(_) | Op::Resolve { .. } | Op::Compact { .. } => None,
            Op::Tokens | Op::Access(_) => None,
        }
    }

    /// The value that a single-key operation writes or appends, if any.
    #[must_use]
    pub fn value(&self) -> Option<&Bytes> {
        match self {
            Op::Put(put) => Some(&put.value),
            Op::Append(append) => Some(&append.value),
            Op::CompareAndSwap(swap) => swap.value.as_ref(),
            Op::Expiring { write, .. } => write.value(),
            Op::Touch { .. } | Op::Ttl { .. } => None,
            Op::Queue(_) | Op::Queues(_) | Op::QueueItems(_) => None,
            Op::Get(_) | Op::Delete(_) | Op::Increment(_) => None,
            Op::Range(_) | Op::DeleteRange(_) | Op::Transaction(_) => None,
            Op::Hello(_) | Op::Ping | Op::Bye | Op::Status | Op::Members | Op::Admin(_) => None,
            Op::Watch(_) | Op::Lease(_) | Op::Resolve { .. } | Op::Compact { .. } => None,
            Op::Tokens | Op::Access(_) => None,
        }
    }
}

impl Consistency {
    /// The name used on the wire.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Consistency::Linearizable => "linearizable",
            Consistency::Lease => "lease",
            Consistency::Stale => "stale",
        }
    }

    /// Parses the name of a consistency level.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        [Consistency::Linearizable, Consistency::Lease, Consistency::Stale]
            .into_iter()
            .find(|known| known.as_str() == text)
    }
}

impl ErrorCode {
    /// Whether this attempt was certainly not executed, and a retry may succeed.
    #[must_use]
    pub fn is_refusal(self) -> bool {
        matches!(self, ErrorCode::NotLeader | ErrorCode::NoLeader | ErrorCode::Overloaded)
    }
}
