//! The level that each command needs.
//!
//! Every variant and every field of a command is written out, without `_ =>` and `..`, so that the
//! compiler asks for the level of a new one. The answer is [`V0_10`]. A new field that is encoded
//! only when it is set needs that level only then.

use quorate_protocol::wire::client::{AccessOp, Compare, Expect, KeyRange, Relation, Target};

use crate::kv::users::{RoleChange, UserChange, UserOp};
use crate::kv::{Command, Scan, Step, Transaction, WriteOp};

/// The level of version 0.9.0.
pub const V0_9: u64 = 6;

/// The level of version 0.10.0. All kinds of entry that 0.9.0 lacks share it.
pub const V0_10: u64 = 7;

/// The level of this version.
pub const LEVEL: u64 = V0_10;

/// The lowest level that a member can have. A peer below it is refused.
pub const FLOOR: u64 = V0_9;

/// The level that a node needs to read this command.
#[must_use]
pub fn of_command(command: &Command) -> u64 {
    match command {
        Command::OpenSession { ttl_ms: _, window: _, max_sessions: _, number: _ }
        | Command::KeepAlive { session: _ }
        | Command::CloseSession { session: _ }
        | Command::Clock { advance_ms: _, renewed: _ }
        | Command::NameStore { number: _, revision: _ }
        | Command::KeepHistory { bytes: _, stores_prefixes: _ }
        | Command::Resolve { session: _, id: _ }
        | Command::Retain(_)
        | Command::Time { unix_ms: _ }
        | Command::LimitReplies { bytes: _ }
        | Command::Due { unix_ms: _ } => V0_9,
        Command::By { token: _, command } => of_command(command),
        Command::Write { session: _, id: _, acked: _, value_bytes: _, op } => of_write(op),
    }
}

/// The level that a node needs to read this write.
#[must_use]
pub fn of_write(op: &WriteOp) -> u64 {
    match op {
        WriteOp::Put { key: _, value: _, return_previous: _, lease: _ }
        | WriteOp::Append { key: _, value: _ }
        | WriteOp::Delete { key: _, return_previous: _ }
        | WriteOp::Increment { key: _, by: _ }
        | WriteOp::GrantLease { lease: _, ttl_ms: _ }
        | WriteOp::RevokeLease { lease: _ }
        | WriteOp::EndLeaseWhenEmpty { lease: _ }
        | WriteOp::Compact { revision: _ }
        | WriteOp::Update { key: _, value: _, lease: _, return_previous: _ }
        | WriteOp::Copy(_)
        | WriteOp::SetQuota { prefix: _, bytes: _ }
        | WriteOp::Queue { op: _, unix_ms: _ }
        | WriteOp::Touch { key: _, ttl_ms: _ } => V0_9,
        WriteOp::CompareAndSwap { key: _, expect, value: _ } => match expect {
            Expect::Absent | Expect::Value(_) | Expect::ModRevision(_) => V0_9,
        },
        WriteOp::DeleteRange { keys, return_previous: _ } => of_range(keys),
        WriteOp::Transaction(transaction) => of_transaction(transaction),
        WriteOp::Expiring { op, ttl_ms: _ } => of_write(op),
        WriteOp::Users(op) => of_users(op),
        WriteOp::Access(op) => of_access(op),
    }
}

fn of_access(op: &AccessOp) -> u64 {
    match op {
        AccessOp::Create { token: _, hash: _ }
        | AccessOp::Revoke(_)
        | AccessOp::Set(_)
        | AccessOp::Grant { name: _, role: _, prefixes: _ }
        | AccessOp::Rotate { name: _, hash: _, old_ends_at: _, ends_at: _ } => V0_9,
    }
}

fn of_users(op: &UserOp) -> u64 {
    match op {
        UserOp::Enable
        | UserOp::Disable
        | UserOp::User(_, UserChange::Add(_) | UserChange::Delete | UserChange::SetPassword(_))
        | UserOp::User(_, UserChange::Grant(_) | UserChange::Revoke(_) | UserChange::Rehash(_))
        | UserOp::Role(_, RoleChange::Add | RoleChange::Delete)
        | UserOp::Role(_, RoleChange::Grant(_, _) | RoleChange::Revoke(_)) => V0_9,
    }
}

/// Both branches count: a node reads the whole entry before it knows which one runs.
fn of_transaction(Transaction { compare, success, failure, upfront: _ }: &Transaction) -> u64 {
    let steps = success.iter().chain(failure).map(of_step);
    steps.chain(compare.iter().map(of_compare)).fold(V0_9, u64::max)
}

fn of_step(step: &Step) -> u64 {
    match step {
        Step::Write(op) => of_write(op),
        Step::Get(_) | Step::Abort(_) | Step::Require(_) | Step::LiftLimits => V0_9,
        Step::Scan(scan) | Step::WholeScan(scan) => {
            let Scan { keys, limit: _, reverse: _, keys_only: _, count_only: _ } = scan;
            of_range(keys)
        }
    }
}

fn of_compare(Compare { key: _, relation, target }: &Compare) -> u64 {
    let (Relation::Equal | Relation::NotEqual | Relation::Less | Relation::Greater) = relation;
    match target {
        Target::Value(_)
        | Target::Version(_)
        | Target::CreateRevision(_)
        | Target::ModRevision(_)
        | Target::Lease(_)
        | Target::Number(_) => V0_9,
    }
}

fn of_range(keys: &KeyRange) -> u64 {
    match keys {
        KeyRange::Prefix(_) | KeyRange::Between { start: _, end: _ } => V0_9,
    }
}
