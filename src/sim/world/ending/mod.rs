//! The end of a run: heals the faults and checks that the cluster recovers. It must have one leader
//! and identical replicas, answer every client, serve new writes and reads, and still hold every
//! acknowledged write.
//!
//! In this file, `core` is the set of nodes that are healed.

use bytes::Bytes;
use quorate_protocol::client::{Config, Outcome};
use quorate_protocol::types::{Index, MemberRole, Membership, NodeId};
use quorate_protocol::wire::client::{ErrorCode, Get, Op, Put};
use quorate_raft::Status;

use crate::bank;
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::global_state::is_quorum;
use crate::plan::{Ending, Power};
use crate::world::World;
use crate::world::cluster::machine::Machine;

mod failover;
mod final_checks;
mod health;
mod idle_client;
mod priorities;
pub(super) mod quiet;
mod recreate;
mod self_repair;
mod waiters;

/// The id of the client that probes the cluster at the end.
pub(crate) const PROBE: u64 = 1_000_000;

/// A time that no run reaches.
pub(crate) const FOR_GOOD: u64 = u64::MAX / 4;

impl World {
    /// Heals the cluster, waits for it to settle, probes it and runs the final checks.
    pub(crate) fn end(&mut self) {
        if self.cluster.observer.violation.is_some() {
            return;
        }
        self.cluster.wellness.disturb();
        let core = self.heal();
        if self.cluster.has_bad_day {
            self.await_repaired(&core);
        }
        self.settle(&core);
        self.await_preferred_leader(&core);
        self.probe(&core);
        if self.cluster.plan.swarm.freezes_leader {
            self.freeze_leader(&core);
        }
        self.await_waiters(&core);
        self.await_watches(&core);
        if self.cluster.plan.idle_ms > 0
            && let Some((leader, well)) = self.common_leader(&core)
        {
            self.idle(leader.id, &well);
        }
        self.tell_the_number();
        self.cluster.silent = true;
        self.settle(&core);
        // Give late requests time to be answered. Followers trim their logs only once a heartbeat
        // has told them that no member lags any more.
        let end = self.cluster.now + self.time_limit();
        self.until(end, |world| {
            world.nobody_waits(&core)
                && world.is_still(&core)
                && world.overlong_log(&core).is_none()
        });
        self.report_waiters(&core);
        self.finish(&core);
        if !self.cluster.plan.made_anew {
            self.test_health(&core);
        }
    }

    /// The longest time that a healed cluster may take to recover.
    fn recovery_us(&self) -> u64 {
        let knobs = &self.cluster.plan.knobs;
        let slowest =
            self.cluster.plan.clock_rates.iter().min().copied().unwrap_or(1_000_000).max(1);
        let elections = 40 * knobs.election_timeout_ms * 1_000 * 1_000_000 / slowest;
        // With tiny batches, each round carries only one entry.
        let log = self.cluster.observer.known().committed.last().index.0 + 100;
        let entries = if knobs.batch_entries <= 3 || knobs.batch_bytes <= 1_000 { log } else { 64 };
        let applies = if knobs.apply_bytes <= 2_000 { log } else { 64 };
        elections + (entries + applies) * self.step_us()
    }

    /// The longest time that a client of a healed cluster may wait. It may try each silent node.
    pub(crate) fn time_limit(&self) -> u64 {
        self.recovery_us() + self.cluster.plan.machines() * leaving_us()
    }

    /// A generous bound on the time that it takes to commit and apply an entry.
    fn step_us(&self) -> u64 {
        let knobs = &self.cluster.plan.knobs;
        let network = &self.cluster.plan.network;
        let disks = &self.cluster.plan.disks;
        let trip = network.delay_us + 4 * network.jitter_us;
        let sync =
            (disks.sync_us + 4 * disks.jitter_us) * if disks.slow_millionths > 0 { 20 } else { 1 };
        2 * trip + 2 * sync + 2 * knobs.drain_us + knobs.apply_us + 1_000
    }

    /// Chooses the nodes to heal: all that are not lost, or a random set that is a quorum of every
    /// current or upcoming membership.
    fn choose_core(&self, chance: &mut Chance) -> Vec<NodeId> {
        let there =
            self.cluster.machines.values().filter(|machine| !machine.gone && !machine.absent);
        let mut core: Vec<NodeId> = there.map(|machine| machine.id).collect();
        // A node without its checkpoint cannot lead, so heal every node that can.
        let lacks = self.cluster.machines.values().any(Machine::lacks_state);
        if lacks || self.cluster.is_restored || self.cluster.plan.ending == Ending::All {
            return core;
        }
        let memberships = self.cluster.memberships();
        loop {
            // Reachable learners may be promoted, together or one by one.
            let learns = |id: NodeId| memberships.iter().any(|members| learns(members, id));
            let without = |id: NodeId| {
                if learns(id) {
                    return false;
                }
                memberships
                    .iter()
                    .all(|members| is_quorum(members, |it| it != id && core.contains(&it)))
            };
            let spare: Vec<NodeId> = core.iter().copied().filter(|id| without(*id)).collect();
            if spare.is_empty() {
                return core;
            }
            let place = usize::try_from(chance.below(spare.len() as u64)).unwrap_or(0);
            let goes = spare.get(place).copied();
            core.retain(|id| Some(*id) != goes);
        }
    }

    fn heal(&mut self) -> Vec<NodeId> {
        // Corruption is detected only at a start, so restart those nodes now.
        let rotten: Vec<NodeId> = self
            .cluster
            .machines
            .values()
            .filter(|machine| machine.rotten)
            .map(|machine| machine.id)
            .collect();
        rotten.into_iter().for_each(|id| self.cluster.start(id));
        self.cluster.calm = true;
        self.cluster.raise_quotas();
        self.cluster.machines.values_mut().for_each(|machine| machine.directory_lost_until = 0);
        let clients: Vec<u64> = self.clients.calling.keys().copied().collect();
        clients.into_iter().for_each(|id| self.clients.ask_again(&mut self.cluster, id));
        self.cluster.network.calm = true;
        self.cluster.network.storm = (0, 0);
        let mut chance = Chance::stream(self.cluster.plan.seed, "ending", 0, 0);
        let core = self.choose_core(&mut chance);
        let now = self.cluster.now;
        if let Some(story) = &mut self.cluster.observer.story {
            let names: Vec<String> = core.iter().map(|id| format!("n{id}")).collect();
            story.tell(now, format!("== heals: {}", names.join(", ")));
        }
        for id in self.cluster.ids() {
            self.cluster.free_disk(id);
            let machine = self.cluster.machine_mut(id);
            machine.paused_until = machine.paused_until.min(now);
            machine.stalled_until = machine.stalled_until.min(now);
            machine.slow = 1;
            machine.armed = None;
        }
        self.cluster.queue.release(now);
        self.repair(&core, &mut chance);
        for id in &core {
            self.cluster.start(*id);
            // Clear disk faults that are armed but have not fired yet.
            let knobs = self.cluster.plan.knobs.clone();
            self.cluster
                .machine_mut(*id)
                .set_disk_faults(&knobs, quorate_core::fs::memory::Faults::default());
        }
        core
    }

    /// Repairs the links between healed nodes. The other nodes are stopped, cut off in one or both
    /// directions, or left with a hung disk.
    fn repair(&mut self, core: &[NodeId], chance: &mut Chance) {
        let mut open = Vec::new();
        let ids = self.cluster.ids();
        let manner: Vec<(NodeId, u64)> = ids.iter().map(|id| (*id, chance.below(5))).collect();
        for (id, manner) in &manner {
            match manner {
                _ if core.contains(id) => {}
                0 => self.cluster.crash(*id, Power::Synced, FOR_GOOD),
                3 => self.cluster.machine_mut(*id).stalled_until = FOR_GOOD,
                _ => {}
            }
        }
        for (from, out) in &manner {
            for (to, into) in manner.iter().filter(|(to, _)| to != from) {
                let inside = core.contains(from) && core.contains(to);
                // 1: can only send; 2: can only receive; 3: can do both; any other value: can do
                // neither.
                let speaks = core.contains(to) && [1, 3].contains(out) && !core.contains(from);
                let listens = core.contains(from) && [2, 3].contains(into) && !core.contains(to);
                let cuts = u64::from(!(inside || speaks || listens));
                if let Some(link) = self.cluster.network.link(*from, *to) {
                    link.cuts = cuts;
                    link.clogs = 0;
                }
                open.push((*from, *to));
            }
        }
        for (from, to) in open {
            self.cluster.release_link(from, to);
        }
    }

    /// The leader that all healed members follow, once no membership change is in progress. A
    /// leader with a hung disk also counts, as long as it has nothing to write.
    pub(crate) fn common_leader(&self, core: &[NodeId]) -> Option<(&Status, Vec<NodeId>)> {
        let leader = self.cluster.machines.values().filter_map(Machine::status);
        let leader = leader.filter(|status| status.settled).max_by_key(|status| status.term)?;
        let members = &leader.membership;
        let changes = members.is_joint() || !leader.membership_committed;
        let changes = changes || !members.votes(leader.id);
        let well = core.iter().copied().filter(|id| members.member(*id).is_some());
        let well: Vec<NodeId> = well.collect();
        let follows = |id: &NodeId| {
            let status = self.cluster.machine(*id).status();
            status.is_some_and(|s| s.term == leader.term && s.leader == Some(leader.id))
        };
        (!changes && well.iter().all(follows)).then_some((leader, well))
    }

    /// Whether all healed members follow one leader and have applied `up_to`, and no call is
    /// pending.
    fn is_settled(&self, core: &[NodeId], up_to: Index) -> bool {
        let Some((_, well)) = self.common_leader(core) else { return false };
        let applied = |id: &NodeId| self.cluster.machine(*id).status().map(|status| status.applied);
        let level = well.iter().all(|id| applied(id).is_some_and(|applied| applied >= up_to));
        level && self.clients.calling.values().all(|client| client.open.is_empty())
    }

    /// Whether the cluster is settled, no work is in progress and all logs end at the same index.
    pub(crate) fn is_still(&self, core: &[NodeId]) -> bool {
        let Some((leader, well)) = self.common_leader(core) else { return false };
        let ends = |id: &NodeId| self.cluster.machine(*id).status().map(|status| status.last_index);
        let last = leader.last_index;
        let quiet =
            well.iter().all(|id| self.cluster.machine(*id).is_quiet() && ends(id) == Some(last));
        quiet && self.is_settled(core, last)
    }

    fn nobody_waits(&self, core: &[NodeId]) -> bool {
        core.iter().all(|id| {
            self.cluster
                .machine(*id)
                .process
                .as_ref()
                .is_none_or(|process| process.replica.waiting() == 0 && process.work.is_empty())
        })
    }

    /// I51: no request is left. Only a removed node may keep a read whose index it never gets.
    fn report_waiters(&mut self, core: &[NodeId]) {
        let members = self.common_leader(core).map(|(_, well)| well).unwrap_or_default();
        for id in core {
            let Some(process) = &self.cluster.machine(*id).process else { continue };
            let oldest = process.waits.oldest();
            if process.replica.waiting() > 0 || oldest.is_some() && members.contains(id) {
                let what = format!("node {id} never answers a request: {oldest:?}");
                self.cluster.observer.violated("I51", what);
            }
        }
    }

    /// Waits for a single leader, then for all healed members to reach the end of its log at that
    /// time. Once clients are silent, waits for the log to stop growing.
    fn await_settled(&mut self, core: &[NodeId]) -> bool {
        // The calls of a client that knows no healed node end only at their deadline.
        let deadline_us = self.cluster.plan.workload.deadline_ms * 1_000;
        let end = self.cluster.now + self.time_limit() + deadline_us;
        if self.cluster.silent {
            return self.until(end, |world| world.is_still(core));
        }
        let mut goal = None;
        self.until(end, |world| {
            let Some((leader, _)) = world.common_leader(core) else { return false };
            // A new leader may have a different, shorter log.
            let known = goal.filter(|(term, _)| *term == leader.term);
            let (_, up_to) = *goal.insert(known.unwrap_or((leader.term, leader.last_index)));
            world.is_settled(core, up_to)
        })
    }

    /// Whether a healed member needs a snapshot only because the plan lets the log keep so little.
    /// Any entry that is written during a transfer, such as a promotion, then forces another
    /// transfer.
    fn has_member_left_behind(&self, core: &[NodeId]) -> bool {
        self.common_leader(core)
            .is_some_and(|(leader, well)| well.iter().any(|id| self.is_left_behind(leader, *id)))
    }

    /// Checks L1. If a member is left behind, the cluster gets the same time to settle a second
    /// time.
    pub(crate) fn settle(&mut self, core: &[NodeId]) {
        let began = self.cluster.now;
        let settled = self.await_settled(core)
            || (self.has_member_left_behind(core) && self.await_settled(core));
        if settled || self.cluster.observer.violation.is_some() {
            return;
        }
        let states = core.iter().map(|id| match self.cluster.machine(*id).status() {
            Some(status) => format!(
                "n{id} {} of term {}, leader {:?}, commit {}, applied {}, last {}, {}{}",
                status.role.as_str(),
                status.term,
                status.leader.map(|id| id.0),
                status.commit,
                status.applied,
                status.last_index,
                crate::run_log::members_words(&status.membership),
                self.cluster
                    .machine(*id)
                    .under_way()
                    .iter()
                    .map(|what| format!(", {what}"))
                    .collect::<String>()
            ),
            None => format!("n{id} down"),
        });
        let states: Vec<String> = states.collect();
        let open: usize = self.clients.calling.values().map(|client| client.open.len()).sum();
        let text = format!(
            "{} ms after all had healed there is not one leader with equal members and everyone \
             answered: {}; {open} calls open",
            (self.cluster.now - began) / 1_000,
            states.join("; ")
        );
        self.cluster.observer.violated("L1", text);
    }

    /// A separate client makes new writes and reads in sequence, and reads every key that was used.
    fn probe(&mut self, core: &[NodeId]) {
        let mut keys: Vec<Bytes> = self
            .clients
            .history
            .iter()
            .filter_map(|operation| operation.op.key().cloned())
            .collect();
        keys.sort();
        keys.dedup();
        let well = self.common_leader(core).map_or_else(|| core.to_vec(), |(_, well)| well);
        let endpoints = well.iter().map(|id| format!("n{id}")).collect();
        let chance = Chance::stream(self.cluster.plan.seed, "probe", 0, 0);
        self.clients.add_client_of(&mut self.cluster, PROBE, endpoints, chance);
        if let Some(client) = self.clients.calling.get_mut(&PROBE) {
            client.done = true;
        }
        for number in 0..10 {
            let key = Bytes::from(format!("probe{number}"));
            let value = key.clone();
            let put = Put { key: key.clone(), value, lease: 0, return_previous: false };
            self.ask(&Op::Put(put));
            self.ask(&Op::Get(Get { key, ..Get::default() }));
        }
        for key in keys {
            self.ask(&Op::Get(Get { key, ..Get::default() }));
        }
        if self.cluster.plan.workload.bank_percent > 0 {
            self.ask(&bank::read_all());
        }
        if self.cluster.observer.violation.is_none() {
            let all = self.cluster.machines.values().all(|it| it.absent || core.contains(&it.id));
            let what = if all { Sometimes::WholeAgain } else { Sometimes::QuorumServedAlone };
            self.cluster.observer.sometimes(what);
        }
    }

    /// Waits for all watches to catch up at the healed nodes. Leaving an unhealed node can take a
    /// few seconds, and a watch may try all nodes twice before it knows that its revision is
    /// compacted.
    fn await_watches(&mut self, core: &[NodeId]) {
        let each_us = 5_000_000 + 2_000 * self.cluster.plan.workload.silence_ms;
        let end = self.cluster.now + self.time_limit() + 2 * self.cluster.plan.machines() * each_us;
        if !self.until(end, |world| world.clients.undelivered(&world.cluster, core).is_none())
            && let Some(undelivered) = self.clients.undelivered(&self.cluster, core)
        {
            self.cluster.observer.violated("L4", format!("after all had healed, {undelivered}"));
        }
    }

    /// Makes one call that must succeed. Retries if the session expires, which a slow disk can
    /// cause. Also retries if a single clock advance fills the leader's queue, because with slow
    /// links an advance is nearly always in flight. No real node can have such a small queue.
    pub(crate) fn ask(&mut self, op: &Op) {
        let time_limit = self.time_limit();
        let mut outcome = None;
        for _ in 0..10 {
            if self.cluster.observer.violation.is_some() {
                return;
            }
            if let Some(client) = self.clients.calling.get_mut(&PROBE) {
                client.newest = None;
            }
            self.clients.submit(&mut self.cluster, PROBE, op.clone(), time_limit / 1_000);
            let ended = |world: &Self| {
                world.clients.calling.get(&PROBE).is_some_and(|client| client.newest.is_some())
            };
            self.until(self.cluster.now + time_limit + 1_000_000, ended);
            outcome = self.clients.calling.get(&PROBE).and_then(|client| client.newest.clone());
            let expired = matches!(&outcome, Some(Outcome::Unknown { reason, .. })
                if reason.contains("session has expired"));
            let had_no_room = self.cluster.plan.knobs.uncommitted_bytes == 1
                && matches!(&outcome, Some(Outcome::NotExecuted(failure))
                    if failure.code == ErrorCode::Overloaded);
            if !expired && !had_no_room {
                break;
            }
        }
        if !matches!(outcome, Some(Outcome::Done(_))) {
            let words = crate::run_log::op_words(op);
            self.cluster
                .observer
                .violated("L2", format!("after all had healed, `{words}` gives {outcome:?}"));
        }
    }
}

/// How long a client takes to leave a silent node for the next one.
fn leaving_us() -> u64 {
    let Config { silence, backoff_max, .. } = Config::default();
    u64::try_from((silence + backoff_max).as_micros()).expect("a few seconds")
}

fn learns(members: &Membership, id: NodeId) -> bool {
    members.member(id).is_some_and(|member| member.role == MemberRole::Learner)
}
