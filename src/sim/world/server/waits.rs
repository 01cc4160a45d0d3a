//! Compares the open waits of a node with the keys in its state: its notices are true (I61), and no
//! waiter sleeps (I62).

use std::time::Duration;

use quorate_protocol::types::{Moment, NodeId};
use quorate_protocol::wire::client::{ItemState, Success, Wait, WaitState};
use quorate_state::kv::StateMachine;
use quorate_state::watch::Notice;

use super::Server;
use crate::coverage::Sometimes;
use crate::lock_workload;
use crate::world::cluster::audit::queue_items::{items_of, keys_under};

/// An unused wake passes on after 300 ms at the latest.
const LONGEST_SLEEP: Duration = Duration::from_millis(300);
/// The periodic checks that a node gets after that time, since it may have been paused.
const CHECKS: u64 = 4;

/// A wait that its node has not ended.
pub(crate) struct OpenWait {
    wait: Wait,
    /// What the node has said last.
    reported: WaitState,
    /// What was true at the last check, with the revision then.
    truth: Option<(u64, WaitState)>,
    /// Since when it has deserved a notice, and at how many checks.
    overdue: Option<(Moment, u64)>,
}

impl OpenWait {
    pub(super) fn new(wait: &Wait) -> Self {
        Self { wait: wait.clone(), reported: WaitState::Waiting, truth: None, overdue: None }
    }
}

/// What is true of a wait in this state. The workload's lock has one slot.
pub(crate) fn state_of(wait: &Wait, state: &StateMachine) -> WaitState {
    match wait {
        Wait::Item { queue } => {
            let mut items = items_of(state).into_iter();
            let has_ready =
                items.any(|it| it.queue == *queue && it.reported.state == ItemState::Ready);
            if has_ready { WaitState::Ready } else { WaitState::Waiting }
        }
        Wait::Turn { fence, .. } if state.revision() < *fence => WaitState::Waiting,
        Wait::Turn { place, fence, .. } => {
            let wait_queue = keys_under(state, lock_workload::PREFIX);
            if wait_queue.get(place).is_none_or(|entry| entry.create_revision != *fence) {
                return WaitState::Gone;
            }
            let is_first = wait_queue.values().all(|entry| entry.create_revision >= *fence);
            if is_first { WaitState::Turn } else { WaitState::Waiting }
        }
    }
}

impl Server<'_> {
    /// Checks a notice that a node has just made, if it is one of a wait.
    pub(super) fn check_notice(&mut self, node: NodeId, conn: u64, id: u64, notice: &Notice) {
        let Some(known) = self.cluster.conns.get_mut(&conn) else { return };
        let Some(OpenWait { wait, .. }) = known.waits.remove(&id) else { return };
        let (Notice::Wait(reported) | Notice::Answer(Ok(Success::Wait(reported)))) = *notice else {
            return;
        };
        if !reported.is_final() {
            known.waits.insert(id, OpenWait { reported, ..OpenWait::new(&wait) });
        }
        let Some(process) = &self.cluster.machine(node).process else { return };
        let truth = state_of(&wait, &process.state);
        if reported != WaitState::Waiting && reported != truth {
            let what = format!("node {node} says {reported:?} instead of {truth:?} to {wait:?}");
            self.cluster.observer.violated("I61", what);
        }
        if matches!(notice, Notice::Wait(WaitState::Turn)) {
            self.cluster.observer.sometimes(Sometimes::LockHandedOver);
        }
        if matches!(notice, Notice::Wait(WaitState::Ready)) {
            self.cluster.observer.sometimes(Sometimes::WaiterWoken);
            // The others may sleep until this wake has been used, or passes on.
            let here = self.cluster.conns.values_mut().filter(|known| known.node == node);
            let others = here.flat_map(|known| known.waits.values_mut());
            others.filter(|it| it.wait == wait).for_each(|it| it.overdue = None);
        }
    }

    /// Call it after each periodic check of a node's waits.
    pub(crate) fn check_sleepers(&mut self, node: NodeId) {
        let cluster = &mut *self.cluster;
        let Some(machine) = cluster.machines.get(&node) else { return };
        let Some(process) = &machine.process else { return };
        let now = machine.clock.at(cluster.now);
        let here =
            cluster.conns.values_mut().filter(|it| it.node == node && it.epoch == machine.epoch);
        for open in here.flat_map(|known| known.waits.values_mut()) {
            let revision = process.state.revision();
            open.truth.take_if(|(at, _)| *at != revision);
            let look = || (revision, state_of(&open.wait, &process.state));
            let (_, truth) = *open.truth.get_or_insert_with(look);
            let (since, checks) = open.overdue.unwrap_or((now, 0));
            let checks = checks + u64::from(now.since(since) > LONGEST_SLEEP);
            open.overdue = (truth != open.reported).then_some((since, checks));
            if truth != open.reported && checks > CHECKS {
                let what = format!("node {node} does not say {truth:?} to {:?}", open.wait);
                cluster.observer.violated("I62", what);
            }
        }
    }
}
