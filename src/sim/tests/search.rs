//! The search must find no violation in the real core, and must find the planted bugs.

use std::time::Instant;

use quorate_protocol::types::NodeId;

use quorate_protocol::types::Change;
use quorate_sim::search::*;

/// Allows one more term and nothing else. Tests raise individual bounds.
const BOUNDS: Bounds = Bounds {
    terms: 1,
    proposals: 0,
    duplicates: 0,
    crashes: 0,
    heartbeats: false,
    early_commits: false,
    read: false,
    change: &[],
    appends_in_order: false,
    reduced: true,
    max_states: 4_000_000_000,
};

/// One forwarded write and one read at a follower.
const SHORTCUTS: Bounds = Bounds { proposals: 1, early_commits: true, read: true, ..BOUNDS };

const ADD: &[Change] = &[Change::Promote(NodeId(3))];
const REMOVE_FOLLOWER: &[Change] = &[Change::Remove(NodeId(3))];
const REMOVE_LEADER: &[Change] = &[Change::Remove(NodeId(1))];
const DEMOTE: &[Change] = &[Change::Demote(NodeId(3))];
/// An old and a new majority need not share a node.
const SWAP: &[Change] = &[Change::Promote(NodeId(4)), Change::Remove(NodeId(3))];

/// One forwarded write and one change of members, in the first leader's term.
fn write_during(change: &'static [Change]) -> Bounds {
    Bounds { terms: 0, read: false, change, appends_in_order: true, ..SHORTCUTS }
}

/// The same with a read at a follower instead of the write.
fn read_during(change: &'static [Change]) -> Bounds {
    Bounds { proposals: 0, read: true, ..write_during(change) }
}

/// Figure 8 of the paper at moment (c), except that S3 lacks one entry.
fn figure_8() -> Start {
    Start::seeded(3, &[&[1, 2], &[1], &[1, 3]])
}

/// Logs that leaders of terms 2 and 3 can leave behind, with the term they are in.
fn left_behind() -> Vec<Start> {
    let logs: [(u64, [&[u64]; 3]); 4] = [
        (3, [&[1, 2], &[1], &[1, 3]]),
        (2, [&[2], &[2], &[]]),
        (3, [&[2], &[], &[3]]),
        (3, [&[2, 2], &[2, 3], &[2]]),
    ];
    logs.iter().map(|(term, logs)| Start::seeded(*term, logs)).collect()
}

/// Runs a search, prints its statistics and asserts that it completes without a violation.
fn clean(start: &Start, bounds: &Bounds) {
    let began = Instant::now();
    let explored = explore(start, bounds);
    println!("{start:?}\n{bounds:?}\n  {:.2?}: {explored}", began.elapsed());
    assert!(explored.violation.is_none(), "{start:?}, {bounds:?}: {explored}");
    assert!(explored.complete, "{start:?}, {bounds:?}: {explored}");
}

#[test]
fn a_fresh_cluster_keeps_the_rules() {
    clean(&Start::fresh(3), &Bounds { proposals: 2, ..BOUNDS });
    clean(&Start::fresh(3), &Bounds { proposals: 1, heartbeats: true, ..BOUNDS });
    clean(&Start::fresh(3), &Bounds { proposals: 1, crashes: 1, ..BOUNDS });
    clean(&Start::fresh(3), &Bounds { terms: 2, duplicates: 1, ..BOUNDS });
    clean(&Start::fresh(3), &Bounds { terms: 2, proposals: 1, ..BOUNDS });
}

#[test]
fn logs_that_leaders_left_behind_keep_the_rules() {
    for start in left_behind() {
        clean(&start, &Bounds { crashes: 1, ..BOUNDS });
        clean(&start, &Bounds { terms: 2, ..BOUNDS });
    }
}

#[test]
fn followers_that_count_a_majority_keep_the_rules() {
    clean(&Start::fresh(3), &SHORTCUTS);
    clean(&Start::fresh(3), &Bounds { crashes: 1, read: false, ..SHORTCUTS });
    clean(&Start::fresh(3), &Bounds { terms: 2, proposals: 0, ..SHORTCUTS });
}

#[test]
fn followers_that_count_keep_the_rules_while_the_members_change() {
    for (voters, change) in [(2, ADD), (3, REMOVE_FOLLOWER), (3, REMOVE_LEADER), (3, DEMOTE)] {
        let start = Start::led(voters, 3 - voters);
        clean(&start, &write_during(change));
        clean(&start, &read_during(change));
    }
}

#[test]
#[ignore = "takes a minute"]
fn on_demand_changes_of_members_keep_the_rules() {
    for (voters, change) in [(2, ADD), (3, REMOVE_FOLLOWER), (3, REMOVE_LEADER)] {
        let start = Start::led(voters, 3 - voters);
        clean(&start, &Bounds { read: true, ..write_during(change) });
        clean(&start, &Bounds { crashes: 1, ..write_during(change) });
        clean(&start, &Bounds { terms: 1, ..write_during(change) });
        clean(&start, &Bounds { terms: 1, ..read_during(change) });
    }
    clean(&Start::led(3, 1), &write_during(SWAP));
    clean(&Start::led(3, 1), &read_during(SWAP));
}

#[test]
fn nothing_is_found_without_reductions() {
    let whole = Bounds { reduced: false, ..BOUNDS };
    clean(&Start::fresh(3), &whole);
    clean(&Start::fresh(3), &Bounds { proposals: 1, ..whole });
}

#[test]
fn a_bound_that_cuts_the_search_short_is_reported() {
    let explored = explore(&Start::fresh(3), &Bounds { max_states: 10, ..BOUNDS });
    assert!(!explored.complete);
    assert!(explored.violation.is_none());
    assert_eq!(explored.states, 10);
}

#[test]
fn the_same_search_sees_the_same() {
    let bounds = Bounds { terms: 2, ..BOUNDS };
    let [one, two] = [(); 2].map(|()| explore(&figure_8(), &bounds));
    assert_eq!((one.states, one.transitions), (two.states, two.transitions));
}

#[test]
#[ignore = "takes minutes in a release build"]
fn on_demand_larger_bounds_keep_the_rules() {
    let two = Bounds { terms: 2, ..BOUNDS };
    let fresh = Start::fresh(3);
    clean(&fresh, &Bounds { crashes: 1, ..two });
    clean(&fresh, &Bounds { proposals: 1, duplicates: 1, ..two });
    clean(&fresh, &Bounds { proposals: 1, heartbeats: true, ..two });
    clean(&fresh, &Bounds { proposals: 1, crashes: 1, heartbeats: true, ..BOUNDS });
    clean(&fresh, &Bounds { crashes: 1, reduced: false, ..BOUNDS });
    for start in left_behind() {
        clean(&start, &Bounds { crashes: 1, ..two });
        clean(&start, &Bounds { duplicates: 1, ..two });
    }
    clean(&fresh, &Bounds { proposals: 2, ..two });
    clean(&figure_8(), &SHORTCUTS);
    clean(&fresh, &Bounds { terms: 2, read: false, ..SHORTCUTS });
}

#[cfg(feature = "mutants")]
mod mutants {
    use super::*;
    use quorate_core::mutant::{Mutant, arm};

    const TWO: Bounds = Bounds { terms: 2, ..BOUNDS };
    const CRASH: Bounds = Bounds { crashes: 1, ..BOUNDS };
    const CRASH_OF_TWO: Bounds = Bounds { crashes: 1, ..TWO };

    /// The violation that the search finds with this bug enabled.
    fn found(mutant: Mutant, start: &Start, bounds: &Bounds) -> Violation {
        arm(Some(mutant));
        let explored = explore(start, bounds);
        arm(None);
        println!("{}: {}\n{explored}\n", mutant.name(), mutant.sentence());
        explored.violation.unwrap_or_else(|| panic!("{} is not found", mutant.name()))
    }

    #[test]
    fn figure_8_is_rediscovered() {
        let bug = Mutant::CommitsOldTermsByCounting;
        for bounds in [TWO, Bounds { reduced: false, ..TWO }] {
            let violation = found(bug, &figure_8(), &bounds);
            assert!(violation.what.starts_with("leader completeness"), "{violation}");
        }
    }

    #[test]
    fn the_double_vote_is_rediscovered() {
        for bounds in [CRASH, Bounds { reduced: false, ..CRASH }] {
            let violation = found(Mutant::VoteIsNotPersisted, &Start::fresh(3), &bounds);
            assert!(violation.what.starts_with("one vote"), "{violation}");
        }
    }

    #[test]
    fn bugs_of_elections_are_found() {
        let fresh = Start::fresh(3);
        found(Mutant::VotesTwiceInATerm, &fresh, &BOUNDS);
        found(Mutant::CandidateForgetsItsOwnVote, &fresh, &BOUNDS);
        found(Mutant::VoteLeavesBeforeItsSync, &fresh, &BOUNDS);
        found(Mutant::CandidateDoesNotAwaitItsSync, &fresh, &BOUNDS);
        found(Mutant::PreVoteCountsAsVote, &fresh, &BOUNDS);
        found(Mutant::CountsVotesOfOlderTerms, &fresh, &Bounds { duplicates: 1, ..TWO });
        found(Mutant::VoteErasedOnStepDown, &figure_8(), &CRASH_OF_TWO);
        found(Mutant::ComparesLastTermOnly, &fresh, &Bounds { proposals: 1, ..TWO });
        found(Mutant::ComparesLastIndexOnly, &Start::seeded(2, &[&[2, 2, 2], &[], &[]]), &TWO);
        found(Mutant::HalfIsAQuorum, &Start::fresh(4), &BOUNDS);
    }

    #[test]
    fn bugs_of_followers_that_count_are_found() {
        let fresh = Start::fresh(3);
        let crash = Bounds { crashes: 1, read: false, ..SHORTCUTS };
        found(Mutant::ReadsIgnoreEarlyCommits, &fresh, &SHORTCUTS);
        found(Mutant::OffersTheCommitIndex, &fresh, &SHORTCUTS);
        found(Mutant::LeaderReportsUnsynced, &fresh, &crash);
        found(Mutant::FollowerCountsItselfUnsynced, &fresh, &crash);
    }

    #[test]
    fn a_commit_that_ignores_a_change_of_members_is_found() {
        let bug = Mutant::FollowerCountsFormerVoters;
        let violation = found(bug, &Start::led(3, 0), &write_during(DEMOTE));
        assert!(violation.what.starts_with("durability: n3"), "{violation}");
    }

    #[test]
    fn a_read_that_ignores_a_change_of_members_is_found() {
        let bounds = Bounds { terms: 1, max_states: 1_000_000, ..read_during(SWAP) };
        let violation = found(Mutant::UnsettledLeadersOffer, &Start::led(3, 1), &bounds);
        assert!(violation.what.starts_with("stale read: n4"), "{violation}");
        assert!(violation.path.iter().any(|step| step.contains("an operator")), "{violation}");
    }

    #[test]
    fn bugs_of_replication_are_found() {
        let fresh = Start::fresh(3);
        found(Mutant::LeaderCountsItselfUnsynced, &fresh, &CRASH);
        found(Mutant::AcksBeforeItsSync, &fresh, &CRASH);
        // Within a term no entry is sent twice, so this bug needs a second term or a duplicated
        // message.
        found(Mutant::TruncatesAlways, &fresh, &CRASH_OF_TWO);
        found(Mutant::TruncatesAlways, &fresh, &Bounds { proposals: 1, duplicates: 1, ..CRASH });
        found(Mutant::AnySyncSpeaksForAll, &fresh, &Bounds { proposals: 1, ..CRASH });
        found(Mutant::MatchIsWhatWasSent, &fresh, &Bounds { duplicates: 1, ..TWO });
        found(Mutant::KeepsConflictingEntries, &fresh, &TWO);
        found(
            Mutant::HeartbeatCommitIsUnclamped,
            &fresh,
            &Bounds { proposals: 1, heartbeats: true, ..TWO },
        );
        found(Mutant::MatchesByIndexOnly, &figure_8(), &TWO);
        found(Mutant::AcksOfOlderTermsCount, &figure_8(), &CRASH_OF_TWO);
        found(Mutant::DurableSurvivesTruncation, &figure_8(), &CRASH_OF_TWO);
        // Bugs in a follower's limits need appends that end before the leader's log does. The
        // seeded simulation covers those.
    }
}
