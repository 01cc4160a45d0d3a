//! When a call is resent or given up, and what each kind of answer does to it.

use std::assert_matches;

use quorate_protocol::types::{SessionId, TokenId};

use super::*;
use crate::gateway::tests::heard;

fn write() -> Call {
    Call::Write { token: None, op: append(1) }
}

fn at(forwarder: &mut Forwarder<u64>, ms: u64) -> Effects<u64> {
    let route = Route { leader: NodeId(1), term: Term(1), connection: 1 };
    forwarder.drain(Moment(ms * 1_000), Some(route), || SessionId::new(77).unwrap())
}

/// A forwarder with a session that has sent a call, and the call's tag.
fn sent(call: Call) -> (Forwarder<u64>, u64) {
    let mut forwarder = with_session();
    forwarder.submit(Moment(0), call, 2);
    let tag = at(&mut forwarder, 0).requests[0].0;
    (forwarder, tag)
}

fn commands(effects: Effects<u64>) -> Vec<Command> {
    let decoded = |(_, request)| match request {
        Request::Propose(command) => Command::decode(&command).unwrap(),
        other => panic!("{other:?}"),
    };
    effects.requests.into_iter().map(decoded).collect()
}

#[test]
fn slow_disks_lengthen_the_waits_for_a_resend_and_for_the_end() {
    for (call, delay_ms, sends, end) in [
        (Call::Status, 0, &[0, 2_000, 4_000][..], 5_000),
        (Call::Status, 300, &[0, 2_600, 5_200], 6_200),
        (Call::Confirm, 0, &[0], 5_000),
        (Call::Admin(Admin::Snapshot), 0, &[0], 30_000),
        // It tries to open three sessions, and then closes the first.
        (write(), 300, &[0, 2_600, 5_200, 6_200], 6_200),
    ] {
        let mut forwarder = forwarder();
        forwarder.observe(&Status { write_delay: Duration::from_millis(delay_ms), ..heard() });
        forwarder.submit(Moment(0), call.clone(), 1);
        assert_eq!(forwarder.needs_leader(), !matches!(call, Call::Confirm));
        assert_eq!(forwarder.pause(), Some(PAUSE));
        let mut sent = Vec::new();
        let ended = (0..40_000).step_by(20).find(|ms| {
            let effects = at(&mut forwarder, *ms);
            sent.extend(vec![*ms; effects.requests.len() + effects.reads.len()]);
            !effects.finished.is_empty()
        });
        assert_eq!((&sent[..], ended), (sends, Some(end)));
    }
}

#[test]
fn a_failure_ends_a_write_or_has_it_resent_after_a_pause() {
    use ErrorCode::{
        BadRequest, NoLeader, NotLeader, Overloaded, PermissionDenied, StaleRequest, Timeout,
        UnknownOutcome,
    };
    let failed = |failure: &Failure| {
        let (mut forwarder, tag) = sent(write());
        let answer = Answer { tag, index: Index(0), result: Err(failure.clone()) };
        forwarder.answered(Moment(10_000), answer, None);
        forwarder
    };
    for (code, at_last) in
        [(NotLeader, NoLeader), (Overloaded, Overloaded), (UnknownOutcome, Timeout)]
    {
        let failure = Failure::new(code, "");
        let mut forwarder = failed(&failure);
        assert_eq!([20, 40].map(|ms| at(&mut forwarder, ms).requests.len()), [0, 1]);
        assert_eq!(codes(at(&mut failed(&failure), 5_000)), [(2, Some(at_last))]);
    }
    for (failure, code) in [
        (Failure::new(BadRequest, ""), BadRequest),
        (Failure::new(PermissionDenied, ""), PermissionDenied),
        (Failure::new(StaleRequest, ""), UnknownOutcome),
        (Failure::out_of_space("full"), Overloaded),
    ] {
        assert_eq!(codes(at(&mut failed(&failure), 10)), [(2, Some(code))]);
    }
    let renewed = commands(at(&mut failed(&Failure::new(ErrorCode::SessionExpired, "")), 20));
    assert_matches!(
        renewed[..],
        [Command::CloseSession { session: 77 }, Command::OpenSession { .. }]
    );
    let (mut forwarder, tag) = sent(Call::Admin(Admin::Snapshot));
    forwarder.answered(Moment(0), answer(tag, Err(UnknownOutcome)), None);
    assert_eq!(codes(at(&mut forwarder, 0)), [(2, Some(UnknownOutcome))]);
}

#[test]
fn an_unable_node_sends_on_the_calls_that_it_cannot_finish_and_has_not_sent() {
    for (inability, words, count) in [
        (Inability::CutOff, "reaches no leader", 3),
        (Inability::DiskHangs, "waits for its disk", 2),
        (Inability::NeedsSnapshot, "waits for a snapshot", 2),
        (Inability::StateHangs, "does not apply entries", 2),
    ] {
        let (mut forwarder, _) = sent(write());
        forwarder.config.calls = 4;
        forwarder.observe(&Status { inability: Some(inability), ..heard() });
        for call in [write(), Call::Confirm, Call::Status] {
            forwarder.submit(Moment(0), call, 3);
        }
        let finished = at(&mut forwarder, 20).finished.into_iter();
        let ended: Vec<_> =
            finished.map(|it| (it.waiter, it.result.unwrap_err().message)).collect();
        let text = format!("this node {words}: nothing was done, use another node");
        assert_eq!(ended, vec![(3, text); count]);
    }
}

#[test]
fn answered_writes_keep_their_room_until_this_node_has_applied_them() {
    let mut forwarder = with_session();
    assert_eq!(forwarder.pause(), Some(REST));
    (2..=4).for_each(|waiter| forwarder.submit(Moment(0), write(), waiter));
    for ((tag, _), index) in at(&mut forwarder, 0).requests.into_iter().zip([7, 9, 8]) {
        let done = Answer { tag, index: Index(index), result: Ok(Success::Empty) };
        forwarder.answered(Moment(0), done, Some(Term(1)));
    }
    assert_eq!(at(&mut forwarder, 0).committed.map(|it| it.index), Some(Index(9)));
    forwarder.submit(Moment(0), Call::Status, 5);
    forwarder.applied(Index(8));
    assert_eq!(
        codes(at(&mut forwarder, 0)),
        [(5, Some(ErrorCode::Overloaded)), (2, None), (4, None)]
    );
    assert_eq!((forwarder.pause(), forwarder.wind_down()), (Some(PAUSE), 1));
}

#[test]
fn a_session_sends_no_more_than_its_window_and_acknowledges_what_has_ended() {
    let mut forwarder = with_session();
    forwarder.config.window = 2;
    (2..=4).for_each(|waiter| forwarder.submit(Moment(0), write(), waiter));
    let numbered =
        |id, acked| Command::Write { session: 77, id, acked, value_bytes: 100, op: append(1) };
    let effects = at(&mut forwarder, 0);
    forwarder.answered(Moment(0), answer(effects.requests[0].0, Ok(Success::Empty)), None);
    assert_eq!(commands(effects), [numbered(2, 1), numbered(3, 1)]);
    assert_eq!(commands(at(&mut forwarder, 20)), [numbered(4, 2)]);
}

#[test]
fn a_write_goes_without_a_session_only_if_the_state_has_no_room_for_one() {
    let refused = |index, code| {
        let mut forwarder = forwarder();
        forwarder.submit(Moment(0), write(), 1);
        forwarder.submit(Moment(0), Call::Write { token: TokenId::new(5), op: append(1) }, 2);
        let tag = at(&mut forwarder, 0).requests[0].0;
        forwarder.answered(
            Moment(0),
            Answer { index: Index(index), ..answer(tag, Err(code)) },
            None,
        );
        at(&mut forwarder, 20)
    };
    assert_matches!(
        commands(refused(9, ErrorCode::Overloaded))[..],
        [Command::Write { session: 0, .. }]
    );
    assert_matches!(commands(refused(0, ErrorCode::Overloaded))[..], [Command::OpenSession { .. }]);
    assert_eq!(
        codes(refused(9, ErrorCode::Unauthenticated)),
        [(1, Some(ErrorCode::Unauthenticated))]
    );
}

#[test]
fn only_a_call_that_was_just_sent_needs_no_early_check() {
    let (mut forwarder, tag) = sent(write());
    assert_eq!(forwarder.pause_on_route(Moment(0)), Some(REST));
    assert_eq!(forwarder.pause_on_route(Moment(0) + PAUSE), Some(PAUSE));
    let result = Err(Failure::new(ErrorCode::Overloaded, "busy"));
    forwarder.answered(Moment(0), Answer { tag, index: Index(0), result }, None);
    assert_eq!(forwarder.pause_on_route(Moment(0)), Some(PAUSE));
}
