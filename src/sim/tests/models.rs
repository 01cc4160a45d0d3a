//! The smaller simulations, each of which checks one part of a node with a few seeds.

use std::assert_matches;
use std::collections::BTreeSet;

use quorate_sim::coverage::{Coverage, Sometimes};
use quorate_sim::plan::{Fault, Plan, Target, Timed};
use quorate_sim::small::Small;
use quorate_sim::trial::Trial;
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
    let mut coverage = Coverage::default();
    for seed in 1..=30 {
        for small in [Small::Lifecycle, Small::Advice] {
            let outcome = small.run(seed, None);
            assert_eq!(outcome.violations, [], "sim --only {} --seed {seed}", small.name());
            coverage.add(&outcome.coverage);
        }
    }
    let missing = coverage.missing_starts();
    assert!(!missing.contains(&"join") && missing.contains(&"take over"), "{missing:?}");
}

#[test]
fn a_quiet_cluster_repairs_itself_without_a_new_entry() {
    let mut missing = vec![Sometimes::CheckpointRepeated, Sometimes::SnapshotRepeated];
    for seed in 1..200 {
        let outcome = Small::Quiet.run(seed, None);
        assert_eq!(outcome.violations, [], "sim --only quiet --seed {seed}");
        missing.retain(|what| outcome.coverage.count(*what) == 0);
        if missing.is_empty() {
            return;
        }
    }
    panic!("never reached: {missing:?}");
}

#[test]
fn a_log_that_begins_earlier_without_the_file_first_has_lost_nothing() {
    assert_eq!(Small::Quiet.run(3_840_422_461, None).violations, []);
}

#[test]
fn no_cluster_is_rebuilt_from_an_empty_memory() {
    for seed in [19_202_110_309, 19_202_112_504] {
        assert_eq!(Small::Advice.run(seed, None).violations, [], "{seed}");
    }
}

/// The scrub stands for any step of a repair that never comes. Healing would hurry it.
#[test]
fn a_repair_that_does_not_end_in_a_quiet_cluster_is_noticed() {
    let mut plan = Plan::quiet(1);
    let fault = Fault::DamageCheckpoint { node: Target::Leader, ms: 1_000_000 };
    plan.faults = vec![Timed { at_ms: 4_000, id: 1, fault }];
    let violation = world::run(&plan, false).watch.violation.unwrap();
    assert_eq!(violation.invariant, "Q1", "{violation:?}");
    plan.quiet_from_ms = None;
    assert_eq!(world::run(&plan, false).watch.violation, None);
}

/// The sessions stand for any cause of work that never ends: they keep the cluster's clock going.
#[test]
fn work_that_does_not_end_in_a_quiet_cluster_is_noticed() {
    let mut plan = Plan::quiet(1);
    plan.faults.clear();
    plan.knobs.session_ttl_ms = 1_000_000;
    let violation = world::run(&plan, false).watch.violation.unwrap();
    assert_eq!(violation.invariant, "Q2", "{violation:?}");
}

#[test]
fn campaigns_give_each_small_simulation_its_budget_and_repeat_no_seed() {
    for small in Small::ALL {
        let one_by_one = (1..=1_000).flat_map(|seed| small.share(&(seed..seed + 1)));
        assert!(one_by_one.eq(1..=small.budget()), "{small:?}");
        assert_eq!(small.share(&(1_001..5_001)), small.budget() + 1..5 * small.budget() + 1);
    }
}

#[test]
fn a_hunt_begins_with_the_recorded_seed_and_tries_only_simulations_with_the_claim() {
    let for_users: Vec<Trial> = Trial::of_hunt(Some(7), Some("U1")).collect();
    let seeds = [7].into_iter().chain(1..=4 * Small::Users.budget());
    assert!(for_users.into_iter().eq(seeds.map(|seed| Trial::Small(Small::Users, seed))));
    let for_any: Vec<Trial> = Trial::of_hunt(Some(7), Some("ASSERT")).take(100).collect();
    assert_matches!(&for_any[0], Trial::Large(plan) if plan.seed == 7);
    for small in Small::ALL {
        assert!([7, 1].iter().all(|seed| for_any.contains(&Trial::Small(small, *seed))));
    }
}

/// In this life, the other hosts bootstrap a new store while a learner's connections to them are
/// open.
#[test]
fn a_node_that_sends_no_messages_reports_another_store() {
    let broken = lifecycle::run(6_400_412_008, &mut Coverage::default());
    assert!(broken.is_empty(), "{broken:#?}");
}

/// In this life, a node takes the old store id while the first leader of a new one feeds it.
#[test]
fn a_leader_without_a_number_gives_no_node_a_store() {
    let broken = lifecycle::run(9_601_070_222, &mut Coverage::default());
    assert!(broken.is_empty(), "{broken:#?}");
}

/// Two emptied nodes have begun a second bootstrap, and then adopted the number of the first store.
#[test]
fn nodes_that_only_adopted_a_stores_number_may_be_called_another_cluster() {
    let broken = lifecycle::run_by_advice(22_500_026_400, &mut Coverage::default());
    assert!(broken.is_empty(), "{broken:?}");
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
        let observer = world::run_gateways(seed, false, None).watch;
        assert_eq!(observer.violation, None, "sim --only gateways --seed {seed}");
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
    assert_eq!(world::run_gateways(6_400_258_569, false, None).watch.violation, None);
}
