//! An operator's command is done, not executed, or unknown.

use std::assert_matches;

use super::*;
use crate::wire::client::Admin;

fn remove() -> Op {
    Op::Admin(Admin::RemoveMember { id: NodeId(3), force: false })
}

#[track_caller]
fn assert_unknown(rig: &mut Rig, token: u64) {
    let outcome = rig.outcome(token);
    assert_matches!(outcome, Outcome::Unknown { session: 0, .. });
}

/// A command whose first attempt was lost, and whose second attempt has id 2.
fn resent(session: u64) -> (Rig, u64) {
    let mut rig = Rig::new(|config| config.sessionless = session == 0);
    rig.greet(session, 1);
    let token = rig.call(remove());
    rig.lose();
    rig.after(20);
    rig.greet(session, 2);
    assert_eq!(rig.ids(), [1, 2]);
    (rig, token)
}

#[test]
fn a_command_without_a_definite_answer_is_unknown() {
    let faults: [fn(&mut Rig); 6] = [
        |_| {},
        Rig::lose,
        |rig| rig.refuse(1, ErrorCode::UnknownOutcome),
        |rig| rig.refuse(1, ErrorCode::Timeout),
        |rig| rig.refuse(1, ErrorCode::Internal),
        |rig| rig.reply(1, &Ok(Success::Empty)),
    ];
    for fault in faults {
        let mut rig = Rig::greeted(|_| {});
        let token = rig.call(remove());
        fault(&mut rig);
        rig.after(10_000);
        assert_unknown(&mut rig, token);
    }
}

#[test]
fn only_a_success_settles_a_lost_command() {
    for session in [0, 9] {
        for code in [ErrorCode::BadRequest, ErrorCode::NoLeader, ErrorCode::PermissionDenied] {
            let (mut rig, token) = resent(session);
            rig.refuse(2, code);
            rig.after(10_000);
            assert_unknown(&mut rig, token);
        }
        let (mut rig, token) = resent(session);
        rig.reply(2, &Ok(Success::Members(vec![])));
        assert_eq!(rig.outcome(token), Outcome::Done(Success::Members(vec![])));
    }
}

#[test]
fn a_command_that_was_only_refused_was_not_executed() {
    for code in [ErrorCode::BadRequest, ErrorCode::Overloaded] {
        let mut rig = Rig::greeted(|config| config.silence = Duration::from_secs(60));
        let token = rig.call(remove());
        rig.after(9_901);
        rig.refuse(1, code);
        rig.after(40);
        assert_matches!(rig.outcome(token), Outcome::NotExecuted(it) if it.code == code);
    }
}
