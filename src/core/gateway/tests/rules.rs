//! Each rule of admission at its boundary, and the route of each way.

use quorate_protocol::wire::client::{Admin, Expect, Op};
use quorate_raft::{Inability, RoleKind};
use quorate_state::feature_levels::of_write;
use quorate_state::kv::ReadOp;
use quorate_state::kv::copy::{CopyOp, CopyStep, Version};

use super::*;
use crate::feature_levels::Levels;

fn code(checked: Result<(), Failure>) -> Option<ErrorCode> {
    checked.err().map(|failure| failure.code)
}

fn copied(version: Version) -> WriteOp {
    WriteOp::Copy(Box::new(CopyOp::Step(1, CopyStep::Keys(vec![version]))))
}

/// Each kind of write that stores a key and a value of these lengths.
fn writes(key: u64, value: u64) -> [WriteOp; 5] {
    let filled = |length| Bytes::from(vec![b'x'; usize::try_from(length).unwrap()]);
    let key = || filled(key);
    let value = || filled(value);
    [
        WriteOp::Put { key: key(), value: value(), lease: 0, return_previous: false },
        WriteOp::Append { key: key(), value: value() },
        WriteOp::CompareAndSwap { key: key(), expect: Expect::Absent, value: Some(value()) },
        WriteOp::Update { key: key(), value: Some(value()), lease: None, return_previous: false },
        copied(Version { key: key(), value: value(), version: 1, ..Version::default() }),
    ]
}

#[test]
fn sizes_are_limited_to_the_byte_and_only_etcds_transactions_have_a_margin() {
    let Limits { key_bytes, value_bytes, .. } = Limits::default();
    for (key, value, expected) in [
        (0, 0, [true; 3]),
        (1, 0, [false; 3]),
        (0, 1, [false, false, true]),
        (0, 16_384, [false, false, true]),
        (0, 16_385, [false; 3]),
    ] {
        for op in writes(key_bytes + key, value_bytes + value) {
            let inner = nested(op.clone());
            let cases = [(Way::EtcdGrpc, &op), (Way::Native, &inner), (Way::EtcdGrpc, &inner)];
            assert_eq!(
                cases.map(|(way, op)| admit(way, false, op).is_ok()),
                expected,
                "{key} {value}"
            );
        }
    }
}

#[test]
fn only_writes_that_add_data_need_space() {
    let check = |op| check_proposal(&encoded(op), Some("full"), None);
    for op in writes(1, 1) {
        assert!(is_lack_of_space_or_level(&check(op).unwrap_err().into_failure()));
    }
    assert_eq!(check(copied(Version::removal("a".into(), 2))), Ok(()));
    let lacks = |code| is_lack_of_space_or_level(&Failure::new(code, ""));
    assert_eq!([ErrorCode::Unsupported, ErrorCode::Overloaded].map(lacks), [true, false]);
}

#[test]
fn every_kind_of_request_needs_its_rights_and_a_write_needs_members_that_can_read_it() {
    let members = heard().membership;
    let mut old = Levels::at_start(NodeId(1), &members, |_| true);
    old.learn(NodeId(2), of_write(&append()) - 1);
    let rights = &Rights::Grant(Grant::of(Role::Reader));
    let limits = &Limits::default();
    let reader = Admission {
        way: Way::Native,
        name: "app",
        rights,
        ends_at: None,
        limits,
        upgrade: None,
        has_space_alarm: false,
    };
    let denied = [reader.write(&append()), reader.read(&ReadOp::Tokens), reader.other(&Op::Tokens)];
    assert_eq!(denied.map(code), [Some(ErrorCode::PermissionDenied); 3]);
    let writer = Admission { rights: &Rights::Grant(Grant::of(Role::Writer)), ..reader };
    let upgrading = Admission { upgrade: Some((&old, &members)), ..writer };
    assert_eq!(code(writer.write(&append())), None);
    assert_eq!(code(upgrading.write(&append())), Some(ErrorCode::Unsupported));
    assert!(!may_gain_rights(rights) && may_gain_rights(&Rights::Roles([].into())));
}

#[test]
fn each_way_has_its_routes_for_commands_and_renewals() {
    use RenewalCheck::{Keys, Nothing, Token};
    use WriteRoute::{Direct, Forwarder};
    let admins = [Admin::TransferLeadership { to: NodeId(1) }, Admin::Snapshot];
    for (way, routes, with_token, catch_up) in [
        (Way::Native, [Direct; 2], Nothing, ReadRoute::Confirmed),
        (Way::Http, [Direct; 2], Nothing, ReadRoute::Confirmed),
        (Way::Tunnel, [Forwarder; 2], Token, ReadRoute::Confirmed),
        (Way::RelayedHttp, [Forwarder, Direct], Token, ReadRoute::Confirmed),
        (Way::EtcdJson, [Forwarder; 2], Token, ReadRoute::Retried),
        (Way::EtcdGrpc, [Forwarder; 2], Token, ReadRoute::Retried),
    ] {
        assert_eq!(admins.each_ref().map(|it| way.admin_route(it)), routes, "{way:?}");
        let checks = [(false, false), (true, false), (true, true)]
            .map(|(has_token, is_limited)| way.renewal_check(has_token, is_limited));
        assert_eq!(checks, [Nothing, with_token, Keys], "{way:?}");
        assert_eq!(way.catch_up_route(), catch_up);
    }
}

#[test]
fn a_follower_confirms_a_read_unless_its_way_needs_the_leader_or_the_node_is_unable() {
    use ReadRoute::{Confirmed, Elsewhere, Retried};
    let routes = |raft: Status, has_session| {
        let node = Freshness { now: NOW, raft: &raft, is_bootstrapping: false, confirmed: NOW };
        [Way::Native, Way::Http, Way::Tunnel, Way::EtcdGrpc]
            .map(|way| way.read_route(has_session, Consistency::Linearizable, None, &node))
    };
    assert_eq!(routes(heard(), false), [Confirmed, Confirmed, Confirmed, Retried]);
    assert_eq!(routes(heard(), true), [Elsewhere, Confirmed, Confirmed, Retried]);
    let leader = Status { role: RoleKind::Leader, ..heard() };
    assert_eq!(routes(leader.clone(), true), [Confirmed, Confirmed, Confirmed, Retried]);
    let unable = Status { inability: Some(Inability::DiskHangs), ..leader };
    assert_eq!(routes(unable, false), [Elsewhere, Elsewhere, Elsewhere, Retried]);
    assert_eq!(stale(Way::Native, Some(u64::MAX), &heard(), Moment(0)), Confirmed);
}

#[test]
fn an_expiring_admin_gives_no_access_that_lasts_longer() {
    use quorate_protocol::wire::client::{Mode, Token};
    use quorate_state::kv::users::{User, UserChange, UserOp, Users};
    let access = |op| WriteOp::Access(Box::new(op));
    let import = |users| {
        WriteOp::Copy(Box::new(CopyOp::Step(1, CopyStep::Finish { revision: 1, leases: 0, users })))
    };
    let root = User { number: 1, password: None, roles: ["root".into()].into() };
    let create = |ends_at| {
        let token = Token { name: "new".into(), grant: Grant::of(Role::Reader), ends_at };
        access(AccessOp::Create { token, hash: [0; 32] })
    };
    let user = |change| WriteOp::Users(Box::new(UserOp::User("ann".into(), change)));
    let (rights, limits) = (&Rights::Grant(Grant::all()), &Limits::default());
    let lasting = Admission {
        way: Way::Native,
        name: "on-call",
        rights,
        ends_at: None,
        limits,
        upgrade: None,
        has_space_alarm: false,
    };
    for (op, lasts_longer) in [
        (create(100), false),
        (create(101), true),
        (create(0), true),
        (access(AccessOp::Revoke("old".into())), false),
        (access(AccessOp::Set(Mode::Require)), false),
        (access(AccessOp::Set(Mode::Accept)), true),
        (access(AccessOp::Set(Mode::Off)), true),
        (user(UserChange::Add(None)), true),
        (user(UserChange::Grant("root".into())), true),
        (user(UserChange::Delete), false),
        (WriteOp::Users(Box::new(UserOp::Disable)), true),
        (import(Users { changes: 2, ..Users::default() }), false),
        (import(Users { users: [("root".into(), root)].into(), ..Users::default() }), true),
        (import(Users { roles: [("app".into(), [].into())].into(), ..Users::default() }), true),
        (import(Users { is_enabled: true, ..Users::default() }), true),
    ] {
        assert_eq!(lasting.write(&op), Ok(()));
        let refusal = code(Admission { ends_at: Some(100), ..lasting }.write(&op));
        assert_eq!(refusal, lasts_longer.then_some(ErrorCode::PermissionDenied), "{op:?}");
    }
}
