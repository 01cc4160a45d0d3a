use quorate_protocol::types::Member;

use super::*;

fn members() -> Membership {
    let member = |id| Member::voter(NodeId(id), String::new(), String::new());
    Membership::of(vec![member(1), member(2)])
}

/// Node 1 after a restart with this common level on its disk, before node 2 has connected.
fn restarted(common: u64) -> Levels {
    let mut levels = Levels::at_start(NodeId(1), &members(), |_| true);
    levels.restore_common(common);
    levels
}

#[test]
fn a_silent_member_has_at_least_the_floor_whatever_the_disk_says() {
    let command = Command::Time { unix_ms: 1 }.encode();
    for common in 0..=FLOOR {
        let levels = restarted(common);
        assert_eq!(levels.rows(&members())[1], MemberLevel { id: NodeId(2), level: FLOOR });
        assert_eq!(levels.too_new(FLOOR, &members()), None);
        assert_eq!(levels.postponed(&command, &members()), None);
    }
}

#[test]
fn the_newest_level_waits_until_the_last_member_is_upgraded() {
    let mut levels = restarted(FLOOR);
    let refusal = |levels: &Levels| levels.too_new(LEVEL, &members()).unwrap();
    assert_eq!(refusal(&levels).code, ErrorCode::Unsupported);
    assert!(refusal(&levels).message.starts_with("node 2 does not answer"));
    assert_eq!([(); 2].map(|()| levels.learn(NodeId(2), FLOOR)), [true, false]);
    levels.settle(&members());
    assert!(refusal(&levels).message.starts_with("node 2 runs an older version"));
    assert!(!levels.allows_everything());
    levels.learn(NodeId(2), LEVEL);
    levels.settle(&members());
    assert_eq!(levels.too_new(LEVEL, &members()), None);
    assert!(levels.allows_everything());
}

#[test]
fn a_leader_postpones_a_command_that_a_member_cannot_read() {
    let command = Command::Time { unix_ms: 1 };
    let mut levels = restarted(FLOOR);
    for (level, code) in
        [(of_command(&command) - 1, Some(ErrorCode::Overloaded)), (of_command(&command), None)]
    {
        levels.learn(NodeId(2), level);
        assert_eq!(levels.postponed(&command.encode(), &members()).map(|it| it.code), code);
    }
}

#[test]
fn a_restarted_node_assumes_the_common_level_until_a_member_reports_less() {
    let mut levels = restarted(LEVEL);
    levels.settle(&members());
    assert!(levels.reach(LEVEL, &members()));
    levels.learn(NodeId(2), FLOOR);
    assert_eq!(levels.common(), FLOOR);
    assert!(!levels.reach(LEVEL, &members()));
}

#[test]
fn a_newer_member_raises_the_common_level_no_higher_than_this_version() {
    let mut levels = restarted(LEVEL + 1);
    levels.learn(NodeId(2), LEVEL + 1);
    levels.settle(&members());
    assert_eq!(levels.common(), LEVEL);
}

#[test]
fn a_new_cluster_does_not_wait_for_a_member_that_never_started() {
    assert!(Levels::at_start(NodeId(1), &members(), |_| false).reach(LEVEL, &members()));
}

#[test]
fn a_node_that_joined_assumes_only_the_floor_of_members_that_it_never_met() {
    let levels = Levels::at_start(NodeId(1), &Membership::default(), |_| false);
    assert_eq!([FLOOR, LEVEL].map(|level| levels.reach(level, &members())), [true, false]);
}
