//! What a node says about itself: its status, its notes and its defaults.

use std::time::Duration;

use super::rig::{Solo, at};
use crate::types::{Index, Moment, NodeId, Term, Ticket};
use crate::{
    Config, Effects, Fetch, Inability, Input, Install, Message, NoVote, Note, Refusal, Status,
    StepDownReason,
};

fn following() -> Solo {
    let mut solo = Solo::new(3, &[], 1, None);
    solo.hear(
        2,
        Message::Heartbeat { term: Term(1), commit: Index(0), round: 1, kept_behind: Index(0) },
    );
    solo
}

#[test]
fn a_disk_hangs_after_a_second_and_two_usual_syncs_unless_the_node_itself_was_paused() {
    let hangs = |(drained_ms, now_ms): (u64, u64)| {
        let status = Status {
            disk_silent_since: Some(Moment(0)),
            write_delay: Duration::from_millis(300),
            drained_at: Moment(drained_ms * 1_000),
            ..following().node.status()
        };
        status.disk_hangs(Moment(now_ms * 1_000))
    };
    assert_eq!([(1_500, 1_599), (1_099, 9_000)].map(hangs), [false; 2]);
    assert_eq!([(1_500, 1_600), (1_100, 9_000)].map(hangs), [true; 2]);
}

#[test]
fn a_node_is_kept_up_only_with_a_leader_a_state_and_no_hang() {
    let well = || following().node.status();
    assert!(well().is_kept_up(Moment(0)));
    for status in [
        Status { leader: None, ..well() },
        Status { lacks_state: true, ..well() },
        Status { disk_lags: true, ..well() },
        Status { inability: Some(Inability::DiskHangs), ..well() },
        Status { inability: Some(Inability::StateHangs), ..well() },
    ] {
        assert!(!status.is_kept_up(Moment(0)), "{status:?}");
    }
    assert_eq!([1, 2].map(|down| well().others_may_serve(|id| id.0 == down)), [true, false]);
    assert_eq!([Inability::DiskHangs, Inability::CutOff].map(Inability::is_hang), [true, false]);
}

#[test]
fn a_status_has_the_newest_terms_and_the_lost_connections() {
    let mut solo = Solo::new(3, &[2, 3], 3, None);
    solo.feed([Input::Connected { peer: NodeId(2) }, Input::Disconnected { peer: NodeId(3) }]);
    let status = solo.node.status();
    assert_eq!((status.role.as_str(), status.membership_committed), ("follower", false));
    assert_eq!(
        (status.newest_terms, status.disconnected),
        ([1, 2, 3].map(Term).into(), vec![NodeId(3)])
    );
}

#[test]
fn a_node_without_a_leader_is_cut_off_later_if_timeouts_or_syncs_are_long() {
    for (timeout_ms, delay_ms, after_ms) in [(500, 0, 2_500), (500, 300, 3_100), (2_000, 0, 4_000)]
    {
        let mut node = Solo::new(3, &[], 1, None).node;
        node.parts().config.election_timeout = Duration::from_millis(timeout_ms);
        node.record_write_delay(Duration::from_millis(delay_ms));
        let found = [after_ms - 1, after_ms].map(|ms| node.inability(Moment(ms * 1_000)));
        assert_eq!(found, [None, Some(Inability::CutOff)]);
        assert_eq!(node.time_limit(), Duration::from_millis(timeout_ms + 3 * delay_ms));
    }
}

#[test]
fn any_one_effect_is_work_for_the_caller() {
    let changes: [fn(&mut Effects); 14] = [
        |it| it.messages.push((NodeId(2), Message::TimeoutNow { term: Term(1) })),
        |it| it.persist = Some(Default::default()),
        |it| it.apply = Some(Default::default()),
        |it| it.repeats.push((Ticket(1), "".into())),
        |it| it.reads.push((Ticket(1), Index(1))),
        |it| it.refused.push((Ticket(1), Refusal::NoLeader)),
        |it| it.done.push(Ticket(1)),
        |it| it.capture = true,
        |it| it.trim = Some(Index(1)),
        |it| {
            it.fetches.push(Fetch {
                peer: NodeId(2),
                after: Index(0),
                to: Index(1),
                entries: 1,
                bytes: 1,
            });
        },
        |it| it.snapshots = Some(vec![]),
        |it| it.install = Some(Install { position: at(1, 1), accept: true }),
        |it| it.membership = Some(Default::default()),
        |it| it.notes.push(Note::Serves { term: Term(1) }),
    ];
    for change in changes {
        let mut effects = Effects::default();
        change(&mut effects);
        assert!(!effects.is_empty(), "{effects:?}");
    }
}

#[test]
fn a_note_gives_its_reason() {
    let term = Term(2);
    let members =
        |others| Note::Members { index: Index(5), voters: vec![NodeId(1)], others, joint: false };
    for (note, end) in [
        (
            Note::NoVote { term, would: false, candidate: NodeId(3), why: NoVote::HearsLeader },
            "no vote for node 3: it hears a leader",
        ),
        (
            Note::SteppedDown { term, why: StepDownReason::Asked, unknown: 4 },
            "asked to (4 writes unknown)",
        ),
        (members(vec![]), "voters 1"),
        (members(vec![NodeId(2)]), "voters 1; without a vote 2"),
    ] {
        assert!(note.to_string().ends_with(end), "{note}");
    }
}

#[test]
fn a_piece_of_the_log_is_a_quarter_of_its_memory_up_to_a_mebibyte() {
    let piece = |memory_bytes| Config { memory_bytes, ..Config::new(NodeId(1), 1) }.piece_bytes();
    assert_eq!([400, 1 << 30].map(piece), [100, 1 << 20]);
}
