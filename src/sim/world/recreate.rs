//! A store that is made anew: the nodes' disks are emptied and they begin again at the same addresses,
//! while the clients live on, with their sessions and their watches. What is claimed of a run is
//! claimed of the new store by itself, and [I24](crate::invariants) of what is left of the old one.

use super::World;
use super::machine::Machine;
use super::network::Network;
use super::queue::{Event, Queue};
use crate::coverage::Sometimes;

/// Within this time a watch that began before its store had a number hears it, with its progress.
const HEARD_US: u64 = 3_000_000;
/// For so long clients call the new store.
const CALLS_US: u64 = 2_000_000;

impl World {
    /// No store is made anew in its first moments.
    pub(super) fn tell_the_number(&mut self) {
        if self.plan.made_anew {
            self.until(self.now + HEARD_US, |_| false);
        }
    }

    /// To be called when nothing is under way any more.
    pub(super) fn make_anew(&mut self) {
        let now = self.now;
        let seed = self.plan.seed;
        for id in self.ids() {
            // What was scheduled before is void.
            let epoch = self.machine(id).epoch + 1;
            let machine = Machine { epoch, ..Machine::new(&self.plan, id) };
            self.machines.insert(id, machine);
        }
        self.network = Network::new(seed, self.plan.nodes, self.plan.machines());
        self.network.calm = true;
        self.calm = false;
        self.silent = false;
        // What was on its way ends with the processes; each client notices that its connection does.
        self.queue = Queue::default();
        self.errands.clear();
        self.history.clear();
        self.doubts.clear();
        self.executed_at.clear();
        self.observer.store_recreated(now);
        self.tell_clocks();
        self.tell_what_fits_any_store();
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
        self.until(now + CALLS_US, |_| false);
    }
}
