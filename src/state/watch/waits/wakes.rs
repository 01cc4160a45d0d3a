//! Wakes one waiter for each ready item of a queue, in the order in which they began to wait.
//!
//! A wake is only a hint: the waiter then takes the lowest ready item, whichever that is. The wake
//! counts as used once its item is no longer ready. Otherwise its waiter may have died or given up,
//! so it passes to the next one.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::WaitState;

use super::{WatchId, Woken, with_hash};
use crate::kv::{NameHash, StateMachine};

/// How long a wake may stay unused, from the first periodic check after it.
const UNUSED: Duration = Duration::from_millis(200);

/// The most unused wakes of one queue, which bounds the work of a check. Each take frees one.
const MOST_WAKES: usize = 256;

type QueueName = (NameHash, Arc<str>);

/// The waits for items.
#[derive(Debug, Default)]
pub(super) struct Wakes {
    /// Each wait's queue, and its number in the order of arrival.
    all: BTreeMap<WatchId, (QueueName, u64)>,
    /// The queues that have waiters.
    queues: BTreeMap<QueueName, Queue>,
    arrivals: u64,
}

#[derive(Debug, Default)]
struct Queue {
    /// By their arrival.
    waiters: BTreeMap<u64, WatchId>,
    /// The ready items for which a waiter was woken, each with the first periodic check since.
    woken_for: BTreeMap<u64, Option<Moment>>,
}

impl Wakes {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn contains(&self, name: WatchId) -> bool {
        self.all.contains_key(&name)
    }

    pub(super) fn names(&self, names: RangeInclusive<WatchId>) -> impl Iterator<Item = WatchId> {
        self.all.range(names).map(|(name, _)| *name)
    }

    pub(super) fn queue(&self, name: WatchId) -> Option<&str> {
        self.all.get(&name).map(|((_, queue), _)| &**queue)
    }

    pub(super) fn queues(&self) -> impl Iterator<Item = NameHash> {
        self.queues.keys().map(|(hash, _)| *hash)
    }

    pub(super) fn begin(&mut self, name: WatchId, queue: &str, state: &StateMachine) -> WaitState {
        let key = (NameHash::of(queue.as_bytes()), Arc::from(queue));
        if !self.queues.contains_key(&key) && state.ready_numbers(queue).next().is_some() {
            return WaitState::Ready;
        }
        self.arrivals += 1;
        self.queues.entry(key.clone()).or_default().waiters.insert(self.arrivals, name);
        self.all.insert(name, (key, self.arrivals));
        WaitState::Waiting
    }

    /// Returns whether the wait existed.
    pub(super) fn remove(&mut self, name: WatchId) -> bool {
        let Some((key, arrival)) = self.all.remove(&name) else { return false };
        if let Some(queue) = self.queues.get_mut(&key) {
            queue.waiters.remove(&arrival);
            if queue.waiters.is_empty() {
                self.queues.remove(&key);
            }
        }
        true
    }

    /// Wakes a waiter for each ready item that has none. Returns whether a wake may pass on later.
    pub(super) fn check(
        &mut self,
        hash: NameHash,
        state: &StateMachine,
        woken: &mut Woken,
    ) -> bool {
        let mut may_pass_on = false;
        for key in with_hash(&self.queues, hash) {
            let ready: Vec<u64> = state.ready_numbers(&key.1).take(MOST_WAKES).collect();
            let chosen = self.queues.get_mut(&key).map(|queue| queue.choose(&ready));
            for name in chosen.into_iter().flatten() {
                self.remove(name);
                woken.push((name, WaitState::Ready));
            }
            may_pass_on |= !ready.is_empty() && self.queues.contains_key(&key);
        }
        may_pass_on
    }

    /// Forgets the wakes that have been unused for too long. Call [`Self::check`] next.
    pub(super) fn expire(&mut self, hash: NameHash, now: Moment) {
        for key in with_hash(&self.queues, hash) {
            let Some(queue) = self.queues.get_mut(&key) else { continue };
            queue.woken_for.retain(|_, since| now.since(*since.get_or_insert(now)) < UNUSED);
        }
    }
}

impl Queue {
    /// The waiters to wake, given the lowest ready items in order.
    fn choose(&mut self, ready: &[u64]) -> Vec<WatchId> {
        self.woken_for.retain(|item, _| ready.binary_search(item).is_ok());
        let unclaimed = ready.iter().filter(|item| !self.woken_for.contains_key(item));
        let pairs: Vec<(&u64, &WatchId)> = unclaimed.zip(self.waiters.values()).collect();
        self.woken_for.extend(pairs.iter().map(|(item, _)| (**item, None)));
        pairs.into_iter().map(|(_, name)| *name).collect()
    }
}
