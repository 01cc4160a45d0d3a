//! Searches for calls that cost a node far more than it charges for them.
//!
//! A seed takes a store, a call of [the grammar](grammar) and a way to send it from [the sweep](sweep), and
//! draws the call's fields. [Clients](clients) repeat the call at a real [node], which is measured from
//! outside. A long search also climbs: it changes the cases that came nearest to a find.
//! `tests/README.md` lists the variables that steer it.
//!
//! It leaves out followers, restarts, TLS, tokens, compressed requests and full disks.

#![cfg(target_os = "linux")]

mod case;
mod clients;
mod grammar;
mod node;
mod plan;
mod sweep;
mod term;

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use case::Case;
use node::{Cost, Rig};
use plan::Plan;
use quorate_protocol::random::Random;

/// Without `QUORATE_SWEEPS`, this many seeds are tried, and nothing climbs. So CI runs the same cases on
/// every machine.
const BRIEF_SEEDS: usize = 4 * sweep::SEEDS_PER_STORE;
/// A find has at least this ratio. A brief search leaves room for the noise of a busy machine.
const LEAST_RATIO: f64 = 1.0;
const BRIEF_LEAST_RATIO: f64 = 2.5;
/// How many random changes one climb tries.
const CHANGES: usize = 3;

/// How many cases were measured.
static CASES: AtomicUsize = AtomicUsize::new(0);

/// A case that was measured.
#[derive(Clone)]
struct Tried {
    case: Case,
    plan: Plan,
    cost: Cost,
}

struct Search {
    rig: Rig,
    random: Random,
    least_ratio: f64,
    /// The first find of each kind.
    finds: BTreeMap<String, Tried>,
}

impl Search {
    async fn new(seed: u64, least_ratio: f64) -> Self {
        let binary =
            variable("QUORATE_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_quorate").into());
        let rig = Rig::new(binary).await;
        println!("A put may wait for {} ms of work.", rig.free_wait_ms);
        Self { rig, random: Random::new(seed), least_ratio, finds: BTreeMap::new() }
    }

    /// Tries the seeds, and returns the case that came nearest to a find.
    async fn try_all(&mut self, seeds: &[u64]) -> Option<Tried> {
        let only: String = variable("QUORATE_ONLY").unwrap_or_default();
        let mut misses = Vec::new();
        for case in seeds.iter().copied().map(Case::of) {
            let kind = Plan::of(&case, &self.rig.spare_address).kind();
            if only.split(',').any(|it| kind.contains(it)) {
                misses.extend(self.judge(case).await);
            }
        }
        misses.into_iter().max_by(|a, b| a.cost.ratio().total_cmp(&b.cost.ratio()))
    }

    async fn measure(&mut self, case: Case) -> Tried {
        let plan = Plan::of(&case, &self.rig.spare_address);
        let cost = self.rig.measure(&plan).await;
        println!("{} [{case}] {}: {cost}", CASES.fetch_add(1, Relaxed) + 1, plan.kind());
        Tried { case, plan, cost }
    }

    /// Whether the case is a find on a new node, which has nothing left over from other cases.
    async fn confirm(&mut self, case: &Case) -> Option<Tried> {
        self.rig.stop_node();
        Some(self.measure(case.clone()).await).filter(|it| it.cost.ratio() >= self.least_ratio)
    }

    /// Measures a case, and keeps it if it is a new find. Returns it if it is too cheap for one.
    async fn judge(&mut self, case: Case) -> Option<Tried> {
        let tried = self.measure(case).await;
        if tried.cost.ratio() < self.least_ratio {
            return Some(tried);
        }
        let kind = format!("{} by {}", tried.plan.kind(), tried.cost.measure());
        if !self.finds.contains_key(&kind)
            && let Some(find) = self.confirm(&tried.case).await
        {
            println!("FOUND after {} cases: {}", CASES.load(Relaxed), report(&find));
            self.finds.insert(kind, find);
        }
        None
    }

    /// Changes a case, and goes on from each change that raises its ratio.
    async fn climb(&mut self, mut best: Tried) {
        for _ in 0..CHANGES {
            let changed = best.case.changed(&best.plan.choices, &mut self.random);
            let Some(changed) = self.judge(changed).await else { return };
            if changed.cost.ratio() > best.cost.ratio() {
                best = changed;
            }
        }
    }

    /// Resets each group of choices that the find does not need.
    async fn shrink(&mut self, mut find: Tried) -> Tried {
        let group = |path: &String| path.split('.').take(2).collect::<Vec<_>>().join(".");
        for name in find.plan.choices.keys().map(group).collect::<BTreeSet<_>>() {
            let made = find.plan.choices.iter();
            let paths = made.filter(|(path, it)| it.value > 0 && group(path) == name);
            let simpler = find.case.with(paths.map(|(path, _)| (path.clone(), 0)));
            if simpler != find.case {
                find = self.confirm(&simpler).await.unwrap_or(find);
            }
        }
        find
    }
}

fn report(find: &Tried) -> String {
    format!("QUORATE_CASE='{}'\n{}  {}\n", find.case, find.plan, find.cost)
}

fn variable<T: FromStr>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is not valid: {text}")))
}

/// Takes runs of seeds until none is left, and returns the reports of its finds.
#[tokio::main(flavor = "current_thread")]
async fn sweep(seeds: &[u64], next_run: &AtomicUsize, is_brief: bool) -> Vec<String> {
    let least_ratio = if is_brief { BRIEF_LEAST_RATIO } else { LEAST_RATIO };
    let mut search = Search::new(seeds[0], least_ratio).await;
    while let Some(run) = seeds.chunks(sweep::SEEDS_PER_STORE).nth(next_run.fetch_add(1, Relaxed)) {
        let nearest = search.try_all(run).await;
        if let Some(nearest) = nearest.filter(|it| !is_brief && it.cost.ratio() > 0.6 * LEAST_RATIO)
        {
            search.climb(nearest).await;
        }
    }
    search.finds.values().map(report).collect()
}

#[tokio::main(flavor = "current_thread")]
async fn repeat(case: Case) {
    let mut search = Search::new(case.seed, LEAST_RATIO).await;
    let tried = search.measure(case).await;
    println!("{}", report(&tried));
    assert!(tried.cost.ratio() < LEAST_RATIO, "shrunk to {}", report(&search.shrink(tried).await));
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn no_case_costs_far_more_than_its_charge() {
    if let Some(case) = variable("QUORATE_CASE") {
        return repeat(case);
    }
    let sweeps: Option<usize> = variable("QUORATE_SWEEPS");
    let count = sweeps.map_or(BRIEF_SEEDS, |it| it * sweep::SWEEP.len());
    let seeds: Vec<u64> = (variable("QUORATE_SEED").unwrap_or(0)..).take(count).collect();
    println!("The search tries {count} seeds.");
    // A case mostly waits, so a core has time for two.
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let (nodes, next_run) = (if sweeps.is_some() { 2 * cores } else { 1 }, AtomicUsize::new(0));
    let finds: Vec<String> = std::thread::scope(|scope| {
        let start = |_| scope.spawn(|| sweep(&seeds, &next_run, sweeps.is_none()));
        let threads: Vec<_> = (0..nodes).map(start).collect();
        threads.into_iter().flat_map(|it| it.join().expect("a search ends well")).collect()
    });
    assert!(finds.is_empty(), "repeat and shrink each with its variable:\n{}", finds.join("\n"));
}
