//! Tests of resolving writes whose outcome was unknown.

use std::assert_matches;

use super::*;

impl Rig {
    /// A rig with one write that timed out, and no other recorded actions.
    fn unknown() -> Self {
        let mut rig = Self::greeted(|config| config.silence = Duration::from_secs(60));
        let token = rig.call(put());
        rig.after(10_000);
        assert_matches!(rig.outcome(token), Outcome::Unknown { session: 9, id: 1, .. });
        rig.clear();
        rig
    }

    fn resolve(&mut self) -> Option<u64> {
        let token = self.session.resolve(self.now, 9, 1, self.now + Duration::from_secs(10));
        self.run();
        token
    }
}

#[test]
fn it_is_sent_again_under_its_id_and_ends_once_more() {
    let mut rig = Rig::unknown();
    let token = rig.resolve().unwrap();
    assert_eq!(rig.ids(), [1]);
    rig.reply(1, &Ok(put_ok()));
    assert_matches!(rig.outcome(token), Outcome::Done(_));
    assert_eq!(rig.resolve(), None, "it is known");
}

#[test]
fn without_an_answer_it_can_be_asked_about_again() {
    let mut rig = Rig::unknown();
    let token = rig.resolve().unwrap();
    rig.refuse(1, ErrorCode::Overloaded);
    rig.after(10_000);
    assert_matches!(rig.outcome(token), Outcome::Unknown { session: 9, id: 1, .. });
    assert!(rig.resolve().is_some());
}

#[test]
fn resolve_returns_a_late_reply() {
    let mut rig = Rig::unknown();
    rig.reply(1, &Ok(put_ok()));
    let token = rig.resolve().unwrap();
    assert_matches!(rig.outcome(token), Outcome::Done(_));
    assert!(rig.sent.is_empty());
}

#[test]
fn a_refusal_that_came_late_says_that_it_was_not_executed() {
    let mut rig = Rig::unknown();
    rig.refuse(1, ErrorCode::NoLeader);
    let token = rig.resolve().unwrap();
    assert_matches!(rig.outcome(token), Outcome::NotExecuted(_));
}

#[test]
fn a_late_failure_that_settles_nothing_leaves_the_write_to_be_resolved() {
    for (code, was_resent) in [
        (ErrorCode::UnknownOutcome, false),
        (ErrorCode::Timeout, false),
        (ErrorCode::BadRequest, false),
        (ErrorCode::NoLeader, true),
        (ErrorCode::Overloaded, true),
    ] {
        let mut rig = Rig::unknown();
        if was_resent {
            rig.resolve().unwrap();
            rig.after(10_000);
            rig.clear();
        }
        rig.refuse(1, code);
        assert_eq!(
            rig.session.pending.ids.acked(),
            0,
            "{code:?}: the cluster must keep its record"
        );
        let token = rig.resolve().unwrap();
        // The client backs off, or changes nodes, as after any refusal.
        rig.after(40);
        if code == ErrorCode::NoLeader {
            rig.greet(9, 2);
        }
        assert_eq!(rig.ids(), [1], "{code:?}");
        rig.reply(1, &Ok(put_ok()));
        assert_matches!(rig.outcome(token), Outcome::Done(_), "{code:?}");
    }
}

#[test]
fn resolve_fails_after_a_whole_window_of_writes() {
    let mut rig = Rig::greeted(|config| {
        config.silence = Duration::from_secs(60);
        config.window = 1;
    });
    rig.call(put());
    rig.after(10_000);
    rig.call(put());
    assert_eq!(rig.resolve(), None);
}

#[test]
fn resolve_fails_after_the_session_ends() {
    let mut rig = Rig::unknown();
    rig.call(put());
    rig.refuse(2, ErrorCode::SessionExpired);
    rig.after(400);
    rig.greet(10, 1);
    assert_eq!(rig.resolve(), None);
    let token = rig.session.resolve(rig.now, 10, 1, rig.now + Duration::from_secs(10));
    assert_eq!(token, None, "the id belongs to another write now");
}

#[test]
fn a_loop_that_resolves_with_a_short_deadline_leaves_a_silent_node() {
    let mut rig = Rig::greeted(|_| {});
    let soon = |rig: &Rig| rig.now + Duration::from_millis(200);
    rig.session.submit(rig.now, put(), soon(&rig));
    rig.run();
    for _ in 0..10 {
        rig.after(200);
        rig.session.resolve(rig.now, 9, 1, soon(&rig)).unwrap();
        rig.run();
    }
    assert_eq!(rig.disconnects, 1);
}
