//! What a replica publishes for the other threads, and what it proposes unasked.

use std::assert_matches;

use quorate_protocol::types::{Change, MemberRole, StoreId};
use quorate_protocol::wire::client::{Admin, Get};

use super::*;

#[test]
fn watches_need_a_state_above_the_watermark_and_a_directory() {
    let Solo { shared, .. } = Solo::leader(&[]);
    let applied = shared.applied_summary();
    let admits = |applied| {
        shared.set_applied_summary(applied);
        shared.admits_watches()
    };
    let applieds = [
        AppliedSummary { is_above_watermark: false, ..applied },
        AppliedSummary { answerable: Index(0), ..applied },
        applied,
    ];
    assert_eq!(applieds.map(admits), [false, false, true]);
    assert_eq!(shared.require_state(), Ok(()));
    let lost = refusals::lost_directory(NodeId(1));
    let refusal = |awaited| shared.failure(raft::Refusal::NoLeader, || awaited);
    assert_eq!(refusal(None).leader.map(|it| it.id), Some(NodeId(1)));
    assert!(refusal(Some("n7".to_owned())).message.contains("n7"));
    shared.set_directory_lost(true);
    assert!(!shared.admits_watches());
    assert_eq!([refusal(None), shared.require_state().unwrap_err()], [lost.clone(), lost]);
}

#[test]
fn a_leaders_read_waits_only_for_a_revision_that_it_lacks() {
    let Solo { shared, state, .. } = Solo::leader(&[]);
    for get in [Get { min_revision: 5, ..Get::default() }, Get { revision: 5, ..Get::default() }] {
        let indexes =
            [4, 5, 6].map(|revision| shared.index_for(&ReadOp::Get(get.clone()), revision));
        assert_eq!(indexes, [state.applied(), Index(0), Index(0)]);
    }
    [Moment(9), Moment(3)].into_iter().for_each(|asked| shared.note_confirmed(asked));
    assert_eq!(shared.freshness(NOW, false, |it| it.confirmed), Moment(9));
    assert!(shared.allows_everything());
}

#[test]
fn a_read_waits_for_its_index_and_for_a_lost_state() {
    let Solo { shared, state, .. } = Solo::leader(&[]);
    let mut reads = Reads::default();
    let asked =
        vec![(state.applied(), ReadOp::Tokens), (state.applied().next(), ReadOp::Leases(0))];
    assert_eq!(reads.ask(&shared, NOW, asked), [ReadOp::Tokens]);
    shared.set_applied_summary(AppliedSummary {
        answerable: state.applied().next(),
        ..shared.applied_summary()
    });
    assert_eq!(reads.ready(&shared, NOW), [ReadOp::Leases(0)]);
    shared.set_applied_summary(AppliedSummary {
        is_above_watermark: false,
        ..shared.applied_summary()
    });
    shared.set_status(raft::Status { lacks_state: true, ..raft::Status::clone(&shared.status()) });
    assert_eq!(reads.ask(&shared, NOW, vec![(Index(0), ReadOp::Tokens)]), []);
}

#[test]
fn new_limits_are_proposed_once_and_at_most_every_second() {
    let old = [
        Command::KeepHistory { bytes: 1 << 30, stores_prefixes: true },
        Command::Retain(Default::default()),
        Command::LimitReplies { bytes: 1 },
    ];
    let mut solo = Solo::leader(&old.map(|it| it.encode()));
    let mut after = |quota_mib: u64, ticks| {
        let before = solo.state.applied().0;
        solo.set_capacity(Capacity { quota_bytes: quota_mib << 20, ..Capacity::UNLIMITED });
        solo.tick(ticks);
        let AppliedSummary { history, summary, .. } = solo.shared.applied_summary();
        let quota_bytes = history.retention.unwrap().quota_bytes;
        [solo.state.applied().0 - before, quota_bytes >> 20, summary.reply_limit_bytes >> 20]
    };
    assert_eq!(after(80, 1), [2, 80, 10]);
    assert_eq!(after(160, 99), [0, 80, 10]);
    assert_eq!(after(160, 1), [2, 160, 20]);
    assert_eq!(after(160, 300), [0, 160, 20]);
}

#[test]
fn a_replica_rests_only_without_renewals_and_until_a_checkpoint_is_due() {
    let mut solo = Solo::leader(&[]);
    let rests = |solo: &Solo| solo.replica.rests_until(solo.now).is_some_and(|end| end > solo.now);
    let idle = solo.now + Duration::from_secs(1);
    for (ms, expected) in [(99, [true, true]), (1, [true, false]), (1_900, [false, false])] {
        solo.run(Input::Applied(Applied::of(&solo.state, 0, Duration::from_millis(ms))));
        assert_eq!([rests(&solo), solo.replica.rests_until(idle).is_some()], expected);
    }
    let mut solo = Solo::leader(&[]);
    solo.replica.step(solo.now, Input::Renew(vec![(1, ReadOp::Tokens)]));
    assert!(!rests(&solo));
}

#[test]
fn writes_are_counted_while_they_wait_and_the_first_is_timed() {
    let Solo { mut replica, now, .. } = Solo::leader(&[put()]);
    let writes = [1, 2].map(|reply| Proposal { command: put(), reply, place: None });
    replica.step(now, Input::Propose(writes.into()));
    assert_eq!(replica.waiting(), 3, "both writes, and the time before them");
    let seq = replica.drain(now).persists[0].seq;
    let took = Duration::from_millis(7);
    replica.step(now + took, raft::Input::Persisted { seq }.into());
    assert_eq!((replica.drain(now + took).write_took, replica.waiting()), (Some(took), 0));
    replica.step(now + took, Input::Stop { steps_down: false });
    replica.step(now + took, Input::Read { questions: vec![ReadOp::Tokens], may_use_lease: false });
    assert_eq!(replica.drain(now + took).refused, [(ReadOp::Tokens, refusals::leaving())]);
}

#[test]
fn an_added_member_has_no_vote_and_a_transfer_to_node_0_leaves_the_choice() {
    for (standby, role) in [(true, MemberRole::Standby), (false, MemberRole::Learner)] {
        let add = Admin::AddMember { id: NodeId(2), peer: "p".into(), client: "c".into(), standby };
        let added = [Change::Add(Member { role, ..Member::voter(NodeId(2), "p", "c") })];
        let forced = Operation::from(add).forced();
        assert_matches!(forced, Operation::ChangeMembers { changes, force: true } if changes == added);
    }
    let any = Operation::from(Admin::TransferLeadership { to: NodeId(0) });
    assert_matches!(any, Operation::TransferLeadership { to: None });
}

#[test]
fn raft_hears_of_each_change_of_the_hosts_conditions_once() {
    let well = Conditions::default;
    for (conditions, words) in [
        (Conditions { is_short_of_space: true, ..well() }, "ShortOfSpace(true)"),
        (Conditions { is_state_silent: true, ..well() }, "StateSilent(true)"),
        (Conditions { wants_checkpoint: true, ..well() }, "Checkpoint"),
        (Conditions { distant: vec![NodeId(1)], ..well() }, "Shortcuts(true)"),
        (
            Conditions { is_stopping: true, ..well() },
            "priorities: false, allows_trouble: false, is_stopping: true",
        ),
        (
            Conditions { yielding: Yielding::ToPriority, ..well() },
            "priorities: true, allows_trouble: false",
        ),
        (Conditions { yielding: Yielding::ToHealth, ..well() }, "allows_trouble: true"),
    ] {
        let mut solo = Solo::leader(&[]);
        *solo.replica.host() = Plain { conditions, inputs: Some(Vec::new()) };
        solo.tick(3);
        let inputs = solo.replica.host().inputs.take().unwrap();
        assert!(inputs.len() == 1 && inputs[0].contains(words), "{words}: {inputs:?}");
    }
}

#[test]
fn a_read_of_a_future_revision_does_not_wait_for_the_entries_of_a_deposed_leader() {
    let Solo { shared, state, .. } = Solo::leader(&[]);
    let future = ReadOp::Get(Get { revision: 99, ..Get::default() });
    shared.set_read_index(Index(50));
    let mut reads = Reads::default();
    let questions = vec![(state.applied(), future.clone()), (Index(40), ReadOp::Tokens)];
    assert_eq!(reads.ask(&shared, NOW, questions), []);
    assert_eq!(reads.ready(&shared, NOW), []);
    let old = raft::Status::clone(&shared.status());
    shared.set_status(raft::Status {
        role: raft::RoleKind::Follower,
        term: old.term.next(),
        ..old
    });
    assert_eq!(reads.ready(&shared, NOW), [future]);
}

#[test]
fn a_node_does_not_campaign_while_its_log_lacks_the_number_that_it_has_adopted() {
    let campaigns = |number| {
        let Solo { mut replica, shared, .. } = Solo::first_of(3, &[]);
        shared.adopt_store(number, false);
        (1..500).map(|tick| Moment(tick * 10_000)).any(|now| {
            replica.step(now, Input::Tick);
            let sent = replica.drain(now).messages;
            sent.iter().any(|(_, message)| matches!(message, raft::Message::PreVote { .. }))
        })
    };
    assert_eq!([StoreId::default(), StoreId(7)].map(campaigns), [true, false]);
}

#[test]
fn a_follower_has_no_store_before_it_applies_the_number() {
    let mut solo = Solo::first_of(3, &[]);
    let name = Command::NameStore { number: StoreId(7), revision: 0 };
    let mut prev = Position { term: Term(1), index: Index(1) };
    let has_store = [Payload::Noop, Payload::Command(name.encode())].map(|payload| {
        let (term, index) = (Term(2), Index(prev.index.0 + 1));
        let entries = vec![Entry { term, index, payload }];
        let message = raft::Message::AppendEntries { term, prev, commit: index, entries };
        solo.run(raft::Input::Received { from: NodeId(2), message }.into());
        prev = solo.state.position();
        assert_eq!(prev.index, index);
        solo.shared.has_store()
    });
    assert_eq!(has_store, [false, true]);
}

#[test]
fn a_write_that_waited_for_a_lost_directory_is_made_when_it_is_back() {
    let Solo { mut replica, shared, now, .. } = Solo::leader(&[]);
    replica.step(now, Input::Propose(vec![Proposal { command: put(), reply: 1, place: None }]));
    let is_written = [true, false].map(|is_lost| {
        shared.set_directory_lost(is_lost);
        replica.step(now, Input::Tick);
        let mut entries = replica.drain(now).persists.into_iter().flat_map(|it| it.entries);
        entries.any(|entry| entry.payload == Payload::Command(put()))
    });
    assert_eq!(is_written, [false, true]);
}

#[test]
fn a_copy_that_fails_for_damaged_memory_is_not_tried_again() {
    for failure in [raft::Input::CaptureFailed, raft::Input::SnapshotFailed { peer: NodeId(2) }] {
        let Solo { mut replica, shared, now, .. } = Solo::leader(&[]);
        shared.comparison.note_damage("a bit");
        replica.step(now, failure.into());
        assert_eq!(replica.node().trust(), raft::Trust::Withdrawn);
    }
}
