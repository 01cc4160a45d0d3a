//! Tells a contender of a lock or an election when it holds, and when its place is gone.
//!
//! A node that lags decides correctly too. Once it has applied the place's creation, it has seen
//! all places that are ahead, and no later one can get ahead. It may only not know yet that the
//! place is gone, and the holder's own deadline for its lease covers that.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use bytes::Bytes;
use quorate_protocol::wire::client::rights::shown;
use quorate_protocol::wire::client::{ErrorCode, Failure, WaitState};

use super::{WatchId, Woken, with_hash};
use crate::kv::{NameHash, Place, StateMachine};

/// Waits, ordered by their places.
type ByPlace = BTreeSet<(Place, WatchId)>;

/// The waits for turns.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// Each wait's place, and the folder of its wait queue.
    all: BTreeMap<WatchId, (Place, Bytes)>,
    by_place: ByPlace,
    /// Those that have not had their turn, by wait queue.
    waiting: BTreeMap<(NameHash, Bytes), ByPlace>,
    /// Those whose fence this node has not applied yet, by fence.
    early: BTreeSet<(u64, WatchId)>,
}

impl Turns {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn contains(&self, name: WatchId) -> bool {
        self.all.contains_key(&name)
    }

    pub(super) fn names(&self, names: RangeInclusive<WatchId>) -> impl Iterator<Item = WatchId> {
        self.all.range(names).map(|(name, _)| *name)
    }

    pub(super) fn folder(&self, name: WatchId) -> Option<&[u8]> {
        self.all.get(&name).map(|(_, folder)| &folder[..])
    }

    pub(super) fn places(&self) -> impl Iterator<Item = Place> {
        self.by_place.iter().map(|(place, _)| *place)
    }

    /// Returns the wait's first state, and whether its wait queue must be checked periodically.
    pub(super) fn begin(
        &mut self,
        name: WatchId,
        place: Place,
        folder: &[u8],
        slots: u64,
        state: &StateMachine,
    ) -> Result<(WaitState, bool), Failure> {
        let wait_queue = state.wait_queue(folder);
        let is_early = state.revision() < place.fence;
        if !is_early && !wait_queue.has(place) {
            return Ok((WaitState::Gone, false));
        }
        let holders = wait_queue.holders();
        if !is_early && slots != 0 && slots != holders.slots as u64 {
            return Err(other_slots(folder, holders.slots, slots));
        }
        // The folder is copied, so that the request's buffer can be freed.
        let folder = Bytes::copy_from_slice(folder);
        self.all.insert(name, (place, folder.clone()));
        self.by_place.insert((place, name));
        if holders.places.contains(&place) {
            return Ok((WaitState::Turn, false));
        }
        self.early.extend(is_early.then_some((place.fence, name)));
        self.waiting.entry((place.wait_queue, folder)).or_default().insert((place, name));
        Ok((WaitState::Waiting, holders.may_leave_unseen))
    }

    /// Returns whether the wait existed.
    pub(super) fn remove(&mut self, name: WatchId) -> bool {
        let Some((place, folder)) = self.all.remove(&name) else { return false };
        self.by_place.remove(&(place, name));
        self.early.remove(&(place.fence, name));
        self.stop_waiting(&(place.wait_queue, folder), place, name);
        true
    }

    /// Takes the place of an early wait whose fence has been applied by `revision`.
    pub(super) fn pop_reached(&mut self, revision: u64) -> Option<Place> {
        self.early.first().filter(|(fence, _)| *fence <= revision)?;
        let (_, name) = self.early.pop_first()?;
        self.all.get(&name).map(|(place, _)| *place)
    }

    /// Ends the waits of a place if it is gone.
    pub(super) fn check_place(&mut self, place: Place, state: &StateMachine, woken: &mut Woken) {
        if state.revision() < place.fence {
            return;
        }
        for name in waits_of(&self.by_place, place) {
            if self.folder(name).is_some_and(|folder| !state.wait_queue(folder).has(place)) {
                self.remove(name);
                woken.push((name, WaitState::Gone));
            }
        }
    }

    /// Gives the holders of a wait queue their turn. Returns whether it must be checked
    /// periodically.
    pub(super) fn check_wait_queue(
        &mut self,
        hash: NameHash,
        state: &StateMachine,
        woken: &mut Woken,
    ) -> bool {
        let mut may_change_unseen = false;
        for wait_queue in with_hash(&self.waiting, hash) {
            let holders = state.wait_queue(&wait_queue.1).holders();
            may_change_unseen |= holders.may_leave_unseen;
            for place in holders.places {
                let Some(waiting) = self.waiting.get(&wait_queue) else { break };
                for name in waits_of(waiting, place) {
                    self.stop_waiting(&wait_queue, place, name);
                    woken.push((name, WaitState::Turn));
                }
            }
        }
        may_change_unseen
    }

    fn stop_waiting(&mut self, wait_queue: &(NameHash, Bytes), place: Place, name: WatchId) {
        let Some(waiting) = self.waiting.get_mut(wait_queue) else { return };
        waiting.remove(&(place, name));
        if waiting.is_empty() {
            self.waiting.remove(wait_queue);
        }
    }
}

fn waits_of(waits: &ByPlace, place: Place) -> Vec<WatchId> {
    waits.range((place, (0, 0))..=(place, (u64::MAX, u64::MAX))).map(|(_, name)| *name).collect()
}

/// The place that a wait names.
pub(super) fn place_of(key: &[u8], fence: u64) -> Result<Place, Failure> {
    Place::parse(key, fence).ok_or_else(|| {
        let text = format!(
            "wait: `place` is {}, and must be lock/NAME/PLACE or election/NAME/PLACE",
            shown(key)
        );
        Failure::new(ErrorCode::BadRequest, text)
    })
}

fn other_slots(folder: &[u8], held: usize, asked: u64) -> Failure {
    let text = format!(
        "{} is held with the number of slots set to {held}, not {asked}: ask for the same number, \
         or wait until all have left it",
        String::from_utf8_lossy(folder).trim_end_matches('/').escape_debug()
    );
    Failure::new(ErrorCode::BadRequest, text)
}
