use bytes::Bytes;

use super::*;
use crate::order::Place;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{Relay, Success};

const NOW: Moment = Moment(0);
const ROUTE: Route = Route { leader: NodeId(1), term: Term(2), connection: 1 };
const WRITE: Option<Place> = Some(Place { id: 1, acked: 0, in_session: true });

fn opened() -> Tunnels<()> {
    let mut tunnels = Tunnels::default();
    tunnels.follow(Some(ROUTE));
    tunnels
}

fn send(tunnels: &mut Tunnels<()>, place: Option<Place>, bytes: usize) -> Option<u64> {
    let command = Bytes::from(vec![0; bytes]);
    tunnels.send(NOW, 1, &Request::Ordered { connection: 1, place, command }, ())
}

fn commit(tunnels: &mut Tunnels<()>, place: Option<Place>) {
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
    tunnels.applied(NOW, Index(6));
    assert_eq!(codes(&mut tunnels), []);
    assert!(
        !tunnels.is_stuck(NOW, Duration::ZERO)
            && tunnels.is_stuck(NOW + LONGEST_LAG, Duration::ZERO)
    );
    tunnels.applied(NOW, Index(7));
    assert_eq!(codes(&mut tunnels), [None]);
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
fn signs_of_life_end_without_progress() {
    let mut signs = SignsOfLife::default();
    assert_eq!((0..1_000).filter(|_| signs.is_due(Some(0), Duration::ZERO)).count(), 8);
    signs.answered();
    assert_eq!((0..1_000).filter(|_| signs.is_due(None, Duration::ZERO)).count(), 120);
}
