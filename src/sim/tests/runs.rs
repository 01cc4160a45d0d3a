//! Whole runs: a handful of seeds, and the plans that once failed. CI runs thousands of seeds.

use std::path::Path;

use quorate_sim::plan::{Plan, Wish};
use quorate_sim::world;

/// The plan of a seed, with a short run.
fn short(seed: u64) -> Plan {
    Plan::of_seed(seed, Wish { nodes: None, run_ms: Some(2_000) })
}

#[test]
fn every_claim_holds_and_a_seed_gives_the_same_run_twice() {
    for seed in 0..8 {
        let one = world::run(&short(seed), false);
        assert_eq!(one.watch.violation, None, "sim --seed {seed} --run-ms 2000");
        let other = world::run(&short(seed), true);
        assert_eq!(one.watch.trace, other.watch.trace, "seed {seed}");
        assert_eq!(one.watch.tally, other.watch.tally, "seed {seed}");
        assert_eq!(one.virtual_us, other.virtual_us, "seed {seed}");
    }
}

#[test]
fn every_claim_holds_while_long_transactions_lower_the_limit_on_replies() {
    const USUAL_AT_LEAST: u64 = 1_000;
    let mut limits = Vec::<u64>::new();
    for mut plan in (0..).map(short).filter(|plan| plan.storage.is_some()).take(6) {
        let storage = plan.storage.as_mut().unwrap();
        storage.quota_bytes = 6_000;
        storage.reply_bytes = USUAL_AT_LEAST;
        storage.large_percent = 0;
        plan.knobs.uncommitted_bytes = 16 << 20;
        plan.workload.explorer_percent = 60;
        plan.workload.think_us = 100_000;
        plan.workload.extra_steps = 1_000;
        let watch = world::run(&plan, true).watch;
        assert_eq!(watch.violation, None, "{}", plan.to_text());
        let story = watch.story.unwrap().render(usize::MAX);
        let limit = |rest: &str| rest.split(' ').next()?.parse::<u64>().ok();
        limits.extend(story.split("limits the replies to ").skip(1).filter_map(limit));
    }
    assert!(limits.iter().filter(|bytes| **bytes < USUAL_AT_LEAST).count() >= 3, "{limits:?}");
}

/// In this seed, a removed member closes its connection to the leader while that is frozen.
#[test]
fn a_leader_that_gets_an_input_while_it_is_frozen_runs_again_afterwards() {
    let run = world::run(&Plan::of_seed(6_400_382_419, Wish::default()), false);
    assert_eq!(run.watch.violation, None);
}

/// In this seed, all processors are slow, the leader is killed, and a follower needs a snapshot.
#[test]
fn writes_go_on_when_a_slow_quorum_needs_a_snapshot() {
    let run = world::run(&Plan::of_seed(6_400_408_753, Wish::default()), false);
    assert_eq!(run.watch.violation, None);
}

/// In this seed, a snapshot replaces a wrong state under a long log, and few writes follow.
#[test]
fn a_log_that_is_kept_under_a_snapshot_is_trimmed() {
    let run = world::run(&Plan::of_seed(6_400_418_784, Wish::default()), false);
    assert_eq!(run.watch.violation, None);
}

/// The expected trace is fixed, to detect a machine or compiler that gives a different run. Update
/// it when a code change alters the run on purpose.
#[test]
fn a_seed_gives_the_same_run_on_every_machine() {
    let run = world::run(&Plan::plain(42, Wish { nodes: Some(3), run_ms: Some(500) }), true);
    let story = run.watch.story.map(|story| story.render(usize::MAX)).unwrap_or_default();
    let hash = story.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    assert_eq!(
        format!("{:016x} {hash:016x}", run.watch.trace),
        "6c177cf57380dd06 9b69d341a9b29168"
    );
}

/// Each plan is named after the claim that it broke. `sim --hunt plans` shows that it can fail.
#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn every_kept_plan_holds() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("plans");
    let mut count = 0;
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let plan = Plan::from_text(&std::fs::read_to_string(&path).unwrap()).unwrap();
        let run = world::run(&plan, false);
        let name = path.file_stem().unwrap().to_string_lossy().into_owned();
        assert_eq!(run.watch.violation, None, "{name}: sim --plan {}", path.display());
        count += 1;
    }
    assert!(count > 0, "the plans are gone");
}
