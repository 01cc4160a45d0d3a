//! Recreates the store: all nodes restart with empty disks at the same addresses, while clients
//! keep their sessions and watches. The usual claims are checked for the new store alone.
//! [I24](crate::invariants) checks the sessions and watches left from the old one.
//!
//! Some runs then restore one backup twice, in the same way. I45 checks the revisions.

use quorate_core::kv::{Jump, StateMachine};

use super::World;
use super::checkpoint::Checkpoint;
use super::machine::{Machine, membership};
use super::network::Network;
use super::queue::{Event, Queue};
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::plan::Power;

/// The time within which a progress report gives the store's id to a watch that began without it.
const HEARD_US: u64 = 3_000_000;
/// How long clients call the new store.
const CALLS_US: u64 = 2_000_000;

impl World {
    /// Waits until all watches know the store's id. Real stores are not recreated right after
    /// starting.
    pub(super) fn tell_the_number(&mut self) {
        if self.plan.made_anew {
            self.until(self.now + HEARD_US, |_| false);
        }
    }

    /// Recreates the store, and perhaps restores a backup of the new one. Call this only when no
    /// work is in progress.
    pub(super) fn make_anew(&mut self) {
        let start = self.now;
        self.replace_store(None);
        self.until(start + CALLS_US / 2, |_| false);
        let backup = self.leader().and_then(|id| self.machine(id).process.as_ref());
        let backup = backup.map(|process| process.state.point_in_time());
        self.until(start + CALLS_US, |_| false);
        self.end();
        let mut chance = Chance::stream(self.plan.seed, "restore", 0, 0);
        if let Some(backup) = backup.filter(|it| it.store().is_known() && chance.percent(40)) {
            let members = membership(self.plan.nodes);
            let restored = backup.restored(members, Jump::ToClock);
            self.restore(&restored, &mut chance);
            self.restore(&restored, &mut chance);
        }
    }

    /// Starts all nodes from a restored state. The first leader often crashes while it raises the
    /// revision, so that the next one may or may not find that entry.
    fn restore(&mut self, restored: &StateMachine, chance: &mut Chance) {
        if self.observer.violation.is_some() {
            return;
        }
        self.is_restored = true;
        self.replace_store(Some(restored));
        // A newcomer asks for watches "from now" while the revision is still the backup's.
        self.add_watcher();
        self.until(self.now + self.patience(), |world| world.leader().is_some());
        self.until(self.now + chance.below(10_000), |_| false);
        if let Some(leader) = self.leader().filter(|_| chance.percent(60)) {
            if self.shared(leader).is_some_and(|shared| shared.mark().awaits_revision) {
                self.observer.sometimes(Sometimes::RestoreLostItsLeader);
            }
            self.crash(leader, chance.pick(&[Power::Process, Power::Synced]), 300_000);
        }
        self.until(self.now + CALLS_US, |_| false);
        self.end();
    }

    /// Restarts all nodes with new disks, which hold the restored state or nothing.
    fn replace_store(&mut self, restored: Option<&StateMachine>) {
        let now = self.now;
        let seed = self.plan.seed;
        for id in self.ids() {
            // A new epoch invalidates all earlier events.
            let epoch = self.machine(id).epoch + 1;
            let mut machine = Machine { epoch, ..Machine::new(&self.plan, id) };
            if let Some(state) = restored.filter(|_| !machine.joins) {
                machine.checkpoint = Some(Checkpoint::of(state, &machine.files));
                machine.fresh = false;
            }
            self.machines.insert(id, machine);
        }
        self.network = Network::new(seed, self.plan.nodes, self.plan.machines());
        self.network.calm = true;
        self.calm = false;
        self.silent = false;
        // Everything in flight is lost with the processes, and each client sees its connection
        // close.
        self.queue = Queue::default();
        self.errands.clear();
        self.history.clear();
        self.doubts.clear();
        self.executed_at.clear();
        self.observer.store_recreated(now);
        if let Some(state) = restored {
            self.observer.store_restored(now, state.applied());
        }
        self.tell_clocks();
        if restored.is_none() {
            self.tell_what_fits_any_store();
        }
        for id in self.ids() {
            self.start(id);
        }
        let clients: Vec<u64> = self.clients.keys().copied().collect();
        for id in clients {
            let habits = self.habits_of(!seed, id);
            let Some(client) = self.clients.get_mut(&id) else { continue };
            client.habits = habits;
            client.posted.clear();
            self.queue.push(now + 1, Event::Call { client: id });
        }
        self.lose_all();
        self.observer.sometimes(Sometimes::StoreRecreated);
    }
}
