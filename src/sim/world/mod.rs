//! The simulated world: nodes, links, disks, clocks and clients in one thread, in virtual time.
//!
//! [`run`] processes a plan's events in time order and reports facts to the observer. The
//! connections, the dispatcher, the replica with Raft, the state machine, the write-ahead log, the
//! client's session and both codecs are real. The world simulates mailboxes, sockets, disks and clocks.
//!
//! | Part | Type | Job |
//! |---|---|---|
//! | `cluster/` | `Cluster` | the nodes, their disks and clocks, and the links between them |
//! | `server/` | `Server` | the nodes' side of clients' connections |
//! | `clients/` | `Clients` | clients of the native protocol, which call and watch |
//! | `gateways/` | `Gateways` | clients of etcd's API and of the forwarder, at every member |
//! | `faults.rs`, `operator.rs` | `Operators` | faults, and changes of the members |
//! | `ending/` | `World` | healing, the final checks, and a store that is made anew |
//! | `queue.rs` | `Queue` | the events |

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::invariants::Violation;
use crate::observer::Observer;
use crate::plan::Plan;
use clients::Clients;
use cluster::Cluster;
pub use cluster::audit::AUDITS;
pub use ending::quiet::QUIET_CLAIMS;
pub use gateways::CLAIMS;
use gateways::Gateways;
use operator::Operators;
use queue::Event;

mod clients;
mod cluster;
mod ending;
mod faults;
mod gateways;
mod operator;
mod queue;
mod server;

/// The result of a run.
pub struct Run {
    /// The plan that was run.
    pub plan: Plan,
    /// What was observed: violation, coverage, numbers, trace, story.
    pub watch: Observer,
    /// The virtual time it took, in microseconds.
    pub virtual_us: u64,
}

/// Runs a plan. The same plan gives the same run.
#[must_use]
pub fn run(plan: &Plan, story: bool) -> Run {
    run_to_its_end(World::new(plan.clone(), story, None), World::run)
}

/// Runs a plan. With `only_claim`, it ignores violations of other claims, to see whether that one
/// detects a planted bug.
#[must_use]
pub fn run_checking(plan: &Plan, only_claim: Option<&str>) -> Run {
    run_to_its_end(World::new(plan.clone(), false, only_claim), World::run)
}

/// Runs a seed's gateway workload, in which every member forwards calls and speaks etcd's API.
#[must_use]
pub fn run_gateways(seed: u64, story: bool, only_claim: Option<&str>) -> Run {
    let (plan, gateways) = Gateways::of_seed(seed);
    run_to_its_end(World::new(plan, story, only_claim), |world| gateways.run(world))
}

fn run_to_its_end(mut world: World, run: impl FnOnce(&mut World)) -> Run {
    let ended = catch_unwind(AssertUnwindSafe(|| run(&mut world)));
    if let Err(panic) = ended {
        let Violation { invariant, what } = Violation::of_panic(&*panic);
        world.cluster.observer.violated(&invariant, what);
    }
    let Cluster { plan, observer: mut watch, now, .. } = world.cluster;
    if let (Some(story), Some(violation)) = (&mut watch.story, &watch.violation) {
        let Violation { invariant, what } = violation;
        story.tell(now, format!("** {invariant} is violated: {what}"));
    }
    Run { plan, watch, virtual_us: now }
}

/// The complete state of a simulation.
struct World {
    cluster: Cluster,
    clients: Clients,
    operators: Operators,
}

impl World {
    fn new(plan: Plan, story: bool, only_claim: Option<&str>) -> Self {
        let mut cluster = Cluster::new(plan, story);
        only_claim.into_iter().for_each(|claim| cluster.observer.check_only(claim));
        Self { cluster, clients: Clients::default(), operators: Operators::default() }
    }

    fn run(&mut self) {
        let Self { cluster, clients, .. } = self;
        cluster.ids().into_iter().for_each(|id| cluster.start(id));
        for client in 1..=cluster.plan.workload.clients {
            clients.add_client(cluster, client);
        }
        clients.add_token_admin(cluster);
        clients.add_janitor(cluster);
        clients.add_watchers(cluster);
        match self.cluster.plan.quiet_from_ms {
            Some(from_ms) => self.run_quietly(from_ms),
            None => _ = self.until(self.cluster.plan.run_ms * 1_000, |_| false),
        }
        self.end();
        if self.cluster.plan.made_anew && self.cluster.observer.violation.is_none() {
            self.make_anew();
        }
    }

    /// Runs events until the time `end` or until `done` holds, which is checked every few
    /// milliseconds. Returns whether `done` held.
    fn until(&mut self, end: u64, mut done: impl FnMut(&Self) -> bool) -> bool {
        let mut look = self.cluster.now;
        while self.cluster.observer.violation.is_none() {
            if self.cluster.now >= look {
                if done(self) {
                    return true;
                }
                look = self.cluster.now + 5_000;
            }
            let Some(event) = self.cluster.next_event(end) else { break };
            self.happen(event);
        }
        done(self)
    }

    fn happen(&mut self, event: Event) {
        let Self { cluster, clients, operators } = self;
        match event {
            Event::Tick { node, epoch } => cluster.tick(node, epoch),
            Event::Drain { node, epoch } => cluster.drain(node, epoch),
            Event::Sync { node, epoch } => cluster.sync(node, epoch),
            Event::Apply { node, epoch } => cluster.work(node, epoch),
            Event::Fetched { node, epoch, fetch } => cluster.fetched(node, epoch, fetch),
            Event::CatchUp { node, epoch } => cluster.server().catch_up(node, epoch),
            Event::Stored { node, epoch } => cluster.stored(node, epoch),
            Event::Resend { node, epoch, peer, number } => {
                cluster.resend(node, epoch, peer, number);
            }
            Event::Parcel(parcel) => cluster.parcel(&parcel),
            Event::Hop(lane, hop) => cluster.server().hop(lane, *hop),
            Event::Start { node } => cluster.start(node),
            Event::Upgrade { node } => cluster.upgrade(node),
            Event::Deliver(packet) => cluster.deliver(packet),
            Event::Dial { from, to } => cluster.dial(from, to),
            Event::Silence { node, epoch, peer } => cluster.silence(node, epoch, peer),
            Event::Errand { number } => operators.errand(cluster, number),
            Event::Fault(place) => faults::strike(cluster, clients, operators, place),
            Event::Lift(lift) => faults::lift(cluster, lift),
            Event::Wake { client } => clients.wake(cluster, client),
            Event::Call { client } => clients.call(cluster, client),
            Event::Aim { node } => clients.aim_at(cluster, node),
            Event::Open { conn } => cluster.server().open(conn),
            Event::Opened { conn, stands } => clients.opened(cluster, conn, stands),
            Event::ToNode { conn, frame } => clients.at_node(cluster, conn, &frame),
            Event::Resume { conn } => cluster.server().resume(conn),
            Event::ToClient { conn, frame } => clients.at_client(cluster, conn, &frame),
            Event::Lost { conn } => clients.lost(cluster, conn),
            Event::Taken { conn, events, bytes } => cluster.server().taken(conn, events, bytes),
            Event::Closed { conn } => cluster.server().closed(conn),
        }
    }
}
