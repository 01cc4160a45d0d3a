//! Short answers, and the results that replace them.

use super::*;
use crate::wire::forward::{LARGE_RESULT_BYTES, shorten};
use quorate_protocol::types::{Entry, Payload};
use quorate_protocol::wire::client::{KeyValue, Resolved};

fn deleted(bytes: usize) -> OpResult {
    let entry = KeyValue {
        key: "key".into(),
        value: vec![0; bytes].into(),
        create_revision: 1,
        mod_revision: 1,
        version: 1,
        lease: 0,
    };
    Ok(Success::Delete { revision: 2, index: 9, deleted: 1, previous: Some(Some(entry)) })
}

fn resolved(resolved: Resolved) -> OpResult {
    Ok(Success::Resolved(Box::new(resolved)))
}

pub(crate) fn short(tag: u64, index: u64) -> Answer {
    let mut result = deleted(1);
    shorten(&mut result, 0);
    Answer { tag, index: Index(index), result }
}

fn delete(session: u64, key: Bytes) -> Call {
    let op = WriteOp::Delete { key, return_previous: true };
    Call::Command {
        token: None,
        command: Command::Write { session, id: 1, acked: 0, value_bytes: 9, op },
    }
}

/// Sends calls, and returns the state machine's side, and the entry of each.
fn send(forwarder: &mut Forwarder<u64>, calls: Vec<Call>) -> (Forwarded<u64>, Vec<Entry>) {
    (1..).zip(calls).for_each(|(waiter, call)| forwarder.submit(Moment(0), call, waiter));
    let effects = drain(forwarder, 0, 2);
    let mut forwarded = Forwarded::default();
    effects.expected.into_iter().for_each(|(tag, it)| forwarded.expect(it, tag));
    let entries = effects.requests.into_iter().map(|(_, request)| {
        let Request::Propose(command) = request else { panic!("{request:?}") };
        Entry { term: Term(2), index: Index(9), payload: Payload::Command(command) }
    });
    (forwarded, entries.collect())
}

fn answered_by(forwarded: &mut Forwarded<u64>, entry: &Entry, result: &OpResult) -> Vec<u64> {
    let mut tags = Vec::new();
    forwarded.applied(entry, result, |tag| tags.push(tag));
    tags
}

#[test]
fn only_a_large_result_is_shortened_and_the_wire_keeps_it_short() {
    let damaged = Err(Failure::new(ErrorCode::UnknownOutcome, "the memory is damaged"));
    let large = deleted(LARGE_RESULT_BYTES);
    let nested = Success::Transaction {
        revision: 2,
        index: 9,
        succeeded: true,
        results: vec![deleted(100).unwrap(); 10],
    };
    let results =
        [large.clone(), resolved(Resolved::Executed(large)), Ok(nested), deleted(100), damaged];
    let mut answers = results.into_iter().map(|mut result| {
        shorten(&mut result, LARGE_RESULT_BYTES);
        Answer { tag: 1, index: Index(9), result }
    });
    let message = Encoder::default().answers(Term(2), &mut answers).unwrap();
    let (_, answers) = Decoder::default().answers(&message).unwrap();
    assert_eq!(
        answers.iter().map(Answer::is_short).collect::<Vec<_>>(),
        [true, true, true, false, false]
    );
}

#[test]
fn an_entry_answers_every_attempt_of_a_session_but_only_one_write_without_a_session() {
    for (session, expected) in [(7, vec![1, 2]), (0, vec![2])] {
        let mut forwarder = forwarder();
        let (mut forwarded, entries) = send(&mut forwarder, vec![delete(session, Bytes::new()); 2]);
        let refused = Err(Failure::new(ErrorCode::Overloaded, "full"));
        assert_eq!(answered_by(&mut forwarded, &entries[1], &refused), [0; 0]);
        assert_eq!(answered_by(&mut forwarded, &entries[1], &deleted(1)), expected);
    }
}

#[test]
fn resolve_is_answered_only_with_a_result() {
    let mut forwarder = forwarder();
    let call = Call::Command { token: None, command: Command::Resolve { session: 7, id: 1 } };
    let (mut forwarded, entries) = send(&mut forwarder, vec![call]);
    assert_eq!(answered_by(&mut forwarded, &entries[0], &resolved(Resolved::Forgotten)), [0; 0]);
    let executed = resolved(Resolved::Executed(deleted(1)));
    assert_eq!(answered_by(&mut forwarded, &entries[0], &executed), [1]);
}

#[test]
fn a_command_of_any_size_is_expected_for_as_long_as_its_call_waits() {
    let mut forwarder = Forwarder::new(Config { bytes: usize::MAX, ..forwarder().config });
    let calls = vec![delete(0, vec![0; 9 << 20].into()); 3];
    let (mut forwarded, entries) = send(&mut forwarder, calls);
    forwarded.sweep(Moment(0) + TIMEOUT * 10);
    assert_eq!(answered_by(&mut forwarded, &entries[2], &deleted(1)), [3]);
    assert_eq!(codes(drain(&mut forwarder, 5, 2)).len(), 3);
    forwarded.sweep(Moment(0) + TIMEOUT * 11);
    assert!(forwarded.is_empty());
}

#[test]
fn a_small_result_is_expected_only_in_a_session_and_from_afar_and_never_for_rights() {
    use quorate_protocol::wire::client::AccessOp;
    let write = |session, op| Call::Command {
        token: None,
        command: Command::Write { session, id: 1, acked: 0, value_bytes: 9, op },
    };
    let revoke = WriteOp::Access(Box::new(AccessOp::Revoke("t".to_owned())));
    for (distance, call, is_expected) in [
        (Distance::Far, write(7, append(1)), true),
        (Distance::Near, write(7, append(1)), false),
        (Distance::Far, write(0, append(1)), false),
        (Distance::Far, write(7, revoke), false),
        (Distance::Here, delete(7, Bytes::new()), false),
    ] {
        let mut forwarder = forwarder();
        forwarder.set_distance(distance);
        let (forwarded, _) = send(&mut forwarder, vec![call.clone()]);
        assert_eq!(!forwarded.is_empty(), is_expected, "{distance:?} {call:?}");
    }
}

#[test]
fn after_a_short_answer_a_write_is_neither_resent_nor_refused() {
    let mut forwarder = forwarder();
    send(&mut forwarder, vec![delete(7, Bytes::new()); 2]);
    for tag in [1, 2] {
        forwarder.answered(Moment(0), short(tag, 9), Some(Term(2)));
        forwarder.answered(Moment(0), answer(tag, Err(ErrorCode::SessionExpired)), Some(Term(2)));
        forwarder.answered(Moment(0), answer(tag, Err(ErrorCode::NotLeader)), None);
    }
    forwarder.applied(Index(8));
    let effects = drain(&mut forwarder, 3, 3);
    assert_eq!(effects.committed, Some(Position { term: Term(2), index: Index(9) }));
    assert!(
        effects.requests.is_empty() && effects.missed.is_empty() && effects.finished.is_empty()
    );
    forwarder.applied(Index(9));
    assert_eq!(drain(&mut forwarder, 3, 3).missed.len(), 2);
    forwarder.answered(Moment(3_000_000), answer(1, Err(ErrorCode::NotLeader)), None);
    let expected = [(1, Some(ErrorCode::UnknownOutcome)), (2, Some(ErrorCode::Timeout))];
    assert_eq!(codes(drain(&mut forwarder, 5, 3)), expected);
}
