//! The level that each operation and each command needs.
//!
//! Every variant and every field of a command is written out, without `_ =>` and `..`, so that the
//! compiler asks for the level of a new one.

use quorate_protocol::wire::client::{
    AccessOp, Admin, Compare, Expect, KeyRange, LeaseOp, Op, Relation, Target,
};

use crate::kv::users::{RoleChange, UserChange, UserOp};
use crate::kv::{Command, ReadOp, Scan, Step, Transaction, WriteOp};

/// The level of version 0.1.0.
pub const V0_1: u64 = 0;

/// The level of version 0.2.0: random numbers for sessions and stores, leases, a shared history,
/// `resolve` and tokens.
pub const V0_2: u64 = 1;

/// The level of the writes that only etcd's API has: updates, comparisons of ranges, comparisons
/// in advance, and whole ranges in transactions.
pub const V0_3: u64 = 2;

/// The level of version 0.4.0. It adds transactions that check in the log that an old revision can
/// be read, and transactions that may remove, or attach to a lease, any number of keys. It also
/// adds a history limited by age, times in the history, copies of another store, and leases that
/// end with their last key.
pub const V0_4: u64 = 3;

/// The level of version 0.5.0: quotas of prefixes, and a limit on the bytes of replies.
pub const V0_5: u64 = 4;

/// The level of version 0.8.0: tokens for one queue, lock or election. Older versions can decode
/// such a token, but would refuse its writes.
pub const V0_8: u64 = 5;

/// The level of this version.
pub const LEVEL: u64 = V0_8;

/// The level that all members need before a client may request this operation.
#[must_use]
pub fn of_op(op: &Op) -> u64 {
    match op {
        Op::Put(_)
        | Op::Append(_)
        | Op::Delete(_)
        | Op::CompareAndSwap(_)
        | Op::Increment(_)
        | Op::DeleteRange(_)
        | Op::Transaction(_)
        | Op::Lease(LeaseOp::Grant { .. } | LeaseOp::Revoke(_) | LeaseOp::EndWhenEmpty(_))
        | Op::Compact { .. }
        | Op::Access(_) => WriteOp::from_op(op).as_ref().map_or(V0_1, of_write),
        Op::Lease(LeaseOp::KeepAlive(_) | LeaseOp::Info(_) | LeaseOp::List(_))
        | Op::Resolve { .. } => V0_2,
        Op::Hello(_) | Op::Ping | Op::Bye => V0_1,
        // The log has only the resulting list of members, which every version reads.
        Op::Admin(
            Admin::AddMember { .. }
            | Admin::PromoteMember { .. }
            | Admin::RemoveMember { .. }
            | Admin::MoveMember { .. }
            | Admin::TransferLeadership { .. }
            | Admin::Snapshot,
        ) => V0_1,
        // The node that receives these requests answers them without the log.
        Op::Get(_) | Op::Range(_) | Op::Watch(_) | Op::Status | Op::Members | Op::Tokens => V0_1,
    }
}

/// The level that all members need before a client may request this read.
#[must_use]
pub fn of_read(op: &ReadOp) -> u64 {
    of_optional(matches!(op, ReadOp::Lease(..) | ReadOp::LeaseTime(_) | ReadOp::Leases(_)), V0_2)
}

/// The level that a node needs to read this command.
#[must_use]
pub fn of_command(command: &Command) -> u64 {
    match command {
        Command::OpenSession { ttl_ms: _, window: _, max_sessions: _, number } => {
            of_optional(*number != 0, V0_2)
        }
        Command::KeepAlive { session: _ } | Command::CloseSession { session: _ } => V0_1,
        Command::Clock { advance_ms: _, renewed } => of_optional(!renewed.is_empty(), V0_2),
        Command::NameStore { number: _, revision } => of_optional(*revision != 0, V0_4).max(V0_2),
        Command::KeepHistory { bytes: _ } | Command::Resolve { session: _, id: _ } => V0_2,
        Command::Retain(_) | Command::Time { unix_ms: _ } => V0_4,
        Command::LimitReplies { bytes: _ } => V0_5,
        Command::By { token: _, command } => of_command(command).max(V0_2),
        Command::Write { session: _, id: _, acked: _, value_bytes: _, op } => of_write(op),
    }
}

/// The level that a node needs to read this write.
#[must_use]
pub fn of_write(op: &WriteOp) -> u64 {
    match op {
        WriteOp::Put { key: _, value: _, return_previous: _, lease } => {
            of_optional(*lease != 0, V0_2)
        }
        WriteOp::Append { key: _, value: _ }
        | WriteOp::Delete { key: _, return_previous: _ }
        | WriteOp::Increment { key: _, by: _ } => V0_1,
        WriteOp::CompareAndSwap { key: _, expect, value: _ } => match expect {
            Expect::Absent | Expect::Value(_) | Expect::ModRevision(_) => V0_1,
        },
        WriteOp::DeleteRange { keys, return_previous: _ } => of_range(keys),
        WriteOp::Transaction(transaction) => of_transaction(transaction),
        WriteOp::GrantLease { lease: _, ttl_ms: _ }
        | WriteOp::RevokeLease { lease: _ }
        | WriteOp::Compact { revision: _ } => V0_2,
        WriteOp::Update { key: _, value: _, lease: _, return_previous: _ } => V0_3,
        WriteOp::Users(op) => of_users(op),
        WriteOp::Copy(_) | WriteOp::EndLeaseWhenEmpty { lease: _ } => V0_4,
        WriteOp::SetQuota { prefix: _, bytes: _ } => V0_5,
        WriteOp::Access(access) => match &**access {
            AccessOp::Create { token, hash: _ } => {
                of_optional(token.grant.resources().next().is_some(), V0_8).max(V0_2)
            }
            AccessOp::Revoke(_) | AccessOp::Set(_) => V0_2,
        },
    }
}

fn of_users(op: &UserOp) -> u64 {
    match op {
        // Version 0.3.0 would drop this hash, and so compute another state.
        UserOp::User(_, UserChange::Add(Some(password)) | UserChange::SetPassword(password))
            if password.bcrypt.is_some() =>
        {
            V0_4
        }
        UserOp::Enable
        | UserOp::Disable
        | UserOp::User(_, UserChange::Add(_) | UserChange::Delete | UserChange::SetPassword(_))
        | UserOp::User(_, UserChange::Grant(_) | UserChange::Revoke(_))
        | UserOp::Role(_, RoleChange::Add | RoleChange::Delete)
        | UserOp::Role(_, RoleChange::Grant(_, _) | RoleChange::Revoke(_)) => V0_3,
        UserOp::User(_, UserChange::Rehash(_)) => V0_4,
    }
}

/// Both branches count: a node reads the whole entry before it knows which one runs.
fn of_transaction(Transaction { compare, success, failure, upfront }: &Transaction) -> u64 {
    let steps = success.iter().chain(failure).map(of_step);
    let own = of_optional(upfront.is_some(), V0_3);
    steps.chain(compare.iter().map(of_compare)).fold(own, u64::max)
}

fn of_step(step: &Step) -> u64 {
    match step {
        Step::Write(op) => of_write(op),
        Step::Get(_) => V0_1,
        Step::WholeScan(_) | Step::Abort(_) => V0_3,
        Step::Require(_) | Step::LiftLimits => V0_4,
        Step::Scan(Scan { keys, limit: _, reverse: _, keys_only: _, count_only: _ }) => {
            of_range(keys)
        }
    }
}

fn of_compare(Compare { key: _, relation, target }: &Compare) -> u64 {
    let (Relation::Equal | Relation::NotEqual | Relation::Less | Relation::Greater) = relation;
    match target {
        // Version 0.1.0 has no leases, but can decode a comparison with a lease.
        Target::Value(_)
        | Target::Version(_)
        | Target::CreateRevision(_)
        | Target::ModRevision(_)
        | Target::Lease(_) => V0_1,
    }
}

fn of_range(keys: &KeyRange) -> u64 {
    match keys {
        KeyRange::Prefix(_) | KeyRange::Between { start: _, end: _ } => V0_1,
    }
}

/// The level needed by a field that was added later and is encoded only when set.
fn of_optional(is_set: bool, level: u64) -> u64 {
    if is_set { level } else { V0_1 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::users::Password;

    #[test]
    fn a_password_with_a_hash_for_etcd_needs_version_0_4_0() {
        for (bcrypt, level) in [(None, V0_3), (Some("$2a$".to_owned()), V0_4)] {
            let password =
                Password { memory_kib: 8, passes: 1, salt: [0; 16], token_hash: [0; 32], bcrypt };
            for change in
                [UserChange::Add(Some(password.clone())), UserChange::SetPassword(password)]
            {
                assert_eq!(of_users(&UserOp::User("ann".to_owned(), change)), level);
            }
        }
    }
}
