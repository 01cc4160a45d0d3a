//! Tests of `resolve`: its answer is true, and stays true.

use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::Resolved;

use super::*;

impl Replica {
    fn resolve(&mut self, session: u64, id: u64) -> Resolved {
        match self.apply(&Command::Resolve { session, id }) {
            Ok(Success::Resolved(resolved)) => *resolved,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn resolve_returns_the_reply_of_an_executed_write() {
    let mut replica = Replica::default();
    let session = replica.open(1_000, 8);
    let done = replica.write_as(session, 1, 0, increment("n", 1));
    let failed = replica.write_as(session, 2, 0, append("n", &"x".repeat(100)));
    assert_eq!(replica.resolve(session, 1), Resolved::Executed(done));
    assert_eq!(replica.resolve(session, 2), Resolved::Executed(failed));
}

#[test]
fn a_write_that_was_not_executed_never_is() {
    let mut replica = Replica::default();
    let session = replica.open(1_000, 8);
    for _ in 0..2 {
        assert_eq!(replica.resolve(session, 3), Resolved::NotExecuted);
        let late = replica.write_as(session, 3, 0, put("a", "late"));
        assert_eq!(code(&late), Some(ErrorCode::BadRequest));
    }
    replica.write_as(session, 2, 0, put("a", "another")).unwrap();
    assert_eq!(replica.value("a").as_deref(), Some("another"));
    assert_eq!(
        replica.state.next_id(SessionId::new(session).unwrap()),
        Ok(4),
        "whoever goes on does not meet it"
    );
}

#[test]
fn a_forgotten_write_has_no_known_outcome_and_cannot_execute_later() {
    let mut replica = Replica::default();
    let session = replica.open(1_000, 2);
    replica.write_as(session, 5, 4, put("a", "1")).unwrap();
    for id in 0..5 {
        assert_eq!(replica.resolve(session, id), Resolved::Forgotten);
        assert!(replica.write_as(session, id, 0, put("a", "2")).is_err());
    }
    // The blocked id takes a place in the window, as the write would have.
    assert_eq!(replica.resolve(session, 7), Resolved::NotExecuted);
    assert_eq!(replica.resolve(session, 8), Resolved::NotExecuted);
    assert_eq!(replica.resolve(session, 5), Resolved::Forgotten);
    replica.advance(5_000);
    assert_eq!(replica.resolve(session, 7), Resolved::Forgotten);
    assert_eq!(
        code(&replica.write_as(session, 7, 0, put("a", "3"))),
        Some(ErrorCode::SessionExpired)
    );
}

#[test]
fn resolve_keeps_the_session_alive() {
    let mut replica = Replica::default();
    let session = replica.open(1_000, 2);
    for _ in 0..4 {
        replica.advance(600);
        replica.resolve(session, 1);
    }
    assert!(replica.state.session_exists(session));
}

#[test]
fn a_write_that_is_looked_up_gets_what_the_log_would_answer() {
    let mut replica = Replica::default();
    let session = replica.open(1_000, 3);
    for id in 1..=3 {
        replica.write_as(session, id, 0, increment("n", 1)).unwrap();
    }
    assert_eq!(replica.resolve(session, 4), Resolved::NotExecuted);
    let write = |session, id, by| Command::Write {
        session,
        id,
        acked: 0,
        value_bytes: 9,
        op: increment("n", by),
    };
    let forgotten = write(session, 1, 1);
    let repeated = write(session, 2, 1);
    let different = write(session, 3, 2);
    let barred = write(session, 4, 1);
    for known in [forgotten, repeated, different, barred, write(session + 1, 1, 1)] {
        assert_eq!(replica.state.first_reply(&known.encode()), Some(replica.apply(&known)));
    }
    for new in [write(session, 5, 1), write(0, 2, 1)] {
        assert_eq!(replica.state.first_reply(&new.encode()), None);
    }
}

#[test]
fn the_number_0_is_answered_like_a_session_or_lease_that_has_ended() {
    let mut replica = Replica::default();
    for number in [0, 99] {
        let resolved = replica.apply(&Command::Resolve { session: number, id: 1 });
        assert_eq!(resolved, Ok(Success::Resolved(Box::new(Resolved::Forgotten))));
        assert_eq!(replica.apply(&Command::CloseSession { session: number }), Ok(Success::Empty));
        let renewed = replica.apply(&Command::KeepAlive { session: number });
        assert_eq!(renewed.unwrap_err().code, ErrorCode::SessionExpired);
        let revoke = WriteOp::RevokeLease { lease: number };
        for op in [revoke, WriteOp::EndLeaseWhenEmpty { lease: number }] {
            assert_eq!(replica.write(op).unwrap_err().code, ErrorCode::NotFound);
        }
    }
}
