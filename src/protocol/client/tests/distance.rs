//! Races, probes and timeouts: the choice of a node when nodes are far, slow or out of reach.

use super::*;
use crate::wire::client::Relay;

fn near(config: &mut Config) {
    config.relay = Some(Relay::Near);
}

impl Rig {
    /// Lets `address` win the race, and returns the relay option in the client's `hello`.
    fn open(&mut self, address: &str) -> Option<Relay> {
        self.session.connected_to(self.now, address);
        self.run();
        let Op::Hello(hello) = self.sent.pop().expect("hello").op else { panic!("no hello") };
        hello.relay
    }

    fn welcome(&mut self, session: u64, node: u64, leader: u64) {
        self.reply(0, &Ok(Success::Hello(welcome(session, node, leader))));
    }

    fn delays(&self) -> Vec<(&str, u128)> {
        self.others.iter().map(|(address, delay)| (address.as_str(), delay.as_millis())).collect()
    }

    fn answer_probe(&mut self, address: &str, welcome: Welcome, relays: bool) {
        assert!(self.probe.is_some(), "no probe is under way");
        self.session.probe_connected(self.now, address);
        if relays {
            self.session.probe_frame(self.now, &Bytes::new());
        }
        let mut out = BytesMut::new();
        encode_reply(&mut out, 0, &encode_result(&Ok(Success::Hello(welcome))));
        self.session.probe_frame(self.now, &out.freeze());
        self.run();
    }

    /// A client at the far leader A, with write 2 in flight, that looks for a nearer node.
    fn searching() -> Self {
        let mut rig = Self::new(near);
        rig.after(160);
        rig.greet(9, 1);
        rig.after(2_000);
        assert_eq!(rig.probe, None, "an idle client does not search");
        rig.call(put());
        rig.call(put());
        rig.reply(1, &Ok(put_ok()));
        rig.clear();
        rig.after(6);
        rig
    }

    /// Lets time pass until the client leaves its node, and returns the milliseconds.
    fn time_to_leave(&mut self, mut each_step: impl FnMut(&mut Self)) -> u64 {
        self.clear();
        let left = (100..30_000).step_by(100).find(|_| {
            each_step(self);
            self.after(100);
            self.disconnects > 0
        });
        left.expect("the client leaves")
    }
}

#[test]
fn the_winner_of_a_race_is_kept_and_preferred_after_a_change_of_leader() {
    let mut rig = Rig::new(near);
    assert_eq!(rig.delays(), [(B, 5), (C, 5)]);
    rig.after(6);
    assert_eq!(rig.open(C), Some(Relay::Near));
    rig.welcome(9, 3, 1);
    assert!(rig.session.is_open() && !rig.session.is_far());
    rig.lose();
    assert_eq!(rig.connects, [A, C]);
}

#[test]
fn a_pinned_client_neither_races_nor_probes() {
    let mut rig = Rig::greeted(|config| {
        near(config);
        config.pinned = true;
    });
    rig.call(get());
    rig.after(1_000);
    assert!(rig.others.is_empty() && rig.probe.is_none());
}

#[test]
fn a_leader_that_does_not_open_is_reported_and_gets_longer_if_nobody_relays() {
    let mut rig = Rig::new(near);
    rig.open(A);
    rig.send_to(0, B);
    assert_eq!(rig.delays(), [(A, 505), (C, 505)]);
    rig.after(505);
    assert_eq!(rig.open(A), Some(Relay::Unreachable(NodeId(2))));
    rig.send_to(0, B);
    rig.after(20);
    assert_eq!(rig.connects, [A, B, B]);
    assert_eq!(rig.delays(), [(A, 2_005), (C, 1_005)]);
}

#[test]
fn a_near_node_without_a_leader_does_not_win_every_race() {
    let mut rig = Rig::new(near);
    rig.open(A);
    rig.refuse(0, ErrorCode::NoLeader);
    rig.after(20);
    assert_eq!(rig.delays(), [(A, 505), (C, 5)]);
}

#[test]
fn a_sessionless_client_stays_only_at_a_follower_that_relays() {
    for (relays, address) in [(true, A), (false, B)] {
        let mut rig = Rig::new(|config| {
            near(config);
            config.sessionless = true;
        });
        rig.open(A);
        if relays {
            rig.session.frame(rig.now, &Bytes::new());
        }
        rig.welcome(0, 1, 2);
        assert_eq!(rig.session.address(), Some(address));
    }
}

#[test]
fn a_silent_leader_is_left_as_soon_as_another_node_names_its_successor() {
    let mut rig = Rig::greeted(near);
    rig.call(put());
    assert_eq!(rig.session.wake_at(), Some(rig.now + Duration::from_millis(400)));
    rig.after(400);
    rig.answer_probe(B, welcome(0, 2, 1), false);
    assert_eq!(rig.disconnects, 0);
    rig.clear();
    rig.after(150);
    rig.answer_probe(B, welcome(0, 2, 3), false);
    assert_eq!(rig.connects, [C]);
    rig.greet(9, 3);
    assert_eq!(rig.ids(), [1]);
}

#[test]
fn keepalives_and_arriving_bytes_keep_a_client_at_a_slow_node() {
    let mut rig = Rig::greeted(near);
    rig.call(put());
    for step in 0..30 {
        rig.after(250);
        match step {
            0..15 => rig.session.arriving(rig.now),
            _ => rig.session.frame(rig.now, &Bytes::new()),
        }
        assert_eq!(rig.probe, None);
    }
    assert_eq!((rig.disconnects, rig.ids()), (0, vec![1]));
}

#[test]
fn large_writes_get_more_time_with_each_attempt() {
    let mut rig = Rig::greeted(near);
    rig.call(Op::Put(Put { key: "k".into(), value: vec![0; 100_000].into(), ..Put::default() }));
    for expected in [2_000, 4_000] {
        assert_eq!(rig.time_to_leave(|_| ()), expected);
        rig.after(100);
        rig.greet(9, 2);
    }
}

#[test]
fn a_client_moves_to_a_nearer_node_once_its_calls_are_answered() {
    let mut rig = Rig::searching();
    rig.answer_probe(B, welcome(0, 2, 1), true);
    assert_eq!(rig.disconnects, 0);
    rig.reply(2, &Ok(put_ok()));
    assert_eq!(rig.connects, [B]);
}

#[test]
fn a_move_is_cancelled_if_it_would_leave_a_write_in_doubt() {
    let mut rig = Rig::searching();
    rig.answer_probe(B, welcome(0, 2, 1), true);
    for _ in 0..10 {
        rig.after(250);
        rig.session.frame(rig.now, &Bytes::new());
    }
    assert!(rig.session.is_open() && rig.disconnects == 0);
}

#[test]
fn a_slow_start_on_a_busy_machine_causes_no_move() {
    for (address, node) in [(A, 1), (B, 2)] {
        let mut rig = Rig::searching();
        rig.answer_probe(address, welcome(0, node, 1), false);
        rig.reply(2, &Ok(put_ok()));
        assert!(rig.session.is_open() && rig.disconnects == 0);
    }
}

#[test]
fn a_slow_link_gets_time_for_its_round_trips() {
    let mut rig = Rig::new(near);
    rig.session.connected_after(rig.now, A, Duration::from_millis(5_000));
    rig.run();
    let Op::Hello(hello) = rig.sent.pop().expect("hello").op else { panic!("no hello") };
    assert_eq!(hello.relay, Some(Relay::Always), "a redirect would take as long again");
    rig.after(2_500);
    rig.welcome(9, 1, 1);
    let token = rig.call(put());
    rig.after(2_500);
    rig.reply(1, &Ok(put_ok()));
    assert_eq!((rig.outcome(token), rig.disconnects), (Outcome::Done(put_ok()), 0));
}

#[test]
fn a_client_that_wants_no_relay_still_asks_for_keepalives() {
    let mut rig = Rig::new(|_| {});
    assert_eq!(rig.open(A), Some(Relay::Never));
}
