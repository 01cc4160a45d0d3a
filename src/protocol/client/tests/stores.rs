//! Tests that a session is never used in a store recreated or restored at the same addresses.

use std::assert_matches;

use super::*;

/// Node 1's reply to `hello`, with its store number and the session's next id.
fn of(store: u64, session: u64, next_id: u64) -> OpResult {
    Ok(Success::Hello(Welcome { store, next_id, ..welcome(session, 1, 1) }))
}

fn written(revision: u64) -> OpResult {
    Ok(Success::Put { revision, index: revision, previous: None })
}

/// Connects, and returns the session that the client asks for.
fn says_hello(rig: &mut Rig) -> Option<u64> {
    rig.after(600);
    rig.session.connected(rig.now);
    rig.run();
    match rig.sent.pop().map(|request| request.op) {
        Some(Op::Hello(hello)) => hello.session,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_session_of_the_same_number_in_another_store_is_not_taken_up() {
    let mut rig = Rig::new(|_| {});
    assert_eq!(says_hello(&mut rig), None);
    rig.reply(0, &of(5, 9, 0));
    let doubtful = rig.call(put());
    rig.lose();
    let fresh = rig.submit(put());
    rig.clear();
    assert_eq!(says_hello(&mut rig), Some(9));
    rig.reply(0, &of(6, 9, 4));
    assert_matches!(rig.outcome(doubtful), Outcome::Unknown { session: 9, id: 1, .. });
    assert_eq!((rig.ids(), rig.disconnects), (vec![], 1), "nothing is asked of that session");
    assert_eq!(says_hello(&mut rig), None);
    rig.reply(0, &of(6, 12, 0));
    assert_eq!(rig.ids(), [2]);
    rig.reply(2, &written(2));
    assert_matches!(rig.outcome(fresh), Outcome::Done(_));
}

#[test]
fn a_session_continues_whether_or_not_nodes_report_their_store() {
    let mut rig = Rig::new(|_| {});
    says_hello(&mut rig);
    rig.reply(0, &of(5, 9, 0));
    for store in [0, 5, 0, 5] {
        rig.lose();
        rig.clear();
        assert_eq!(says_hello(&mut rig), Some(9));
        rig.reply(0, &of(store, 9, 0));
        assert_eq!(rig.disconnects, 0);
    }
}

/// The first program ended before its first write was executed, so no node knows its ids.
#[test]
fn two_programs_that_resume_a_session_in_turn_share_no_id() {
    let resume = Resume { session: 7, next_id: 100 };
    let first_id = |wall_clock| {
        let mut rig = Rig::new(|config| {
            config.resume = Some(resume);
            config.wall_clock = wall_clock;
        });
        rig.submit(put());
        says_hello(&mut rig);
        rig.reply(0, &of(5, 7, 4_000));
        rig.ids()[0]
    };
    let now = 1 << 51;
    assert_eq!([first_id(Some(now)), first_id(Some(now + 1))], [now, now + 1]);
    let without = first_id(None);
    assert!(without > 4_000, "{without}");
    assert_eq!(first_id(Some(3_999)), without, "a clock that was set back tells nothing");
}

#[test]
fn a_resumed_session_continues_above_every_used_id() {
    let resume = Resume { session: 7, next_id: 100 };
    let mut rig = Rig::new(|config| config.resume = Some(resume));
    let token = rig.submit(put());
    assert_eq!(says_hello(&mut rig), Some(7));
    // The earlier program kept writing after it passed on its next id, and has writes in flight.
    rig.reply(0, &of(5, 7, 4_000));
    let first = rig.sent.pop().unwrap();
    assert!(rig.sent.is_empty() && matches!(first.op, Op::Transaction(_)), "it goes alone");
    assert!(first.id > 4_000_000_000 && first.acked == first.id - 1, "{first:?}");
    rig.lose();
    rig.clear();
    says_hello(&mut rig);
    rig.reply(0, &of(5, 7, 4_000));
    assert_eq!(rig.ids(), [first.id], "it may have been executed, or not");
    let done = Success::Transaction { revision: 9, index: 9, succeeded: true, results: vec![] };
    rig.clear();
    rig.reply(first.id, &Ok(done));
    assert_eq!(rig.ids(), [first.id + 1]);
    rig.reply(first.id + 1, &written(10));
    assert_matches!(rig.outcome(token), Outcome::Done(_));
}
