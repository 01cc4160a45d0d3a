//! Which sign raises which alarm, and what the operator reads about it.

use quorate_protocol::types::{Index, Moment, Term};
use quorate_protocol::wire::client as wire;
use quorate_protocol::wire::client::{
    CERTIFICATE_ENDS, CopyStatus, NOT_MEMBERS, QUOTA_REACHED, RoundTrip,
};
use quorate_raft::{self as raft, Trouble};

use super::*;
use crate::health::stuck_threads::Stuck;

fn following() -> raft::Status {
    let node =
        raft::Node::new(raft::Config::new(NodeId(2), 1), raft::Boot::first(voters(3)), Moment(0));
    raft::Status { leader: Some(NodeId(1)), ..node.status() }
}

fn inputs<'a>(raft: &'a raft::Status, findings: &'a Findings) -> AlarmInputs<'a> {
    AlarmInputs {
        now: Moment(0),
        unix_ms: 1,
        raft,
        findings,
        comparison: Box::leak(Box::default()),
        lacks_bytes: false,
        inode_shortage: None,
        is_full: false,
        certificate_ends: false,
        stuck: None,
        duplicate: None,
    }
}

fn found(change: impl FnOnce(&mut Findings)) -> Findings {
    let mut findings = Findings::default();
    change(&mut findings);
    findings
}

fn slow_disk() -> Findings {
    found(|it| (0..5).for_each(|_| it.note_sync(Moment(0), Some(Duration::from_secs(1)))))
}

/// Asserts that exactly this alarm is raised, with these words in its explanation.
#[track_caller]
fn assert_raises(inputs: &AlarmInputs<'_>, name: &str, words: &str) {
    let causes = inputs.causes();
    let alarms_since = [(name.to_owned(), "noon".to_owned())].into();
    let status = Status {
        alarms: inputs.alarms(&causes),
        causes,
        alarms_since,
        free_bytes: 3 << 20,
        ..follower(2)
    };
    assert_eq!(status.alarms, [name]);
    let [(named, text)] = &explained(&status)[..] else { panic!("{:?}", explained(&status)) };
    assert!(named == name && text.contains(words), "{named}: {text}");
    // The leader speaks for the whole store.
    let line = (name != QUOTA_REACHED).then(|| format!("{text} (since noon)"));
    assert_eq!(alarms(&status), Vec::from_iter(line));
    assert_eq!(
        disables_node(name),
        [DISK_HANGS, LACKS_STATE, DIRECTORY_LOST, THREAD_STUCK].contains(&name)
    );
}

#[test]
fn each_sign_raises_its_alarm_and_no_other() {
    let raft = following();
    let hanging = raft::Status { disk_lags: true, ..following() };
    let empty = raft::Status { lacks_state: true, ..following() };
    let nothing = Findings::default();
    let well = || inputs(&raft, &nothing);
    assert!(well().alarms(&well().causes()).is_empty());
    let inode_shortage = Some("3 inodes".to_owned());
    let duplicate = Some((NodeId(3), ["a".into(), "b".into()]));
    let stuck = |name| AlarmInputs { stuck: Stuck::among([(name, 10)]), ..well() };
    for (inputs, name, words) in [
        (AlarmInputs { lacks_bytes: true, ..well() }, LOW_SPACE, "n2 has 3 MiB of disk left"),
        (AlarmInputs { lacks_bytes: true, ..well() }, LOW_SPACE, "would refuse writes as a leader"),
        (AlarmInputs { lacks_bytes: true, inode_shortage, ..well() }, LOW_SPACE, "n2 has 3 inodes"),
        (AlarmInputs { is_full: true, ..well() }, QUOTA_REACHED, "the store is full"),
        (
            AlarmInputs { certificate_ends: true, ..well() },
            CERTIFICATE_ENDS,
            "certs node 2 --renew",
        ),
        (AlarmInputs { duplicate, ..well() }, wire::DUPLICATE_MEMBER, "n3, at a and b"),
        (AlarmInputs { raft: &hanging, ..well() }, DISK_HANGS, "quorate member replace 2"),
        (AlarmInputs { raft: &empty, ..well() }, LACKS_STATE, "n2 has lost its state"),
        (stuck("log"), THREAD_STUCK, "a stuck thread (log): restart"),
        (stuck("checkpoint"), wire::UPKEEP_STUCK, "a stuck thread (checkpoint)"),
    ] {
        assert_raises(&inputs, name, words);
    }
}

#[test]
fn each_finding_raises_its_alarm_and_no_other() {
    let why = || Some("two\nlines".to_owned());
    let clocks = [(NodeId(1), Offset::measured(0, 2_000, 0))].into();
    let unreachable = [(NodeId(3), "refused".to_owned())].into();
    for (findings, name, words) in [
        (found(|it| it.low_memory_of = Some(64 << 20)), wire::LOW_MEMORY, "its 64 MiB"),
        (found(|it| it.values = why()), wire::VALUES_DAMAGED, "n2 two lines"),
        (found(|it| it.restart = why()), wire::CANNOT_RESTART, "restart: two lines"),
        (found(|it| it.clocks = clocks), wire::CLOCKS_DIFFER, "2.0 s behind that of n1"),
        (found(|it| it.unreachable = unreachable), wire::CANNOT_RECONNECT, "again: refused"),
        (found(|it| it.listed = vec![NodeId(3), NodeId(4)]), NOT_MEMBERS, "has n4 in its"),
        (found(|it| it.archives.hear(ArchiveReport::default(), 0)), wire::ARCHIVE_LAGS, "silent"),
        (slow_disk(), wire::SLOW_DISK, "has a slow disk"),
    ] {
        assert_raises(&inputs(&following(), &findings), name, words);
    }
    let broken = raft::Status { disk_lags: true, lacks_state: true, ..following() };
    assert_raises(&inputs(&broken, &found(|it| it.directory = why())), DIRECTORY_LOST, "two lines");
}

#[test]
fn bad_files_and_a_disk_that_was_slow_in_the_last_minute_are_minor_trouble() {
    for findings in [
        found(|it| it.restart = Some(String::new())),
        found(|it| it.values = Some(String::new())),
        slow_disk(),
    ] {
        assert_eq!(findings.trouble(Moment(59_999_999), false), Trouble::Minor);
        assert_eq!(findings.trouble(Moment(0), true), Trouble::Severe);
    }
    assert_eq!(slow_disk().trouble(Moment(60_000_000), false), Trouble::None);
    let stuck = |name| Stuck::among([(name, 10)]).unwrap();
    assert_eq!(
        ["checkpoint", "clock"].map(|it| stuck(it).trouble()),
        [Trouble::Minor, Trouble::Severe]
    );
    assert_eq!(stuck("raft").reason(), "the node has a stuck thread (raft)");
}

#[test]
fn only_a_leader_or_a_node_without_one_warns_about_the_whole_store() {
    let sized = |size_bytes| Status { size_bytes, quota_bytes: 1_000, ..follower(2) };
    let near = |prefixes_near_quota| Status { prefixes_near_quota, ..follower(2) };
    let copying = |has_keys, seconds| {
        let copy =
            CopyStatus { has_keys, source_revision: 9, lag: 2, silent_seconds: Some(seconds) };
        Status { copy: Some(copy), keys: 5, ..follower(2) }
    };
    for (status, words) in [
        (follower(2), ""),
        (sized(799), ""),
        (sized(800), "will be refused: delete keys"),
        (sized(999), "will be refused"),
        (sized(1_000), "are refused"),
        (near(1), "a prefix has reached"),
        (near(2), "2 prefixes have reached"),
        (copying(false, 10), "5 keys so far\n"),
        (copying(true, 9), "2 revisions behind its revision 9\n"),
        (copying(true, 10), "but that was 10 s ago"),
    ] {
        let lines = alarms(&Status { role: "leader".into(), ..status.clone() });
        assert_eq!(lines.len(), usize::from(!words.is_empty()), "{lines:?}");
        assert!((lines.concat() + "\n").contains(words), "{lines:?}");
        assert!(alarms(&status).is_empty(), "{words}");
        assert_eq!(alarms(&Status { leader: None, ..status }), lines);
    }
}

#[test]
fn a_link_between_voters_is_too_slow_above_two_thirds_of_the_election_timeout() {
    let warning = |node, peer, ms: u64| {
        let round_trips = vec![RoundTrip { id: NodeId(peer), micros: ms * 1_000 }];
        let mut status = Status { round_trips, election_timeout_ms: Some(600), ..follower(node) };
        status.members[2].role = "learner".into();
        alarms(&status).concat()
    };
    assert_eq!([warning(2, 1, 400), warning(2, 3, 900), warning(3, 1, 900)], [""; 3]);
    assert!(warning(2, 1, 401).starts_with("n2: a round trip to node 1 takes 401 ms"));
    assert!(warning(2, 1, 401).ends_with("set 1300 on all nodes"));
}

#[test]
fn a_report_has_each_figure_of_raft() {
    let ms = Duration::from_millis;
    let raft = raft::Status {
        first_index: Index(3),
        checkpoint_index: Index(4),
        applied: Index(5),
        commit: Index(6),
        last_index: Index(7),
        last_term: Term(13),
        applied_term: Some(Term(12)),
        membership: Membership { outgoing: vec![NodeId(1)], ..voters(3) },
        disconnected: vec![NodeId(3)],
        leader_contact: Some(Moment(1_000)),
        priority: 8,
        successor: Some((NodeId(3), ms(9))),
        disk_lags: true,
        lacks_state: true,
        followers: vec![raft::Follower {
            id: NodeId(4),
            match_index: Index(1),
            next_index: Index(2),
            state: raft::ProgressState::Probe,
            connected: true,
            last_contact: Moment(0),
            keeps_up: true,
            went_back: false,
        }],
        ..following()
    };
    let expected = Status {
        term: 1,
        first_index: 3,
        snapshot_index: 4,
        applied_index: 5,
        commit_index: 6,
        last_index: 7,
        last_term: Some(13),
        applied_term: Some(12),
        has_store: None,
        outgoing: vec![NodeId(1)],
        disconnected: vec![NodeId(3)],
        leader_contact_ms: Some(10),
        priority: 8,
        successor: Some(wire::Successor { id: NodeId(3), wait_ms: 9 }),
        election_timeout_ms: Some(500),
        alarms: vec![DISK_HANGS.into(), LACKS_STATE.into()],
        peers: vec![PeerStatus {
            id: 4,
            address: String::new(),
            role: "leaving".into(),
            match_index: 1,
            next_index: 2,
            state: "probe".into(),
            connected: true,
            last_contact_ms: 11,
            keeps_up: Some(true),
        }],
        ..follower(2)
    };
    assert_eq!(report(&raft, Moment(11_000)), expected);
    let outside =
        |role| report(&raft::Status { id: NodeId(9), role, ..following() }, Moment(0)).role;
    assert_eq!(
        [raft::RoleKind::Follower, raft::RoleKind::Leader].map(outside),
        ["learner", "leader"]
    );
}

#[test]
fn the_widest_difference_of_clocks_counts_only_above_the_tolerance() {
    let widest = |ahead: [i64; 2]| {
        widest_difference(
            &(2..).map(NodeId).zip(ahead.map(|it| Offset::measured(0, it, 0))).collect(),
        )
    };
    assert_eq!([[500, -500], [501, -500], [2_000, 3_000]].map(widest), [0, 1_001, 3_000]);
}

#[test]
fn a_node_remembers_the_eight_archives_that_it_heard_last() {
    let mut archives = Archives::default();
    for id in (1..=8).chain([1, 9]) {
        archives.hear(ArchiveReport { id, ..ArchiveReport::default() }, 0);
    }
    assert_eq!(archives.outline(), [1, 3, 4, 5, 6, 7, 8, 9].map(|id| (id, false)));
}
