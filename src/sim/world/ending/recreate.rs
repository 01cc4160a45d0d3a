//! Recreates the store: all nodes restart with empty disks at the same addresses, while clients
//! keep their sessions and watches. The usual claims are checked for the new store alone.
//! [I24](crate::invariants) checks the sessions and watches left from the old one.
//!
//! Some runs then restore one backup twice, in the same way. I45 checks the revisions.

use quorate_state::kv::{Jump, StateMachine};

use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::plan::Power;
use crate::world::World;
use crate::world::cluster::machine::{Machine, membership};
use crate::world::cluster::network::Network;
use crate::world::queue::{Event, Queue};

/// The time within which a progress report gives the store's id to a watch that began without it.
const HEARD_US: u64 = 3_000_000;
/// How long clients call the new store.
const CALLS_US: u64 = 2_000_000;

impl World {
    /// Waits until all watches know the store's id. Real stores are not recreated right after
    /// starting.
    pub(crate) fn tell_the_number(&mut self) {
        if self.cluster.plan.made_anew {
            self.until(self.cluster.now + HEARD_US, |_| false);
        }
    }

    /// Recreates the store, and perhaps restores a backup of the new one. Call this only when no
    /// work is in progress.
    pub(crate) fn make_anew(&mut self) {
        let start = self.cluster.now;
        self.replace_store(None);
        self.until(start + CALLS_US / 2, |_| false);
        let backup = self.cluster.leader().and_then(|id| self.cluster.machine(id).process.as_ref());
        let backup = backup.map(|process| process.state.point_in_time());
        self.until(start + CALLS_US, |_| false);
        self.end();
        let mut chance = Chance::stream(self.cluster.plan.seed, "restore", 0, 0);
        if let Some(backup) = backup.filter(|it| it.store().is_known() && chance.percent(40)) {
            let members = membership(self.cluster.plan.nodes);
            let restored = backup.point_in_time().restored(members, Jump::ToClock);
            self.cluster.check_restored_items(&backup, &restored);
            self.restore(&restored, &mut chance);
            self.restore(&restored, &mut chance);
        }
    }

    /// Starts all nodes from a restored state. The first leader often crashes while it raises the
    /// revision, so that the next one may or may not find that entry.
    fn restore(&mut self, restored: &StateMachine, chance: &mut Chance) {
        if self.cluster.observer.violation.is_some() {
            return;
        }
        self.cluster.is_restored = true;
        self.replace_store(Some(restored));
        // A newcomer asks for watches "from now" while the revision is still the backup's.
        self.clients.add_watcher(&mut self.cluster);
        self.until(self.cluster.now + self.time_limit(), |world| world.cluster.leader().is_some());
        self.until(self.cluster.now + chance.below(10_000), |_| false);
        if let Some(leader) = self.cluster.leader().filter(|_| chance.percent(60)) {
            if self
                .cluster
                .shared(leader)
                .is_some_and(|shared| shared.applied_summary().awaits_revision)
            {
                self.cluster.observer.sometimes(Sometimes::RestoreLostItsLeader);
            }
            self.cluster.crash(leader, chance.pick(&[Power::Process, Power::Synced]), 300_000);
        }
        self.until(self.cluster.now + CALLS_US, |_| false);
        self.end();
    }

    /// Restarts all nodes with new disks, which hold the restored state or nothing.
    fn replace_store(&mut self, restored: Option<&StateMachine>) {
        let now = self.cluster.now;
        let seed = self.cluster.plan.seed;
        for id in self.cluster.ids() {
            // A new epoch invalidates all earlier events.
            let epoch = self.cluster.machine(id).epoch + 1;
            let mut machine = Machine::new(&self.cluster.plan, id);
            machine.epoch = epoch;
            if let Some(state) = restored.filter(|_| !machine.joins) {
                machine.restore(state, &self.cluster.plan.knobs).expect("a new disk does not fail");
            }
            self.cluster.machines.insert(id, machine);
        }
        self.cluster.network =
            Network::new(seed, self.cluster.plan.nodes, self.cluster.plan.machines());
        self.cluster.network.calm = true;
        self.cluster.calm = false;
        self.cluster.silent = false;
        // Everything in flight is lost with the processes, and each client sees its connection
        // close.
        self.cluster.queue = Queue::default();
        self.operators.errands.clear();
        self.clients.history.clear();
        self.clients.doubts.clear();
        self.cluster.executed = 0;
        self.cluster.aim = Default::default();
        self.cluster.observer.store_recreated(now);
        if let Some(state) = restored {
            self.cluster.observer.store_restored(now, state.applied());
        }
        self.cluster.tell_clocks();
        if restored.is_none() {
            self.clients.tell_what_fits_any_store(&mut self.cluster);
        }
        for id in self.cluster.ids() {
            self.cluster.start(id);
        }
        let clients: Vec<u64> = self.clients.calling.keys().copied().collect();
        // A restored store has the items of earlier calls, whose values must not be drawn again.
        let has_items = restored.is_some() && self.cluster.plan.workload.queue_percent > 0;
        let seed = if has_items { seed ^ now } else { !seed };
        for id in clients {
            let habits = self.clients.habits_of(&self.cluster, seed, id);
            let Some(client) = self.clients.calling.get_mut(&id) else { continue };
            client.habits = habits;
            client.posted.clear();
            self.cluster.queue.push(now + 1, Event::Call { client: id });
        }
        self.clients.lose_all(&mut self.cluster);
        self.cluster.observer.sometimes(Sometimes::StoreRecreated);
    }
}
