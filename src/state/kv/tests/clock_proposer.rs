use std::time::Duration;

use quorate_protocol::types::{Moment, Term};

use crate::kv::{ClockProposer, DEFAULT_CLOCK_INTERVAL, Timed, session_lifetime_ms};

const EARLIER: Term = Term(2);
const OWN: Term = Term(3);

fn at(ms: u64) -> Moment {
    Moment(7_000_000) + Duration::from_millis(ms)
}

fn ends_in(ms: u64) -> Timed {
    Timed { next_end: Some(Duration::from_millis(ms)), next_due_ms: None }
}

/// The advance that is due while there are `count` sessions, none of which expires soon.
fn due(proposer: &mut ClockProposer, ms: u64, leading: bool, count: usize) -> Option<u64> {
    let timed = if count > 0 { ends_in(60_000) } else { Timed::default() };
    proposer.follow(at(ms), leading.then_some(OWN), timed);
    proposer.due(at(ms), 0)
}

/// The clock proposer of a leader that has been measuring time since 0.
fn counting() -> ClockProposer {
    let mut proposer = ClockProposer::default();
    assert_eq!(due(&mut proposer, 0, true, 1), None);
    proposer
}

fn commit(proposer: &mut ClockProposer, ms: u64) {
    proposer.settled();
    proposer.applied_clock(at(ms), OWN);
}

#[test]
fn an_advance_is_due_once_an_interval_and_counts_the_time_of_the_last_commit() {
    let mut proposer = counting();
    assert_eq!(DEFAULT_CLOCK_INTERVAL, Duration::from_secs(1));
    assert_eq!(due(&mut proposer, 999, true, 1), None);
    assert_eq!(due(&mut proposer, 1_040, true, 1), Some(1_040));
    commit(&mut proposer, 1_120);
    assert_eq!(due(&mut proposer, 2_039, true, 1), None);
    assert_eq!(due(&mut proposer, 2_040, true, 1), Some(1_000));
}

#[test]
fn frequent_advances_lose_no_fraction_of_a_millisecond() {
    let mut proposer = counting();
    let mut counted = proposer.due(at(1), 1).unwrap();
    for step in 1..=10_000 {
        proposer.settled();
        counted += proposer.due(at(1) + Duration::from_micros(700) * step, 1).unwrap();
    }
    assert_eq!(counted, 7_001);
}

#[test]
fn a_renewal_that_comes_alone_never_waits() {
    let mut proposer = counting();
    assert_eq!(due(&mut proposer, 1_000, true, 1), Some(1_000));
    assert_eq!(proposer.due(at(1_002), 1), Some(2), "not even for the periodic advance");
    commit(&mut proposer, 1_003);
    commit(&mut proposer, 1_003);
    assert_eq!(proposer.due(at(1_003), 1), Some(1));
}

#[test]
fn renewals_that_overlap_are_gathered_for_twenty_milliseconds_at_most() {
    let mut proposer = counting();
    assert_eq!(proposer.due(at(10), 1), Some(10));
    assert_eq!(proposer.due(at(29), 500), None);
    assert_eq!(proposer.due(at(30), 500), Some(20));
    commit(&mut proposer, 31);
    commit(&mut proposer, 32);
    assert_eq!(proposer.due(at(49), 4), None);
    assert_eq!(proposer.due(at(50), 4), Some(20));
    commit(&mut proposer, 51);
    assert_eq!(proposer.due(at(52), 1), None);
    assert_eq!(proposer.due(at(53), 1), Some(3));
}

#[test]
fn the_clock_advances_when_something_ends() {
    let mut proposer = counting();
    proposer.follow(at(0), Some(OWN), ends_in(300));
    assert_eq!(proposer.due(at(299), 0), None);
    assert_eq!(proposer.due(at(300), 0), Some(300));
}

#[test]
fn no_advance_counts_more_from_before_a_command_than_its_session_allows() {
    assert_eq!(session_lifetime_ms(3_000, DEFAULT_CLOCK_INTERVAL), 3_500);
    let mut leader = counting();
    assert_eq!(leader.before_commands(at(499)), None);
    assert_eq!(leader.before_commands(at(900)), Some(900));
    let mut elected = ClockProposer::default();
    elected.applied_clock(at(0), EARLIER);
    assert_eq!(due(&mut elected, 1_800, false, 1), None);
    assert_eq!(elected.before_commands(at(1_800)), None, "it has entries to apply first");
    assert_eq!(due(&mut elected, 2_300, true, 1), Some(1_000));
}

#[test]
fn a_node_that_does_not_lead_proposes_nothing() {
    let mut proposer = ClockProposer::default();
    proposer.applied_clock(at(0), EARLIER);
    for ms in (0..20_000).step_by(500) {
        assert_eq!(due(&mut proposer, ms, false, 1), None);
        assert_eq!(proposer.due(at(ms), 1), None);
    }
}

#[test]
fn without_sessions_nothing_is_proposed_and_no_time_is_saved_up() {
    let mut proposer = ClockProposer::default();
    proposer.applied_clock(at(0), EARLIER);
    assert_eq!(due(&mut proposer, 60_000, true, 0), None);
    assert_eq!(due(&mut proposer, 60_100, true, 1), None);
    assert_eq!(due(&mut proposer, 61_100, true, 1), Some(1_000));
}

#[test]
fn an_outage_counts_as_two_intervals_at_most() {
    let mut proposer = ClockProposer::default();
    proposer.applied_clock(at(0), EARLIER);
    assert_eq!(due(&mut proposer, 500, false, 1), None);
    assert_eq!(due(&mut proposer, 3_600_000, true, 1), Some(2_000));
    commit(&mut proposer, 3_600_010);
    assert_eq!(due(&mut proposer, 3_600_020, true, 1), None);
}

#[test]
fn a_new_leader_counts_from_the_last_clock_it_applied() {
    let mut proposer = ClockProposer::default();
    proposer.applied_clock(at(0), EARLIER);
    assert_eq!(due(&mut proposer, 700, false, 3), None);
    assert_eq!(due(&mut proposer, 900, true, 3), None);
    assert_eq!(due(&mut proposer, 1_500, true, 3), Some(1_500));
}

#[test]
fn a_leader_that_returns_does_not_count_the_time_of_the_one_in_between() {
    let mut proposer = counting();
    assert_eq!(due(&mut proposer, 1_000, true, 1), Some(1_000));
    commit(&mut proposer, 1_010);
    proposer.applied_clock(at(1_900), Term(4));
    proposer.follow(at(2_900), Some(Term(5)), ends_in(60_000));
    assert_eq!(proposer.due(at(2_900), 0), Some(1_000));
}

#[test]
fn a_new_leader_that_never_applied_a_clock_counts_from_its_first_sight() {
    let mut proposer = ClockProposer::default();
    assert_eq!(due(&mut proposer, 50_000, true, 1), None);
    assert_eq!(proposer.due(at(50_000), 1), None, "other nodes would not notice this advance");
    assert_eq!(due(&mut proposer, 51_000, true, 1), Some(1_000));
}

#[test]
fn while_nothing_commits_advances_do_not_pile_up() {
    for (renewals, expected) in [(0, 1_000), (1, 2_000)] {
        let mut proposer = counting();
        let times = (100..60_000).step_by(100);
        assert_eq!(times.filter_map(|ms| proposer.due(at(ms), renewals)).sum::<u64>(), expected);
    }
}

#[test]
fn the_time_of_a_refused_advance_is_counted_by_the_next() {
    let mut proposer = counting();
    assert_eq!(due(&mut proposer, 1_000, true, 1), Some(1_000));
    proposer.advance_refused();
    proposer.settled();
    assert_eq!(due(&mut proposer, 1_010, true, 1), Some(1_010));
}

#[test]
fn an_interval_of_nothing_is_a_millisecond() {
    let mut proposer = ClockProposer::new(Duration::ZERO);
    assert_eq!(due(&mut proposer, 0, true, 1), None);
    assert_eq!(due(&mut proposer, 1, true, 1), Some(1));
}

#[test]
fn a_leader_bootstraps_a_store_that_lacks_something_and_waits_for_it() {
    let mut proposer = ClockProposer::default();
    assert!(!proposer.bootstraps_store(at(0), false, true), "who follows proposes nothing");
    assert!(!proposer.bootstraps_store(at(0), true, false), "it lacks nothing");
    assert!(proposer.bootstraps_store(at(10), true, true));
    assert!(!proposer.bootstraps_store(at(20), true, true), "it is under way");
    proposer.bootstrap_refused();
    assert!(proposer.bootstraps_store(at(30), true, true));
    assert!(!proposer.bootstraps_store(at(8_029), true, true), "a slow commit is awaited");
    assert!(proposer.bootstraps_store(at(8_030), true, true), "it was lost");
    assert!(!proposer.bootstraps_store(at(8_040), false, true));
    assert!(proposer.bootstraps_store(at(8_050), true, true), "of another leadership");
}
