//! Every operation, against every role, with keys inside and outside of a prefix.

use bytes::Bytes;

use super::*;
use crate::types::NodeId;
use crate::wire::client::{
    Admin, Append, Begin, Compare, CompareAndSwap, Delete, DeleteRange, Expect, Get, Hello,
    Increment, Mode, Put, Range, Relation, Target, Token, Transaction, Watch,
};

/// An operation and the rights that it should need.
struct Row {
    op: Op,
    /// The lowest role that may run the operation.
    role: Option<Role>,
    /// Whether the operation uses keys, which the token must cover.
    has_keys: bool,
}

fn row(op: Op, role: Role, has_keys: bool) -> Row {
    Row { op, role: Some(role), has_keys }
}

/// One of each operation, and more where arguments matter; keys begin with `at`.
fn rows(at: &str) -> Vec<Row> {
    use Role::{Admin as Admins, Operator, Reader, Writer};
    let key = || Bytes::from(format!("{at}1"));
    let value = Bytes::new;
    let range = || KeyRange::between(format!("{at}1"), format!("{at}2"));
    let free = [Op::Hello(Hello::default()), Op::Ping, Op::Bye, Op::Status, Op::Members];
    let free = free.into_iter().chain([Op::Watch(WatchOp::End(1))]);
    let free = free.map(|op| Row { op, role: None, has_keys: false });
    let compare = Compare { key: key(), relation: Relation::Equal, target: Target::Version(0) };
    let nested = |op: Op| {
        let inner = Transaction { failure: vec![op], ..Transaction::default() };
        let success = vec![Op::Transaction(inner)];
        Op::Transaction(Transaction { success, ..Transaction::default() })
    };
    let watch = |keys| Op::Watch(WatchOp::Begin(Begin::from(Watch::of(keys))));
    let token = Token { name: "t".into(), grant: Grant::of(Reader), ends_at: 0 };
    let keyed = [
        (Op::Get(Get { key: key(), ..Get::default() }), Reader),
        (Op::Range(Range::of(range())), Reader),
        (Op::Range(Range::of(KeyRange::prefix(key()))), Reader),
        (watch(Watched::Key(key())), Reader),
        (watch(Watched::Prefix(key())), Reader),
        (watch(Watched::Range { start: key(), end: Bytes::from(format!("{at}2")) }), Reader),
        (Op::Put(Put { key: key(), ..Put::default() }), Writer),
        (Op::Append(Append { key: key(), value: value() }), Writer),
        (Op::Delete(Delete { key: key(), return_previous: true }), Writer),
        (
            Op::CompareAndSwap(CompareAndSwap { key: key(), expect: Expect::Absent, value: None }),
            Writer,
        ),
        (Op::Increment(Increment { key: key(), by: 1 }), Writer),
        (Op::DeleteRange(DeleteRange { keys: range(), return_previous: false }), Writer),
        (Op::Transaction(Transaction { compare: vec![compare], ..Transaction::default() }), Reader),
        (nested(Op::Get(Get { key: key(), ..Get::default() })), Reader),
        (nested(Op::Put(Put { key: key(), ..Put::default() })), Writer),
    ];
    let keyed = keyed.into_iter().map(|(op, role)| row(op, role, true));
    let others = [
        (Op::Lease(LeaseOp::Grant { lease: 0, ttl_ms: 1_000 }), Writer),
        (Op::Lease(LeaseOp::KeepAlive(7)), Writer),
        (Op::Lease(LeaseOp::Revoke(7)), Writer),
        (Op::Lease(LeaseOp::EndWhenEmpty(7)), Writer),
        (Op::Lease(LeaseOp::Info(7)), Reader),
        (Op::Resolve { session: 1, id: 1 }, Writer),
        (Op::Compact { revision: 1 }, Operator),
        (Op::Admin(Admin::Snapshot), Operator),
        (Op::Admin(Admin::TransferLeadership { to: NodeId(0) }), Operator),
        (Op::Admin(Admin::PromoteMember { id: NodeId(1), force: false }), Operator),
        (Op::Admin(Admin::RemoveMember { id: NodeId(1), force: false }), Operator),
        (Op::Admin(Admin::MoveMember { id: NodeId(1), peer: None, client: None }), Operator),
        (
            Op::Admin(Admin::AddMember {
                id: NodeId(1),
                peer: String::new(),
                client: String::new(),
                standby: false,
            }),
            Operator,
        ),
        (Op::Tokens, Admins),
        (Op::Access(AccessOp::Create { token, hash: [0; 32] }), Admins),
        (Op::Access(AccessOp::Revoke("t".into())), Admins),
        (Op::Access(AccessOp::Set(Mode::Off)), Admins),
    ];
    free.chain(keyed).chain(others.into_iter().map(|(op, role)| row(op, role, false))).collect()
}

fn grant(role: Role, prefix: &str) -> Grant {
    Grant { role, prefixes: vec![Bytes::copy_from_slice(prefix.as_bytes())] }
}

#[test]
fn every_operation_is_for_its_role_and_for_the_tokens_keys() {
    for role in Role::ALL {
        for (at, is_inside) in [("app/", true), ("ap", false), ("b", false)] {
            for Row { op, role: least, has_keys } in rows(at) {
                let wanted = least.is_none_or(|least| role >= least) && (is_inside || !has_keys);
                let permitted = grant(role, "app/").permits("t", &op).is_ok();
                assert_eq!(permitted, wanted, "{role:?} of app/: {op:?}");
                let everywhere = Grant::of(role).permits("t", &op).is_ok();
                assert_eq!(everywhere, least.is_none_or(|least| role >= least), "{op:?}");
            }
        }
    }
}

#[test]
fn no_operation_is_forgotten() {
    let leases = Op::Lease(LeaseOp::List(0));
    assert!(Grant::of(Role::Reader).permits("t", &leases).is_ok());
    assert!(grant(Role::Admin, "app/").permits("t", &leases).is_err());
    let rows = rows("a");
    let named: Vec<_> = rows.iter().map(|row| row.op.name()).chain([leases.name()]).collect();
    let forgotten: Vec<_> = Op::NAMES.iter().filter(|name| !named.contains(name)).collect();
    assert!(forgotten.is_empty(), "{forgotten:?}");
}

#[test]
fn a_range_that_leaves_the_prefix_is_refused_at_either_end() {
    let app = grant(Role::Reader, "app/");
    for (start, end, is_within) in [
        ("app/a", "app/b", true),
        ("app/", "app0", true),
        ("app/a", "", false),
        ("app/a", "app1", false),
        ("app", "app/b", false),
        ("", "app/b", false),
        ("", "", false),
    ] {
        assert_eq!(app.has(&KeyRange::between(start, end)), is_within, "{start} to {end}");
    }
    for (prefix, is_within) in [("app/", true), ("app/x", true), ("app", false), ("", false)] {
        assert_eq!(app.has(&KeyRange::prefix(prefix)), is_within, "{prefix}");
    }
    let last = Grant { prefixes: vec![Bytes::from_static(b"\xff")], ..app };
    assert!(last.has(&KeyRange::between(&b"\xff\x01"[..], "")), "there is nothing behind");
}

#[test]
fn nobody_gives_more_than_they_have() {
    let all = Grant::all();
    for grant in [grant(Role::Admin, "a"), Grant::of(Role::Reader), all.clone()] {
        assert!(all.includes(&grant), "{grant:?}");
    }
    let some = grant(Role::Operator, "a");
    assert!(some.includes(&grant(Role::Reader, "ab")));
    for more in [grant(Role::Admin, "ab"), grant(Role::Reader, ""), Grant::of(Role::Reader)] {
        assert!(!some.includes(&more), "{more:?}");
    }
}

#[test]
fn a_refusal_shows_keys_as_one_short_line() {
    let key = Bytes::from(format!("x\n\x1b[31m{}", "k".repeat(500)));
    let op = Op::Get(Get { key, ..Get::default() });
    let failure = grant(Role::Reader, "app/").permits("ann", &op).unwrap_err();
    assert_eq!(failure.code, ErrorCode::PermissionDenied);
    assert!(failure.message.starts_with("token \"ann\" (reader of \"app/\") may not read \"x\\n"));
    assert!(failure.message.len() < 200 && !failure.message.contains(char::is_control));
}
