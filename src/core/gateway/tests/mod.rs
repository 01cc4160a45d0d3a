//! The decisions that the table in `tests/protocols/gateway` cannot reach with real nodes.

mod rules;

use bytes::{Bytes, BytesMut};

use super::*;
use quorate_protocol::types::{Member, Membership, Moment, NodeId, TokenId};
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{
    AccessOp, Consistency, ErrorCode, Failure, Grant, Limits, Role,
};
use quorate_raft::{Boot, Config, Node, Status};
use quorate_state::kv::{Command, Step, Transaction, WriteOp};

const NOW: Moment = Moment(3_600_000_000);

fn ago(millis: u64) -> Moment {
    Moment(NOW.0 - millis * 1_000)
}

/// The status of a follower that has just heard its leader.
pub(crate) fn heard() -> Status {
    let members = (1..=3).map(|id| Member::voter(NodeId(id), "peer:1", "client:1"));
    let boot = Boot::first(Membership::of(members.collect()));
    let status = Node::new(Config::new(NodeId(1), 1), boot, NOW).status();
    Status { leader_contact: Some(NOW), ..status }
}

fn stale(way: Way, max_age_ms: Option<u64>, raft: &Status, confirmed: Moment) -> ReadRoute {
    let node = Freshness { now: NOW, raft, is_bootstrapping: false, confirmed };
    way.read_route(false, Consistency::Stale, max_age_ms, &node)
}

#[test]
fn a_read_of_any_age_is_answered_here_unless_the_state_is_lost() {
    let alone = Status { leader_contact: None, ..heard() };
    let lost = Status { lacks_state: true, ..heard() };
    for way in Way::ALL {
        assert_eq!(stale(way, None, &alone, Moment(0)), ReadRoute::Here);
        let expected = if way.is_etcd() { ReadRoute::Retried } else { ReadRoute::Elsewhere };
        assert_eq!(stale(way, None, &lost, NOW), expected);
    }
}

#[test]
fn a_maximum_age_needs_a_recent_confirmation_and_a_recent_leader() {
    let route = |raft: &Status, confirmed| stale(Way::Native, Some(1_000), raft, confirmed);
    assert_eq!(route(&heard(), Moment(0)), ReadRoute::Confirmed);
    assert_eq!(route(&heard(), ago(1_001)), ReadRoute::Confirmed);
    assert_eq!(route(&heard(), ago(1_000)), ReadRoute::Here);
    for leader_contact in [Some(ago(1_001)), None] {
        assert_eq!(route(&Status { leader_contact, ..heard() }, NOW), ReadRoute::Elsewhere);
    }
    assert_eq!(route(&Status { lacks_state: true, ..heard() }, NOW), ReadRoute::Elsewhere);
}

fn admit(way: Way, has_space_alarm: bool, op: &WriteOp) -> Result<(), Failure> {
    let rights = &Rights::Grant(Grant::of(Role::Admin));
    let limits = &Limits::default();
    Admission { way, name: "root", rights, ends_at: None, limits, upgrade: None, has_space_alarm }
        .write(op)
}

fn append() -> WriteOp {
    WriteOp::Append { key: "a".into(), value: "v".into() }
}

fn nested(op: WriteOp) -> WriteOp {
    let failure = vec![Step::Write(op)];
    WriteOp::Transaction(Box::new(Transaction { failure, ..Transaction::default() }))
}

fn encoded(op: WriteOp) -> Bytes {
    let mut out = BytesMut::new();
    Command::Write { session: 1, id: 1, acked: 0, value_bytes: 1, op }
        .encode_by(TokenId::new(7), &mut out);
    out.freeze()
}

#[test]
fn a_leader_without_space_still_revokes_tokens_and_keeps_sessions() {
    let check = |command: &Bytes| check_proposal(command, Some("full"), None);
    let revoke = WriteOp::Access(Box::new(AccessOp::Revoke("app".into())));
    assert_eq!(check(&encoded(revoke)), Ok(()));
    assert_eq!(check(&Command::KeepAlive { session: 1 }.encode()), Ok(()));
    let put = nested(append());
    assert_eq!(check(&encoded(put)), Err(super::Rejection::NoSpace(Failure::out_of_space("full"))));
}

#[test]
fn an_operators_alarm_holds_for_etcds_api_only() {
    for way in Way::ALL {
        assert_eq!(admit(way, true, &append()).is_err(), way.is_etcd());
    }
}

#[test]
fn a_leader_takes_neither_its_own_kinds_of_command_nor_unknown_ones_from_another_node() {
    for command in [
        Command::KeepHistory { bytes: 1, stores_prefixes: true }.encode(),
        Bytes::from_static(b"\xc1"),
    ] {
        assert_eq!(check_forwarded(&command).unwrap_err().code, ErrorCode::Unsupported);
    }
}

#[test]
fn the_deepest_write_that_passes_the_check_can_be_decoded() {
    let scan = Step::WholeScan(quorate_state::kv::Scan::from(
        &quorate_protocol::wire::client::Range::of("a".into()),
    ));
    let innermost = Transaction { success: vec![scan], ..Transaction::default() };
    let deepest =
        (1..MAX_NESTING).fold(WriteOp::Transaction(Box::new(innermost)), |op, _| nested(op));
    assert_eq!(admit(Way::EtcdGrpc, false, &deepest), Ok(()));
    let write = Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1, op: deepest.clone() };
    let command = Command::By { token: 1, command: Box::new(write) };
    assert_eq!(Command::decode(&command.encode()), Ok(command));
    let refused = admit(Way::EtcdGrpc, false, &nested(deepest)).unwrap_err();
    assert_eq!(refused.code, ErrorCode::TooLarge);
}

#[test]
fn an_update_cannot_take_the_lease_from_a_place_in_a_wait_queue() {
    let key = Bytes::from("lock/job/0123456789abcdef");
    let update =
        |value, lease| WriteOp::Update { key: key.clone(), value, lease, return_previous: false };
    assert!(admit(Way::EtcdGrpc, false, &update(Some("v".into()), None)).is_ok());
    assert!(admit(Way::EtcdGrpc, false, &nested(update(None, Some(0)))).is_err());
}
