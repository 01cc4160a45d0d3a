//! The cases that the simulator, which forwards only writes, does not cover.

pub(crate) mod own_results;
mod timing;

use bytes::Bytes;

use super::*;
use crate::wire::forward::{ANSWERS_BYTES, Answer, Decoder, Encoder};
use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::{Admin, Success};
use quorate_state::kv::{Command, WriteOp};

fn forwarder() -> Forwarder<u64> {
    Forwarder::new(Config {
        calls: 3,
        bytes: 100,
        window: 8,
        session_ttl_ms: 60_000,
        max_sessions: 10,
        value_bytes: 100,
        salt: 55,
    })
}

/// Drains at a time in seconds, while the given node leads.
fn drain(forwarder: &mut Forwarder<u64>, seconds: u64, leader: u64) -> Effects<u64> {
    let route = Route { leader: NodeId(leader), term: Term(leader), connection: 1 };
    forwarder.drain(Moment(seconds * 1_000_000), Some(route), || SessionId::new(77).unwrap())
}

fn answer(tag: u64, result: Result<Success, ErrorCode>) -> Answer {
    Answer { tag, index: Index(0), result: result.map_err(|code| Failure::new(code, "")) }
}

fn codes(effects: Effects<u64>) -> Vec<(u64, Option<ErrorCode>)> {
    let code = |it: Finished<u64>| (it.waiter, it.result.err().map(|failure| failure.code));
    effects.finished.into_iter().map(code).collect()
}

fn append(bytes: usize) -> WriteOp {
    WriteOp::Append { key: "key".into(), value: vec![0; bytes].into() }
}

#[test]
fn an_operators_command_is_resent_only_after_a_refusal() {
    let mut forwarder = forwarder();
    forwarder.submit(Moment(0), Call::Admin(Admin::TransferLeadership { to: NodeId(0) }), 1);
    let first = drain(&mut forwarder, 0, 1).requests;
    let tag = first[0].0;
    forwarder.answered(Moment(0), answer(tag, Err(ErrorCode::NotLeader)), Some(Term(1)));
    assert_eq!(drain(&mut forwarder, 1, 2).requests, first);
    assert_eq!(drain(&mut forwarder, 9, 3).requests, []);
    forwarder.answered(Moment(9_000_000), answer(tag, Ok(Success::Empty)), Some(Term(3)));
    assert_eq!(codes(drain(&mut forwarder, 9, 3)), [(1, None)]);
}

#[test]
fn an_operators_command_ends_soon_after_its_leader_is_gone() {
    let mut forwarder = forwarder();
    forwarder.submit(Moment(0), Call::Admin(Admin::Snapshot), 1);
    for (seconds, leader) in [(0, 1), (10, 1), (11, 2), (15, 3)] {
        assert_eq!(codes(drain(&mut forwarder, seconds, leader)), []);
    }
    assert_eq!(codes(drain(&mut forwarder, 16, 3)), [(1, Some(ErrorCode::Timeout))]);
}

#[test]
fn a_write_in_the_clients_session_is_resent_unchanged_and_never_moves_to_another() {
    let mut forwarder = forwarder();
    let command = Command::Write { session: 5, id: 6, acked: 0, value_bytes: 1, op: append(1) };
    let call = Call::Command { token: None, command };
    forwarder.submit(Moment(0), call.clone(), 1);
    let first = drain(&mut forwarder, 0, 1).requests;
    forwarder.submit(Moment(0), call, 2);
    let second = drain(&mut forwarder, 0, 2).requests;
    assert_eq!(second[..1], first);
    for (tag, _) in second {
        forwarder.answered(Moment(0), answer(tag, Err(ErrorCode::SessionExpired)), None);
    }
    let expected = [(1, Some(ErrorCode::UnknownOutcome)), (2, Some(ErrorCode::SessionExpired))];
    assert_eq!(codes(drain(&mut forwarder, 0, 2)), expected);
}

#[test]
fn waiting_calls_are_bounded_in_number_and_bytes() {
    let mut forwarder = forwarder();
    let write = Call::Write { token: None, op: append(100) };
    (1..=2).for_each(|waiter| forwarder.submit(Moment(0), write.clone(), waiter));
    (3..=5).for_each(|waiter| forwarder.submit(Moment(0), Call::Renew { lease: 1 }, waiter));
    let overloaded = Some(ErrorCode::Overloaded);
    assert_eq!(codes(drain(&mut forwarder, 0, 1)), [(2, overloaded), (5, overloaded)]);
    assert_eq!(codes(drain(&mut forwarder, 5, 1)).len(), 3);
    forwarder.submit(Moment(5_000_000), write, 6);
    assert_eq!(codes(drain(&mut forwarder, 5, 1)), []);
}

#[test]
fn large_batches_are_split_and_a_repeated_or_damaged_message_is_refused() {
    let large = Request::Propose(Bytes::from(vec![7; 100_000]));
    let admin = Request::Admin(Admin::RemoveMember { id: NodeId(2), force: true });
    let all = [Request::Renew(4), large.clone(), large.clone(), large, Request::Status, admin];
    let requests: Vec<_> = (1..).zip(all).collect();
    let messages = Encoder::default().requests(&requests);
    assert_eq!(messages.len(), 2);
    let mut decoder = Decoder::default();
    let decoded: Vec<_> = messages.iter().flat_map(|it| decoder.requests(it).unwrap()).collect();
    assert_eq!(decoded, requests);
    assert!(decoder.requests(&messages[1]).is_err());
    let mut damaged = messages[0].to_vec();
    damaged[500] ^= 1;
    assert!(Decoder::default().requests(&damaged).is_err());
}

#[test]
fn a_write_that_this_node_has_not_applied_is_never_acknowledged() {
    let mut forwarder = forwarder();
    let command = Command::Write { session: 7, id: 1, acked: 0, value_bytes: 1, op: append(1) };
    let call = Call::Command { token: None, command };
    forwarder.submit(Moment(0), call, 1);
    let (tag, _) = drain(&mut forwarder, 0, 2).requests.remove(0);
    let executed = Answer { index: Index(9), ..answer(tag, Ok(Success::Empty)) };
    forwarder.answered(Moment(0), executed, Some(Term(2)));
    assert_eq!(codes(drain(&mut forwarder, 4, 2)), []);
    assert_eq!(codes(drain(&mut forwarder, 5, 2)), [(1, Some(ErrorCode::Timeout))]);
}

#[test]
fn a_clients_session_is_opened_again_only_after_a_refusal_that_cost_no_entry() {
    let mut forwarder = forwarder();
    let command = Command::OpenSession { ttl_ms: 1, window: 1, max_sessions: 1, number: 7 };
    forwarder.submit(Moment(0), Call::Command { token: None, command }, 1);
    let (tag, _) = drain(&mut forwarder, 0, 1).requests.remove(0);
    assert_eq!(drain(&mut forwarder, 1, 2).requests, []);
    forwarder.answered(Moment(0), answer(tag, Err(ErrorCode::NotLeader)), None);
    assert_eq!(drain(&mut forwarder, 2, 2).requests.len(), 1);
    let full = Answer { index: Index(9), ..answer(tag, Err(ErrorCode::Overloaded)) };
    forwarder.answered(Moment(0), full, Some(Term(2)));
    assert_eq!(codes(drain(&mut forwarder, 2, 2)), [(1, Some(ErrorCode::Overloaded))]);
}

/// Answers the only request of a drain at time 0.
fn serve(forwarder: &mut Forwarder<u64>, leader: u64) {
    let [(tag, _)] = drain(forwarder, 0, leader).requests[..] else { panic!("not one request") };
    forwarder.answered(Moment(0), answer(tag, Ok(Success::Empty)), None);
}

/// A forwarder that has opened session 77, and finished a write in it.
fn with_session() -> Forwarder<u64> {
    let mut forwarder = forwarder();
    forwarder.submit(Moment(0), Call::Write { token: None, op: append(1) }, 1);
    (0..2).for_each(|_| serve(&mut forwarder, 1));
    forwarder
}

#[test]
fn a_stopping_node_repeats_the_close_of_its_session_until_the_leader_confirms_it() {
    let mut forwarder = with_session();
    assert_eq!(forwarder.wind_down(), 0);
    let close = drain(&mut forwarder, 0, 1).requests;
    let tag = close[0].0;
    assert_eq!(close, [(tag, Request::Propose(Command::CloseSession { session: 77 }.encode()))]);
    assert!(forwarder.needs_leader(), "the request may not have left the node");
    assert_eq!(drain(&mut forwarder, 1, 1).requests, []);
    assert_eq!(drain(&mut forwarder, 1, 2).requests, close, "the leader changed");
    assert_eq!(drain(&mut forwarder, 3, 2).requests, close, "the leader was silent");
    for (seconds, code) in [(3, ErrorCode::NotLeader), (4, ErrorCode::UnknownOutcome)] {
        forwarder.answered(Moment(seconds * 1_000_000), answer(tag, Err(code)), None);
        assert_eq!(drain(&mut forwarder, seconds + 1, 2).requests, close, "{code:?}");
    }
    forwarder.answered(Moment(5_000_000), answer(tag, Ok(Success::Empty)), None);
    assert!(!forwarder.needs_leader());
}

#[test]
fn a_stopping_node_repeats_the_lost_close_of_an_idle_session_unless_that_has_expired() {
    for (seconds, repeats) in [(64, 1), (65, 0)] {
        let mut forwarder = with_session();
        assert_eq!(drain(&mut forwarder, 4, 1).requests, []);
        assert_eq!(drain(&mut forwarder, 5, 1).requests.len(), 1);
        assert_eq!(forwarder.pause(), None);
        forwarder.wind_down();
        assert_eq!(drain(&mut forwarder, seconds, 1).requests.len(), repeats);
    }
}

#[test]
fn a_stopping_node_closes_a_session_that_a_former_leader_may_have_opened() {
    let mut forwarder = forwarder();
    forwarder.submit(Moment(0), Call::Write { token: None, op: append(1) }, 1);
    drain(&mut forwarder, 0, 1);
    (0..2).for_each(|_| serve(&mut forwarder, 2));
    forwarder.wind_down();
    assert_eq!(drain(&mut forwarder, 0, 2).requests.len(), 2);
}

#[test]
fn answers_arrive_unchanged_in_messages_of_a_bounded_size() {
    let long = Err(Failure::new(ErrorCode::BadRequest, "x".repeat(1 << 20)));
    let results = [
        long,
        Ok(Success::Status(Box::default())),
        Ok(Success::Members(vec![])),
        Ok(Success::Empty),
    ];
    let answers = results.map(|result| Answer { tag: 1, index: Index(2), result });
    let mut decoder = Decoder::default();
    let mut encoder = Encoder::default();
    let mut rest = answers.iter().cloned();
    let first = encoder.answers(Term(3), &mut rest);
    assert_eq!(rest.len(), 3, "only the answers of one message are encoded");
    let messages =
        first.into_iter().chain(std::iter::from_fn(|| encoder.answers(Term(3), &mut rest)));
    let decoded: Vec<_> = messages.map(|it| decoder.answers(&it).unwrap()).collect();
    assert!(decoded == [0..1, 1..3, 3..4].map(|part| (Term(3), answers[part].to_vec())));
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_result_that_would_end_the_connection_is_answered_with_an_error() {
    let result = Err(Failure::new(ErrorCode::BadRequest, "x".repeat(ANSWERS_BYTES)));
    let answer = Answer { tag: 1, index: Index(2), result };
    let message = Encoder::default().answers(Term(3), &mut [answer].into_iter()).unwrap();
    assert!(message.len() < ANSWERS_BYTES);
    let (_, mut answers) = Decoder::default().answers(&message).unwrap();
    assert!(answers.remove(0).result.unwrap_err().message.contains("was executed"));
}
