use quorate_protocol::types::{Member, StoreId};
use quorate_protocol::wire::client::{Op, Put, Transaction};
use quorate_state::feature_levels::{of_op, of_write};
use quorate_state::kv::WriteOp;

use super::*;

fn members() -> Membership {
    let member = |id| Member::voter(NodeId(id), String::new(), String::new());
    Membership::of(vec![member(1), member(2)])
}

/// Node 1 after a restart, before node 2 has connected.
fn restarted() -> Levels {
    Levels::at_start(NodeId(1), &members(), |_| true)
}

fn put(lease: u64) -> Op {
    Op::Put(Put { lease, ..Put::default() })
}

#[test]
fn a_transaction_needs_the_highest_level_in_any_branch_at_any_depth() {
    let then = |op| Op::Transaction(Transaction { success: vec![op], ..Transaction::default() });
    let or = |op| Op::Transaction(Transaction { failure: vec![op], ..Transaction::default() });
    assert_eq!(of_op(&then(or(put(0)))), V0_1);
    assert_eq!(of_op(&then(or(put(7)))), V0_2);
    assert_eq!(of_op(&or(then(put(7)))), V0_2);
}

#[test]
fn a_member_that_is_down_during_an_upgrade_counts_as_old() {
    let mut levels = restarted();
    levels.follow(StoreId::UNKNOWN, true);
    assert!(!levels.reach(V0_2, &members()));
    assert!(!levels.numbers_sessions(true, &members()));
    assert_eq!(levels.too_new(of_op(&put(0)), &members()), None);
    let failure = levels.too_new(of_op(&put(7)), &members()).unwrap();
    assert_eq!(failure.code, ErrorCode::Unsupported);
    assert!(failure.message.starts_with("node 2 does not answer"), "{failure}");
    levels.learn(NodeId(2), LEVEL);
    assert!(levels.reach(V0_2, &members()));
}

#[test]
fn a_member_that_is_down_after_an_upgrade_causes_no_final_refusal() {
    let mut levels = restarted();
    let command = Command::Resolve { session: 1, id: 1 }.encode();
    assert_eq!(levels.too_new(of_op(&put(7)), &members()), None);
    assert!(levels.postponed(&command, &members()).unwrap().code.is_refusal());
    levels.follow(StoreId(99), true);
    assert_eq!(levels.too_new(of_op(&put(7)), &members()), None);
    assert_eq!(levels.postponed(&command, &members()), None);
}

#[test]
fn a_new_cluster_does_not_wait_for_a_member_that_never_started() {
    assert!(Levels::at_start(NodeId(1), &members(), |_| false).reach(LEVEL, &members()));
}

#[test]
fn a_node_that_joined_assumes_nothing_of_members_that_it_never_met() {
    let levels = Levels::at_start(NodeId(1), &Membership::default(), |_| false);
    assert!(!levels.reach(V0_2, &members()));
}

#[test]
fn a_report_from_before_the_upgrade_was_complete_is_dropped() {
    let mut levels = restarted();
    levels.learn(NodeId(2), V0_1);
    assert!(levels.too_new(of_op(&put(7)), &members()).is_some());
    levels.follow(StoreId(99), false);
    assert_eq!(levels.too_new(of_op(&put(7)), &members()), None);
    assert!(levels.reach(V0_2, &members()));
}

fn update() -> WriteOp {
    WriteOp::Update { key: "k".into(), value: None, lease: None, return_previous: false }
}

#[test]
fn a_member_of_version_0_2_0_holds_back_only_what_it_cannot_read() {
    let mut levels = restarted();
    levels.follow(StoreId(99), false);
    let refusal =
        |levels: &Levels| levels.too_new(of_write(&update()), &members()).unwrap().message;
    assert!(refusal(&levels).starts_with("node 2 does not answer"));
    levels.learn(NodeId(2), V0_2);
    levels.settle(&members());
    assert!(refusal(&levels).starts_with("node 2 runs an older version"));
    assert_eq!(levels.too_new(of_op(&put(7)), &members()), None);
    let command = Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1, op: update() };
    assert!(levels.postponed(&command.encode(), &members()).is_some());
    levels.learn(NodeId(2), LEVEL);
    levels.settle(&members());
    assert!(levels.allows_everything());
}

#[test]
fn a_restarted_node_assumes_the_common_level_until_a_member_reports_less() {
    let mut levels = restarted();
    levels.restore_common(LEVEL);
    levels.settle(&members());
    assert_eq!(levels.too_new(of_write(&update()), &members()), None);
    levels.learn(NodeId(2), V0_2);
    assert_eq!(levels.common(), V0_2);
    assert!(levels.too_new(of_write(&update()), &members()).is_some());
}

#[test]
fn a_follower_that_is_unsure_gets_its_writes_through_or_refused_for_good() {
    let mut levels = restarted();
    assert!(!levels.numbers_sessions(false, &members()));
    levels.follow(StoreId::UNKNOWN, true);
    let command = Command::Resolve { session: 1, id: 1 }.encode();
    assert_eq!(levels.postponed(&command, &members()).unwrap().code, ErrorCode::Unsupported);
}

#[test]
fn an_old_member_is_listed_and_holds_up_renewals_until_it_is_upgraded() {
    let mut levels = restarted();
    for (level, is_news) in [(V0_1, true), (V0_1, false), (V0_2, true)] {
        assert_eq!(levels.learn(NodeId(2), level), is_news);
        assert_eq!(levels.rows(&members())[1], MemberLevel { id: NodeId(2), level });
        assert_eq!(levels.renewals_postponed(&members()).is_some(), level == V0_1);
    }
}
