//! The condition of each member, the verdict on the cluster, and their words.

use super::*;

fn alarmed(node: u64, alarm: &str) -> Status {
    Status { alarms: vec![alarm.into()], ..follower(node) }
}

#[test]
fn a_followers_condition_follows_from_its_own_report_and_the_leaders() {
    let heard = || leader(&voters(3), &[3]).peers.remove(0);
    let own = || Some(follower(3));
    let went_back = |connected| PeerStatus {
        state: "went_back".into(),
        last_contact_ms: 9_000,
        connected,
        ..heard()
    };
    for (peer, own, fault) in [
        (heard(), None, ""),
        (PeerStatus { last_contact_ms: 999, ..heard() }, own(), ""),
        (PeerStatus { last_contact_ms: 1_000, ..heard() }, own(), "n3 runs, but has no contact"),
        (PeerStatus { connected: false, ..heard() }, None, "n3 does not answer"),
        (PeerStatus { state: "snapshot".into(), ..heard() }, own(), "n3 needs a snapshot"),
        (PeerStatus { keeps_up: Some(false), ..heard() }, own(), "n3 answers the leader, but"),
        (went_back(true), own(), "n3 has a log that went back"),
        (heard(), Some(Status { went_back: true, ..follower(3) }), "n3 has a log that went back"),
        (went_back(false), None, "n3 does not answer"),
        (heard(), Some(Status { leader: None, ..follower(3) }), "n3 runs, but has no contact"),
        (heard(), Some(alarmed(3, DIRECTORY_LOST)), "n3 has lost its data directory"),
        (heard(), Some(alarmed(3, DISK_HANGS)), "n3 waits for its disk"),
        (heard(), Some(alarmed(3, LACKS_STATE)), "n3 needs a snapshot"),
        (heard(), Some(alarmed(3, THREAD_STUCK)), "n3 is stuck"),
    ] {
        let mut first = leader(&voters(3), &[2]);
        first.peers.push(peer);
        let health = assess(&own.iter().chain([&first]).collect::<Vec<_>>());
        assert!(health.faults().concat().starts_with(fault), "{fault}: {:?}", health.faults());
        let expected = if fault.is_empty() { Verdict::Healthy } else { Verdict::Degraded };
        assert_eq!(health.verdict, expected, "{fault}");
    }
}

#[test]
fn a_cluster_without_a_leader_has_a_quorum_only_of_voters_with_their_directories() {
    let silent = |ms, status| Status { leader_contact_ms: Some(ms), ..status };
    let judged = |third: Status| {
        let health = assess(&[&silent(500, follower(2)), &third]);
        (health.verdict, health.voters_up)
    };
    assert_eq!(judged(silent(499, follower(3))), (Verdict::Unknown, 2));
    assert_eq!(judged(silent(500, follower(3))), (Verdict::NoLeader, 2));
    assert_eq!(judged(silent(500, alarmed(3, DIRECTORY_LOST))), (Verdict::NoQuorum, 1));
    assert_eq!(assess(&[&leader(&voters(0), &[])]).verdict, Verdict::Unknown);
}

#[test]
fn a_split_names_the_nodes_on_each_side() {
    let split = |reports: &[&Status]| assess(reports).split.unwrap_or_default();
    let other = Status { cluster: "b".into(), store: 255, last_index: 4, ..follower(3) };
    let text = split(&[&follower(1), &follower(2), &other]);
    let sides = "n1, n2 in \"\" (cluster id 0000000000000000, 0 entries), \
        but n3 in \"b\" (cluster id 0000000000000000, store ff, 4 entries)";
    assert!(text.contains(sides), "{text}");
    assert_ne!(split(&[&follower(1), &Status { cluster_id: 1, ..follower(2) }]), "");
    assert_eq!(split(&[&Status { store: 1, ..follower(1) }, &follower(2)]), "");
    let refusing = |kind: &str| Status {
        conflicts: vec![Conflict { id: NodeId(3), kind: kind.into() }],
        ..leader(&voters(3), &[2])
    };
    assert!(split(&[&refusing(Conflict::OTHER_CLUSTER)]).contains("n3 differs from that of n1"));
    assert!(split(&[&refusing(Conflict::REFUSES_DISK), &other]).contains("and has 4 entries"));
}

#[test]
fn a_node_that_must_not_stop_is_given_the_reason() {
    let why = |id, third: Status| {
        let reports = [&leader(&voters(3), &[2, 3]), &follower(2), &third];
        assess(&reports).why_not_stop(NodeId(id), &reports).unwrap_or_default()
    };
    let cause = (quorate_protocol::wire::client::CANNOT_RESTART.into(), "would fail".into());
    let fragile = Status { causes: [cause].into(), ..follower(3) };
    assert_eq!([why(2, fragile.clone()), why(3, fragile)], ["", "node 3 would fail"]);
    assert_eq!(
        why(2, alarmed(3, DISK_HANGS)),
        "only 1 of 3 voters would remain; node 3 waits for its disk"
    );
    assert!(why(1, alarmed(3, LOW_SPACE)).starts_with("node 3 may take over"));
}
