//! Tests of a program that has not run for longer than its session lasts.

use std::assert_matches;

use super::*;

fn pause(rig: &mut Rig) {
    rig.now = rig.now + Duration::from_secs(75);
}

#[test]
fn the_first_write_after_a_pause_waits_for_a_confirmed_session() {
    let mut rig = Rig::greeted(|_| {});
    pause(&mut rig);
    let token = rig.call(put());
    assert!(rig.sent.is_empty(), "the node may have closed this connection");
    assert_eq!(rig.connects, [A]);
    rig.session.connected(rig.now);
    rig.run();
    rig.refuse(0, ErrorCode::SessionExpired);
    rig.after(40);
    rig.greet(10, 1);
    let id = *rig.ids().last().unwrap();
    rig.reply(id, &Ok(put_ok()));
    assert_eq!(rig.outcome(token), Outcome::Done(put_ok()));
}

#[test]
fn a_reply_that_waited_in_the_socket_counts_but_confirms_nothing() {
    let mut rig = Rig::greeted(|_| {});
    let earlier = rig.session.submit(rig.now, put(), rig.now + Duration::from_secs(100));
    rig.run();
    rig.clear();
    pause(&mut rig);
    rig.submit(put());
    rig.reply(1, &Ok(put_ok()));
    assert_eq!(rig.outcome(earlier), Outcome::Done(put_ok()));
    assert!(rig.sent.is_empty());
    assert_eq!(rig.connects, [A]);
}

#[test]
fn a_reply_that_waited_beyond_its_deadline_resolves_its_write_in_the_next_session() {
    let mut rig = Rig::greeted(|_| {});
    let token = rig.call(put());
    pause(&mut rig);
    rig.after(0);
    assert_matches!(rig.outcome(token), Outcome::Unknown { session: 9, id: 1, .. });
    rig.reply(1, &Ok(put_ok()));
    rig.session.connected(rig.now);
    rig.run();
    rig.refuse(0, ErrorCode::SessionExpired);
    let token = rig.session.resolve(rig.now, 9, 1, rig.now + Duration::from_secs(1)).unwrap();
    rig.run();
    assert_eq!(rig.outcome(token), Outcome::Done(put_ok()));
}

#[test]
fn a_welcome_that_waited_in_the_socket_confirms_nothing() {
    let mut rig = Rig::new(|_| {});
    rig.session.connected(rig.now);
    rig.run();
    rig.clear();
    pause(&mut rig);
    rig.reply(0, &Ok(Success::Hello(welcome(9, 1, 1))));
    rig.call(put());
    assert!(rig.sent.is_empty());
}

#[test]
fn a_sessionless_client_and_a_suspended_one_connect_again_too() {
    let mut sessionless = Rig::new(|config| config.sessionless = true);
    sessionless.greet(0, 1);
    pause(&mut sessionless);
    let mut suspended = Rig::greeted(|_| {});
    suspended.session.woke_up();
    for mut rig in [sessionless, suspended] {
        rig.clear();
        rig.call(put());
        assert!(rig.sent.is_empty());
        assert_eq!(rig.connects, [A]);
    }
}

#[test]
fn an_idle_client_that_runs_keeps_its_connection() {
    let mut rig = Rig::greeted(|_| {});
    for id in 1..10 {
        rig.after(21_000);
        rig.reply(id, &Ok(Success::Empty));
    }
    assert_eq!(rig.disconnects, 0);
}
