//! The simulated cluster, which every workload runs on. It knows nothing of clients but their
//! connections.
//!
//! | File | Job |
//! |---|---|
//! | `machine.rs`, `process.rs`, `restarts.rs` | a node's disk, clock and process; starts and crashes |
//! | `inputs.rs`, `driver.rs` | feed the replica, and carry out its effects, with crash points |
//! | `storage.rs`, `checkpoint.rs`, `value_files.rs` | checkpoints, the quota, values in files |
//! | `network.rs`, `handshake.rs`, `snapshots.rs` | links, versions and transfers between nodes |
//! | `corruption_check.rs`, `damage.rs`, `freeze.rs` | wrong states; flipped bits and damaged checkpoints; frozen threads |
//! | `swarm.rs` | shortages, orderly stops and aimed requests |
//! | `timer_checks.rs`, `audit/` | Raft's part of T1; I51 to I54 |

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::replica::Shared;
use quorate_protocol::types::{Change, Entry, Index, MemberRole, Membership, NodeId, StoreId};
use quorate_protocol::wire::client::{Leader, Limits, Welcome};

use super::queue::{Event, Queue};
use super::server::tunnels::Lanes;
use super::server::{CLUSTER, Conn, Server};
use crate::chance::Chance;
use crate::facts::Fact;
use crate::global_state::is_quorum;
use crate::observer::Observer;
use crate::plan::{Plan, Target};
use audit::steady_state::Wellness;
use handshake::Versions;
use machine::Machine;
use network::Network;
use process::Mailbox;
use swarm::Aim;

pub(crate) mod audit;
pub(crate) mod checkpoint;
pub(crate) mod corruption_check;
pub(crate) mod damage;
mod driver;
mod freeze;
mod handshake;
mod inputs;
pub(crate) mod machine;
pub(crate) mod network;
pub(crate) mod process;
mod restarts;
mod snapshots;
mod storage;
pub(crate) mod swarm;
pub(crate) mod timer_checks;
mod value_files;

/// The nodes, and the links between them.
pub(crate) struct Cluster {
    pub(crate) plan: Plan,
    /// True time, in microseconds.
    pub(crate) now: u64,
    pub(crate) queue: Queue,
    pub(crate) observer: Observer,
    pub(crate) machines: BTreeMap<NodeId, Machine>,
    pub(crate) network: Network,
    pub(crate) lanes: Lanes,
    pub(crate) wellness: Wellness,
    pub(crate) aim: Aim,
    pub(crate) versions: Versions,
    pub(crate) conns: BTreeMap<u64, Conn>,
    pub(crate) next_conn: u64,
    /// The random stream of each client's latencies.
    pub(crate) latencies: BTreeMap<u64, Chance>,
    /// The connections on which a node has refused a watch as compacted.
    pub(crate) compacted_on: BTreeSet<u64>,
    /// The number and the size of the events that each connection has not reported as sent.
    pub(crate) unreported: BTreeMap<u64, (usize, usize)>,
    /// How many entries any node has applied.
    pub(crate) executed: u64,
    /// The entries that were applied for the first time. `None` unless a workload collects them.
    pub(crate) first_applied: Option<Vec<Entry>>,
    /// Whether new calls and faults have stopped.
    pub(crate) calm: bool,
    /// When each frozen state machine goes on. Empty until the freeze begins.
    frozen_until: BTreeMap<NodeId, u64>,
    /// Whether a node has executed an entry wrongly.
    has_gone_wrong: bool,
    /// See [`Plan::has_bad_day`].
    pub(crate) has_bad_day: bool,
    /// Whether the nodes have stopped comparing their states, at the end of a bad day.
    pub(crate) is_day_over: bool,
    /// Whether clients have stopped sending and the cluster's clock has stopped advancing.
    pub(crate) silent: bool,
    /// Whether the store began with a backup, so that the observer lacks the start of its log.
    pub(crate) is_restored: bool,
    /// Whether the last write that adds data was refused because of the quota.
    pub(crate) is_full: bool,
}

impl Cluster {
    /// A cluster whose nodes have not started, with the plan's upgrades and faults scheduled.
    pub(crate) fn new(plan: Plan, story: bool) -> Self {
        let machines =
            (1..=plan.machines()).map(|id| (NodeId(id), Machine::new(&plan, NodeId(id))));
        let mut cluster = Self {
            now: 0,
            queue: Queue::default(),
            observer: Observer::new(story),
            machines: machines.collect(),
            network: Network::new(plan.seed, plan.nodes, plan.machines()),
            lanes: Lanes::default(),
            wellness: Wellness::default(),
            aim: Aim::default(),
            versions: Versions::default(),
            conns: BTreeMap::new(),
            next_conn: 1,
            latencies: BTreeMap::new(),
            compacted_on: BTreeSet::new(),
            unreported: BTreeMap::new(),
            executed: 0,
            first_applied: None,
            calm: false,
            frozen_until: BTreeMap::new(),
            has_gone_wrong: false,
            has_bad_day: plan.has_bad_day(),
            is_day_over: false,
            silent: false,
            is_restored: false,
            is_full: false,
            plan,
        };
        cluster.tell_clocks();
        if let until @ 1.. = cluster.plan.network.only_narrow_ms * 1_000 {
            cluster.observer.tell(0, &Fact::OnlyNarrow { until });
        }
        if let Some(mut slowness) = cluster.plan.slowness {
            // The ending may cut nodes off. A plan that was shrunk may end during the slow period.
            slowness.until_ms = slowness.until_ms.min(cluster.plan.run_ms);
            cluster.observer.tell(0, &Fact::AllSlow(slowness));
        }
        cluster.plan_upgrades();
        for (place, timed) in cluster.plan.faults.iter().enumerate() {
            cluster.queue.push(timed.at_ms * 1_000, Event::Fault(place));
        }
        cluster
    }

    /// Advances the time to the next event and returns that event, if it is due by `end`.
    pub(crate) fn next_event(&mut self, end: u64) -> Option<Event> {
        let Some((at, event)) = self.queue.pop_by(end) else {
            self.judge_waits(end);
            self.now = if self.queue.is_empty() { self.now } else { end.max(self.now) };
            return None;
        };
        self.judge_waits(at);
        self.now = self.now.max(at);
        self.observer.tally.events += 1;
        Some(event)
    }

    pub(crate) fn server(&mut self) -> Server<'_> {
        Server { cluster: self }
    }

    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.machines.keys().copied().collect()
    }

    pub(crate) fn machine(&self, id: NodeId) -> &Machine {
        self.machines.get(&id).expect("only nodes that are there are named")
    }

    /// Whether snapshots and watch events are delayed. This is so in a quarter of the runs with
    /// gateways.
    pub(crate) fn is_late(&self, id: NodeId) -> bool {
        self.machine(id).process.as_ref().is_some_and(|process| process.mailbox.is_some())
            && Chance::stream(self.plan.seed, "late snapshots", 0, 0).percent(25)
    }

    /// What a running node has published.
    pub(crate) fn shared(&self, id: NodeId) -> Option<&Shared> {
        self.machine(id).process.as_ref().map(|process| &*process.shared)
    }

    pub(crate) fn machine_mut(&mut self, id: NodeId) -> &mut Machine {
        self.machines.get_mut(&id).expect("only nodes that are there are named")
    }

    pub(crate) fn mailbox(&mut self, id: NodeId) -> Option<&mut Mailbox> {
        self.machine_mut(id).process.as_mut()?.mailbox.as_mut()
    }

    /// The leader of the highest term.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        let leaders = self.machines.values().filter(|machine| machine.leads());
        leaders.max_by_key(|machine| machine.term()).map(|machine| machine.id)
    }

    pub(crate) fn resolve(&self, target: Target) -> NodeId {
        let leader = self.leader().unwrap_or(NodeId(1));
        match target {
            Target::Node(id) => NodeId((id - 1) % self.plan.machines() + 1),
            Target::Leader => leader,
            Target::Follower(place) => {
                let others: Vec<NodeId> =
                    self.ids().into_iter().filter(|id| *id != leader).collect();
                let place = place.checked_rem(others.len() as u64).unwrap_or(0);
                let place = usize::try_from(place).unwrap_or(0);
                others.get(place).copied().unwrap_or(leader)
            }
        }
    }

    /// Every membership that may be in effect on some node, now or later.
    pub(crate) fn memberships(&self) -> Vec<Membership> {
        let known = self.observer.known();
        let live = known.nodes.iter().filter(|(id, _)| !self.machine(**id).gone);
        let logs = live.flat_map(|(_, image)| [&image.log, &image.durable_log]);
        let newest = logs.chain([&known.committed]).filter_map(|log| log.membership().cloned());
        let processes = self.machines.values().filter_map(|machine| machine.process.as_ref());
        let newest =
            newest.chain(processes.map(|process| process.replica.node().status().membership));
        let mut all: Vec<Membership> = Vec::new();
        for membership in newest {
            let done = membership.completed();
            let learners = done.members.iter().filter(|it| it.role == MemberRole::Learner);
            let promotions: Vec<Change> = learners.map(|it| Change::Promote(it.id)).collect();
            // Learners may be promoted one at a time or all together.
            let promotions = promotions.chunks(1).chain([promotions.as_slice()]);
            let joint = promotions.filter_map(|them| done.changed(them, Index(0)).ok());
            let mut now: Vec<Membership> = joint.collect();
            now.extend([membership, done]);
            for one in now {
                let done = one.completed();
                for one in [one, done] {
                    if !one.members.is_empty() && !all.contains(&one) {
                        all.push(one);
                    }
                }
            }
        }
        all
    }

    /// Whether a quorum of voters, not counting `without`, still have their disks and checkpoints.
    /// This must hold even if a learner that has just lost its disk or checkpoint is promoted.
    pub(crate) fn can_go_on(&self, membership: &Membership, without: Option<NodeId>) -> bool {
        let there = |id| {
            let machine = self.machine(id);
            let away = machine.gone || machine.rotten || machine.absent;
            let away = away || machine.lacks_state();
            Some(id) != without && !away
        };
        let learners = membership.members.iter().filter(|it| it.role == MemberRole::Learner);
        let away = learners.map(|it| it.id).filter(|id| !there(*id));
        let away: Vec<Change> = away.map(Change::Promote).collect();
        let promoted = membership.completed().changed(&away, Index(0));
        is_quorum(membership, there) && promoted.is_ok_and(|them| is_quorum(&them, there))
    }

    pub(crate) fn limits(&self) -> Limits {
        let window = self.plan.knobs.window;
        let session_ttl_ms = self.plan.knobs.session_ttl_ms;
        let txn_ops = Limits::default().txn_ops + self.plan.workload.extra_steps;
        Limits { window, session_ttl_ms, txn_ops, ..Limits::default() }
    }

    pub(crate) fn welcome(&self, session: u64, node: NodeId) -> Welcome {
        let limits = self.limits();
        let leader = self.leader_of(node);
        let cluster = CLUSTER.to_owned();
        let version = String::new();
        let store = self.store_of(node).0;
        Welcome { session, node, leader, cluster, version, limits, store, next_id: 0 }
    }

    /// The store's id according to this node.
    pub(crate) fn store_of(&self, node: NodeId) -> StoreId {
        self.machine(node)
            .process
            .as_ref()
            .map_or(StoreId::UNKNOWN, |process| process.state.store())
    }

    /// Whether a node believes that it is still receiving new entries.
    pub(crate) fn is_kept_up(&self, node: NodeId) -> bool {
        let machine = self.machine(node);
        let now = machine.clock.at(self.now);
        machine.status().is_some_and(|status| status.is_kept_up(now))
    }

    pub(crate) fn leader_of(&self, node: NodeId) -> Option<Leader> {
        let id = self.machine(node).status()?.leader?;
        Some(Leader { id, address: format!("n{id}") })
    }

    /// The time that bytes take between a client and a node.
    pub(crate) fn latency(&mut self, conn: u64) -> u64 {
        let mean = self.plan.workload.latency_us;
        let client = self.conns.get(&conn).map(|known| known.client);
        let late = self.plan.workload.late_millionths;
        match client.and_then(|client| self.latencies.get_mut(&client)) {
            Some(chance) => {
                let usual = 1 + chance.around(mean);
                let late = chance.millionths(late) && !self.calm;
                if late { usual + chance.below(3_000_000) } else { usual }
            }
            None => 1,
        }
    }
}
