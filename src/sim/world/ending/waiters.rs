//! L8: after healing, due items become ready, and every waiter hears what it waits for.

use quorate_protocol::types::NodeId;

use crate::world::World;
use crate::world::cluster::audit::queue_items::items_of;
use crate::world::server::waits::state_of;

/// How long an unused wake takes to pass on, by the slowest clock.
const WAKE_US: u64 = 700_000;

impl World {
    /// Checks L8, and then ends all waits.
    pub(crate) fn await_waiters(&mut self, core: &[NodeId]) {
        if self.cluster.plan.workload.queue_percent == 0 {
            return;
        }
        let began = self.cluster.now;
        let waiters = self.clients.waits_within(&self.cluster, core).count() as u64;
        let end = began + 2 * self.time_limit() + waiters * WAKE_US;
        self.until(end, |world| world.overdue(core, began).is_none());
        if let Some(overdue) = self.overdue(core, began) {
            self.cluster.observer.violated("L8", format!("after all had healed, {overdue}"));
        }
        self.clients.end_waits(&mut self.cluster);
    }

    /// Describes an item that was due at the true time `began`, or a waiter that has not heard.
    fn overdue(&self, core: &[NodeId], began: u64) -> Option<String> {
        let cluster = &self.cluster;
        let Some((leader, _)) = self.common_leader(core) else {
            return Some("there is no leader".to_owned());
        };
        let state = &cluster.machine(leader.id).process.as_ref()?.state;
        let due_ms = (cluster.unix_us(leader.id) - (cluster.now - began)) / 1_000;
        if let Some(item) =
            items_of(state).iter().find(|it| (1..due_ms).contains(&it.reported.due_ms))
        {
            return Some(format!("{:?} is still delayed", item.reported));
        }
        // A client whose token stays revoked cannot connect.
        let has_tokens = cluster.plan.workload.token_admins > 0;
        let mut waits = self.clients.waits_within(cluster, core).filter(|_| !has_tokens);
        let (client, waiting) = waits.find(|(_, it)| state_of(&it.wait, state) != it.reported)?;
        Some(format!("client {client} has only heard {:?} of {:?}", waiting.reported, waiting.wait))
    }
}
