//! One connection's writes, refused and sent again.

use proptest::prelude::*;

use super::*;
use quorate_protocol::types::NodeId;

const FULL: Refusal = Refusal::Overloaded;

fn place(id: u64) -> WritePosition {
    WritePosition { id, acked: 0, in_session: true }
}

fn at(ms: u64) -> Moment {
    Moment(1_000) + Duration::from_millis(ms)
}

/// An order in which these ids were refused.
fn refusing(ids: &[u64]) -> Order {
    let mut order = Order::new(1_024);
    ids.iter().for_each(|id| order.refused(place(*id), FULL));
    order
}

impl Order {
    /// Offers a write to a node that has room for it.
    fn takes(&mut self, place: WritePosition, now: Moment) -> bool {
        let taken = self.admits(place, now);
        if !taken {
            self.refused(place, FULL);
        }
        taken
    }
}

#[test]
fn nothing_passes_a_refused_write_and_only_the_lowest_goes_first() {
    let mut order = refusing(&[5]);
    assert!(order.takes(place(4), at(0)), "it was sent before");
    assert!(!order.takes(place(6), at(0)));
    assert!(!order.takes(place(9), at(1)));
    for (id, taken) in [(9, false), (6, false), (5, true), (9, false), (6, true), (9, true)] {
        assert_eq!(order.takes(place(id), at(2)), taken, "{id}");
    }
    assert!(order.awaits_nothing());
}

#[test]
fn a_write_that_is_refused_again_is_awaited_again() {
    let mut order = refusing(&[5, 6]);
    assert!(order.admits(place(5), at(0)));
    order.refused(place(5), Refusal::NotLeader(NodeId(2)));
    assert!(!order.takes(place(6), at(2_900)));
    assert!(
        !order.takes(place(6), at(5_800)),
        "5 is awaited since 6 came, not since it was refused"
    );
    assert!(order.takes(place(5), at(5_900)));
    assert!(order.takes(place(6), at(5_900)));
}

#[test]
fn what_a_client_acknowledges_is_not_awaited() {
    let mut order = refusing(&[5, 6, 7]);
    assert!(!order.takes(WritePosition { acked: 4, ..place(7) }, at(0)));
    assert!(!order.takes(WritePosition { acked: 5, ..place(7) }, at(0)), "6 is awaited");
    assert!(order.takes(WritePosition { acked: 6, ..place(7) }, at(0)));
    assert!(order.awaits_nothing());
}

#[test]
fn an_unknown_outcome_is_awaited_where_it_can_be_asked_for_again() {
    for in_session in [true, false] {
        let mut order = Order::new(1_024);
        order.refused(WritePosition { in_session, ..place(5) }, Refusal::Unknown);
        assert_eq!(order.takes(place(6), at(0)), !in_session);
    }
    let mut order = Order::new(1_024);
    order.refused(place(5), Refusal::TransferFailed);
    assert!(order.awaits_nothing(), "that is no write");
}

#[test]
fn a_client_that_never_sends_again_is_held_up_for_a_while_only() {
    for window in [1_024, 10] {
        never_sends_again(Order::new(window));
    }
}

#[test]
fn a_node_that_stood_still_lets_no_buffered_write_pass() {
    let mut order = refusing(&[5]);
    assert!(!order.takes(place(6), at(0)));
    assert!([7, 8].iter().all(|id| !order.takes(place(*id), at(60_000))));
    assert!(order.takes(place(9), at(63_000)), "the wait restarts only once");
}

fn never_sends_again(mut order: Order) {
    order.refused(place(5), FULL);
    for id in 6..36 {
        assert!(!order.takes(place(id), at((id - 6) * 100)), "{id}");
    }
    assert!(order.takes(place(36), at(3_000)));
    assert!(order.awaits_nothing());
}

/// The client gives up the first write without reporting it in `acked`. It gives up each later
/// write after a second. If the node awaited each write separately, none would get its turn in
/// time.
#[test]
fn writes_that_are_given_up_one_after_the_other_do_not_hold_up_a_client_for_ever() {
    let mut order = refusing(&[1]);
    let mut taken = None;
    for round in 0..100u64 {
        let now = round * 200;
        // Each round sends one new write and resends those of the last second.
        let alive = 2 + (round + 1).saturating_sub(5)..2 + round + 1;
        for id in alive {
            if order.takes(place(id), at(now)) {
                taken.get_or_insert(now);
            }
        }
    }
    assert_eq!(taken, Some(3_000));
}

/// Writes that are in flight when `HOLD_TIMEOUT` runs out were sent before the client saw the
/// refusal.
#[test]
fn no_write_passes_one_of_its_own_message_when_the_time_is_up() {
    let mut order = refusing(&[5]);
    for now in [0, 1_500] {
        assert!([6, 7, 8].iter().all(|id| !order.takes(place(*id), at(now))));
    }
    assert!(!order.takes(place(6), at(2_999)));
    assert!(!order.takes(place(7), at(3_001)), "6 was refused just before");
    assert!(!order.takes(place(9), at(3_001)), "and 9 is new");
    assert!([6, 7, 8, 9].iter().all(|id| order.takes(place(*id), at(3_100))));
}

#[test]
fn more_than_a_window_is_not_awaited() {
    let mut order = Order::new(3);
    (1..=4).for_each(|id| order.refused(place(id), FULL));
    assert!(!order.takes(place(3), at(0)), "2 is awaited");
    assert!(order.takes(place(2), at(0)), "1 was given up");
}

proptest! {
    /// A node with room now and then, and a client that sends refused writes again in any order.
    #[test]
    fn writes_take_effect_in_the_order_of_their_ids(
        steps in prop::collection::vec((any::<bool>(), any::<prop::sample::Index>()), 1..400),
    ) {
        let mut order = Order::new(1_024);
        let mut next = 1;
        let mut again = Vec::new();
        let mut done = Vec::new();
        for (room, which) in steps {
            let id = if again.is_empty() || which.index(2) == 0 {
                next += 1;
                next - 1
            } else {
                again.remove(which.index(again.len()))
            };
            if order.admits(place(id), at(0)) && room {
                done.push(id);
            } else {
                order.refused(place(id), FULL);
                again.push(id);
            }
        }
        // Finally the node has room for all writes, and accepts each in its turn.
        for _ in 0..again.len() {
            again.retain(|id| {
                let taken = order.takes(place(*id), at(0));
                done.extend(taken.then_some(*id));
                !taken
            });
        }
        prop_assert_eq!(done, (1..next).collect::<Vec<u64>>());
        prop_assert!(order.awaits_nothing());
    }
}
