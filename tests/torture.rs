//! Torture tests: real processes under constant load, with overlapping faults of every kind. No
//! acknowledged write may be lost or doubled, no read may be stale, and all nodes must end in the
//! same state. No lease may end early, no lock may have two holders, no watch may miss a change, and
//! no member may go back to an older revision. The clients use the native protocol and etcd's API.
//! `.ci/actor-bugs` checks that the mixed run finds bugs that are planted in the actors.
//!
//! ```console
//! $ cargo test --test nodes torture::mixed -- --ignored   # half a minute
//! $ QUORATE_TORTURE_FAULTS=250 ...                        # twelve minutes, with --release
//! $ QUORATE_TORTURE_SEED=7 ...                            # another order of faults
//! $ QUORATE_TORTURE_PLAN=plan.toml ...                    # a plan from a file
//! $ QUORATE_PROGRAM=target/release/quorate ...            # another build
//! $ QUORATE_TORTURE_THREADS=1 ...                         # client threads of a node
//! $ QUORATE_TORTURE_LEDGER=1 ...                          # record in the ledger
//! $ QUORATE_HISTORY=histories ...                         # save the histories
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_harness::disk::Shim;
use quorate_harness::etcd::Member;
use quorate_harness::judge::{EVERY_CALL, Judgement, first_harm, judge_run};
use quorate_harness::nemesis::{Happened, Nemesis};
use quorate_harness::observer::Observer;
use quorate_harness::ops::put;
use quorate_harness::plan::Plan;
use quorate_harness::proxy::{Rules, Way};
use quorate_harness::recorder::{Record, Recorder};
use quorate_harness::workload::Load;
use quorate_harness::{Cluster, Setup, history, ledger};
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{Consistency, Get, Op, Success};
use quorate_sim::history::Operation;
use tokio::sync::Mutex;

use crate::quorate;

/// The mean time between faults, which gives 250 faults in 12 minutes.
const GAP_MS: u64 = 2_880;

/// The mean time between faults in the short default run.
const SHORT_GAP_MS: u64 = 700;
const SHORT_FAULTS: u64 = 36;

const NODES: u64 = 5;

/// The fewest answered calls for each second of a plan.
const ANSWERS_PER_SECOND: u64 = 100;

/// How many calls are answered before the first fault, so that it strikes a cluster under load.
const WARM_UP_ANSWERS: u64 = 200;

/// How long the load may go on after the last fault.
const EXTRA_TIME: Duration = Duration::from_secs(90);

/// Checkpoints, trimmed logs and snapshots, as often as possible.
const SMALL_LOGS: &str = "
segment_bytes = 1_048_576
[raft]
snapshot_entries = 1_000
trailing_entries = 100
memory_bytes = 1_048_576
catch_up_bytes = 1_048_576
";

/// Generated plans run with four client threads and stored plans with one, unless
/// `QUORATE_TORTURE_THREADS` gives a number. With 0 the setting is left out.
fn settings(threads: u64) -> String {
    let asked = std::env::var("QUORATE_TORTURE_THREADS").ok().map(|asked| asked.parse().unwrap());
    match asked.unwrap_or(threads) {
        0 => SMALL_LOGS.to_owned(),
        threads => format!("{SMALL_LOGS}[runtime]\nthreads = {threads}\n"),
    }
}

/// What must succeed in a generated plan, besides the kinds of native call.
const CALLS: &str = "etcd's put, etcd's get, etcd's range, etcd's delete, etcd's delete_range, \
    etcd's compare_and_swap, etcd's transaction, etcd's lease_grant, etcd's lease_keep_alive, \
    etcd's lock, abandoned lock call, native lock, serializable read, stale read, status, \
    etcd's status, watch from now, relayed put, resolved write, native read after a write, \
    etcd's read after a write";

/// The messages by which followers answer after one round trip.
const ONE_TRIP: [&str; 4] = ["Stored", "Ask", "Offer", "Confirm"];

/// The result of a run.
struct Run {
    time: Duration,
    judgement: Judgement,
    happened: Happened,
    state: (u64, String),
    events: usize,
    /// How often each situation occurred.
    covered: BTreeMap<String, u64>,
}

/// Like [`run_to_end`], but panics at the first lost write or stale read.
async fn run(plan: &Plan, threads: u64, answers: u64, needed: &[&str]) -> Run {
    let recorder = Arc::new(Recorder::default());
    // It outlives the choice, so that a panic drops the cluster, which then shows its logs.
    let mut whole = pin!(run_to_end(plan, threads, answers, needed, &recorder));
    tokio::select! {
        run = &mut whole => run,
        harm = first_harm(&recorder) => {
            keep_history(&recorder.history(), plan);
            panic!("{harm}");
        }
    }
}

/// Runs a plan against real processes and checks the history. After the last fault, the load
/// continues until `answers` calls were answered and the `needed` situations have occurred. That
/// takes longer on a busy machine.
async fn run_to_end(
    plan: &Plan,
    threads: u64,
    answers: u64,
    needed: &[&str],
    recorder: &Arc<Recorder>,
) -> Run {
    let shim = Shim::compile().unwrap();
    let setup = Setup::new(quorate(), plan.nodes).proxies(plan.seed).disk_faults(shim);
    let mut cluster = setup.more(&settings(threads)).start();
    let leader = cluster.leader().await;
    let started = Instant::now();
    let observer = Observer::start(&cluster, plan.seed, recorder);
    let load = Load::start(&cluster, &plan.workload, plan.seed, recorder);
    while recorder.acked() < WARM_UP_ANSWERS {
        recorder.next_ack(EXTRA_TIME).await;
    }
    let happened = Nemesis::new(&mut cluster, plan.seed, leader).run(plan).await;
    happened.power_cuts.iter().for_each(|(member, at)| recorder.lost_power(*member, *at));
    let is_enough =
        || recorder.acked() >= answers && missing(&recorder.record().covered, needed).is_empty();
    let deadline = Instant::now() + EXTRA_TIME;
    while !is_enough() && Instant::now() < deadline {
        recorder.next_ack(EXTRA_TIME).await;
    }
    load.stop().await;
    let time = started.elapsed();
    let record = finish(&cluster, recorder, observer).await;
    let state = cluster.settled().await;
    history::keep_if_asked(&record.operations);
    let mut judgement = judge_run(&record, EVERY_CALL);
    judgement.failures.extend(happened.failures.iter().cloned());
    if !judgement.is_ok() {
        keep_history(&record.operations, plan);
    }
    let events = record.changes.iter().map(|change| change.events.len()).sum();
    let mut covered = record.covered;
    let messages = cluster.net().total();
    covered.extend(ONE_TRIP.map(|it| (it.into(), messages.of(it))));
    covered.insert("expired lease".into(), judgement.expired_leases);
    covered.insert("undone write to a file".into(), happened.undone_writes as u64);
    Run { time, judgement, happened, state, events, covered }
}

/// Reads every key, and waits until the watches have all changes.
async fn finish(cluster: &Cluster, recorder: &Recorder, observer: Observer) -> Record {
    let calm = calm_client(cluster).await;
    recorder.read_all(&calm).await;
    let last = recorder.call(0, &calm, put("last", "of all writes")).await;
    let Outcome::Done(Success::Put { revision, .. }) = last else { panic!("{last:?}") };
    observer.finish(revision).await;
    recorder.record().clone()
}

fn missing<'a>(covered: &BTreeMap<String, u64>, needed: &[&'a str]) -> Vec<&'a str> {
    needed
        .iter()
        .copied()
        .filter(|name| covered.get(*name).is_none_or(|times| *times == 0))
        .collect()
}

async fn calm_client(cluster: &Cluster) -> quorate_client::Client {
    cluster.leader().await;
    cluster.client().await
}

/// Saves the history of a failed run for debugging.
fn keep_history(operations: &[Operation], plan: &Plan) {
    let dir = std::env::var_os("QUORATE_KEEP").map_or_else(std::env::temp_dir, PathBuf::from);
    let name = format!("torture-{}-{}", plan.seed, std::process::id());
    std::fs::create_dir_all(&dir).unwrap();
    history::write(&dir.join(format!("{name}.jsonl")), operations);
    std::fs::write(dir.join(format!("{name}.toml")), plan.to_text()).unwrap();
    eprintln!("the plan and the history are in {}/{name}.*", dir.display());
}

impl Run {
    /// A one-line summary of the run.
    fn line(&self) -> String {
        let kinds: Vec<String> =
            self.happened.kinds.iter().map(|(kind, times)| format!("{kind} {times}")).collect();
        let Judgement { operations, unknown, lost, doubled, stale, longest_outage_ms, .. } =
            &self.judgement;
        format!(
            "torture: {} faults of {} kinds in {:.0} s ({}); {operations} operations ({:.0} \
             acknowledged a second), {} acknowledged, {unknown} unknown, {} refused; {lost} lost, \
             {doubled} doubled, {stale} stale; longest outage {longest_outage_ms} ms; {} events \
             received; state {} at {} on all nodes; covered: {:?}",
            self.happened.faults(),
            self.happened.kinds.len(),
            self.time.as_secs_f64(),
            kinds.join(", "),
            self.rate(),
            self.judgement.all_acked(),
            self.judgement.refused,
            self.events,
            self.state.1,
            self.state.0,
            self.covered,
        )
    }

    /// A run proves nothing about a situation that it never reached.
    fn assert_covers(&self, situations: &[&str]) {
        let missing = missing(&self.covered, situations);
        assert!(missing.is_empty(), "the run never reached: {missing:?}");
    }

    #[expect(clippy::cast_precision_loss, reason = "for people")]
    fn rate(&self) -> f64 {
        self.judgement.all_acked() as f64 / self.time.as_secs_f64()
    }

    fn ledger_row(&self, plan: &Plan) -> ledger::Torture {
        let kinds = self.happened.kinds.iter().map(|(kind, times)| ((*kind).to_owned(), *times));
        ledger::Torture {
            commit: ledger::commit(),
            unix_time: ledger::now(),
            seed: plan.seed,
            nodes: plan.nodes,
            seconds: self.time.as_secs(),
            faults: kinds.collect(),
            operations: self.judgement.operations,
            acknowledged: self.judgement.all_acked(),
            unknown: self.judgement.unknown,
            refused: self.judgement.refused,
            lost: self.judgement.lost,
            doubled: self.judgement.doubled,
            stale: self.judgement.stale,
            violations: self.judgement.failures.len() as u64,
            longest_outage_ms: self.judgement.longest_outage_ms,
            state: format!("{} at {}", self.state.1, self.state.0),
        }
    }
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap())
}

fn plan() -> Plan {
    if let Some(path) = std::env::var_os("QUORATE_TORTURE_PLAN") {
        return Plan::read(Path::new(&path));
    }
    let seed = number("QUORATE_TORTURE_SEED").unwrap_or(1);
    match number("QUORATE_TORTURE_FAULTS") {
        Some(faults) => Plan::torture(seed, NODES, faults, GAP_MS),
        None => Plan::torture(seed, NODES, SHORT_FAULTS, SHORT_GAP_MS),
    }
}

/// Two clusters at once would fight for the CPU.
static ONE_AT_A_TIME: Mutex<()> = Mutex::const_new(());

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn mixed_faults_lose_nothing_double_nothing_and_show_nothing_stale() {
    let _alone = ONE_AT_A_TIME.lock().await;
    let plan = plan();
    let is_generated = std::env::var_os("QUORATE_TORTURE_PLAN").is_none();
    let calls: Vec<&str> = CALLS.split(", ").filter(|_| is_generated).collect();
    let answers = plan.run_ms * ANSWERS_PER_SECOND / 1_000;
    let run = run(&plan, 4, answers, &calls).await;
    println!("{}", run.line());
    if std::env::var_os("QUORATE_TORTURE_LEDGER").is_some() {
        ledger::add(run.ledger_row(&plan));
    }
    run.judgement.assert_ok();
    if is_generated {
        run.assert_covers(
            &[&calls[..], &ONE_TRIP, &["expired lease", "undone write to a file"]].concat(),
        );
    }
    assert!(run.happened.kinds.len() >= 14 || !plan.more.is_empty(), "too few kinds of faults");
    assert!(run.judgement.all_acked() >= answers, "fewer than {answers} calls were answered");
}

/// Runs the plans in `tests/harness/plans`. Those without `more` also run in the simulator.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_stored_fault_plans_pass() {
    let _alone = ONE_AT_A_TIME.lock().await;
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/harness/plans");
    let mut paths: Vec<PathBuf> =
        std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    for path in paths {
        let plan = Plan::read(&path);
        let run = run(&plan, 1, 0, &[]).await;
        println!("{}: {}", path.file_stem().unwrap().to_string_lossy(), run.line());
        run.judgement.assert_ok();
        if plan.distance_ms > 0 {
            // With three nodes, the leader and one follower are a quorum, so no `Confirm` is sent.
            run.assert_covers(&ONE_TRIP[..3]);
        }
    }
}

/// The control: if the judge accepted this, its verdict on etcd's API would mean nothing.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn serializable_reads_that_are_passed_off_as_linearizable_are_rejected() {
    let _alone = ONE_AT_A_TIME.lock().await;
    let setup = Setup::new(quorate(), 3).more("[raft]\nelection_timeout_ms = 3_000\n");
    let cluster = setup.proxies(1).start();
    let leader = cluster.leader().await;
    let recorder = Arc::default();
    let observer = Observer::start(&cluster, 1, &recorder);
    let [writer, reader] =
        [leader, leader % 3 + 1].map(|id| Member::new(id, &cluster.addresses[&id], &recorder));
    let get = |consistency| Op::Get(Get { key: "key".into(), consistency, ..Get::default() });
    writer.call(1, &put("key", "old")).await;
    reader.call(2, &get(Consistency::Linearizable)).await;
    let clogged = Rules { clogged: true, ..Rules::default() };
    cluster.net().set(Way::nodes(writer.id, reader.id), clogged);
    writer.call(1, &put("key", "new")).await;
    reader.call(2, &get(Consistency::Stale)).await;
    cluster.net().heal();
    let mut record = finish(&cluster, &recorder, observer).await;
    judge_run(&record, &["put", "get"]).assert_ok();

    let serializable = record.operations.iter_mut().find(|it| it.op == get(Consistency::Stale));
    serializable.unwrap().op = get(Consistency::Linearizable);
    let judgement = judge_run(&record, &[]);
    assert_eq!(judgement.stale, 1, "{judgement:?}");
}
