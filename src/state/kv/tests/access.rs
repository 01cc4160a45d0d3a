//! Tests of token revocation, and of who owns sessions and leases.

use quorate_protocol::types::{Membership, SessionId, TokenId};
use quorate_protocol::wire::client::rights::{ResourceKind, Rights};
use quorate_protocol::wire::client::{
    AccessOp, Grant, KeyRange, Mode, Range, Relation, Resolved, Role, Target, Token,
};

use super::*;
use crate::kv::users::{Keys, Permission, Refusal, RoleChange, UserChange, UserOp};
use crate::kv::{RangeCompare, ReadOp, Scan, Selection, Step, Transaction};

fn token(name: &str, role: Role, prefix: &str) -> AccessOp {
    let prefixes = if prefix.is_empty() { vec![] } else { vec![bytes(prefix)] };
    let token = Token { name: name.to_owned(), grant: Grant { role, prefixes }, ends_at: 0 };
    let mut hash = [0; 32];
    hash[..name.len()].copy_from_slice(name.as_bytes());
    AccessOp::Create { token, hash }
}

fn access(op: AccessOp) -> WriteOp {
    WriteOp::Access(Box::new(op))
}

fn revoke(name: &str) -> AccessOp {
    AccessOp::Revoke(name.to_owned())
}

impl Replica {
    fn by(&mut self, token: u64, command: Command) -> OpResult {
        self.apply(&Command::By { token, command: Box::new(command) })
    }

    fn access(&mut self, op: AccessOp) -> OpResult {
        self.write(access(op))
    }

    /// Creates a token and returns its number.
    fn create(&mut self, name: &str, role: Role, prefix: &str) -> u64 {
        self.access(token(name, role, prefix)).unwrap();
        self.state.applied().0
    }

    fn open_by(&mut self, token: u64) -> u64 {
        let open = Command::OpenSession { ttl_ms: 1_000, window: 8, max_sessions: 100, number: 0 };
        assert_eq!(self.by(token, open), Ok(Success::Empty));
        self.state.applied().0
    }
}

fn write(session: u64, id: u64, op: WriteOp) -> Command {
    Command::Write { session, id, acked: 0, value_bytes: VALUE_BYTES, op }
}

fn change_role(change: RoleChange) -> WriteOp {
    WriteOp::Users(Box::new(UserOp::Role("app".to_owned(), change)))
}

#[test]
fn users_are_stored_and_hashed_only_once_they_are_used() {
    let mut replica = Replica::default();
    replica.write(change_role(RoleChange::Delete)).unwrap_err();
    assert_eq!(rmp_serde::to_vec(&**replica.state.access()).unwrap(), b"\x92\xa1o\x80");
    assert_eq!(replica.state.access().digest(), 0);
    replica.write(change_role(RoleChange::Add)).unwrap();
    assert_ne!(replica.state.access().digest(), 0);
}

#[test]
fn a_full_table_of_users_refuses_to_grow_but_can_shrink() {
    let mut replica = Replica::default();
    let keys = |key: &str| Keys { key: bytes(&key.repeat(600_000)), range_end: bytes("") };
    let grant = |key| change_role(RoleChange::Grant(keys(key), Permission::Read));
    replica.write(change_role(RoleChange::Add)).unwrap();
    replica.write(grant("a")).unwrap();
    assert_eq!(Refusal::of(&replica.write(grant("b")).unwrap_err()), Some(Refusal::Full));
    replica.write(change_role(RoleChange::Revoke(keys("a")))).unwrap();
    replica.write(grant("b")).unwrap();
}

#[test]
fn a_revoked_token_writes_nothing() {
    let mut replica = Replica::default();
    let app = replica.create("app", Role::Writer, "");
    let session = replica.open_by(app);
    replica.by(app, write(session, 1, put("a", "1"))).unwrap();
    replica.by(app, sessionless(put("b", "1"))).unwrap();
    replica.access(revoke("app")).unwrap();
    // An earlier attempt may have been executed, as is the case for the first write here.
    for id in [1, 2] {
        let late = replica.by(app, write(session, id, put("a", "2")));
        assert_eq!(code(&late), Some(ErrorCode::SessionExpired));
    }
    let late = replica.by(app, sessionless(put("b", "2")));
    assert_eq!(code(&late), Some(ErrorCode::Unauthenticated));
    let open = Command::OpenSession { ttl_ms: 1, window: 1, max_sessions: 9, number: 0 };
    assert_eq!(code(&replica.by(app, open)), Some(ErrorCode::Unauthenticated));
    assert_eq!(
        (replica.value("a").unwrap(), replica.value("b").unwrap()),
        ("1".into(), "1".into())
    );
}

#[test]
fn a_session_belongs_to_the_token_that_opened_it() {
    let mut replica = Replica::default();
    let ann = replica.create("ann", Role::Writer, "a");
    let bob = replica.create("bob", Role::Writer, "b");
    let root = replica.create("root", Role::Admin, "");
    let session = replica.open_by(ann);
    let reply = replica.by(ann, write(session, 1, put("a", "secret")));
    for command in [
        write(session, 1, put("a", "secret")),
        Command::KeepAlive { session },
        Command::CloseSession { session },
    ] {
        assert_eq!(code(&replica.by(bob, command)), Some(ErrorCode::SessionExpired));
    }
    let ask = || Command::Resolve { session, id: 1 };
    assert_eq!(code(&replica.by(bob, ask())), Some(ErrorCode::PermissionDenied));
    for who in [ann, root] {
        let told = Resolved::Executed(reply.clone());
        assert_eq!(replica.by(who, ask()), Ok(Success::Resolved(Box::new(told))));
    }
    let free = replica.open(1_000, 8);
    replica.by(bob, write(free, 1, put("b", "1"))).expect("one without a token is for all");
    let asked = replica.by(bob, Command::Resolve { session: free, id: 1 });
    assert_eq!(code(&asked), Some(ErrorCode::PermissionDenied), "others have written there");
}

#[test]
fn revoking_a_lease_with_keys_of_another_token_is_permission_denied() {
    let mut replica = Replica::default();
    let bob = replica.create("bob", Role::Writer, "b");
    replica.write(WriteOp::GrantLease { lease: 7, ttl_ms: 1_000 }).unwrap();
    replica.write(lend("b1", 7)).unwrap();
    replica.write(lend("a1", 7)).unwrap();
    let end = || sessionless(WriteOp::RevokeLease { lease: 7 });
    assert_eq!(code(&replica.by(bob, end())), Some(ErrorCode::PermissionDenied));
    assert!(replica.entry("a1").is_some());
    // Attaching a key to the lease is refused too, even within a transaction.
    let hang = Step::Write(lend("b2", 7));
    let within = Transaction { failure: vec![hang], ..Transaction::default() };
    for op in [lend("b2", 7), WriteOp::Transaction(Box::new(within))] {
        assert_eq!(code(&replica.by(bob, sessionless(op))), Some(ErrorCode::PermissionDenied));
    }
    replica.write(delete("a1")).unwrap();
    replica.by(bob, sessionless(lend("b2", 7))).unwrap();
    replica.by(bob, end()).unwrap();
}

#[test]
fn where_tokens_are_required_nobody_writes_without_one() {
    let mut replica = Replica::default();
    let early = replica.access(AccessOp::Set(Mode::Require));
    assert_eq!(code(&early), Some(ErrorCode::BadRequest), "nobody could make one");
    let root = replica.create("root", Role::Admin, "");
    let session = replica.open(10_000, 8);
    replica.access(AccessOp::Set(Mode::Accept)).unwrap();
    replica.write(put("a", "1")).expect("they may still");
    let sneaks = replica.access(token("mine", Role::Admin, ""));
    assert_eq!(code(&sneaks), Some(ErrorCode::PermissionDenied));
    replica.by(root, sessionless(access(AccessOp::Set(Mode::Require)))).unwrap();
    let refused = [
        (sessionless(put("a", "2")), ErrorCode::Unauthenticated),
        (write(session, 1, put("a", "2")), ErrorCode::SessionExpired),
        (Command::Resolve { session, id: 1 }, ErrorCode::SessionExpired),
        (sessionless(access(AccessOp::Set(Mode::Off))), ErrorCode::Unauthenticated),
    ];
    for (command, wanted) in refused {
        assert_eq!(code(&replica.apply(&command)), Some(wanted), "{command:?}");
    }
    replica.advance(1);
    assert_eq!(replica.value("a").as_deref(), Some("1"));
}

#[test]
fn the_last_admin_cannot_be_revoked_and_no_token_grants_more_than_it_has() {
    let mut replica = Replica::default();
    let root = replica.create("root", Role::Admin, "");
    let ops = replica.create("ops", Role::Admin, "ops/");
    replica.access(AccessOp::Set(Mode::Require)).unwrap();
    let mut change = |by, op| code(&replica.by(by, sessionless(access(op))));
    assert_eq!(change(root, revoke("root")), Some(ErrorCode::BadRequest), "the last one");
    for more in [token("x", Role::Reader, ""), token("x", Role::Reader, "app/"), revoke("root")] {
        assert_eq!(change(ops, more), Some(ErrorCode::PermissionDenied));
    }
    assert_eq!(change(ops, AccessOp::Set(Mode::Off)), Some(ErrorCode::PermissionDenied));
    assert_eq!(change(ops, token("x", Role::Reader, "ops/x")), None);
    assert_eq!(change(ops, token("x", Role::Writer, "ops/x")), Some(ErrorCode::BadRequest));
    assert_eq!(change(ops, revoke("x")), None);
    assert_eq!(change(ops, revoke("x")), Some(ErrorCode::NotFound));
}

#[test]
fn tokens_survive_snapshots_and_count_in_the_hash() {
    let mut replica = Replica::default();
    let before = replica.state.hash();
    let ann = replica.create("ann", Role::Writer, "a");
    replica.open_by(ann);
    assert_eq!(replica.state.hash(), replica.state.recompute_hash());
    assert_ne!(replica.state.hash(), before);
    let mut builder = crate::kv::Builder::new();
    for record in replica.state.records(&Bytes::new()) {
        builder.add(&record.name, &record.value).unwrap();
    }
    let copy = builder.finish().expect("its hash fits");
    assert_eq!(copy.access(), replica.state.access());
    let restored = copy.restored(Membership::default(), crate::kv::Jump::By(9));
    assert_eq!(restored.access().tokens().count(), 1, "it is as closed as it was");
    assert_eq!(restored.without_tokens().access().tokens().count(), 0);
}

#[test]
fn a_late_retry_does_not_recreate_a_token() {
    let mut replica = Replica::default();
    let session = replica.open(1_000, 8);
    let create = write(session, 1, access(token("ann", Role::Writer, "")));
    replica.apply(&create).unwrap();
    replica.apply(&write(session, 2, access(revoke("ann")))).unwrap();
    replica.apply(&create).expect("it gets the first answer");
    assert_eq!(replica.state.access().tokens().count(), 0);
}

#[test]
fn only_the_sessions_of_a_revoked_token_are_abandoned_also_after_a_restart() {
    let mut replica = Replica::default();
    let [gone, kept] = ["gone", "kept"].map(|name| replica.create(name, Role::Writer, name));
    let [closed, left, _] = [gone, gone, kept].map(|token| replica.open_by(token));
    replica.open(1_000, 1);
    replica.apply(&Command::CloseSession { session: closed }).unwrap();
    assert_eq!(replica.state.abandoned_sessions(0).count(), 0);
    replica.access(revoke("gone")).unwrap();
    for state in [replica.reloaded().state, replica.state] {
        let held: Vec<_> = state
            .session_shares()
            .holders()
            .map(|(holder, held)| (TokenId::or_zero(holder.token()), held))
            .collect();
        assert_eq!(held, [(0, 1), (gone, 1), (kept, 1)]);
        assert_eq!(state.abandoned_sessions(0).map(SessionId::get).collect::<Vec<_>>(), [left]);
        assert_eq!(state.abandoned_sessions(1).count(), 0);
    }
}

#[test]
fn small_overwrites_count_for_their_token_until_the_store_takes_new_data() {
    let mut replica = Replica::default();
    let [a, b] = ["a", "b"].map(|name| replica.create(name, Role::Writer, name));
    let sized = |key, length| put(key, &"x".repeat(length));
    let steps = [
        (a, sized("a", 0), [0, 0]),
        (b, sized("b", 100), [0, 0]),
        (a, sized("a", 4_096), [4_096, 0]),
        (a, sized("a", 5_000), [5_000, 0]),
        (b, sized("b", 160), [5_000, 60]),
        (b, sized("b", 150), [5_000, 50]),
        (b, sized("b", 0), [4_900, 0]),
        (b, append("b", "x"), [0, 0]),
        (b, sized("b", 4_097), [0, 4_096]),
        (a, sized("a", 9_097), [0, 0]),
    ];
    for (token, op, expected) in steps {
        replica.by(token, write(0, 0, op)).unwrap();
        for state in [&replica.state, &replica.reloaded().state] {
            assert_eq!(
                [a, b].map(|it| state.overwrite_shares().of(TokenId::new(it).into())),
                expected
            );
        }
    }
}

#[test]
fn a_token_is_found_by_its_name() {
    let mut replica = Replica::default();
    let [ann, bob] = ["ann", "bob"].map(|name| replica.create(name, Role::Writer, name));
    let found =
        ["ann", "bob", "eve"].map(|name| replica.state.access().number(name).map(TokenId::get));
    assert_eq!(found, [Some(ann), Some(bob), None]);
}

/// Nodes refuse these writes before they propose them. Replay needs them: stored logs have some.
#[test]
fn stored_entries_that_a_node_would_refuse_keep_their_effect() {
    let mut replica = Replica::default();
    let grant = Grant { role: Role::Admin, prefixes: vec![bytes("a/")] };
    let team = Token { name: "team".to_owned(), grant, ends_at: 10 };
    replica.access(AccessOp::Create { token: team, hash: [1; 32] }).unwrap();
    let team = replica.state.applied().0;
    replica.apply(&Command::KeepHistory { bytes: 1 << 20, stores_prefixes: true }).unwrap();
    replica.write(put("b", "1")).unwrap();
    let compact = WriteOp::Compact { revision: replica.state.revision() };
    for op in [access(token("lasting", Role::Admin, "a/")), compact] {
        replica.by(team, write(0, 0, op)).unwrap();
    }
}

impl Replica {
    fn reach_level_6(&mut self) {
        self.apply(&Command::KeepHistory { bytes: 1 << 20, stores_prefixes: true }).unwrap();
    }

    /// Creates a token whose hash is its name's first letter, and returns its number.
    fn create_with(&mut self, name: &str, role: Role, prefix: Bytes, ends_at: u64) -> u64 {
        let token =
            Token { name: name.into(), grant: Grant { role, prefixes: vec![prefix] }, ends_at };
        self.access(AccessOp::Create { token, hash: [name.as_bytes()[0]; 32] }).unwrap();
        self.state.applied().0
    }
}

fn widen(name: &str, prefix: &str) -> AccessOp {
    AccessOp::Grant { name: name.into(), role: None, prefixes: vec![bytes(prefix)] }
}

fn rotate(name: &str, secret: u8, old_ends_at: u64, ends_at: u64) -> AccessOp {
    AccessOp::Rotate { name: name.into(), hash: [secret; 32], old_ends_at, ends_at }
}

#[test]
fn an_empty_lease_is_only_for_tokens_with_the_keys_of_its_owner() {
    let mut replica = Replica::default();
    let [ann, twin, bob] = [("ann", "a"), ("twin", "a"), ("bob", "b")]
        .map(|(name, prefix)| replica.create(name, Role::Writer, prefix));
    let grant = |lease| sessionless(WriteOp::GrantLease { lease, ttl_ms: 9_000 });
    replica.by(ann, grant(1)).unwrap();
    replica.reach_level_6();
    replica.by(bob, sessionless(lend("b1", 1))).expect("an old lease has the old rule");
    replica.by(ann, grant(2)).unwrap();
    replica.by(ann, grant(3)).unwrap();
    let mut replica = replica.reloaded();
    assert_eq!(replica.state.hash(), replica.state.recompute_hash());
    let ends = [WriteOp::RevokeLease { lease: 2 }, WriteOp::EndLeaseWhenEmpty { lease: 2 }];
    for op in ends.into_iter().chain([lend("b2", 2)]) {
        assert_eq!(code(&replica.by(bob, sessionless(op))), Some(ErrorCode::PermissionDenied));
    }
    replica.by(twin, sessionless(lend("a2", 2))).unwrap();
    replica.access(revoke("ann")).unwrap();
    replica.by(bob, sessionless(lend("b3", 3))).expect("its owner is gone");
}

#[test]
fn etcds_users_share_their_empty_leases_with_each_other_but_not_with_a_token() {
    let mut replica = Replica::default();
    replica.reach_level_6();
    let token = replica.create("token", Role::Writer, "a");
    let keys = Keys { key: bytes("a"), range_end: bytes("b") };
    replica.write(change_role(RoleChange::Add)).unwrap();
    replica.write(change_role(RoleChange::Grant(keys, Permission::ReadWrite))).unwrap();
    let [_, ann, bob] = [("root", "root"), ("ann", "app"), ("bob", "app")].map(|(name, role)| {
        let change = |change| WriteOp::Users(Box::new(UserOp::User(name.to_owned(), change)));
        replica.write(change(UserChange::Add(None))).unwrap();
        let number = replica.state.applied().0;
        replica.write(change(UserChange::Grant(role.to_owned()))).unwrap();
        number
    });
    replica.write(WriteOp::Users(Box::new(UserOp::Enable))).unwrap();
    let denied = Some(ErrorCode::PermissionDenied);
    for (lease, owner, other, expected) in
        [(1, ann, bob, None), (2, ann, token, denied), (3, token, ann, denied)]
    {
        replica.by(owner, sessionless(WriteOp::GrantLease { lease, ttl_ms: 9_000 })).unwrap();
        let revoked = replica.by(other, sessionless(WriteOp::RevokeLease { lease }));
        assert_eq!(code(&revoked), expected, "lease {lease}");
    }
}

/// A store with one item each in the queues `mail` and `mail/2`, and a token for `mail`.
fn nested_queues() -> (Replica, u64, Range) {
    let mut replica = Replica::default();
    let only = ResourceKind::Queue.only("mail").unwrap();
    let mailer = replica.create_with("mailer", Role::Writer, only, 0);
    replica.write(put("queue/mail/0000000000000000001", "own")).unwrap();
    replica.write(put("queue/mail/2/0000000000000000001", "foreign")).unwrap();
    (replica, mailer, Range::of(KeyRange::between("queue/mail/0", "queue/mail/:")))
}

fn listed(result: &Success) -> (usize, u64, bool) {
    let Success::Range { entries, count, more, .. } = result else { panic!("{result:?}") };
    (entries.len(), *count, *more)
}

#[test]
fn no_read_of_a_queue_shows_or_counts_a_nested_queue() {
    let (mut replica, mailer, range) = nested_queues();
    replica.reach_level_6();
    replica.write(put("queue/mail/3", "1")).unwrap();
    let revision = replica.state.revision();
    replica.write(delete("queue/mail/3")).unwrap();
    let rights: &Rights = replica.state.access().rights(TokenId::new(mailer).unwrap()).unwrap();
    for (revision, reverse, count_only) in [0, revision]
        .into_iter()
        .flat_map(|at| [(at, false, false), (at, true, false), (at, false, true)])
    {
        let range = Range { revision, reverse, count_only, ..range.clone() };
        let select = ReadOp::Select(Box::new(Selection::of(range.clone())));
        for mut op in [ReadOp::Range(Box::new(range), at_most(1), None), select] {
            op.confine(rights);
            let found = listed(&replica.state.read(&op).unwrap());
            assert_eq!(found, (usize::from(!count_only), 1, false), "{op:?}");
        }
    }
}

#[test]
fn a_queues_token_is_refused_a_lease_with_a_note_as_in_0_8_0() {
    let (mut replica, mailer, _) = nested_queues();
    replica.write(WriteOp::GrantLease { lease: 7, ttl_ms: 1_000 }).unwrap();
    replica.write(lend("queue/mail/0000000000000000001/note", 7)).unwrap();
    let revoked = replica.by(mailer, sessionless(WriteOp::RevokeLease { lease: 7 }));
    assert_eq!(code(&revoked), Some(ErrorCode::PermissionDenied));
}

#[test]
fn a_transaction_sees_no_nested_queue_from_level_6_on() {
    let (mut replica, mailer, range) = nested_queues();
    let steps = vec![Step::Scan(Scan::from(&range)), Step::WholeScan(Scan::from(&range))];
    let target = Target::Value(bytes("own"));
    let upfront = Some(vec![RangeCompare { keys: range.keys, relation: Relation::Equal, target }]);
    let transaction =
        Transaction { compare: vec![], success: steps.clone(), failure: steps, upfront };
    for count in [2, 1] {
        let op = WriteOp::Transaction(Box::new(transaction.clone()));
        let result = replica.by(mailer, sessionless(op)).unwrap();
        let Success::Transaction { succeeded, results, .. } = result else { panic!("{result:?}") };
        assert_eq!(succeeded, count == 1);
        assert_eq!(
            results.iter().map(listed).collect::<Vec<_>>(),
            [(count, count as u64, false); 2]
        );
        replica.reach_level_6();
    }
}

#[test]
fn no_admin_grants_or_rotates_beyond_its_keys_or_its_end() {
    let mut replica = Replica::default();
    let team = replica.create_with("team", Role::Admin, bytes("a/"), 100);
    for (name, prefix, ends_at) in
        [("short", "a/1", 50), ("lasting", "a/2", 0), ("other", "b/", 50)]
    {
        replica.create_with(name, Role::Writer, bytes(prefix), ends_at);
    }
    let denied = Some(ErrorCode::PermissionDenied);
    for (op, wanted) in [
        (widen("short", "a/3"), None),
        (widen("short", "b/"), denied),
        (widen("team", "b/"), denied),
        (widen("other", "a/3"), denied),
        (widen("lasting", "a/3"), denied),
        (widen("nobody", "a/3"), Some(ErrorCode::NotFound)),
        (rotate("short", 1, 0, 100), None),
        (rotate("short", 1, 0, 0), Some(ErrorCode::BadRequest)),
        (rotate("short", 2, 0, 101), denied),
        (rotate("other", 2, 0, 0), denied),
        (rotate("lasting", 2, 0, 0), denied),
        (rotate("team", 2, 0, 101), denied),
        (rotate("team", 2, 0, 0), None),
    ] {
        assert_eq!(code(&replica.by(team, sessionless(access(op.clone())))), wanted, "{op:?}");
    }
}

#[test]
fn an_old_secret_never_lasts_longer_than_any_rotation_allows() {
    let mut replica = Replica::default();
    replica.create_with("app", Role::Writer, bytes("a/"), 50);
    for (op, wanted) in [
        (rotate("app", 1, 70, 200), [Some(50), None, None]),
        (rotate("app", 2, 90, 0), [Some(50), Some(90), None]),
        (rotate("app", 3, 60, 0), [Some(50), Some(60), Some(60)]),
        (rotate("app", 4, 0, 0), [None; 3]),
    ] {
        replica.access(op).unwrap();
        let loaded = replica.reloaded().state;
        assert_eq!([b'a', 1, 2].map(|it| loaded.access().end_of_old_secret(&[it; 32])), wanted);
    }
}

#[test]
fn a_rotation_cannot_make_the_last_admin_expire() {
    let mut replica = Replica::default();
    let root = replica.create("root", Role::Admin, "");
    replica.access(AccessOp::Set(Mode::Require)).unwrap();
    let mut change = |op| code(&replica.by(root, sessionless(access(op))));
    assert_eq!(change(rotate("root", 1, 0, 9)), Some(ErrorCode::BadRequest));
    assert_eq!(change(rotate("root", 1, 0, 0)), None);
}
