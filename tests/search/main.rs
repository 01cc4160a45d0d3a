//! Searches for calls that cost a node far more than it charges for them.
//!
//! A seed draws a store and one or two calls from [the grammar](grammar) of all protocols. [Clients](clients)
//! repeat these calls at a real [node], which is measured from outside. The search first tries the
//! seeds in order, at a small size. Then it also climbs: it doubles and changes the most promising case
//! of each call. CONTRIBUTING.md lists the variables that steer it.
//!
//! It leaves out followers, restarts, TLS, tokens, compressed requests and full disks.

#![cfg(target_os = "linux")]

mod case;
mod clients;
mod grammar;
mod node;
mod plan;
mod term;

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use case::Case;
use node::{Cost, Rig};
use plan::Plan;
use quorate_protocol::random::Random;

/// How many seeds are tried before the first climb. These cases do not depend on any measurement, so
/// CI runs the same ones on every machine.
const FIRST_CASES: usize = 80;
/// A find has at least this ratio of cost to charge. CI's cases stay far below it.
const USUAL_RATIO: f64 = 4.0;
/// How many random changes one climb tries.
const CHANGES: usize = 5;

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
    /// How many cases were measured.
    cases: usize,
    /// The most promising case of each kind, and how often a climb has started from that kind.
    best: BTreeMap<String, (Tried, u32)>,
    /// The first find of each kind.
    finds: BTreeMap<String, Tried>,
}

impl Search {
    async fn measure(&mut self, case: Case) -> Tried {
        let plan = Plan::of(&case, &self.rig.spare_address);
        let cost = self.rig.measure(&plan).await;
        self.cases += 1;
        println!("{} [{case}] {}: {cost}", self.cases, plan.kind());
        Tried { case, plan, cost }
    }

    /// Whether the case is a find on a new node, which has nothing left over from other cases.
    async fn confirm(&mut self, case: &Case) -> Option<Tried> {
        self.rig.stop_node();
        Some(self.measure(case.clone()).await).filter(|it| it.cost.ratio() >= self.least_ratio)
    }

    /// Measures a case, and keeps it if it is a find, or the best of its kind.
    async fn judge(&mut self, case: Case) -> Tried {
        let mut tried = self.measure(case).await;
        let kind = tried.plan.kind();
        if tried.cost.ratio() >= self.least_ratio && !self.finds.contains_key(&kind) {
            // Noise does not strike three times in a row.
            if self.confirm(&tried.case).await.is_some()
                && let Some(find) = self.confirm(&tried.case).await
            {
                println!("FOUND after {} cases: {}", self.cases, report(&find));
                self.finds.insert(kind.clone(), find);
            } else {
                tried.cost = Cost::default();
            }
        }
        let (best, _) = self.best.entry(kind).or_insert_with(|| (tried.clone(), 0));
        if tried.cost.promise() > best.cost.promise() {
            *best = tried.clone();
        }
        tried
    }

    /// Climbs from the most promising kind. Each climb lowers a kind's rank, so that others get a turn.
    async fn climb(&mut self) {
        let rank =
            |(best, climbs): &(Tried, u32)| best.cost.promise() / (1.0 + 2.0 * f64::from(*climbs));
        let open = self.best.iter_mut().filter(|(kind, _)| !self.finds.contains_key(*kind));
        let Some((kind, (best, climbs))) = open.max_by(|a, b| rank(a.1).total_cmp(&rank(b.1)))
        else {
            return;
        };
        *climbs += 1;
        let (kind, mut best) = (kind.clone(), best.clone());
        for choice in [plan::CALLS_DOUBLED, plan::STORE_DOUBLED] {
            while !self.finds.contains_key(&kind)
                && let Some(double) = best.case.raised(&best.plan.choices, choice)
            {
                let double = self.judge(double).await;
                if double.cost.promise() < 1.2 * best.cost.promise() {
                    break;
                }
                best = double;
            }
        }
        for _ in 0..CHANGES {
            if self.finds.contains_key(&kind) {
                return;
            }
            let changed = best.case.changed(&best.plan.choices, &mut self.random);
            let changed = self.judge(changed).await;
            if changed.cost.promise() > best.cost.promise() {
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

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn no_case_costs_far_more_than_its_charge() {
    let binary = variable("QUORATE_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_quorate").into());
    let first_seed = variable("QUORATE_SEED").unwrap_or(0);
    let mut search = Search {
        rig: Rig::new(binary),
        random: Random::new(first_seed),
        least_ratio: variable("QUORATE_RATIO").unwrap_or(USUAL_RATIO),
        cases: 0,
        best: BTreeMap::new(),
        finds: BTreeMap::new(),
    };
    if let Some(case) = variable::<Case>("QUORATE_CASE") {
        let tried = search.measure(case).await;
        println!("{}", report(&tried));
        let is_find = tried.cost.ratio() >= search.least_ratio;
        assert!(!is_find, "shrunk to {}", report(&search.shrink(tried).await));
        return;
    }
    let (most, mut seeds) = (variable("QUORATE_CASES").unwrap_or(FIRST_CASES), first_seed..);
    while search.cases < most {
        if search.cases >= FIRST_CASES {
            search.climb().await;
        }
        for seed in seeds.by_ref().take(case::SEEDS_PER_STORE) {
            search.judge(Case::of(seed)).await;
        }
    }
    let finds: Vec<String> = search.finds.values().map(report).collect();
    assert!(finds.is_empty(), "repeat and shrink each with its variable:\n{}", finds.join("\n"));
}
