//! Random commands that use so few names and keys that they often collide.

use bytes::Bytes;
use quorate_protocol::wire::client::KeyRange;
use quorate_state::kv::users::{Keys, Password, Permission, RoleChange, UserChange, UserOp};
use quorate_state::kv::{Step, Transaction, WriteOp};

use crate::chance::Chance;

pub(super) const KEYS: [&str; 5] = ["a", "aa", "b", "c", "d"];
pub(super) const USERS: [&str; 3] = ["root", "ann", "bob"];
pub(super) const LEASE: u64 = 7;

/// A change to users or roles.
pub(super) fn change(chance: &mut Chance) -> WriteOp {
    let user = chance.pick(&USERS).to_owned();
    let is_root = chance.percent(if user == "root" { 60 } else { 3 });
    let role = if is_root { "root" } else { chance.pick(&["x", "y"]) }.to_owned();
    let password = Password {
        memory_kib: 8,
        passes: 1,
        salt: [0; 16],
        token_hash: crate::token_workload::hash(chance.draw()),
        bcrypt: None,
    };
    let (key, end) = range(chance);
    let range_end = if chance.percent(40) { "" } else { end.unwrap_or("\0") };
    let keys = Keys { key: key.into(), range_end: range_end.into() };
    let permission = chance.pick(&[Permission::Read, Permission::Write, Permission::ReadWrite]);
    WriteOp::Users(Box::new(match chance.below(40) {
        0 => UserOp::Disable,
        1..5 => UserOp::Enable,
        5 => UserOp::User(user, UserChange::Delete),
        6..11 => UserOp::User(user, UserChange::Add(Some(password))),
        11 => UserOp::User(user, UserChange::SetPassword(password)),
        12 => UserOp::User(user, UserChange::Revoke(role)),
        13..21 => UserOp::User(user, UserChange::Grant(role)),
        21 => UserOp::Role(role, RoleChange::Delete),
        22..26 => UserOp::Role(role, RoleChange::Add),
        26..31 => UserOp::Role(role, RoleChange::Revoke(keys)),
        _ => UserOp::Role(role, RoleChange::Grant(keys, permission)),
    }))
}

/// A write to keys. A transaction has its write in the branch that is not taken.
pub(super) fn write(chance: &mut Chance) -> WriteOp {
    let (key, end) = range(chance);
    let key = Bytes::from(key);
    let return_previous = chance.percent(30);
    match chance.below(6) {
        0 => WriteOp::Transaction(Box::new(Transaction {
            compare: Vec::new(),
            success: vec![Step::Get(key)],
            failure: vec![Step::Write(write(chance))],
            upfront: None,
        })),
        1 | 2 => WriteOp::DeleteRange {
            keys: KeyRange::between(key, end.unwrap_or("")),
            return_previous,
        },
        _ => WriteOp::Put {
            key,
            value: Bytes::new(),
            return_previous,
            lease: chance.pick(&[0, LEASE, LEASE]),
        },
    }
}

/// The start and end of a range that is not empty.
fn range(chance: &mut Chance) -> (&'static str, Option<&'static str>) {
    let start = chance.pick(&KEYS);
    (start, KEYS.into_iter().find(|end| *end > start && chance.percent(50)))
}
