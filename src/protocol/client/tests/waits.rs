//! Waits: they outlast connections, owe nothing while they are open, and hide no limit.

use super::*;
use crate::wire::client::{Wait, WaitState, WatchOp, encode_notice};

fn turn() -> Wait {
    Wait::Turn { place: "lock/a/0000000000000007".into(), fence: 2, slots: 0 }
}

impl Rig {
    /// Begins a wait, and returns its token and its id.
    fn wait(&mut self) -> (u64, u64) {
        let token = self.session.wait(self.now, turn());
        self.run();
        (token, self.sent_wait())
    }

    fn sent_wait(&mut self) -> u64 {
        let [request] = &self.sent[..] else { panic!("{:?}", self.sent) };
        assert_eq!(request.op, Op::Watch(WatchOp::Wait(turn())));
        self.ids()[0]
    }

    fn answer_wait(&mut self, id: u64, state: WaitState) {
        self.reply(id, &Ok(Success::Wait(state)));
    }

    fn notice(&mut self, id: u64, state: WaitState) {
        let mut out = BytesMut::new();
        encode_notice(&mut out, id, state);
        self.session.frame(self.now, &out.freeze());
        self.run();
    }

    /// What the waits have heard since the last call.
    fn heard(&mut self) -> Vec<Result<WaitState, ErrorCode>> {
        assert_eq!(self.completed, []);
        self.waited.drain(..).map(|(_, result)| result.map_err(|it| it.code)).collect()
    }

    fn reconnect(&mut self) {
        self.lose();
        self.after(1_000);
        self.greet(9, 2);
    }
}

#[test]
fn an_open_wait_holds_back_no_acknowledgement_and_ends_with_its_last_notice() {
    let mut rig = Rig::greeted(|config| config.window = 1);
    let (token, id) = rig.wait();
    rig.answer_wait(id, WaitState::Waiting);
    assert_eq!(rig.waited, [(token, Ok(WaitState::Waiting))]);
    rig.call(put());
    assert_eq!(rig.sent.pop().unwrap().acked, id);
    rig.waited.clear();
    for state in [WaitState::Turn, WaitState::Gone, WaitState::Turn] {
        rig.notice(id, state);
    }
    assert_eq!(rig.heard(), [Ok(WaitState::Turn), Ok(WaitState::Gone)]);
}

#[test]
fn a_wait_is_sent_again_after_an_outage_of_any_length() {
    let mut rig = Rig::greeted(|_| {});
    let (_, first) = rig.wait();
    rig.answer_wait(first, WaitState::Turn);
    rig.lose();
    rig.after(3_600_000);
    rig.reconnect();
    let second = rig.sent_wait();
    rig.notice(first, WaitState::Gone);
    rig.answer_wait(second, WaitState::Turn);
    assert_eq!(rig.heard(), [Ok(WaitState::Turn); 2]);
}

#[test]
fn a_waiting_client_pings_each_second_and_leaves_a_silent_node() {
    for sessionless in [false, true] {
        let mut rig = Rig::new(|config| config.sessionless = sessionless);
        rig.greet(if sessionless { 0 } else { 9 }, 1);
        let (_, id) = rig.wait();
        rig.answer_wait(id, WaitState::Waiting);
        assert_eq!(rig.session.wake_at(), Some(rig.now + Duration::from_secs(1)));
        rig.after(1_000);
        assert_eq!(rig.sent.pop().unwrap().op, Op::Ping);
        rig.after(2_000);
        assert_eq!(rig.disconnects, 1);
    }
}

#[test]
fn a_limit_ends_a_wait_and_a_node_that_cannot_serve_it_does_not() {
    let mut rig = Rig::greeted(|config| config.endpoints.truncate(1));
    let (_, id) = rig.wait();
    rig.answer_wait(id, WaitState::Waiting);
    rig.refuse(id, ErrorCode::NoLeader);
    rig.after(500);
    let again = rig.sent_wait();
    rig.refuse(again, ErrorCode::TooLarge);
    assert_eq!(rig.heard(), [Ok(WaitState::Waiting), Err(ErrorCode::TooLarge)]);
    rig.reconnect();
    assert_eq!(rig.sent, []);
}

#[test]
fn a_cancelled_wait_is_ended_at_the_node_even_before_its_reply() {
    for is_answered in [false, true] {
        let mut rig = Rig::greeted(|_| {});
        let (token, id) = rig.wait();
        if is_answered {
            rig.answer_wait(id, WaitState::Waiting);
            rig.waited.clear();
        }
        rig.session.end_wait(rig.now, token);
        rig.run();
        let unwatch = rig.sent.pop().unwrap();
        assert_eq!(unwatch.op, Op::Watch(WatchOp::End(id)));
        if !is_answered {
            rig.answer_wait(id, WaitState::Waiting);
        }
        rig.notice(id, WaitState::Turn);
        rig.refuse(unwatch.id, ErrorCode::NotFound);
        rig.reconnect();
        assert_eq!((rig.heard(), rig.ids()), (vec![], vec![]));
    }
}
