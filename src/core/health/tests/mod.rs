//! Tests with reports that real nodes give only briefly, or only in other versions.

mod advised;
mod judged;
mod raised;

use proptest::prelude::*;

use super::*;
use quorate_protocol::types::{Member, MemberRole, Membership};
use quorate_protocol::wire::client::{Conflict, LOW_SPACE, Leader};

fn voters(count: u64) -> Membership {
    Membership::of((1..=count).map(|id| Member::voter(NodeId(id), "", "")).collect())
}

/// The report of leader 1 in contact with the given nodes.
fn leader(membership: &Membership, heard: &[u64]) -> Status {
    let peer =
        |id: &u64| PeerStatus { id: *id, connected: true, match_index: 9, ..Default::default() };
    Status {
        role: "leader".into(),
        members: member_rows(membership),
        peers: heard.iter().map(peer).collect(),
        ..follower(1)
    }
}

fn follower(node: u64) -> Status {
    Status {
        node,
        term: 2,
        role: "follower".into(),
        leader: Some(Leader { id: NodeId(1), address: String::new() }),
        members: member_rows(&voters(3)),
        has_store: Some(true),
        ..Status::default()
    }
}

proptest! {
    #[test]
    fn as_many_may_fail_as_the_quorum_of_commits_allows_also_during_a_change(
        incoming in 1u32..64, outgoing in 0u32..64, heard in 0u32..64,
    ) {
        let has = |set: u32, id: NodeId| (set >> (id.0 - 1)) & 1 == 1;
        let mut membership = voters(6);
        for member in membership.members.iter_mut().filter(|it| !has(incoming, it.id)) {
            member.role = MemberRole::Standby;
        }
        membership.outgoing = membership.ids().filter(|id| has(outgoing, *id)).collect();
        let peers: Vec<u64> = (2..=6).filter(|id| has(heard, NodeId(*id))).collect();
        let report = Status { outgoing: membership.outgoing.clone(), ..leader(&membership, &peers) };
        let stops = |failed: &u32| !membership.reached(|id| has((heard | 1) & !failed, id));
        let fewest = (0..64).filter(stops).map(u32::count_ones).min().unwrap() as usize;
        let health = assess(&[&report]);
        prop_assert_eq!(health.may_lose, Some(fewest.saturating_sub(1)));
        prop_assert_eq!(health.verdict == Verdict::Stalled, fewest == 0);
        let followers: Vec<Status> = peers.iter().copied().map(follower).collect();
        let reports: Vec<&Status> = followers.iter().chain([&report]).collect();
        for id in membership.ids() {
            let why = assess(&reports).why_not_stop(id, &reports);
            prop_assert_eq!(why.is_some(), stops(&(1 << (id.0 - 1))));
        }
    }
}

#[test]
fn a_node_that_does_not_lead_promises_nothing() {
    let health = assess(&[&follower(2)]);
    assert_eq!((health.verdict, health.may_lose), (Verdict::Unknown, None));
    let cut_off = Status { leader_contact_ms: Some(600), ..follower(2) };
    let health = assess(&[&cut_off]);
    assert_eq!((health.verdict, health.may_lose), (Verdict::NoQuorum, None));
}

#[test]
fn a_leader_of_an_earlier_term_is_not_trusted() {
    let new = Some(Leader { id: NodeId(3), address: String::new() });
    let moved_on = Status { term: 3, leader: new, ..follower(2) };
    let health = assess(&[&leader(&voters(3), &[2, 3]), &moved_on]);
    assert_eq!((health.leader, health.may_lose), (Some(NodeId(3)), None));
}

#[test]
fn followers_that_do_not_reach_each_other_cannot_spare_the_leader() {
    let parted = Status { disconnected: vec![NodeId(2)], ..follower(3) };
    let health = assess(&[&leader(&voters(3), &[2, 3]), &parted]);
    assert_eq!(health.summary(), "3 of 3 voters up, may lose 0");
    assert_eq!(health.faults(), ["n2 and n3 do not reach each other"]);
}

#[test]
fn another_store_is_another_cluster_and_one_without_a_number_is_not() {
    let [unnamed, one, other] = [0, 7, 8].map(|store| Status { store, ..follower(2) });
    assert_eq!(assess(&[&unnamed, &one]).split, None);
    assert_eq!(assess(&[&unnamed, &one, &other]).verdict, Verdict::Split);
}

#[test]
fn a_probe_fails_only_where_the_nodes_of_another_store_outnumber_the_healthy_voters() {
    let conflict = |id: &u64| Conflict { id: NodeId(*id), kind: Conflict::OTHER_CLUSTER.into() };
    let meeting =
        |report, ids: &[u64]| Status { conflicts: ids.iter().map(conflict).collect(), ..report };
    let majority = meeting(leader(&voters(3), &[2]), &[3]);
    assert_eq!(assess(&[&majority]).verdict, Verdict::Split);
    assert_eq!(serving_verdict(&majority), Verdict::Degraded);
    assert_eq!(serving_verdict(&meeting(leader(&voters(1), &[]), &[2, 3])), Verdict::Split);
}

#[test]
fn a_quorum_of_new_disks_is_another_life_and_one_new_disk_is_not() {
    let new_disk = |id| Conflict { id: NodeId(id), kind: Conflict::OTHER_DISK.into() };
    let mut report = Status { leader: None, conflicts: vec![new_disk(2)], ..follower(1) };
    let split = |report: &Status| assess(&[report, &follower(2), &follower(3)]).split;
    assert_eq!(split(&report), None);
    report.conflicts.push(new_disk(3));
    assert!(split(&report).unwrap().contains("n1 has data from before this cluster"));
}

#[test]
fn stopping_is_unsafe_if_another_voter_could_not_take_over() {
    let safe = |third: Status| {
        let reports = [&leader(&voters(3), &[2, 3]), &follower(2), &third];
        [1, 2, 3].map(|id| assess(&reports).why_not_stop(NodeId(id), &reports).is_none())
    };
    assert_eq!(safe(follower(3)), [true; 3]);
    let replaying = Status { not_ready: Some("applied 1 of 9".into()), ..follower(3) };
    assert_eq!(safe(replaying), [false, false, true]);
    assert_eq!(safe(Status { disconnected: vec![NodeId(2)], ..follower(3) }), [false, true, true]);
    assert_eq!(safe(Status { alarms: vec![LOW_SPACE.into()], ..follower(3) }), [false, true, true]);
}

#[test]
fn two_stuck_followers_that_store_entries_stop_no_write_and_may_be_restarted_in_turn() {
    let stuck = |node| Status {
        alarms: vec![THREAD_STUCK.into()],
        not_ready: Some("stuck".into()),
        ..follower(node)
    };
    let judged = |heard: &[u64]| {
        let reports = [&leader(&voters(3), heard), &stuck(2), &stuck(3)];
        let health = assess(&reports);
        let may_stop = [1, 2, 3].map(|id| health.why_not_stop(NodeId(id), &reports).is_none());
        (health.verdict, health.may_lose, may_stop)
    };
    assert_eq!(judged(&[2, 3]), (Verdict::Degraded, Some(0), [false, true, true]));
    assert_eq!(judged(&[2]), (Verdict::Degraded, Some(0), [false, false, true]));
    assert_eq!(judged(&[]), (Verdict::Stalled, Some(0), [false; 3]));
}
