//! Drives all clients through faults, with numbers that a seed draws.
//!
//! Besides wrong results, it finds needless failures: what a fresh connection can do, an old client
//! must soon do too. The clients are not compared with each other, because most could be wrong.
//!
//! `QUORATE_SEEDS=100..200` chooses other seeds. A seed fixes the plan, but not the timing.

use std::cell::Cell;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_harness::{TIMEOUT, wait_for};
use serde_json::json;
use tokio::time::sleep;

use super::{Language, RUST, blocking_python, node, python};

mod account;
mod balancer;
mod baseline;
mod checks;
mod faults;
mod holds;
mod jobs;
mod plan;
mod program;
mod surroundings;

use account::Account;
use faults::Faults;
use plan::{Fault, Phase, Plan};
use program::{Program, TAKEN};

const LANGUAGES: [(&str, Language); 4] =
    [("rust", RUST), ("python", python), ("blocking-python", blocking_python), ("js", node)];

const SEEDS: Range<u64> = 0..8;

/// A seed mostly waits.
const SEEDS_AT_ONCE: usize = 4;

#[test]
#[ignore = "needs Node.js, and Python with msgpack, msgspec and websockets"]
fn every_client_follows_the_rules() {
    let seeds = std::env::var("QUORATE_SEEDS").map_or(SEEDS, |range| {
        let (from, to) = range.split_once("..").expect("QUORATE_SEEDS is FROM..TO");
        from.parse().unwrap()..to.parse().unwrap()
    });
    assert!(!seeds.is_empty(), "{seeds:?} has no seed: the end is not included");
    let next = AtomicU64::new(seeds.start);
    let failing = || {
        let own = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        own.take_while(|seed| *seed < seeds.end).filter(|seed| !passes(*seed)).collect::<Vec<_>>()
    };
    let failed: Vec<u64> = std::thread::scope(|scope| {
        let threads = [(); SEEDS_AT_ONCE].map(|()| scope.spawn(failing));
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
}

fn passes(seed: u64) -> bool {
    let violations_of = |plan: &Plan| {
        let violations = std::panic::catch_unwind(|| run(seed, plan));
        violations.unwrap_or_else(|_| vec!["  it panicked\n".to_owned()])
    };
    let violations: Vec<String> = Plan::draw(seed).iter().flat_map(violations_of).collect();
    println!("seed {seed}: {} violations\n{}", violations.len(), violations.concat());
    violations.is_empty()
}

/// Returns the plan's violations, each with the numbers that led to it.
#[tokio::main(flavor = "current_thread")]
async fn run(seed: u64, plan: &Plan) -> Vec<String> {
    let mut faults = Faults::start(seed, plan).await;
    let baseline = faults.baseline();
    let account = Account::new(faults.admin.clone());
    let start = |language| Program::start(language, plan.relay, &faults, &baseline);
    let programs = join_all(LANGUAGES.map(start)).await;
    let mut violations = Vec::new();
    let mut collect = |when: &str| {
        let Plan { window, relay, is_balanced, .. } = plan;
        let settings = format!("window {window}, relay {relay:?}, balancer {is_balanced}");
        let found = programs.iter().flat_map(|program| program.violations.take());
        violations.extend(found.map(|what| format!("  {what}\n    {settings}, {when}\n")));
    };
    let all = async {
        let lock = faults.admin.lock(TAKEN).ttl(Duration::from_secs(3_600));
        let _held = lock.acquire().await.unwrap();
        for phase in &plan.phases {
            account.deposit(phase.deposit).await;
            let deposited = Instant::now();
            run_phase(phase, &mut faults, &programs).await;
            account.check_balance(&programs, deposited).await;
            collect(&format!("{phase:?}"));
        }
        jobs::finish(&programs).await;
        let is_alone = async || (lock.contenders().await.unwrap().len() == 1).then_some(());
        wait_for("wait queue without the cancelled waiters", TIMEOUT, is_alone).await;
        each(&programs, async |it| drop(it.does(json!(["close"])).await)).await;
        account.check_sum(&programs).await;
        each(&programs, Program::check_results).await;
        collect("at the end");
    };
    tokio::select! {
        () = all => {}
        () = baseline.run() => {}
    }
    violations
}

async fn run_phase(phase: &Phase, faults: &mut Faults, programs: &[Program<'_>]) {
    faults.set_round_trip(phase.round_trip_ms);
    if let Some(time_ms) = phase.gives_up_ms {
        each(programs, |it| it.give_up_on_lock(time_ms)).await;
        faults.hold_replies(true);
        each(programs, |it| it.call(time_ms, phase.cancels)).await;
        faults.hold_replies(false);
    }
    // Earlier warnings must not pass for the one about a loss.
    each(programs, async |it| drop(it.does(json!(["warnings"])).await)).await;
    let began = Instant::now();
    if phase.fault != Fault::Outage {
        programs.iter().for_each(|program| program.ask_to_hold(phase));
        each(programs, Program::await_hold).await;
    }
    match phase.fault {
        Fault::Nap(closing) => surroundings::check_write_after_nap(closing, faults, programs).await,
        Fault::Refusals => each(programs, |it| it.check_refusals(phase)).await,
        _ => {}
    }
    let is_over = Cell::new(false);
    let workers = if phase.has_jobs { programs } else { &[] };
    let work = each(workers, |it| it.add_jobs_and_work(&is_over));
    tokio::join!(each(programs, |it| it.call_until(phase, &is_over)), work, async {
        suffer_fault(phase, began, faults, programs).await;
        is_over.set(true);
    });
    programs.iter().for_each(|program| program.check_failures(phase, began));
    each(programs, |it| it.resolve(began)).await;
    each(programs, Program::check_watch).await;
    faults.repair();
    faults.cluster.settled().await;
}

async fn suffer_fault(phase: &Phase, began: Instant, faults: &mut Faults, all: &[Program<'_>]) {
    let leader = faults.cluster.leader().await;
    let ((), recovery) = tokio::join!(each(all, |it| it.burst(phase.burst)), async {
        // By now, the first writes of the burst are executed but not answered.
        sleep(Duration::from_millis(phase.round_trip_ms + 10)).await;
        faults.inject(phase, leader, all).await;
        let recovery = Instant::now();
        // Right after an outage, the cluster still has the leases that their holders have lost.
        each(all, |it| it.check_loss(phase)).await;
        recovery
    });
    each(all, Program::await_hold).await;
    if phase.fault == Fault::NewToken {
        each(all, Program::check_switch_of_token).await;
        faults.admin.revoke_token("old").await.unwrap();
    }
    each(all, |it| it.check_service(phase)).await;
    if phase.fault == Fault::None {
        each(all, Program::check_connection_lasts).await;
    }
    if phase.holds.is_some() {
        // Only a lease that is renewed outlasts this wait.
        let since = if phase.fault == Fault::Outage { recovery } else { began };
        sleep(Duration::from_millis(phase.ttl_ms).saturating_sub(recovery.elapsed())).await;
        each(all, |it| it.check_and_release_hold(phase, since)).await;
        each(all, |it| it.check_and_end_registration(phase)).await;
    }
}

/// Does the same with all programs at once.
async fn each<'a, 'b, F: Future<Output = ()>>(
    programs: &'a [Program<'b>],
    act: impl FnMut(&'a Program<'b>) -> F,
) {
    join_all(programs.iter().map(act)).await;
}
