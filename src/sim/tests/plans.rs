//! Seeds draw every kind of fault and operation, and plans and batches of runs can be recorded.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{
    KeyValue, Lease, LeaseOp, Op, QueueAction, QueueOp, Retries, Success,
};
use quorate_sim::call_generator::CallGenerator;
use quorate_sim::coverage::limits_in_recovery::MEETINGS;
use quorate_sim::ledger::{Ledger, SeedBatch};
use quorate_sim::plan::{Fault, Plan, Timed, Wish};
use quorate_sim::{bank, world};

#[test]
fn a_plan_survives_its_text() {
    for seed in 0..300 {
        for plan in [Plan::of_seed(seed, Wish::default()), Plan::quiet(seed)] {
            let text = plan.to_text();
            assert_eq!(Plan::from_text(&text).unwrap(), plan, "{text}");
        }
    }
}

#[test]
fn every_kind_of_fault_is_drawn() {
    let plans = (0..400).map(|seed| Plan::of_seed(seed, Wish::default()));
    let drawn: Vec<Timed> = plans.flat_map(|plan| plan.faults).collect();
    for kind in Fault::KINDS {
        assert!(drawn.iter().any(|timed| timed.fault.kind() == *kind), "never: {kind}");
    }
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_hundred_seeds_reach_each_limit_with_a_restart_a_snapshot_and_a_new_leader() {
    let mut missing: Vec<_> = MEETINGS.into_iter().flat_map(|(_, all)| all).collect();
    let plans = (1..=100).map(|seed| Plan::of_seed(seed, Wish::default()));
    for plan in plans.filter(|plan| plan.storage.is_some()) {
        let coverage = world::run(&plan, false).watch.coverage;
        missing.retain(|what| coverage.count(*what) == 0);
        if missing.is_empty() {
            return;
        }
    }
    panic!("never reached: {missing:?}");
}

/// Operations that ordinary workloads do not generate. They come from sessions, operators,
/// token admins, watchers and clients that resolve a write.
const OTHERS: [&str; 21] = [
    "hello",
    "ping",
    "bye",
    "status",
    "members",
    "add_member",
    "promote_member",
    "remove_member",
    "move_member",
    "transfer_leadership",
    "snapshot",
    "watch",
    "wait",
    "unwatch",
    "resolve",
    "tokens",
    "token_create",
    "token_revoke",
    "token_grant",
    "token_rotate",
    "access",
];

/// The names of an operation and of those within it.
fn names(op: &Op) -> Vec<&'static str> {
    let Op::Transaction(transaction) = op else { return vec![op.name()] };
    let parts = transaction.success.iter().chain(&transaction.failure);
    parts.flat_map(names).chain([op.name()]).collect()
}

/// A read result with one account. Clients transfer money only after seeing an account.
fn books() -> Outcome {
    let entry = KeyValue {
        key: bank::account(0),
        value: Bytes::from_static(b"100"),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        lease: 0,
    };
    let entries = vec![entry];
    Outcome::Done(Success::Range { revision: 2, index: 2, entries, count: 1, more: false })
}

/// The simulator proves nothing about an operation that is never generated.
#[test]
fn every_operation_on_keys_is_called() {
    let mut workload = Plan::plain(1, Wish { nodes: None, run_ms: None }).workload;
    workload.bank_percent = 50;
    workload.lease_percent = 50;
    workload.queue_percent = 30;
    let mut habits = CallGenerator::new(1, 1);
    habits.learn(&bank::read_all(), &books());
    let grant = Op::Lease(LeaseOp::Grant { lease: 7, ttl_ms: 1_000 });
    habits.learn(&grant, &Outcome::Done(Success::Lease(Lease { lease: 7, ..Lease::default() })));
    let take = QueueAction::Take { ttl_ms: 1_000, retries: Retries::default() };
    let take = Op::from(QueueOp { queue: "a".to_owned(), action: take });
    let item = Some(Box::default());
    let taken = Outcome::Done(Success::Queue { revision: 2, index: 2, item, dead: 0, more: false });
    let call = |number: u64| {
        if number.is_multiple_of(20) {
            habits.learn(&take, &taken);
        }
        names(&habits.next(&workload, 0))
    };
    let called: BTreeSet<_> = (0..3_000).flat_map(call).collect();
    let forgotten: Vec<_> =
        Op::NAMES.iter().filter(|name| !called.contains(*name) && !OTHERS.contains(name)).collect();
    assert!(forgotten.is_empty(), "no client ever calls {forgotten:?}");
}

#[test]
fn old_batches_become_one_sum_and_those_of_the_newest_commit_stay() {
    let mut ledger = Ledger::default();
    for commit in "a b c d e f g g g g g".split(' ').map(str::to_owned) {
        let faults = [("crash".to_owned(), 2)].into();
        ledger.add_batch(SeedBatch { commit, violations: 1, faults, ..SeedBatch::default() });
    }
    let commits: Vec<&str> = ledger.campaigns.iter().map(|it| &*it.commit).collect();
    assert_eq!(commits, ["all up to c", "d", "e", "f", "g", "g", "g", "g", "g"]);
    assert_eq!((ledger.campaigns[0].violations, ledger.campaigns[0].faults["crash"]), (3, 6));
}
