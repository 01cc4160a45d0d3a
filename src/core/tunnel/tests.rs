use bytes::Bytes;

use super::*;
use crate::forward::tests::own_results::short;
use crate::write_order::WritePosition;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{Relay, Success};
use quorate_state::kv::{Command, WriteOp};

const NOW: Moment = Moment(0);
const ROUTE: Route = Route { leader: NodeId(1), term: Term(2), connection: 1 };
const WRITE: Option<WritePosition> = Some(WritePosition { id: 1, acked: 0, in_session: true });

fn opened() -> Tunnels<()> {
    let mut tunnels = Tunnels::default();
    tunnels.follow(Some(ROUTE));
    tunnels
}

fn send(tunnels: &mut Tunnels<()>, place: Option<WritePosition>, bytes: usize) -> Option<u64> {
    let command = Bytes::from(vec![0; bytes]);
    tunnels.send(NOW, 1, &Request::Ordered { connection: 1, place, command }, ())
}

fn commit(tunnels: &mut Tunnels<()>, place: Option<WritePosition>) {
    let tag = send(tunnels, place, 1).unwrap();
    let answer = Answer { tag, index: Index(7), result: Ok(Success::Empty) };
    assert!(tunnels.answered(NOW, answer, Some(ROUTE.term)).is_some());
}

fn codes(tunnels: &mut Tunnels<()>) -> Vec<Option<ErrorCode>> {
    tunnels.drain().into_iter().map(|it| it.result.err().map(|failure| failure.code)).collect()
}

#[test]
fn a_result_waits_until_its_entry_is_applied() {
    let mut tunnels = opened();
    commit(&mut tunnels, WRITE);
    assert_eq!(tunnels.applied(NOW, Index(6)), []);
    assert_eq!(codes(&mut tunnels), []);
    assert!(
        !tunnels.is_stuck(NOW, Duration::ZERO)
            && tunnels.is_stuck(NOW + LONGEST_LAG, Duration::ZERO)
    );
    assert_eq!(tunnels.applied(NOW, Index(7)), []);
    assert_eq!(codes(&mut tunnels), [None]);
}

#[test]
fn a_short_answer_waits_for_its_index_like_a_result() {
    let mut tunnels = opened();
    let command = Command::Resolve { session: 7, id: 1 }.encode();
    let mut request = Request::Ordered { connection: 1, place: None, command: command.clone() };
    let [own, missed] = [(); 2].map(|()| {
        let tag = tunnels.send(NOW, 1, &request, ()).unwrap();
        assert!(tunnels.prepare(tag, &mut request, 5).is_some());
        tag
    });
    let unexpected = send(&mut tunnels, WRITE, 1).unwrap();
    for tag in [own, missed, unexpected] {
        assert!(tunnels.answered(NOW, short(tag, 7), Some(ROUTE.term)).is_some());
    }
    assert_eq!(tunnels.applied(NOW, Index(6)), []);
    assert!(tunnels.is_stuck(NOW + LONGEST_LAG * 2, Duration::ZERO));
    tunnels.answered(NOW, Answer { tag: own, index: Index(7), result: Ok(Success::Empty) }, None);
    assert_eq!(tunnels.applied(NOW, Index(7)), [(missed, command)]);
    assert_eq!(codes(&mut tunnels), [None, Some(ErrorCode::UnknownOutcome)]);
    assert!(!tunnels.is_stuck(NOW + LONGEST_LAG * 2, Duration::ZERO));
    assert_eq!(tunnels.answered(NOW, short(own, 7), Some(ROUTE.term)), None);
}

#[test]
fn equal_writes_without_a_session_leave_as_different_commands() {
    let mut tunnels = opened();
    let write = |id, acked| {
        let op = WriteOp::Delete { key: "key".into(), return_previous: true };
        let command = Box::new(Command::Write { session: 0, id, acked, value_bytes: 9, op });
        let command = Command::By { token: 3, command }.encode();
        Request::Ordered { connection: 1, place: WRITE, command }
    };
    for _ in 0..2 {
        let mut request = write(1, 0);
        let tag = tunnels.send(NOW, 1, &request, ()).unwrap();
        tunnels.prepare(tag, &mut request, 55);
        assert_eq!(request, write(tag, 55));
    }
}

#[test]
fn an_ended_tunnel_acknowledges_nothing_unapplied_and_never_reopens() {
    let mut tunnels = opened();
    commit(&mut tunnels, WRITE);
    commit(&mut tunnels, None);
    send(&mut tunnels, WRITE, 1);
    assert_eq!(tunnels.follow(None), Some(ROUTE));
    tunnels.follow(Some(ROUTE));
    assert_eq!(send(&mut tunnels, WRITE, 1), None);
    let unknown = Some(ErrorCode::UnknownOutcome);
    assert_eq!(codes(&mut tunnels), [unknown, unknown, unknown, Some(ErrorCode::NoLeader)]);
}

#[test]
fn large_requests_get_more_time() {
    let mut tunnels = opened();
    assert!(!tunnels.is_stuck(NOW + TIMEOUT, Duration::ZERO));
    send(&mut tunnels, WRITE, 1);
    assert!(tunnels.is_stuck(NOW + TIMEOUT, Duration::ZERO));
    send(&mut tunnels, WRITE, 1 << 20);
    assert!(!tunnels.is_stuck(NOW + TIMEOUT * 2, Duration::ZERO));
}

#[test]
fn a_client_stays_only_if_that_is_faster_or_it_has_no_choice() {
    let ms = Duration::from_millis;
    let far = Situation {
        node: NodeId(2),
        leader: Some(NodeId(1)),
        distance: Some(ms(80)),
        is_possible: true,
        tunnel: Some(5),
    };
    let close = Situation { distance: None, ..far };
    for (situation, wish, round_trip, waited, expected) in [
        (far, Relay::Near, 1, 0, Admission::Through(5)),
        (far, Relay::Near, 78, 0, Admission::Redirect),
        (close, Relay::Near, 0, 0, Admission::Redirect),
        (close, Relay::Unreachable(NodeId(1)), 0, 0, Admission::Through(5)),
        (close, Relay::Unreachable(NodeId(3)), 0, 0, Admission::Redirect),
        (Situation { is_possible: false, ..far }, Relay::Always, 1, 0, Admission::Redirect),
        (Situation { tunnel: None, ..far }, Relay::Near, 1, 2_000, Admission::Redirect),
        (Situation { leader: None, ..far }, Relay::Near, 1, 0, Admission::Wait),
        (Situation { leader: None, ..far }, Relay::Near, 1, 2_000, Admission::Direct),
        (Situation { leader: None, ..close }, Relay::Near, 0, 0, Admission::Direct),
    ] {
        let admission = situation.admit(wish, ms(round_trip), ms(waited));
        assert_eq!(admission, expected, "{situation:?} {wish:?}");
    }
}

#[test]
fn keepalives_end_without_progress() {
    let mut keepalives = Keepalives::default();
    assert_eq!((0..1_000).filter(|_| keepalives.is_due(Some(0), Duration::ZERO)).count(), 8);
    keepalives.answered();
    assert_eq!((0..1_000).filter(|_| keepalives.is_due(None, Duration::ZERO)).count(), 120);
}

#[test]
fn time_limit_grows_by_the_time_of_the_transfer_and_of_two_syncs() {
    let ms = Duration::from_millis;
    let mut tunnels = opened();
    commit(&mut tunnels, WRITE);
    send(&mut tunnels, WRITE, 32_000);
    assert_eq!((tunnels.route(), tunnels.waiting(), tunnels.bytes()), (Some(ROUTE), 2, 32_001));
    assert_eq!([2_499, 2_500].map(|it| tunnels.is_stuck(NOW + ms(it), ms(250))), [false, true]);
    assert_eq!(tunnels.applied(NOW + ms(100), Index(7)), []);
    assert_eq!((tunnels.waiting(), tunnels.bytes()), (1, 32_000));
    send(&mut tunnels, WRITE, 1);
    assert_eq!([6_599, 6_600].map(|it| tunnels.is_stuck(NOW + ms(it), ms(250))), [false, true]);
    tunnels.follow(None);
    assert_eq!((tunnels.waiting(), tunnels.bytes()), (0, 0));
    let mut keepalives = Keepalives::default();
    assert_eq!((0..100).filter(|_| keepalives.is_due(Some(32_000), ms(250))).count(), 14);
}

#[test]
fn an_answer_without_a_command_or_an_entry_waits_for_nothing() {
    for (bytes, index) in [(0, 7), (1, 0)] {
        let mut tunnels = opened();
        let tag = send(&mut tunnels, None, bytes).unwrap();
        let answer = Answer { tag, index: Index(index), result: Ok(Success::Empty) };
        assert_eq!(tunnels.answered(NOW, answer, Some(ROUTE.term)), None);
        assert_eq!(codes(&mut tunnels), [None]);
    }
}

#[test]
fn a_client_is_disconnected_after_half_a_second_with_a_hung_state() {
    let mut keepalives = Keepalives::default();
    let disconnects = [(); 4].map(|()| {
        keepalives.is_due(None, Duration::ZERO);
        keepalives.should_disconnect(true)
    });
    assert_eq!(disconnects, [false, false, false, true]);
    assert!(!keepalives.should_disconnect(false));
    keepalives.arrived();
    assert!(!keepalives.should_disconnect(true));
}

#[test]
fn a_client_is_near_below_three_quarters_of_the_leaders_distance() {
    let ms = Duration::from_millis;
    let far = Situation {
        node: NodeId(2),
        leader: Some(NodeId(1)),
        distance: Some(ms(80)),
        is_possible: true,
        tunnel: None,
    };
    let admissions = [(59, 1_499), (60, 0), (59, 1_500)]
        .map(|(trip, waited)| far.admit(Relay::Near, ms(trip), ms(waited)));
    assert_eq!(admissions, [Admission::Wait, Admission::Redirect, Admission::Redirect]);
    assert_eq!(
        Situation { node: NodeId(1), ..far }.admit(Relay::Always, ms(1), ms(0)),
        Admission::Direct
    );
}
