//! The simulated world: nodes, links, disks, clocks and clients in one thread, in virtual time.
//!
//! [`run`] processes a plan's events in time order and reports facts to the observer. The
//! replica with Raft, the state machine, the write-ahead log, the client's session and both codecs
//! are real. The world simulates mailboxes, sockets, disks and clocks.
//!
//! | File | Job |
//! |---|---|
//! | `queue.rs` | the event queue |
//! | `machine.rs`, `process.rs`, `lives.rs` | a node's disk, clock and process; starts and crashes |
//! | `inputs.rs`, `driver.rs` | feed the replica, and carry out its effects, with crash points |
//! | `upkeep.rs`, `checkpoint.rs` | checkpoints, log trimming, installing snapshots |
//! | `capacities.rs`, `files.rs`, `quota_workload.rs` | the quota and the retention; values in files; their workload |
//! | `network/`, `handshake.rs`, `snapshots.rs` | links and transfers between nodes |
//! | `connections.rs`, `requests.rs`, `answers.rs`, `watches.rs` | the node's side of clients |
//! | `admission.rs`, `tokens.rs` | what a node checks before it takes a request |
//! | `tunnels.rs`, `lanes.rs` | followers that serve clients through the leader |
//! | `ends.rs`, `races.rs` | the client's side of connections |
//! | `clients.rs`, `workload.rs`, `unknown_outcomes.rs`, `deadlines.rs` | clients that make and resolve calls |
//! | `watchers.rs` | clients that watch |
//! | `faults.rs`, `operator.rs`, `versions.rs` | faults, membership changes, upgrades |
//! | `ending/`, `idle.rs`, `health.rs` | healing and the final checks |
//! | `recreate.rs` | recreates or restores the store while clients keep running |

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_core::replica::Shared;
use quorate_core::types::NodeId;

use crate::facts::Fact;
use crate::history::Operation;
use crate::invariants::Violation;
use crate::observer::Observer;
use crate::plan::Plan;
use crate::{forwarding, streams, users};
use clients::Client;
use connections::Conn;
use ends::End;
use lanes::Lanes;
use machine::Machine;
use network::Network;
use operator::Errand;
use queue::{Event, Queue};
use versions::Versions;
use watchers::Watching;

mod admission;
mod answers;
mod capacities;
mod checkpoint;
mod clients;
mod connections;
mod deadlines;
mod driver;
mod ending;
mod ends;
mod faults;
mod files;
mod floor;
mod handshake;
mod health;
mod idle;
mod inputs;
mod lanes;
mod lives;
mod machine;
mod network;
mod operator;
mod process;
mod queue;
mod quota_workload;
mod races;
mod recreate;
mod requests;
mod snapshots;
mod strangers;
mod tokens;
mod tunnels;
mod unknown_outcomes;
mod upkeep;
mod versions;
mod watchers;
mod watches;
mod workload;

/// One in this many seeds also runs the [`forwarding`] simulation.
const FORWARDING_EVERY: u64 = 4;
/// One in this many seeds also runs the [`users`] simulation.
const USERS_EVERY: u64 = 4;
/// One in this many seeds also runs the [`streams`] simulation.
const STREAMS_EVERY: u64 = 4;
/// One seed in this many also runs the simulation of a copy of another store.
const COPY_EVERY: u64 = 4;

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
    run_to_its_end(World::new(plan.clone(), story))
}

/// Runs a plan past the violations of other claims, to see whether this one notices a planted bug.
#[must_use]
pub fn run_with_one_claim(plan: &Plan, claim: &str) -> Run {
    let mut world = World::new(plan.clone(), false);
    world.observer.check_only(claim);
    run_to_its_end(world)
}

fn run_to_its_end(mut world: World) -> Run {
    let ended = catch_unwind(AssertUnwindSafe(|| world.run()));
    if let Err(panic) = ended {
        let Violation { invariant, what } = Violation::of_panic(&*panic);
        world.observer.violated(&invariant, what);
    }
    let World { plan, observer: mut watch, now, .. } = world;
    if let (Some(story), Some(violation)) = (&mut watch.story, &watch.violation) {
        let Violation { invariant, what } = violation;
        story.tell(now, format!("** {invariant} is violated: {what}"));
    }
    Run { plan, watch, virtual_us: now }
}

/// The complete state of a simulation.
pub(crate) struct World {
    plan: Plan,
    /// True time, in microseconds.
    now: u64,
    queue: Queue,
    machines: BTreeMap<NodeId, Machine>,
    network: Network,
    lanes: Lanes,
    versions: Versions,
    clients: BTreeMap<u64, Client>,
    watchers: BTreeMap<u64, Watching>,
    /// The connections on which a node has refused a watch as compacted.
    compacted_on: BTreeSet<u64>,
    /// The connection state of every calling or watching client.
    ends: BTreeMap<u64, End>,
    conns: BTreeMap<u64, Conn>,
    next_conn: u64,
    history: Vec<Operation>,
    /// The session and id of each write with an unknown outcome. Any client may resolve them.
    doubts: Vec<(u64, u64)>,
    /// The operators' tasks in progress.
    errands: BTreeMap<u64, Errand>,
    next_errand: u64,
    /// When each entry was first applied, from index 1.
    executed_at: Vec<u64>,
    observer: Observer,
    /// Whether new calls and faults have stopped.
    calm: bool,
    /// Whether clients have stopped sending and the cluster's clock has stopped advancing.
    silent: bool,
    /// Whether the store began with a backup, so that the observer lacks the start of its log.
    is_restored: bool,
    /// Whether the last write that adds data was refused because of the quota.
    is_full: bool,
    /// The number and the size of the events that each connection has not reported as sent.
    unreported: BTreeMap<u64, (usize, usize)>,
}

impl World {
    fn new(plan: Plan, story: bool) -> Self {
        let machines =
            (1..=plan.machines()).map(|id| (NodeId(id), Machine::new(&plan, NodeId(id))));
        let mut world = Self {
            now: 0,
            queue: Queue::default(),
            machines: machines.collect(),
            network: Network::new(plan.seed, plan.nodes, plan.machines()),
            lanes: Lanes::default(),
            versions: Versions::default(),
            clients: BTreeMap::new(),
            watchers: BTreeMap::new(),
            compacted_on: BTreeSet::new(),
            ends: BTreeMap::new(),
            conns: BTreeMap::new(),
            next_conn: 1,
            history: Vec::new(),
            doubts: Vec::new(),
            errands: BTreeMap::new(),
            next_errand: 1,
            executed_at: Vec::new(),
            observer: Observer::new(story),
            calm: false,
            silent: false,
            is_restored: false,
            is_full: false,
            unreported: BTreeMap::new(),
            plan,
        };
        world.tell_clocks();
        if let until @ 1.. = world.plan.network.only_narrow_ms * 1_000 {
            world.observer.tell(0, &Fact::OnlyNarrow { until });
        }
        if let Some(slowness) = world.plan.slowness {
            world.observer.tell(0, &Fact::AllSlow(slowness));
        }
        world.plan_upgrades();
        for (place, timed) in world.plan.faults.iter().enumerate() {
            world.queue.push(timed.at_ms * 1_000, Event::Fault(place));
        }
        world
    }

    fn run(&mut self) {
        for id in self.ids() {
            self.start(id);
        }
        for client in 1..=self.plan.workload.clients {
            self.add_client(client);
        }
        self.add_warden();
        self.add_janitor();
        self.add_watchers();
        self.until(self.plan.run_ms * 1_000, |_| false);
        self.end();
        if self.plan.made_anew && self.observer.violation.is_none() {
            self.make_anew();
        }
        if self.plan.seed % FORWARDING_EVERY == 1
            && let Err(violation) = forwarding::run(self.plan.seed, &mut self.observer.coverage)
        {
            self.observer.violated(&violation.invariant, violation.what);
        }
        if self.plan.seed % USERS_EVERY == 3
            && let Err(what) = users::run(self.plan.seed)
        {
            self.observer.violated(users::ID, what);
        }
        if self.plan.seed % COPY_EVERY == 2
            && let Err(what) = crate::copy::run(self.plan.seed)
        {
            self.observer.violated(crate::copy::ID, what);
        }
        if self.plan.seed.is_multiple_of(STREAMS_EVERY)
            && let Err(what) = streams::run(self.plan.seed, &mut self.observer.coverage)
        {
            self.observer.violated(streams::ID, what);
        }
    }

    fn ids(&self) -> Vec<NodeId> {
        self.machines.keys().copied().collect()
    }

    fn machine(&self, id: NodeId) -> &Machine {
        self.machines.get(&id).expect("only nodes that are there are named")
    }

    /// What a running node has published.
    fn shared(&self, id: NodeId) -> Option<&Shared> {
        self.machine(id).process.as_ref().map(|process| &*process.shared)
    }

    fn machine_mut(&mut self, id: NodeId) -> &mut Machine {
        self.machines.get_mut(&id).expect("only nodes that are there are named")
    }

    /// Runs events until the time `end` or until `done` holds, which is checked every few
    /// milliseconds. Returns whether `done` held.
    fn until(&mut self, end: u64, mut done: impl FnMut(&Self) -> bool) -> bool {
        let mut look = self.now;
        while self.observer.violation.is_none() {
            if self.now >= look {
                if done(self) {
                    return true;
                }
                look = self.now + 5_000;
            }
            let Some((at, event)) = self.queue.pop_by(end) else {
                self.now = if self.queue.is_empty() { self.now } else { end };
                break;
            };
            self.now = self.now.max(at);
            self.observer.tally.events += 1;
            self.happen(event);
        }
        done(self)
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Tick { node, epoch } => self.tick(node, epoch),
            Event::Drain { node, epoch } => self.drain(node, epoch),
            Event::Sync { node, epoch } => self.sync(node, epoch),
            Event::Apply { node, epoch } => self.work(node, epoch),
            Event::Fetched { node, epoch, fetch } => self.fetched(node, epoch, fetch),
            Event::CatchUp { node, epoch } => self.catch_up(node, epoch),
            Event::Stored { node, epoch } => self.stored(node, epoch),
            Event::Resend { node, epoch, peer, number } => self.resend(node, epoch, peer, number),
            Event::Parcel(parcel) => self.parcel(&parcel),
            Event::Hop(lane, hop) => self.hop(lane, *hop),
            Event::Start { node } => self.start(node),
            Event::Upgrade { node } => self.upgrade(node),
            Event::Deliver(packet) => self.deliver(packet),
            Event::Dial { from, to } => self.dial(from, to),
            Event::Silence { node, epoch, peer } => self.silence(node, epoch, peer),
            Event::Errand { number } => self.errand(number),
            Event::Fault(place) => self.strike(place),
            Event::Lift(lift) => self.lift(lift),
            Event::Wake { client } => self.wake(client),
            Event::Call { client } => self.call(client),
            Event::Open { conn } => self.open(conn),
            Event::Opened { conn, stands } => self.opened(conn, stands),
            Event::ToNode { conn, frame } => self.at_node(conn, &frame),
            Event::ToClient { conn, frame } => self.at_client(conn, &frame),
            Event::Lost { conn } => self.lost(conn),
            Event::Taken { conn, events, bytes } => self.taken(conn, events, bytes),
            Event::Closed { conn } => self.closed(conn),
        }
    }
}
