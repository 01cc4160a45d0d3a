//! Every operation, against every role, with keys inside and outside of a prefix.

use bytes::Bytes;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::rights::{Need, ResourceKind, Rights};
use quorate_protocol::wire::client::{
    AccessOp, Admin, Append, Begin, Compare, CompareAndSwap, Delete, DeleteRange, Expect, Expiring,
    Get, Grant, Hello, Increment, KeyRange, LeaseOp, Mode, Op, Put, QueueAction, QueueItems,
    QueueOp, Queues, Range, Relation, Retries, Role, Target, Token, Transaction, Wait, Watch,
    WatchOp, Watched,
};

use crate::kv::needs;

/// An operation and the rights that it should need.
struct Row {
    op: Op,
    /// The lowest role that may run the operation.
    role: Option<Role>,
    keys: Keys,
}

/// The keys that the token must cover.
#[derive(Clone, Copy, PartialEq)]
enum Keys {
    None,
    Named,
    All,
}

fn row(op: Op, role: Role, keys: Keys) -> Row {
    Row { op, role: Some(role), keys }
}

/// One of each operation, and more where arguments matter; keys begin with `at`.
fn rows(at: &str) -> Vec<Row> {
    use Role::{Admin as Admins, Reader, Writer};
    let key = || Bytes::from(format!("{at}1"));
    let value = Bytes::new;
    let range = || KeyRange::between(format!("{at}1"), format!("{at}2"));
    let free = [Op::Hello(Hello::default()), Op::Ping, Op::Bye, Op::Status, Op::Members];
    let free = free.into_iter().chain([Op::Watch(WatchOp::End(1))]);
    let free = free.map(|op| Row { op, role: None, keys: Keys::None });
    let compare = Compare { key: key(), relation: Relation::Equal, target: Target::Version(0) };
    let nested = |op: Op| {
        let inner = Transaction { failure: vec![op], ..Transaction::default() };
        let success = vec![Op::Transaction(inner)];
        Op::Transaction(Transaction { success, ..Transaction::default() })
    };
    let watch = |keys| Op::Watch(WatchOp::Begin(Begin::from(Watch::of(keys))));
    let token = Token { name: "t".into(), grant: Grant::of(Reader), ends_at: 0 };
    let rotate = AccessOp::Rotate { name: "t".into(), hash: [0; 32], old_ends_at: 0, ends_at: 0 };
    let keyed = [
        (Op::Get(Get { key: key(), ..Get::default() }), Reader),
        (Op::Range(Range::of(range())), Reader),
        (Op::Range(Range::of(KeyRange::prefix(key()))), Reader),
        (watch(Watched::Key(key())), Reader),
        (Op::Watch(WatchOp::Wait(Wait::Turn { place: key(), fence: 1, slots: 0 })), Reader),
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
        (
            Op::Expiring { write: Expiring::Increment(Increment { key: key(), by: 1 }), ttl_ms: 1 },
            Writer,
        ),
        (Op::Touch { key: key(), ttl_ms: None }, Writer),
        (Op::Ttl { key: key() }, Reader),
        (Op::DeleteRange(DeleteRange { keys: range(), return_previous: false }), Writer),
        (Op::Transaction(Transaction { compare: vec![compare], ..Transaction::default() }), Reader),
        (nested(Op::Get(Get { key: key(), ..Get::default() })), Reader),
        (nested(Op::Put(Put { key: key(), ..Put::default() })), Writer),
    ];
    let keyed = keyed.into_iter().map(|(op, role)| row(op, role, Keys::Named));
    let others = [
        (Op::Lease(LeaseOp::Grant { lease: 0, ttl_ms: 1_000 }), Writer),
        (Op::Lease(LeaseOp::KeepAlive(7)), Writer),
        (Op::Lease(LeaseOp::Revoke(7)), Writer),
        (Op::Lease(LeaseOp::EndWhenEmpty(7)), Writer),
        (Op::Lease(LeaseOp::Info(7)), Reader),
        (Op::Resolve { session: 1, id: 1 }, Writer),
        (Op::Tokens, Admins),
        (Op::Access(AccessOp::Create { token, hash: [0; 32] }), Admins),
        (Op::Access(AccessOp::Revoke("t".into())), Admins),
        (Op::Access(AccessOp::Grant { name: "t".into(), role: None, prefixes: vec![] }), Admins),
        (Op::Access(rotate), Admins),
    ];
    let others = others.into_iter().map(|(op, role)| row(op, role, Keys::None));
    free.chain(keyed).chain(others).chain(rows_for_the_cluster()).collect()
}

fn rows_for_the_cluster() -> impl Iterator<Item = Row> {
    use Role::{Admin as Admins, Operator};
    let all = [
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
        (Op::Access(AccessOp::Set(Mode::Off)), Admins),
    ];
    all.into_iter().map(|(op, role)| row(op, role, Keys::All))
}

fn grant(role: Role, prefix: &str) -> Grant {
    Grant { role, prefixes: vec![Bytes::copy_from_slice(prefix.as_bytes())] }
}

fn permits(grant: Grant, op: &Op) -> bool {
    Rights::Grant(grant).check("t", || needs(op)).is_ok()
}

#[test]
fn every_operation_is_for_its_role_and_for_the_tokens_keys() {
    for role in Role::ALL {
        for (at, is_inside) in [("app/", true), ("ap", false), ("b", false)] {
            for Row { op, role: least, keys } in rows(at) {
                let has_keys = keys == Keys::None || keys == Keys::Named && is_inside;
                let wanted = least.is_none_or(|least| role >= least) && has_keys;
                let permitted = permits(grant(role, "app/"), &op);
                assert_eq!(permitted, wanted, "{role:?} of app/: {op:?}");
                let everywhere = permits(Grant::of(role), &op);
                assert_eq!(everywhere, least.is_none_or(|least| role >= least), "{op:?}");
            }
        }
    }
}

#[test]
fn no_operation_is_forgotten() {
    let leases = Op::Lease(LeaseOp::List(0));
    assert!(permits(Grant::of(Role::Reader), &leases));
    assert!(!permits(grant(Role::Admin, "app/"), &leases));
    let ops = rows("a").into_iter().map(|row| row.op).chain(on_queue("a")).chain([leases]);
    let named: Vec<_> = ops.map(|op| op.name()).collect();
    let forgotten: Vec<_> = Op::NAMES.iter().filter(|name| !named.contains(name)).collect();
    assert!(forgotten.is_empty(), "{forgotten:?}");
}

#[test]
fn a_write_that_shows_what_was_there_also_needs_the_right_to_read() {
    let key = || Bytes::from("a");
    let reads = |op| needs(&op).iter().any(|it| matches!(it, Need::Read(_) | Need::ReadKey(_)));
    for return_previous in [false, true] {
        let writes = [
            Op::Put(Put { key: key(), return_previous, ..Put::default() }),
            Op::Delete(Delete { key: key(), return_previous }),
            Op::DeleteRange(DeleteRange { keys: KeyRange::prefix(key()), return_previous }),
        ];
        assert_eq!(writes.map(reads), [return_previous; 3]);
    }
    let swap = CompareAndSwap { key: key(), expect: Expect::Absent, value: None };
    assert!(reads(Op::CompareAndSwap(swap)));
    assert!(reads(Op::Increment(Increment { key: key(), by: 1 })));
    assert!(!reads(Op::Append(Append { key: key(), value: key() })));
}

/// All operations on one queue: the two reads, the put, and the other writes.
fn on_queue(name: &str) -> Vec<Op> {
    let queue = || name.to_owned();
    let retries = Retries::default;
    let writes = [
        QueueAction::Put { value: Bytes::new(), delay_ms: 0 },
        QueueAction::Take { ttl_ms: 1_000, retries: retries() },
        QueueAction::Acknowledge { number: 1, fence: 1 },
        QueueAction::GiveBack {
            number: 1,
            fence: 1,
            error: None,
            untried: false,
            retries: retries(),
        },
        QueueAction::Retry { number: 1, to: None },
        QueueAction::Remove { number: 1, force: true },
    ];
    let reads = [
        Op::Queues(Queues::Named(queue())),
        Op::QueueItems(QueueItems { queue: queue(), ..QueueItems::default() }),
    ];
    reads
        .into_iter()
        .chain(writes.map(|action| QueueOp { queue: queue(), action }.into()))
        .collect()
}

fn only_queue(role: Role, name: &str) -> Grant {
    Grant { role, prefixes: vec![ResourceKind::Queue.only(name).unwrap()] }
}

#[test]
fn a_queue_needs_its_own_grant_or_its_whole_folder_and_a_put_also_its_counter() {
    let permitted = |grant: Grant, name: &str| -> String {
        on_queue(name).iter().map(|op| if permits(grant.clone(), op) { 'y' } else { '-' }).collect()
    };
    for (grant, name, expected) in [
        (only_queue(Role::Writer, "a"), "a", "yyyyyyyy"),
        (only_queue(Role::Writer, "a"), "a/dead", "yyyyyyyy"),
        (only_queue(Role::Writer, "a"), "a/b", "--------"),
        (only_queue(Role::Writer, "a"), "ab", "--------"),
        (only_queue(Role::Reader, "a"), "a", "yy------"),
        (grant(Role::Writer, "queue/"), "a", "yyyyyyyy"),
        (grant(Role::Writer, "queue/a/"), "a", "yy-yyyyy"),
        (grant(Role::Writer, "queue/a/0"), "a", "--------"),
    ] {
        assert_eq!(permitted(grant.clone(), name), expected, "{grant:?} {name}");
    }
}

#[test]
fn moving_items_needs_their_destination_and_listing_queues_needs_their_prefix() {
    let may = |op: Op| permits(only_queue(Role::Writer, "a"), &op);
    let on_a = |action| Op::from(QueueOp { queue: "a".to_owned(), action });
    let take = |dead: Option<&str>| {
        let retries =
            Retries { max_attempts: Some(1), dead: dead.map(str::to_owned), delay_ms: None };
        on_a(QueueAction::Take { ttl_ms: 1_000, retries })
    };
    assert!(may(take(None)) && !may(take(Some("b"))));
    assert!(!may(on_a(QueueAction::Retry { number: 1, to: Some("b".to_owned()) })));
    let list = |prefix: &str| Op::Queues(Queues::Page { prefix: prefix.to_owned(), after: None });
    assert!(!may(list("a")) && !permits(grant(Role::Reader, "queue/a"), &list("")));
    assert!(permits(grant(Role::Reader, "queue/a"), &list("a")));
}
