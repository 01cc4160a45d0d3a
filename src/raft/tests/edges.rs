//! Each condition and deadline of reads, promotions, rest and checkpoints, on both of its sides.

use std::assert_matches;
use std::time::Duration;

use super::members::member;
use super::rig::{Solo, at};
use crate::leader::progress::Progress;
use crate::log::applying::Applying;
use crate::types::{Change, Index, Member, MemberRole, Membership, Moment, NodeId, Term, Ticket};
use crate::{AppendOutcome, Boot, Config, Input, Message, Node, Refusal, WriteId};

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A settled leader whose third member is a standby.
fn leader_with_a_standby() -> (Node, Moment) {
    let standby = Member { role: MemberRole::Standby, ..member(3) };
    let boot = Boot::first(Membership::of(vec![member(1), member(2), standby]));
    Solo::start(Config::new(NodeId(1), 7), boot, 0).settle()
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
    node.progress(2).last_contact = now + ms(7);
    assert_eq!(node.status().leader_contact, Some(now + ms(7)));
    assert!(node.status().followers.iter().all(|it| it.keeps_up));
    assert_eq!((node.serving_term(), follower().node.serving_term()), (Some(Term(2)), None));
}

#[test]
fn a_read_lease_ends_with_its_time_a_pause_or_a_transfer() {
    let holds = |drained, asked, change: fn(&mut Node)| {
        let (mut node, now) = Solo::settled_leader();
        node.parts().config.lease_reads = true;
        node.progress(2).acked_sent = now;
        *node.parts().last_drain = now + ms(drained);
        change(&mut node);
        node.step(now + ms(asked), Input::LeaseRead(vec![Ticket(1)]));
        !node.parts().out.take().reads.is_empty()
    };
    assert_eq!([250, 251].map(|asked| holds(0, asked, |_| ())), [true, false]);
    assert_eq!([399, 400].map(|asked| holds(399, asked, |_| ())), [true, false]);
    assert!(!holds(0, 0, |it| it.parts().config.lease_reads = false));
    assert!(!holds(0, 0, |it| it
        .step(it.status().drained_at, Input::TransferLeadership { ticket: Ticket(2), to: None })));
}

#[test]
fn a_followers_read_waits_one_timeout_for_its_index_and_ten_for_the_commit() {
    for (index, end) in [(None, 500), (Some(Index(9)), 5_000)] {
        let mut solo = follower();
        solo.feed([Input::Read(vec![Ticket(1)])]);
        solo.node.parts().follower_reads.confirm_all(index);
        let refused = [end - 1, end].map(|after| {
            solo.node.check_follower_reads(Moment(0) + ms(after));
            solo.node.refused().len()
        });
        assert_eq!(refused, [0, 1]);
    }
}

#[test]
fn a_member_is_promoted_only_if_it_is_heard_and_has_nearly_the_whole_log() {
    let is_promoted = |after, change: fn(&mut Progress)| {
        let (mut node, now) = leader_with_a_standby();
        change(node.progress(3));
        node.progress(2).last_contact = now + ms(after);
        let changes = vec![Change::Promote(NodeId(3))];
        node.step(
            now + ms(after),
            Input::ChangeMembers { ticket: Ticket(1), changes, force: false },
        );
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
        |it| Applying::KINDS_OF_WORK[0](it.parts().applying),
        |it| Applying::KINDS_OF_WORK[1](it.parts().applying),
        |it| Applying::KINDS_OF_WORK[2](it.parts().applying),
        |it| it.step(Moment(0), Input::Read(vec![Ticket(1)])),
        |it| it.step(Moment(0), Input::StateSilent(true)),
        |it| it.step(Moment(0), Input::Checkpoint),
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
    let mut solo = Solo::start(Config::new(NodeId(1), 7), boot, 0);
    assert!(solo.feed([Input::Checkpoint]).is_empty() && !solo.node.is_capturing());
    assert_eq!(solo.node.status().checkpoint_index, Index(1));

    let mut solo = follower();
    assert!(solo.feed([Input::Checkpoint]).capture && solo.node.is_capturing());
    assert_eq!(solo.node.checkpoint_due_at(Moment(0)), None);
    solo.feed([
        Input::Captured { position: at(1, 1), rest: ms(9), state_bytes: 0 },
        Input::SnapshotComes,
    ]);
    let percents = [8, 9].map(|it| solo.node.checkpoint_due_at(Moment(0) + ms(it)));
    assert_matches!(percents, [Some(300..=500), Some(100)]);
    assert_eq!(
        [499, 500].map(|it| solo.node.waits_for_snapshot(Moment(0) + ms(it))),
        [true, false]
    );
}

#[test]
fn a_follower_that_stores_nothing_is_behind_after_four_timeouts_and_two_slow_syncs() {
    let (mut node, now) = Solo::settled_leader();
    node.record_write_delay(ms(300));
    node.step(now, Input::Propose(vec![(Ticket(1), "a".into())]));
    let keeps_up = [0, 2_599, 2_600].map(|after| {
        node.progress(2).last_contact = now + ms(after);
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
        let outcome = AppendOutcome::Rejected(hint);
        let message = Message::AppendEntriesReply { term: Term(2), prev: Index(2), outcome };
        node.step(then + ms(1), Input::Received { from: NodeId(2), message });
        assert_eq!(node.progress(2).last_contact > then, counts);
    }
}

#[test]
fn a_candidate_awaits_slow_votes_until_they_are_due() {
    let mut solo = Solo::new(3, &[], 1, None);
    solo.time_out();
    solo.hear(2, Message::PreVoteReply { term: Term(2), granted: true });
    solo.now += 300;
    solo.sync();
    let granted = [399, 400].map(|after| {
        let mut node = solo.node.clone();
        let message = Message::PreVote { term: Term(3), last: at(1, 1) };
        node.step(
            Moment(solo.now * 1_000) + ms(after),
            Input::Received { from: NodeId(3), message },
        );
        let answers = node.parts().out.take().messages;
        matches!(answers[..], [(_, Message::PreVoteReply { granted: true, .. })])
    });
    assert_eq!(granted, [false, true]);
}

#[test]
fn only_a_slow_refusal_makes_a_candidate_wait_for_its_turn() {
    let restarts_timer = [249, 250].map(|took| {
        let mut solo = Solo::new(3, &[], 1, None);
        solo.time_out();
        solo.hear(2, Message::PreVoteReply { term: Term(2), granted: true });
        solo.sync();
        let deadline = solo.node.election_deadline();
        solo.now += took;
        solo.hear(2, Message::RequestVoteReply { term: Term(2), granted: false });
        solo.node.election_deadline() != deadline
    });
    assert_eq!(restarts_timer, [false, true]);
}
