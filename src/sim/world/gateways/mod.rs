//! A workload in which every member serves clients: it forwards their writes
//! ([`quorate_core::forward`]) and speaks etcd's API ([`quorate_etcd`]).
//!
//! The dispatcher, the forwarder and the translation of etcd's API are real. Clocks are exact, so
//! time limits can be checked precisely.
//!
//! | File | Job |
//! |---|---|
//! | `gateway.rs` | one process's forwarder and clients |
//! | `links.rs` | forwarded requests and their answers |
//! | `own_results.rs` | short answers, and the writes that get them |
//! | `faults.rs` | the faults |
//! | `checks.rs` | F1, F2 |
//! | `etcd/` | the clients of etcd's API, E1 and E2 |

use std::time::Duration;

use quorate_core::gateway::Round;
use quorate_protocol::types::{Moment, NodeId, TokenId};

use super::World;
use super::cluster::Cluster;
use super::cluster::timer_checks::Deadlines;
use crate::chance::Chance;
use crate::coverage::Coverage;
use crate::invariants::Violation;
use crate::plan::Plan;
use checks::Checks;
use etcd::Timeline;
use faults::{FaultInjector, Faults};
use gateway::Gateway;
use links::Links;
use own_results::OwnResults;

mod checks;
mod etcd;
mod faults;
mod gateway;
mod links;
mod own_results;

/// The id and the sentence of each claim that only [`run_gateways`](super::run_gateways) checks.
pub const CLAIMS: [(&str, &str); 5] = [
    (
        "F1",
        "a forwarded write is executed at most once, its answer is true, and a failover or a \
         change of members only delays it",
    ),
    ("F2", "a read with a maximum age misses no write that is older than that"),
    ("E1", "each call of etcd's API, with its whole answer and its effect, is linearizable"),
    (
        "E2",
        "a stream of etcd's API gets each event once, in order and with its whole revision, and \
         its progress reports are true",
    ),
    ("T1", "a node's timers fire neither early nor late"),
];

/// The claims that do not apply. F1 and E1 take the place of I12, and the saboteur ends sessions and
/// leases by advancing the clock.
const OTHER_CLAIMS: [&str; 4] = ["I12", "I26", "I35", "I43"];

const STEP: Duration = Duration::from_millis(10);
const CALLS_END: Moment = Moment(10_000_000);
/// By this time every call has timed out, and every session has been idle for long enough. The run
/// is extended if writes have been slow, because calls then take longer.
const END: Moment = Moment(23_000_000);

type Checked = Result<(), Violation>;

fn violated<T>(claim: &str, what: String) -> Result<T, Violation> {
    Err(Violation { invariant: claim.to_owned(), what })
}

/// The client that waits for the forwarder, by the number of its call.
#[derive(Clone, Copy, Debug)]
enum Waiter {
    Counter(u64),
    /// One of many equal writes without a session.
    Twin,
    Etcd(u64),
    /// Reads of etcd's API, which the dispatcher holds.
    Round(Round),
}

/// What all gateways share.
struct Scene {
    now: Moment,
    faults: Faults,
    chance: Chance,
    links: Links,
    own_results: OwnResults,
    checks: Checks,
    timeline: Timeline,
    /// No token, and the tokens that were created.
    tokens: Vec<Option<TokenId>>,
    coverage: Coverage,
}

/// The workload of one run.
pub(super) struct Gateways {
    all: Vec<Gateway>,
    saboteur: FaultInjector,
    scene: Scene,
}

impl Gateways {
    /// Draws the settings of a seed's cluster, and its workload.
    pub(super) fn of_seed(seed: u64) -> (Plan, Self) {
        let mut chance = Chance::stream(seed, "gateways", 0, 0);
        let faults = Faults::draw(&mut chance);
        let plan = plan(seed, faults, &mut chance);
        let gateway = |id| Gateway::first(NodeId(id), plan.nodes, faults, &mut chance);
        let all = (1..=plan.machines()).map(gateway).collect();
        let saboteur = FaultInjector::new(&mut chance);
        let scene = Scene {
            now: Moment(0),
            faults,
            chance,
            links: Links::new(seed),
            own_results: OwnResults::new(seed, faults),
            checks: Checks::default(),
            timeline: Timeline::default(),
            tokens: vec![None],
            coverage: Coverage::default(),
        };
        (plan, Self { all, saboteur, scene })
    }

    pub(super) fn run(mut self, world: &mut World) {
        self.start(&mut world.cluster);
        if let Err(Violation { invariant, what }) = self.steps(world) {
            world.cluster.observer.violated(&invariant, what);
        }
        world.cluster.observer.coverage.add(&self.scene.coverage);
    }

    fn start(&self, cluster: &mut Cluster) {
        let faults = self.scene.faults;
        let deadlines = Deadlines {
            for_promotions: faults == Faults::Members,
            for_handovers: faults == Faults::None,
        };
        cluster.observer.ignore(&OTHER_CLAIMS);
        cluster.first_applied = Some(Vec::new());
        for machine in cluster.machines.values_mut() {
            machine.serve_gateway(deadlines);
            machine.priority = u16::from(deadlines.for_handovers && machine.id == NodeId(1));
        }
        cluster.ids().into_iter().for_each(|id| cluster.bring_up(id));
    }

    fn steps(&mut self, world: &mut World) -> Checked {
        while self.scene.now < END + self.scene.checks.write_delay * 8 {
            self.scene.now = self.scene.now + STEP;
            world.until(self.scene.now.0, |_| false);
            if world.cluster.observer.violation.is_some() {
                return Ok(());
            }
            self.step(&mut world.cluster)?;
        }
        self.at_end(&world.cluster)
    }

    fn step(&mut self, cluster: &mut Cluster) -> Checked {
        let Self { all, saboteur, scene } = self;
        for entry in cluster.first_applied.iter_mut().flat_map(std::mem::take) {
            scene.timeline.applied(&entry);
        }
        saboteur.step(cluster, all, scene);
        all.iter_mut().try_for_each(|gateway| gateway.step(cluster, scene))
    }

    fn at_end(&self, cluster: &Cluster) -> Checked {
        let Scene { checks, timeline, faults, .. } = &self.scene;
        let process = |id| cluster.machine(id).process.as_ref();
        let running = || self.all.iter().filter_map(|it| Some((it, process(it.id)?)));
        let states = running().map(|(_, process)| &process.state);
        let state = states.max_by_key(|state| state.applied()).expect("some node runs");
        let busy = running().filter(|(it, _)| it.forwarder.pause().is_some());
        checks.at_end(state, &busy.map(|(it, _)| it.id).collect::<Vec<_>>(), *faults)?;
        timeline.at_end()?;
        running().try_for_each(|(it, process)| it.etcd.at_end(process, timeline))
    }
}

fn plan(seed: u64, faults: Faults, chance: &mut Chance) -> Plan {
    let mut plan = Plan::from_text(include_str!("plan.toml")).expect("the file is a plan");
    plan.seed = seed;
    plan.nodes = chance.pick(&[3, 3, 5]);
    plan.members.spares = faults.spares(chance);
    plan.upkeep.snapshot_entries = chance.pick(&[30, 100]);
    plan.upkeep.catch_up_bytes = chance.pick(&[0, 0, 1 << 20]);
    plan.upkeep.lag_events = faults.limit(2, chance);
    plan.upkeep.part_events = faults.limit(3, chance);
    if !faults.are_mild() {
        plan.disks.jitter_us = 8_000;
    }
    if faults == Faults::All {
        plan.network.loss_millionths = chance.pick(&[0, 20_000, 100_000]);
        plan.network.late_millionths = plan.network.loss_millionths;
        plan.network.jitter_us = chance.pick(&[0, 0, 8_000]);
    }
    plan
}
