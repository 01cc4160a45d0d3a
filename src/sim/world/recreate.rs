//! Recreates the store: all nodes restart with empty disks at the same addresses, while clients
//! keep their sessions and watches. The usual claims are checked for the new store alone.
//! [I24](crate::invariants) checks the sessions and watches left from the old one.

use super::World;
use super::machine::Machine;
use super::network::Network;
use super::queue::{Event, Queue};
use crate::coverage::Sometimes;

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

    /// Recreates the store. Call this only when no work is in progress.
    pub(super) fn make_anew(&mut self) {
        let now = self.now;
        let seed = self.plan.seed;
        for id in self.ids() {
            // A new epoch invalidates all earlier events.
            let epoch = self.machine(id).epoch + 1;
            let machine = Machine { epoch, ..Machine::new(&self.plan, id) };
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
