//! etcd's users and roles: each change, each refusal, and the rights that follow.

use quorate_protocol::types::TokenId;
use quorate_protocol::wire::client::{AccessOp, Grant, Mode, Token};

use super::*;
use crate::kv::users::{Keys, Password, Refusal, RoleChange, UserChange, UserOp, Users};
use crate::kv::{Access, newest_access};

fn user(name: &str, change: UserChange) -> UserOp {
    UserOp::User(name.into(), change)
}

fn role(name: &str, change: RoleChange) -> UserOp {
    UserOp::Role(name.into(), change)
}

fn keys(key: &str, range_end: &str) -> Keys {
    Keys { key: bytes(key), range_end: bytes(range_end) }
}

fn password(salt: u8, passes: u32, has_bcrypt: bool) -> Password {
    Password {
        memory_kib: 8,
        passes,
        salt: [salt; 16],
        token_hash: [salt; 32],
        bcrypt: has_bcrypt.then(String::new),
    }
}

/// User 1 is root, and user 3 is ann, who has the role `app`.
pub(super) fn enabled(more: impl IntoIterator<Item = UserOp>) -> Access {
    let first = [
        user("root", UserChange::Add(None)),
        user("root", UserChange::Grant("root".into())),
        user("ann", UserChange::Add(Some(password(1, 0, true)))),
        role("app", RoleChange::Add),
        user("ann", UserChange::Grant("app".into())),
        UserOp::Enable,
    ];
    let mut access = Access::default();
    for (index, op) in (1..).zip(first.into_iter().chain(more)) {
        access.change_users(index, &Grant::all(), op).unwrap();
    }
    access
}

#[test]
fn a_change_is_refused_for_its_reason_or_counts_if_it_changes_something() {
    for (op, expected) in [
        (user("ann", UserChange::Add(None)), Err(Refusal::UserExists)),
        (user("bob", UserChange::Delete), Err(Refusal::NoUser)),
        (user("root", UserChange::Delete), Err(Refusal::LocksOutRoot)),
        (user("root", UserChange::Revoke("root".into())), Err(Refusal::LocksOutRoot)),
        (user("root", UserChange::Revoke("app".into())), Err(Refusal::RoleNotGranted)),
        (user("root", UserChange::SetPassword(password(2, 1, false))), Err(Refusal::NoPassword)),
        (user("ann", UserChange::Grant("other".into())), Err(Refusal::NoRole)),
        (role("app", RoleChange::Add), Err(Refusal::RoleExists)),
        (role("root", RoleChange::Delete), Err(Refusal::LocksOutRoot)),
        (role("app", RoleChange::Revoke(keys("a", ""))), Err(Refusal::PermissionNotGranted)),
        (role(&"x".repeat(1 << 20), RoleChange::Add), Err(Refusal::Full)),
        (user("ann", UserChange::Grant("app".into())), Ok(5)),
        (user("ann", UserChange::Rehash(password(1, 1, true))), Ok(5)),
        (user("ann", UserChange::Revoke("app".into())), Ok(6)),
        (user("ann", UserChange::Delete), Ok(6)),
        (role("app", RoleChange::Delete), Ok(6)),
        (UserOp::Disable, Ok(6)),
    ] {
        let mut access = enabled([]);
        let changed = access.change_users(9, &Grant::all(), op).map(|()| access.users().changes);
        assert_eq!(changed.map_err(|failure| Refusal::of(&failure).unwrap()), expected);
    }
    assert_eq!(Users::default().after(1, UserOp::Enable), Err(Refusal::NoRootUser));
}

#[test]
fn a_copied_password_gets_a_login_by_a_rehash_with_its_own_salt() {
    let login = |change, salt| enabled([user("ann", change)]).user_with_token(&[salt; 32]).cloned();
    assert_eq!(enabled([]).user_with_token(&[1; 32]), None);
    assert_eq!(login(UserChange::Rehash(password(1, 1, true)), 1).unwrap(), "ann");
    assert_eq!(login(UserChange::Rehash(password(2, 1, true)), 2), None);
    assert_eq!(login(UserChange::SetPassword(password(2, 1, false)), 2).unwrap(), "ann");
    let needs = |change| WriteOp::Users(Box::new(user("ann", change))).needs().len();
    assert_eq!([UserChange::Rehash(password(1, 1, true)), UserChange::Delete].map(needs), [0, 2]);
}

fn admin_token() -> AccessOp {
    AccessOp::Create {
        token: Token { name: "ci".into(), grant: Grant::all(), ends_at: 0 },
        hash: [9; 32],
    }
}

#[test]
fn users_and_tokens_do_not_open_each_others_cluster_and_never_share_a_number() {
    let mut access = enabled([]);
    let all = &Grant::all();
    access.change(20, all, admin_token()).unwrap();
    assert_eq!(
        [None, Some(&"root".into())].map(|name| access.admin_except(name).map(TokenId::get)),
        [Some(1), Some(20)]
    );
    assert_eq!((access.listing().mode, access.listing().tokens.len()), (Mode::Require, 1));
    assert_eq!([3, 20].map(|it| access.is_token(TokenId::new(it).unwrap())), [false, true]);
    let renumbered = access.clone().renumbered();
    assert_eq!(
        [1 << 48, 2 << 48].map(|it| renumbered.name(TokenId::new(it).unwrap()).unwrap()),
        ["ann", "ci"]
    );
    assert!(access.change(21, all, AccessOp::Set(Mode::Accept)).is_err());
    let disable = |access: &mut Access| access.change_users(22, all, UserOp::Disable);
    assert_eq!(disable(&mut access), Err(Refusal::TokensUnprotected.failure()));
    access.change(23, all, AccessOp::Set(Mode::Require)).unwrap();
    assert_eq!(disable(&mut access), Ok(()));
    assert_eq!(disable(&mut access), Err(Refusal::TokensRequired.failure()));
}

#[test]
fn a_lease_has_the_owner_whose_token_granted_it() {
    let mut replica = Replica::after([WriteOp::Access(Box::new(admin_token()))]);
    let command = Box::new(sessionless(WriteOp::GrantLease { lease: 7, ttl_ms: 9 }));
    replica.apply(&Command::By { token: replica.state.applied().0, command }).unwrap();
    assert_eq!([7, 8].map(|it| replica.state.lease_owner(it)), [Some("ci"), None]);
}

#[test]
fn the_newest_change_of_access_is_found_only_among_unapplied_entries() {
    let change = || WriteOp::Users(Box::new(UserOp::Disable));
    let entry = |(index, op)| at(index, Payload::Command(sessionless(op).encode()));
    let entries = [(1, change()), (2, change()), (3, put("a", ""))].map(entry);
    let newest = |applied| newest_access(&entries, Index(applied)).map(|it| it.index.0);
    assert_eq!([0, 1, 2].map(newest), [Some(2), Some(2), None]);
}
