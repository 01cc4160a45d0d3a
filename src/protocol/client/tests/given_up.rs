//! Tests that a call that was given up does no later harm.

use super::*;

impl Rig {
    /// Sends a call, and lets its short deadline pass.
    pub(super) fn give_up(&mut self, op: Op) {
        let token = self.session.submit(self.now, op, self.now + Duration::from_millis(200));
        self.run();
        self.after(200);
        self.outcome(token);
    }
}

#[test]
fn a_silent_node_is_left_although_each_call_gives_up_first() {
    for op in [put, get] {
        let mut rig = Rig::greeted(|_| {});
        (0..9).for_each(|_| rig.give_up(op()));
        assert_eq!(rig.disconnects, 0);
        rig.give_up(op());
        assert_eq!(rig.disconnects, 1);
    }
}

#[test]
fn a_node_that_answers_after_each_deadline_is_not_left() {
    let mut rig = Rig::greeted(|_| {});
    for id in 1..=20 {
        rig.give_up(get());
        rig.after(300);
        rig.reply(id, &Ok(get_ok()));
    }
    rig.after(5_000);
    assert_eq!(rig.disconnects, 0);
}

#[test]
fn a_late_redirect_is_followed() {
    for op in [put, get] {
        let mut rig = Rig::greeted(|_| {});
        rig.give_up(op());
        rig.send_to(1, B);
        assert_eq!(rig.connects, [B]);
    }
}

#[test]
fn given_up_calls_do_not_pile_up_beyond_the_window() {
    let mut rig = Rig::greeted(|_| {});
    rig.session.welcome.as_mut().unwrap().limits.window = 2;
    (0..3).for_each(|_| rig.give_up(get()));
    rig.call(get());
    assert_eq!(rig.ids(), [1, 2]);
    rig.reply(1, &Ok(get_ok()));
    assert_eq!(rig.ids(), [3]);
}

#[test]
fn a_refused_write_that_was_given_up_blocks_no_later_one() {
    for (code, reconnects) in [(ErrorCode::Overloaded, false), (ErrorCode::UnknownOutcome, true)] {
        let mut rig = Rig::greeted(|_| {});
        rig.give_up(put());
        rig.refuse(1, code);
        rig.after(100);
        rig.call(put());
        assert_eq!(rig.connects == [A], reconnects, "{code:?}");
        if reconnects {
            rig.greet(9, 1);
        }
        let last = rig.sent.pop().unwrap();
        assert_eq!((last.id, last.acked), (2, u64::from(!reconnects)), "{code:?}");
    }
}

#[test]
fn a_session_is_replaced_only_after_its_late_replies_and_keeps_them() {
    let mut rig = Rig::greeted(|_| {});
    rig.give_up(put());
    rig.session.hold_back(true);
    rig.call(put());
    assert_eq!(rig.ids(), [1]);
    assert!(!rig.session.has_unresolved() && !rig.session.replace(rig.now));
    rig.reply(1, &Ok(put_ok()));
    assert!(rig.session.replace(rig.now));
    rig.session.hold_back(false);
    rig.run();
    rig.greet(10, 1);
    assert_eq!(rig.ids(), [2]);
    assert_eq!(rig.session.resolve(rig.now, 10, 1, rig.now), None);
    let token = rig.session.resolve(rig.now, 9, 1, rig.now).unwrap();
    rig.run();
    assert_eq!(rig.outcome(token), Outcome::Done(put_ok()));
}

#[test]
fn a_write_of_a_replaced_session_is_never_resent() {
    let mut rig = Rig::greeted(|_| {});
    rig.give_up(put());
    rig.lose();
    rig.after(100);
    rig.greet(9, 1);
    assert!(rig.session.has_unresolved() && rig.session.replace(rig.now));
    assert_eq!(rig.session.resolve(rig.now, 9, 1, rig.now + Duration::from_secs(1)), None);
}
