//! A user that was copied from etcd logs in twice, while an admin may change the password.

use quorate_state::kv::WriteOp;
use quorate_state::kv::users::{Password, User, UserChange, UserOp, Users};

use super::replicas::Replicas;
use crate::chance::Chance;

const NAME: &str = "ann";

pub(super) fn users() -> Users {
    let password = Some(Password { bcrypt: Some("$2a$".to_owned()), ..password(0, 0) });
    let user = User { number: Users::FIRST_COPIED, password, roles: [].into() };
    Users { users: [(NAME.to_owned(), user)].into(), ..Users::default() }
}

/// Checks that only the first login replaces etcd's hash, and that no login overwrites a new
/// password.
pub(super) fn race(replicas: &mut Replicas, chance: &mut Chance) -> Result<(), String> {
    let mut changes = vec![UserChange::Rehash(password(0, 1)), UserChange::Rehash(password(0, 2))];
    let mut wanted = password(0, 1);
    if chance.percent(50) {
        wanted = password(1, 3);
        changes.insert(chance.pick(&[0, 1, 2]), UserChange::SetPassword(wanted.clone()));
    }
    for change in changes {
        _ = replicas.write(WriteOp::Users(Box::new(UserOp::User(NAME.to_owned(), change))))?;
    }
    let user = replicas.leader.access().users().users.get(NAME);
    let is_right = user.is_some_and(|user| user.password == Some(wanted));
    is_right.then_some(()).ok_or_else(|| "a copied user has the wrong password".to_owned())
}

fn password(salt: u8, hash: u8) -> Password {
    Password { memory_kib: 8, passes: 1, salt: [salt; 16], token_hash: [hash; 32], bcrypt: None }
}
