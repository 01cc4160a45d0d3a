//! What an operator is told to do, and in which order.

use super::*;

/// A node that has started again with an empty directory, and has joined.
fn blank(node: u64) -> Status {
    Status { node, role: "learner".into(), has_store: Some(false), ..Status::default() }
}

/// A node without a leader, whose log ends at this term and index.
fn on_disk(node: u64, term: u64, index: u64) -> Status {
    Status { leader: None, last_term: Some(term), last_index: index, ..follower(node) }
}

/// The same without its directory. It has applied all but the last entry.
fn in_memory(node: u64, term: u64, applied_index: u64) -> Status {
    Status {
        alarms: vec![DIRECTORY_LOST.into()],
        causes: [(DIRECTORY_LOST.into(), "is in memory".into())].into(),
        applied_term: Some(term),
        applied_index,
        ..on_disk(node, term, applied_index + 1)
    }
}

fn refusing(ids: &[u64], report: Status) -> Status {
    let conflict = |id: &u64| Conflict { id: NodeId(*id), kind: Conflict::OTHER_DISK.into() };
    Status { conflicts: ids.iter().map(conflict).collect(), ..report }
}

fn advice(reports: &[&Status]) -> Vec<Advice> {
    assess(reports).advice(reports)
}

fn bring_back(id: u64, loss: Loss, otherwise: Otherwise) -> Advice {
    Advice::BringBack { id: NodeId(id), loss, otherwise }
}

#[test]
fn blank_nodes_are_no_second_cluster_and_the_copy_in_memory_is_saved_first() {
    let last = refusing(&[1, 2], in_memory(3, 2, 9));
    let expected = [
        Advice::SaveMemory(NodeId(3)),
        bring_back(1, Loss::Disk, Otherwise::Wait),
        bring_back(2, Loss::Disk, Otherwise::Wait),
        bring_back(3, Loss::Directory, Otherwise::Wait),
        Advice::Rebuild(Source::Memory(NodeId(3))),
    ];
    assert_eq!(advice(&[&blank(1), &blank(2), &last]), expected);
    assert_eq!(advice(&[&last]), expected, "as the node itself sees it");
    let of_another_list = Status { cluster_id: 5, term: 9, ..blank(2) };
    assert_eq!(advice(&[&blank(1), &of_another_list, &last]), expected);
}

#[test]
fn voters_that_have_lost_their_disks_are_not_up() {
    let health = assess(&[&blank(1), &blank(2), &on_disk(3, 2, 9)]);
    assert_eq!((health.verdict, health.voters_up), (Verdict::NoQuorum, 1));
    assert!(health.faults()[0].starts_with("n1 has lost its disk"));
}

#[test]
fn a_split_does_not_hide_a_copy_in_memory() {
    let old = Status { store: 7, ..in_memory(3, 2, 9) };
    let reports = [&Status { store: 8, ..leader(&voters(3), &[2]) }, &old];
    assert_eq!(advice(&reports), [Advice::SaveMemory(NodeId(3)), Advice::KeepBothClusters]);
}

#[test]
fn the_cluster_is_rebuilt_from_the_newest_copy_that_can_be_saved() {
    for (first, second, source) in [
        (on_disk(1, 2, 9), in_memory(2, 2, 9), Source::Directory(NodeId(1))),
        (on_disk(1, 2, 8), in_memory(2, 2, 9), Source::Memory(NodeId(2))),
        (on_disk(1, 2, 50), in_memory(2, 3, 9), Source::Memory(NodeId(2))),
        (in_memory(1, 2, 10), in_memory(2, 2, 9), Source::Memory(NodeId(1))),
    ] {
        assert_eq!(advice(&[&first, &second]).pop(), Some(Advice::Rebuild(source)));
    }
}

#[test]
fn a_memory_in_which_nothing_is_applied_is_no_source() {
    for has_store in [Some(false), Some(true)] {
        let unapplied = Status { has_store, last_index: 12, ..in_memory(2, 0, 0) };
        assert_eq!(advice(&[&unapplied]).pop(), Some(Advice::Rebuild(Source::Elsewhere)));
    }
}

#[test]
fn a_later_term_among_emptied_nodes_does_not_outrank_the_data() {
    let of_five = |report| Status { members: member_rows(&voters(5)), ..report };
    let emptied = of_five(Status { has_store: Some(false), ..on_disk(1, 3, 2) });
    let with_data = of_five(Status { applied_index: 33, ..on_disk(2, 2, 33) });
    let last = advice(&[&emptied, &with_data]).pop();
    assert_eq!(last, Some(Advice::Rebuild(Source::Directory(NodeId(2)))));
}

#[test]
fn a_node_that_has_not_applied_its_log_is_a_source_if_that_has_all_applied_entries() {
    for (term, index, source) in [
        (3, 8, Source::Memory(NodeId(2))),
        (2, 9, Source::Directory(NodeId(1))),
        (2, 10, Source::Directory(NodeId(1))),
    ] {
        let starting = Status { has_store: Some(false), ..on_disk(1, term, index) };
        let last = advice(&[&starting, &in_memory(2, 2, 9)]).pop();
        assert_eq!(last, Some(Advice::Rebuild(source)), "up to {index}");
    }
}

#[test]
fn a_wiped_learner_is_replaced_and_a_new_one_is_not() {
    let mut members = voters(4);
    members.members[3].role = MemberRole::Learner;
    let first = leader(&members, &[2, 3]);
    assert_eq!(advice(&[&first, &blank(4)]), []);
    let just_replaced = advice(&[&refusing(&[4], first.clone())]);
    assert_eq!(just_replaced, [bring_back(4, Loss::Contact, Otherwise::Replace)]);
    let expected = bring_back(4, Loss::Disk, Otherwise::Replace);
    assert_eq!(advice(&[&refusing(&[4], first), &blank(4)]), [expected]);
}

#[test]
fn a_node_without_its_directory_is_named_first_and_is_never_safe_to_stop() {
    let mut lost = Status { leader: follower(3).leader, ..in_memory(3, 2, 9) };
    lost.causes.insert("cannot_restart".into(), "would fail".into());
    let first = Status { alarms: vec![LOW_SPACE.into()], ..leader(&voters(3), &[2]) };
    let reports = [&first, &follower(2), &lost];
    let said = all_alarms(&reports);
    assert_eq!((said[0].as_str(), said.len()), ("n3 is in memory", 3));
    assert!(assess(&reports).why_not_stop(NodeId(3), &reports).unwrap().contains("only in memory"));
}

#[test]
fn each_unequal_setting_of_members_is_named_with_its_values() {
    let with = |node, values: &[&str]| {
        let pairs = ["a.one", "a.two"].into_iter().zip(values);
        let settings = pairs.map(|(key, value)| (key.to_owned(), (*value).to_owned())).collect();
        Status { settings, ..follower(node) }
    };
    let [first, equal] = [1, 2].map(|node| with(node, &["500", "on"]));
    let outsider = with(9, &["70", "off"]);
    for older in [with(3, &[]), with(3, &["500"])] {
        assert_eq!(all_alarms(&[&first, &equal, &older, &outsider]), [""; 0]);
    }
    let said = all_alarms(&[&first, &equal, &with(3, &["1900", "off"])]);
    assert!(said[0].starts_with("a.one is 500 on n1, n2, but 1900 on n3"), "{said:?}");
    assert!(said[1].starts_with("a.two is on on n1, n2, but off on n3"), "{said:?}");

    // A blank node lists no members, and the order of the reports is that of their arrival.
    let blank = Status { node: 4, has_store: Some(false), ..Status::default() };
    let other = with(3, &["1900", "off"]);
    let mut reports = [&blank, &first, &equal, &other];
    for _ in 0..reports.len() {
        let all = all_alarms(&reports);
        assert_eq!(
            all.iter().filter(|it| it.contains(" on n3: make it equal")).count(),
            2,
            "{all:?}"
        );
        reports.rotate_left(1);
    }

    let changed = Status { awaits_restart: vec!["a.one".into()], ..with(3, &["1900", "off"]) };
    let reports = [&first, &equal, &changed];
    assert_eq!(all_alarms(&reports), said[1..]);
    assert_eq!(crate::health::half_applied_settings(&reports), said[..1]);
}
