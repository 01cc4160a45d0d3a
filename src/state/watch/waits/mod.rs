//! The waits of one node: for items of queues (`wakes.rs`), and for turns in locks and elections
//! (`turns.rs`). They share the watches' connections, limits and delivery (`../wait_requests.rs`).
//!
//! # What it promises
//! * Every notice follows from the applied state alone, so it needs neither the history nor a leader.
//! * A change costs nothing for the waits of other locks, elections and queues, and no more for
//!   many waiters than for one.
//! * A wait gets at most two notices, so they need no queue of their own.
//!
//! # What it leaves out
//! Waits are not replicated: clients send them again on each connection. Each node wakes its own
//! waiters, so an item can wake one at every node that has any.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::rights::shown;
use quorate_protocol::wire::client::{Failure, Wait, WaitState};

use super::WatchId;
use crate::kv::{NameHash, Place, StateMachine, Touch};
use turns::Turns;
use wakes::Wakes;

mod turns;
mod wakes;

/// Notices in the order in which they are to be sent. A wait with a final state has ended.
pub(super) type Woken = Vec<(WatchId, WaitState)>;

/// Something that may have changed for some waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Check {
    /// Whether this place still exists.
    Place(Place),
    /// Who holds this wait queue.
    WaitQueue(NameHash),
    /// Which items of this queue are ready.
    Queue(NameHash),
}

/// All waits of a node.
#[derive(Debug, Default)]
pub(super) struct Waits {
    turns: Turns,
    wakes: Wakes,
    /// How many touches of the state have been seen; `None` if the state was replaced.
    seen: Option<u64>,
    due: BTreeSet<Check>,
    /// What must be checked again after a while, even if no key changes.
    periodic: BTreeSet<Check>,
}

impl Waits {
    pub(super) fn is_empty(&self) -> bool {
        self.turns.is_empty() && self.wakes.is_empty()
    }

    pub(super) fn contains(&self, name: WatchId) -> bool {
        self.turns.contains(name) || self.wakes.contains(name)
    }

    /// All waits, in no particular order.
    pub(super) fn names(&self) -> impl Iterator<Item = WatchId> {
        self.between((0, 0), (u64::MAX, u64::MAX))
    }

    pub(super) fn of_connection(&self, connection: u64) -> impl Iterator<Item = WatchId> {
        self.between((connection, 0), (connection, u64::MAX))
    }

    fn between(&self, first: WatchId, last: WatchId) -> impl Iterator<Item = WatchId> {
        self.turns.names(first..=last).chain(self.wakes.names(first..=last))
    }

    /// What a wait is for, in words for an operator.
    pub(super) fn in_words(&self, name: WatchId) -> Option<String> {
        let turn = self.turns.folder(name).map(|folder| format!("its place in {}", shown(folder)));
        let item = |queue: &str| format!("an item of the queue {}", shown(queue.as_bytes()));
        turn.or_else(|| self.wakes.queue(name).map(item))
    }

    /// Returns the first state of a new wait. The wait is kept unless that state is final.
    pub(super) fn begin(
        &mut self,
        name: WatchId,
        wait: &Wait,
        state: &StateMachine,
    ) -> Result<WaitState, Failure> {
        if self.is_empty() {
            self.seen = Some(state.touches().count());
        }
        match wait {
            Wait::Item { queue } => Ok(self.wakes.begin(name, queue, state)),
            Wait::Turn { place, fence, slots } => {
                let place = turns::place_of(place, *fence)?;
                let (first, may_change_unseen) =
                    self.turns.begin(name, place, &wait.folder(), *slots, state)?;
                self.periodic
                    .extend(may_change_unseen.then_some(Check::WaitQueue(place.wait_queue)));
                Ok(first)
            }
        }
    }

    /// Returns whether the wait existed.
    pub(super) fn remove(&mut self, name: WatchId) -> bool {
        self.turns.remove(name) || self.wakes.remove(name)
    }

    /// Call it when the state is replaced, because the new one does not say what has changed.
    pub(super) fn forget_state(&mut self) {
        self.seen = None;
    }

    pub(super) fn has_work(&self) -> bool {
        !self.due.is_empty()
    }

    /// Finds the notices for what has changed, for as long as `has_time`.
    pub(super) fn publish(
        &mut self,
        state: &StateMachine,
        has_time: &mut dyn FnMut() -> bool,
    ) -> Woken {
        let mut woken = Woken::new();
        if !self.is_empty() {
            self.follow(state);
        }
        while let Some(check) = self.due.pop_first() {
            self.check(check, state, &mut woken);
            if !has_time() {
                break;
            }
        }
        woken
    }

    /// Passes unused wakes on, and looks at the wait queues that can change without a touch.
    pub(super) fn recheck(&mut self, state: &StateMachine, now: Moment) -> Woken {
        let mut woken = Woken::new();
        for check in std::mem::take(&mut self.periodic) {
            if let Check::Queue(queue) = check {
                self.wakes.expire(queue, now);
            }
            self.check(check, state, &mut woken);
        }
        woken
    }

    /// Notes the checks that the state's changes call for.
    fn follow(&mut self, state: &StateMachine) {
        let of_place = |place: Place| [Check::Place(place), Check::WaitQueue(place.wait_queue)];
        let touches = state.touches();
        match self.seen.replace(touches.count()).and_then(|seen| touches.since(seen)) {
            Some(touches) => touches.for_each(|touch| match touch {
                Touch::Place(place) => self.due.extend(of_place(place)),
                Touch::Queue(queue) => _ = self.due.insert(Check::Queue(queue)),
            }),
            None => {
                self.due.extend(self.turns.places().flat_map(of_place));
                self.due.extend(self.wakes.queues().map(Check::Queue));
            }
        }
        while let Some(place) = self.turns.pop_reached(state.revision()) {
            self.due.extend(of_place(place));
        }
    }

    fn check(&mut self, check: Check, state: &StateMachine, woken: &mut Woken) {
        let is_periodic = match check {
            Check::Place(place) => return self.turns.check_place(place, state, woken),
            Check::WaitQueue(wait_queue) => self.turns.check_wait_queue(wait_queue, state, woken),
            Check::Queue(queue) => self.wakes.check(queue, state, woken),
        };
        self.periodic.extend(is_periodic.then_some(check));
    }
}

/// The keys of a map whose names have this hash.
fn with_hash<N: Clone + Default + Ord, V>(
    map: &BTreeMap<(NameHash, N), V>,
    hash: NameHash,
) -> Vec<(NameHash, N)> {
    let from = map.range((hash, N::default())..).map(|(name, _)| name);
    from.take_while(|name| name.0 == hash).cloned().collect()
}
