//! The exact conditions and times by which a leader judges its possible successors.

use std::time::Duration;

use super::failures::Failures;
use super::successors::Successors;
use crate::tests::rig::Solo;
use crate::types::{Moment, NodeId, Term, Ticket};
use crate::{Bid, Input, Message, Node, PriorityStep, Surroundings, Trouble};

const SECOND: NodeId = NodeId(2);

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn surroundings(trouble: Trouble) -> Surroundings {
    Surroundings {
        allows_priorities: true,
        allows_trouble: true,
        trouble,
        ..Surroundings::default()
    }
}

fn leader(trouble: Trouble) -> (Node, Moment) {
    let (mut node, now) = Solo::settled_leader();
    node.step(now, Input::Surroundings(surroundings(trouble)));
    (node, now)
}

fn successors(node: &Node) -> Successors<'_> {
    node.successors().unwrap()
}

fn receive(node: &mut Node, now: Moment, bid: Bid) {
    node.transfers().unwrap().bid_received(now, SECOND, bid);
}

fn bid() -> Bid {
    Bid {
        priority: 1,
        is_fit: true,
        is_caught_up: true,
        reaches: vec![NodeId(1), NodeId(3)],
        trouble: Trouble::None,
    }
}

#[test]
fn a_successor_ranks_higher_is_ready_and_was_heard_within_two_heartbeats() {
    for (bid, after, wait) in [
        (bid(), 0, Some(1_500)),
        (bid(), 199, Some(1_301)),
        (bid(), 200, None),
        (Bid { priority: 0, ..bid() }, 0, None),
        (Bid { is_fit: false, ..bid() }, 0, None),
        (Bid { is_caught_up: false, ..bid() }, 0, None),
        (Bid { reaches: vec![NodeId(1)], ..bid() }, 0, None),
        (Bid { trouble: Trouble::Minor, ..bid() }, 0, None),
    ] {
        let (mut node, now) = leader(Trouble::None);
        receive(&mut node, now, bid.clone());
        assert_eq!(
            successors(&node).next_by_rank(now + ms(after)),
            wait.map(|it| (SECOND, ms(it))),
            "{bid:?}"
        );
        assert_eq!(
            [499, 500].map(|it| successors(&node).bidder(now + ms(it), SECOND).is_some()),
            [true, false]
        );
    }
    let (node, now) = leader(Trouble::None);
    let parted = Bid { reaches: vec![NodeId(1)], ..bid() };
    assert_eq!(
        [499, 500].map(|it| successors(&node).could_lead(now + ms(it), SECOND, &parted)),
        [false, true]
    );
}

#[test]
fn only_an_outage_cuts_short_the_wait_after_failures_or_an_operators_choice() {
    use Trouble::{Minor, Severe};
    for (own, trouble, waits) in
        [(Minor, Minor, [6_000, 60_000]), (Severe, Minor, [3_000; 2]), (Severe, Severe, [6_000; 2])]
    {
        let (mut node, now) = leader(own);
        (0..2).for_each(|_| node.parts().succession.failures.add(now, ms(500), SECOND));
        receive(&mut node, now, Bid { trouble, ..bid() });
        let before = successors(&node).next_by_rank(now);
        node.step(now, Input::TransferLeadership { ticket: Ticket(1), to: Some(NodeId(1)) });
        assert_eq!(
            [before, successors(&node).next_by_rank(now)],
            waits.map(|it| Some((SECOND, ms(it))))
        );
    }
}

#[test]
fn relief_is_expected_early_in_a_term_and_from_a_healthier_voter_that_could_lead() {
    let (node, now) = leader(Trouble::Severe);
    assert_eq!([499, 500].map(|it| node.expects_relief(now + ms(it))), [true, false]);
    for (bid, expected) in [
        (bid(), [true, true]),
        (Bid { reaches: vec![], ..bid() }, [true, false]),
        (Bid { is_fit: false, ..bid() }, [false; 2]),
        (Bid { trouble: Trouble::Severe, ..bid() }, [false; 2]),
    ] {
        let (mut node, now) = leader(Trouble::Severe);
        [600, 900].into_iter().for_each(|it| receive(&mut node, now + ms(it), bid.clone()));
        assert_eq!([1_099, 1_100].map(|it| node.expects_relief(now + ms(it))), expected, "{bid:?}");
    }
}

#[test]
fn a_transfer_is_repeated_each_heartbeat_for_a_timeout_and_two_round_trips() {
    let (mut node, now) = leader(Trouble::None);
    node.parts().succession.surroundings.round_trips =
        [(SECOND, ms(30)), (NodeId(3), ms(40))].into();
    node.step(now, Input::TransferLeadership { ticket: Ticket(1), to: None });
    let mut asked = Vec::new();
    let end = (0..1_000).find(|after| {
        node.transfers().unwrap().drive(now + ms(*after));
        let has_failed = !node.refused().is_empty();
        let sent = node.parts().out.take().messages.into_iter();
        asked.extend(
            sent.filter(|it| matches!(it, (SECOND, Message::TimeoutNow { .. }))).map(|_| *after),
        );
        has_failed
    });
    assert_eq!((asked, end), (vec![0, 100, 200, 300, 400, 500], Some(560)));
    assert_eq!(node.parts().succession.failed_target, Some((SECOND, now + ms(2_560))));
    node.parts().succession.failed_target = Some((SECOND, now + ms(1)));
    assert_eq!(
        [0, 1].map(|it| successors(&node).nearest_successor(now + ms(it)).unwrap().0),
        [3, 2]
    );
}

#[test]
fn a_follower_that_is_wanted_bids_twice_a_heartbeat_for_an_election_timeout() {
    let mut node = Solo::new(3, &[], 1, None).node;
    node.parts().succession.surroundings = surroundings(Trouble::None);
    node.priority(Moment(0), NodeId(3), PriorityStep::Echo);
    node.priority(Moment(100_000), SECOND, PriorityStep::Wanted);
    (100..1_000).for_each(|it| node.bid_if_due(Moment(0) + ms(it), SECOND));
    let messages = node.parts().out.take().messages;
    let reached = messages.iter().filter_map(|(_, message)| match message {
        Message::Priority { step: PriorityStep::Bid(bid), .. } => Some(bid.reaches.len()),
        _ => None,
    });
    assert_eq!(reached.collect::<Vec<_>>(), [1, 1, 1, 1, 1, 1, 1, 1, 0, 0]);
    let parts = node.parts();
    let (succession, config) = (parts.succession, parts.config);
    assert!(!succession.withdraws_bid(Moment(599_999), config));
    succession.surroundings.is_stopping = true;
    assert_eq!(
        [599_999, 600_000].map(|it| succession.withdraws_bid(Moment(it), config)),
        [true, false]
    );
}

#[test]
fn each_lost_leadership_after_the_first_lengthens_the_wait_until_it_is_forgotten() {
    let mut failures = Failures::default();
    let waits = [1, 1, 2, 3, 4].map(|term| {
        failures.leads(Moment(0), ms(1), Term(term), SECOND);
        (
            failures.wait(Moment(0), ms(1), SECOND).as_millis(),
            failures.are_repeated(Moment(0), SECOND),
        )
    });
    assert_eq!(waits, [(3, false), (3, false), (3, false), (12, true), (48, true)]);
    assert_eq!(
        [3_599_999, 3_600_000].map(|it| failures.are_repeated(Moment(it), SECOND)),
        [true, false]
    );
}
