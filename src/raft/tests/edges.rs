//! Each condition and deadline of reads, promotions, rest and checkpoints, on both of its sides.

use std::time::Duration;

use super::members::member;
use super::solo::{Solo, at};
use crate::leader::progress::Progress;
use crate::node::Role;
use crate::types::{Change, Index, MemberRole, Membership, Moment, NodeId, Term, Ticket};
use crate::{AppendOutcome, Boot, Config, Input, Message, Node, Refusal, WriteId};

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn progress(node: &mut Node, id: u64) -> &mut Progress {
    let Role::Leader(leader) = &mut node.role else { panic!("it does not lead") };
    leader.progress.get_mut(&NodeId(id)).unwrap()
}

/// A follower of node 2 that has applied its whole log.
fn follower() -> Solo {
    let mut solo = Solo::new(3, &[], 1, None);
    solo.hear(
        2,
        Message::Heartbeat { term: Term(1), commit: Index(1), round: 1, kept_behind: Index(0) },
    );
    solo.feed([Input::Applied { index: Index(1) }]);
    solo
}

#[test]
fn a_leaders_contact_is_when_it_last_heard_a_quorum() {
    let (mut node, now) = Solo::settled_leader();
    progress(&mut node, 2).last_contact = now + ms(7);
    assert_eq!(node.status().leader_contact, Some(now + ms(7)));
    assert!(node.status().followers.iter().all(|it| it.keeps_up));
    assert_eq!((node.serving_term(), follower().node.serving_term()), (Some(Term(2)), None));
}

#[test]
fn a_read_lease_ends_with_its_time_a_pause_or_a_transfer() {
    let holds = |drained, asked, change: fn(&mut Node)| {
        let (mut node, now) = Solo::settled_leader();
        node.config.lease_reads = true;
        progress(&mut node, 2).acked_sent = now;
        node.last_drain = now + ms(drained);
        change(&mut node);
        node.step(now + ms(asked), Input::LeaseRead(vec![Ticket(1)]));
        !node.out.reads.is_empty()
    };
    assert_eq!([250, 251].map(|asked| holds(0, asked, |_| ())), [true, false]);
    assert_eq!([399, 400].map(|asked| holds(399, asked, |_| ())), [true, false]);
    assert!(!holds(0, 0, |it| it.config.lease_reads = false));
    assert!(!holds(0, 0, |it| it.transfer_leadership(it.last_drain, Ticket(2), None)));
}

#[test]
fn a_followers_read_waits_one_timeout_for_its_index_and_ten_for_the_commit() {
    for (index, end) in [(None, 500), (Some(Index(9)), 5_000)] {
        let mut solo = follower();
        solo.feed([Input::Read(vec![Ticket(1)])]);
        solo.node.asking.sent.values_mut().for_each(|it| it.replies.index = index);
        let refused = [end - 1, end].map(|after| {
            solo.node.ask_read_index(Moment(0) + ms(after));
            solo.node.refused().len()
        });
        assert_eq!(refused, [0, 1]);
    }
}

#[test]
fn a_member_is_promoted_only_if_it_is_heard_and_has_nearly_the_whole_log() {
    let is_promoted = |after, change: fn(&mut Progress)| {
        let (mut node, now) = Solo::settled_leader();
        node.membership.members[2].role = MemberRole::Standby;
        change(progress(&mut node, 3));
        progress(&mut node, 2).last_contact = now + ms(after);
        node.change_members(now + ms(after), Ticket(1), &[Change::Promote(NodeId(3))], false);
        node.refused().is_empty()
    };
    assert_eq!([499, 500].map(|after| is_promoted(after, |_| ())), [true, false]);
    assert!(!is_promoted(0, |it| it.connected = false));
    assert!(!is_promoted(0, |it| it.wants_snapshot = true));
    assert!(!is_promoted(0, |it| it.match_index = Index(0)));
    assert!(!is_promoted(0, |it| it.cut_at = Index(3)));
}

#[test]
fn any_one_kind_of_work_keeps_a_node_awake() {
    let changes: [fn(&mut Node); 6] = [
        |it| it.applying.applied = Index(0),
        |it| it.loading.asked = Some(Moment(0)),
        |it| it.read(vec![Ticket(1)]),
        |it| it.state_pace.is_silent = true,
        |it| it.compaction.installing = Some((at(9, 1), Membership::default())),
        Node::checkpoint_asked,
    ];
    for (number, change) in changes.into_iter().enumerate() {
        for ((mut node, now), rest) in
            [((follower().node, Moment(0)), 125), (Solo::settled_leader(), 100)]
        {
            assert_eq!(node.rests_until(now), Some(now + ms(rest)));
            change(&mut node);
            assert_eq!(node.rests_until(now), None, "change {number}");
        }
    }
}

#[test]
fn a_restarted_node_knows_its_checkpoint_and_rests_after_the_next() {
    let boot =
        Boot { state: at(1, 1), ..Boot::first(Membership::of((1..=3).map(member).collect())) };
    let mut node = Node::new(Config::new(NodeId(1), 7), boot, Moment(0));
    node.checkpoint_asked();
    assert!(node.drain(Moment(0)).is_empty() && !node.is_capturing());
    assert_eq!(node.status().checkpoint_index, Index(1));

    let mut solo = follower();
    assert!(solo.feed([Input::Checkpoint]).capture && solo.node.is_capturing());
    assert_eq!(solo.node.checkpoint_due_at(Moment(0)), None);
    solo.feed([
        Input::Captured { position: at(1, 1), rest: ms(9), state_bytes: 0 },
        Input::SnapshotComes,
    ]);
    let percents = [8, 9].map(|it| solo.node.checkpoint_due_at(Moment(0) + ms(it)));
    assert!(matches!(percents, [Some(300..=500), Some(100)]), "{percents:?}");
    assert_eq!([499, 500].map(|it| solo.node.expects_state(Moment(0) + ms(it))), [true, false]);
}

#[test]
fn a_follower_that_stores_nothing_is_behind_after_four_timeouts_and_two_slow_syncs() {
    let (mut node, now) = Solo::settled_leader();
    node.set_write_delay(ms(300));
    node.step(now, Input::Propose(vec![(Ticket(1), "a".into())]));
    let keeps_up = [0, 2_599, 2_600].map(|after| {
        progress(&mut node, 2).last_contact = now + ms(after);
        node.drain(now + ms(after));
        node.status().followers[0].keeps_up
    });
    assert_eq!(keeps_up, [true, true, false]);
}

#[test]
fn a_repeated_write_takes_no_entry_and_shares_the_outcome_of_the_first() {
    let (mut node, now) = Solo::settled_leader();
    let write = Some(WriteId { token: 0, session: 7, id: 1, acked: 0 });
    for ticket in [1, 2] {
        node.step(now, Input::ProposeOnce(vec![(Ticket(ticket), "abc".into(), write)]));
    }
    assert_eq!(node.status().last_index, Index(3));
    node.step(now, Input::StepDown);
    assert_eq!(node.refused(), [1, 2].map(|it| (Ticket(it), Refusal::Unknown)));
}

#[test]
fn a_refusal_by_a_voter_without_a_log_is_no_contact() {
    for (hint, counts) in [(at(0, 0), false), (at(1, 1), true)] {
        let (mut node, then) = Solo::settled_leader();
        node.append_answered(then + ms(1), NodeId(2), Index(2), AppendOutcome::Rejected(hint));
        assert_eq!(progress(&mut node, 2).last_contact > then, counts);
    }
}

#[test]
fn a_candidate_awaits_slow_votes_until_they_are_due() {
    let mut solo = Solo::new(3, &[], 1, None);
    solo.time_out();
    solo.hear(2, Message::PreVoteReply { term: Term(2), granted: true });
    solo.now += 300;
    solo.sync();
    let due = solo.node.slowness.votes_due;
    assert!(solo.node.awaits_election_result(Moment(due.0 - 1)));
    assert!(!solo.node.awaits_election_result(due));
}
