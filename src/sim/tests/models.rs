//! The smaller simulations, each of which checks one part of a node with a few seeds.

use std::collections::BTreeSet;

use quorate_sim::coverage::{Coverage, Sometimes};
use quorate_sim::{canary, copy, lifecycle, streams, takeover, users, world};

#[test]
fn disks_that_lie_are_found_out() {
    canary::check().unwrap();
}

#[test]
fn a_copy_equals_its_source() {
    for seed in 0..20 {
        copy::run(seed).unwrap_or_else(|what| panic!("seed {seed}: {what}"));
    }
}

#[test]
fn the_claims_hold_in_many_lives() {
    let seeds = std::env::var("QUORATE_SEEDS").map_or(30, |count| count.parse().unwrap());
    let broken: Vec<_> = (1..=seeds)
        .flat_map(|seed| lifecycle::run(seed).into_iter().map(move |it| (seed, it)))
        .collect();
    assert!(broken.is_empty(), "{broken:#?}");
}

/// In this life, the other hosts found a new store while a learner's connections to them are open.
#[test]
fn a_node_that_sends_no_messages_reports_another_store() {
    let broken = lifecycle::run(6_400_412_008);
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn the_claim_holds_in_runs_that_skip_revisions() {
    let mut coverage = Coverage::default();
    for seed in 0..200 {
        assert_eq!(streams::run(seed, &mut coverage), Ok(()), "seed {seed}");
        if seed >= 20 && coverage.count(Sometimes::StreamSkippedQuietRevisions) > 0 {
            return;
        }
    }
    panic!("no run skipped a revision");
}

#[test]
fn takeovers_keep_their_claims_and_end_by_each_procedure() {
    let run = |seed| takeover::run(seed).unwrap_or_else(|broken| panic!("seed {seed}: {broken:?}"));
    assert_eq!((0..200).map(run).collect::<BTreeSet<_>>().len(), 3);
}

#[test]
fn users_get_the_verdicts_of_the_model() {
    let run = |seed| users::run(seed).unwrap_or_else(|what| panic!("seed {seed}: {what}"));
    assert_eq!((0..40).flat_map(run).collect::<BTreeSet<_>>().len(), 4);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn the_claims_hold_in_runs_that_reach_each_of_their_situations() {
    let mut coverage = Coverage::default();
    let own = Sometimes::ForwardExecuted..=Sometimes::OldReportOfAPeer;
    let mut missing = Vec::new();
    for seed in 0..1_000 {
        let observer = world::run_gateways(seed, false).watch;
        assert_eq!(observer.violation, None, "sim --gateways 1 --from {seed}");
        coverage.add(&observer.coverage);
        missing = coverage.missing();
        missing.retain(|what| own.contains(what));
        if missing.is_empty() {
            return;
        }
    }
    panic!("never reached: {missing:?}");
}

#[test]
fn a_leader_may_wait_longer_for_a_quorum_after_its_heartbeat_of_an_earlier_term_arrives() {
    assert_eq!(world::run_gateways(6_400_258_569, false).watch.violation, None);
}
