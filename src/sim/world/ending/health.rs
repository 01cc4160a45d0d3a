//! Tests I30 by experiment. After a run, with the unhealed nodes still faulty, it stops as many
//! voters as the cluster reports that it can lose. A write must then succeed.

use bytes::Bytes;
use quorate_core::health::{Condition, Health, assess, report};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{Op, Put};
use quorate_raft::longest_lag;

use crate::chance::Chance;
use crate::global_state::is_quorum;
use crate::plan::Power;
use crate::world::World;
use crate::world::cluster::machine::Machine;
use crate::world::ending::{FOR_GOOD, PROBE};

/// The share of the runs that end with the experiment, which takes some virtual seconds.
const PERCENT: u64 = 25;

impl World {
    /// Runs the experiment in some runs. `core` lists the healed nodes.
    pub(crate) fn test_health(&mut self, core: &[NodeId]) {
        let mut chance = Chance::stream(self.cluster.plan.seed, "health", 0, 0);
        if self.cluster.observer.violation.is_some() || !chance.percent(PERCENT) {
            return;
        }
        self.wait_until_faults_show();
        let Some(health) = self.await_health(core) else { return };
        let voters = health.members.iter().filter(|it| it.votes).map(|it| it.member.id);
        let mut left: Vec<NodeId> = voters.filter(|id| core.contains(id)).collect();
        for _ in 0..health.may_lose.unwrap_or(0).min(left.len()) {
            let place = usize::try_from(chance.below(left.len() as u64)).unwrap_or(0);
            self.cluster.crash(left.swap_remove(place), Power::Synced, FOR_GOOD);
        }
        let can_spare = |spared: &NodeId| {
            let stays = |id| id != *spared && left.contains(&id);
            self.cluster.memberships().iter().all(|members| is_quorum(members, stays))
        };
        if !left.is_empty() && left.iter().all(can_spare) {
            let text = format!("\"{}\" was reported, and one more may fail", health.summary());
            return self.cluster.observer.violated("I30", text);
        }
        self.write_after(&health);
    }

    fn wait_until_faults_show(&mut self) {
        let timeout = std::time::Duration::from_millis(self.cluster.plan.knobs.election_timeout_ms);
        let shown =
            |machine: &Machine| machine.clock.at(self.cluster.now) + longest_lag(timeout) + timeout;
        let ends: Vec<_> = self.cluster.machines.values().map(shown).collect();
        self.until(self.cluster.now + self.time_limit(), |world| {
            world
                .cluster
                .machines
                .values()
                .zip(&ends)
                .all(|(it, end)| it.clock.at(world.cluster.now) >= *end)
        });
    }

    /// Waits until the report shows every healed member as healthy. A false alarm must not persist.
    fn await_health(&mut self, core: &[NodeId]) -> Option<Health> {
        let shows_core = |world: &Self| world.is_still(core) && world.is_reported_well(core);
        let is_shown = self.until(self.cluster.now + self.time_limit(), shows_core);
        let health = self.health(core);
        if !is_shown && self.cluster.observer.violation.is_none() {
            let text = format!("{core:?} are healthy, but the report is {:?}", health.faults());
            self.cluster.observer.violated("I30", text);
        }
        self.cluster.observer.violation.is_none().then_some(health)
    }

    /// Whether the report shows no fault of these nodes, or of a link.
    pub(super) fn is_reported_well(&self, core: &[NodeId]) -> bool {
        let health = self.health(core);
        let mut healed = health.members.iter().filter(|it| core.contains(&it.member.id));
        let is_known = health.may_lose.is_some() && health.broken_links.is_empty();
        is_known && healed.all(|it| it.condition == Condition::Well)
    }

    /// Only healed nodes are asked: the leader must find out about the others.
    pub(super) fn health(&self, core: &[NodeId]) -> Health {
        let machines = core.iter().map(|id| self.cluster.machine(*id));
        let reports =
            machines.filter_map(|it| Some(report(it.status()?, it.clock.at(self.cluster.now))));
        assess(&reports.collect::<Vec<_>>().iter().collect::<Vec<_>>())
    }

    fn write_after(&mut self, health: &Health) {
        // Remove the watchers: while clients were silent, their open connections dropped frames,
        // which no real stream does.
        self.clients.watchers.clear();
        self.cluster.silent = false;
        self.clients.wake(&mut self.cluster, PROBE);
        let key = Bytes::from_static(b"probe0");
        self.ask(&Op::Put(Put { value: key.clone(), key, lease: 0, return_previous: false }));
        if let Some(violation) =
            self.cluster.observer.violation.as_mut().filter(|it| it.invariant == "L2")
        {
            violation.invariant = "I30".to_owned();
            violation.what = format!(
                "\"{}\" was reported, that many voters were ended, and a write fails",
                health.summary()
            );
        }
    }
}
