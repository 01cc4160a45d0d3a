//! Drawn tokens and users against a naive model, with keys at the borders of their rights.

mod inputs;
mod model;

use std::collections::{BTreeMap, BTreeSet};

use quorate_draw::{Draw, both_ways, cases};
use quorate_protocol::types::TokenId;
use quorate_protocol::wire::client::rights::{ResourceKind, Rights};
use quorate_protocol::wire::client::{AccessOp, KeyRange, Lease, Op, Role, Token};

use self::inputs::{Near, holder, scope};
use self::model::{Caller, Holder, Scope, contains, includes, single};
use super::*;
use crate::kv::needs;
use crate::kv::users::{Keys, Permission, RoleChange, UserChange, UserOp};

/// Compares the verdicts on some operations, and on the keys of a lease. Returns the former.
fn compare(
    draw: &mut Draw,
    caller: &Caller,
    rights: &Rights,
    scopes: &[Scope],
) -> Vec<(&'static str, bool)> {
    let mut near = Near::one_of(draw, scopes);
    let keys = Vec::from_iter(BTreeSet::from_iter((0..near.draw.below(5)).map(|_| near.key())));
    let mut readable = keys.clone();
    readable.retain(|key| caller.may_use(Role::Reader, key));
    // A renewal needs the role as well, which is the need of its operation.
    let role = if matches!(caller, Caller::Token(_)) { Role::Reader } else { Role::Writer };
    let may_renew = keys.iter().all(|key| caller.may_use(role, key));
    assert!(
        keys.iter().all(|key| rights.may_read(key) == readable.contains(key)),
        "{caller:?} {keys:?}"
    );
    let mut lease = Lease { keys: Some(keys.clone()), ..Lease::default() };
    assert_eq!(rights.restrict(&mut lease), may_renew, "{caller:?} {keys:?}");
    assert_eq!(lease.keys, Some(readable), "{caller:?} {keys:?}");

    draw.list(25..=25, |draw| {
        let op = Near::one_of(draw, scopes).op();
        let is_admitted = rights.check("t", || needs(&op)).is_ok();
        assert_eq!(is_admitted, caller.may_run(&op), "{caller:?} {op:?}");
        (op.name(), is_admitted)
    })
}

#[test]
fn every_operation_needs_its_role_and_all_of_its_keys() {
    let roles = [&Role::ALL[..], &[Role::Writer; 3], &[Role::Admin; 3]].concat();
    let mut verdicts = BTreeSet::new();
    cases(900, |draw| {
        let holder = holder(draw, &roles);
        let rights = Rights::Grant(holder.grant());
        verdicts.extend(compare(draw, &Caller::Token(holder.clone()), &rights, &holder.scopes));
    });
    let never = |verdict: bool| {
        Vec::from_iter(Op::NAMES.iter().filter(|it| !verdicts.contains(&(**it, verdict))))
    };
    assert_eq!(never(true), [&""; 0], "these are never drawn, or never admitted");
    assert_eq!(never(false), [&"hello", &"ping", &"bye", &"status", &"members", &"unwatch"]);
}

/// A permission's keys as etcd's API writes them, and their range.
fn permitted(near: &mut Near) -> (Keys, KeyRange) {
    let (range, key) = (near.range(), near.key());
    let keys =
        |key: &[u8], end: &[u8]| Keys { key: key.to_vec().into(), range_end: end.to_vec().into() };
    match range.end() {
        // No key is empty, so the first key stands for the very beginning.
        _ if [&key, range.start()].iter().any(|it| matches!(it[..], [] | [0])) => {
            (keys(b"\0", b"\0"), KeyRange::all())
        }
        _ if near.draw.one_in(5) => (keys(&key, b""), single(&key)),
        Some(end) if end > range.start() => (keys(range.start(), &end), range),
        _ => (keys(&key, b"\0"), KeyRange::between(key, "")),
    }
}

#[test]
fn a_user_has_the_ranges_of_its_roles_together_and_not_the_gaps_between_them() {
    cases(300, |draw| {
        let scopes = [scope(draw)];
        let mut changes = vec![
            UserOp::Role("more".into(), RoleChange::Add),
            UserOp::Role("foreign".into(), RoleChange::Add),
            UserOp::User("ann".into(), UserChange::Grant("more".into())),
        ];
        let mut granted = BTreeMap::new();
        for _ in 0..=draw.below(6) {
            let (keys, range) = permitted(&mut Near::one_of(draw, &scopes));
            let role = draw.pick(&["app", "app", "more", "more", "foreign"]);
            let permission =
                draw.pick(&[Permission::Read, Permission::Write, Permission::ReadWrite]);
            granted.insert((role, keys.clone()), (range, permission));
            changes.push(UserOp::Role(role.into(), RoleChange::Grant(keys, permission)));
        }
        granted.retain(|(role, _), _| *role != "foreign");
        let without = |other: Permission| {
            granted.values().filter(|it| it.1 != other).map(|it| it.0.clone()).collect()
        };
        let caller = Caller::User(without(Permission::Write), without(Permission::Read));
        let access = super::users::enabled(changes);
        compare(draw, &caller, access.rights(TokenId::new(3).unwrap()).unwrap(), &scopes);
    });
}

#[test]
fn the_listing_of_a_queue_or_a_lock_shows_no_key_of_a_nested_name() {
    cases(4_000, |draw| {
        let holder = holder(draw, &[Role::Reader]);
        let mut near = Near::one_of(draw, &holder.scopes);
        let (keys, key) = (near.range(), near.key());
        let listed = holder.scopes.iter().find(|it| it.is_listed_by(&keys));
        let listed = listed.filter(|_| !holder.has_range(&keys));
        let listing = holder.grant().listing(&keys);
        assert_eq!(listing.is_some(), listed.is_some(), "{holder:?} {keys:?}");
        if let Some((listing, scope)) = listing.zip(listed).filter(|_| contains(&keys, &key)) {
            let is_shown = match scope {
                Scope::Only(ResourceKind::Queue, _) => scope.has_key(&key, true),
                Scope::Only(..) | Scope::Prefix(_) => !key[scope.start().len()..].contains(&b'/'),
            };
            assert_eq!(listing.shows(&key), is_shown, "{holder:?} {keys:?} {key:?}");
        }
    });
}

impl Replica {
    /// Creates a token, and returns its number.
    fn create_for(&mut self, holder: &Holder, name: &str, ends_at: u64) -> u64 {
        self.write(WriteOp::Access(Box::new(creation(holder, name, ends_at)))).unwrap();
        self.state.applied().0
    }

    fn write_by(&mut self, token: u64, op: WriteOp) -> bool {
        self.apply(&Command::By { token, command: Box::new(sessionless(op)) }).is_ok()
    }
}

fn creation(holder: &Holder, name: &str, ends_at: u64) -> AccessOp {
    let token = Token { name: name.to_owned(), grant: holder.grant(), ends_at };
    AccessOp::Create { token, hash: [name.as_bytes()[0]; 32] }
}

/// A scope that is often one of the holder's, or within one.
fn scope_near(draw: &mut Draw, holder: &Holder) -> Scope {
    match draw.below(4) {
        0 if !holder.scopes.is_empty() => draw.pick(&holder.scopes),
        1 | 2 => Scope::Prefix(Near::one_of(draw, &holder.scopes).key()),
        _ => scope(draw),
    }
}

/// The token with more rights, unless it would lose one, or its role takes no scope.
fn widened(old: &Holder, role: Option<Role>, more: &[Scope]) -> Option<Holder> {
    let mut new = Holder { role: role.unwrap_or(old.role), scopes: old.scopes.clone() };
    for scope in more {
        new.scopes.extend((!new.scopes.contains(scope)).then(|| scope.clone()));
    }
    let had_all_keys = old.has(|_| false);
    let needs_no_scope = had_all_keys || [Role::Monitor, Role::Backup].contains(&new.role);
    (includes(new.role, old.role) && (new.scopes.is_empty() || !needs_no_scope)).then_some(new)
}

#[test]
fn only_an_admin_manages_tokens_and_it_gives_no_key_and_no_second_beyond_its_own() {
    both_ways(1_500, |draw| {
        let admin = holder(draw, &[&[Role::Admin; 7][..], &[Role::Operator]].concat());
        let mut other = holder(draw, &Role::ALL);
        other.scopes.truncate(2);
        other.scopes.iter_mut().for_each(|it| *it = scope_near(draw, &admin));
        let [end, new_end] = [(); 2].map(|()| draw.pick(&[0, 99, 100, 101]));
        let own_end = draw.pick(&[0, 100]);
        let outlasts = |end| own_end != 0 && (end == 0 || end > own_end);
        let mut replica = Replica::default();
        let by = replica.create_for(&admin, "admin", own_end);
        replica.create_for(&other, "other", end);

        let name = "other".to_owned();
        let mut result = Some(other.clone());
        let (op, is_allowed) = match draw.below(5) {
            0 => (creation(&other, "new", end), true),
            1 => (AccessOp::Revoke(name), true),
            2 => {
                let rotate =
                    AccessOp::Rotate { name, hash: [1; 32], old_ends_at: 0, ends_at: new_end };
                (rotate, !outlasts(if new_end == 0 { end } else { new_end }))
            }
            _ => {
                let role = draw.flag().then(|| draw.pick(&Role::ALL));
                let more = draw.list(0..=2, |it| scope_near(it, &admin));
                result = widened(&other, role, &more);
                let prefixes = more.iter().map(Scope::stored).collect();
                (AccessOp::Grant { name, role, prefixes }, !outlasts(end))
            }
        };
        let result = result.filter(|it| is_allowed && admin.manages(&other) && admin.manages(it));
        let write = WriteOp::Access(Box::new(op.clone()));
        let case = || format!("{admin:?} until {own_end}, {other:?} until {end}: {op:?}");
        let is_creation = matches!(op, AccessOp::Create { .. });
        assert_eq!(write.gives_access_beyond(100), is_creation && [0, 101].contains(&end));
        assert_eq!(replica.write_by(by, write), result.is_some(), "{}", case());
        let stored = replica.state.access().listing().tokens.get(1).map(|it| it.grant.clone());
        let is_gone = result.is_some() && matches!(op, AccessOp::Revoke(_));
        assert_eq!(
            stored,
            (!is_gone).then(|| result.as_ref().unwrap_or(&other).grant()),
            "{}",
            case()
        );
        result.is_some()
    });
}

#[test]
fn a_token_uses_a_lease_only_if_it_covers_all_keys_of_it() {
    both_ways(800, |draw| {
        let holder = holder(draw, &[Role::Writer]);
        let mut replica = Replica::default();
        let by = replica.create_for(&holder, "app", 0);
        replica.write(WriteOp::GrantLease { lease: 7, ttl_ms: 9_000 }).unwrap();
        let put = |key| WriteOp::Put { key, value: Bytes::new(), lease: 7, return_previous: false };
        let keys = draw.list(1..=3, |it| Near::one_of(it, &holder.scopes).key());
        replica.write_all(keys.iter().cloned().map(put));
        // Stored logs need this rule to go on without a queue's newer keys.
        let is_own = keys.iter().all(|key| holder.has(|it| it.has_key(key, false)));
        let op = draw.pick(&[
            WriteOp::RevokeLease { lease: 7 },
            WriteOp::EndLeaseWhenEmpty { lease: 7 },
            put(keys[0].clone()),
            if_a_exists(vec![], vec![put(keys[0].clone())]),
        ]);
        assert_eq!(replica.write_by(by, op.clone()), is_own, "{holder:?} {keys:?} {op:?}");
        is_own
    });
}
