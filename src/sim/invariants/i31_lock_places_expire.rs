//! I31: a position in a lock's wait queue disappears when its owner's lease expires.
//!
//! Every place has a lease, and no client sees the place after that lease has expired. Time is
//! measured by the cluster's clock, which stops during an outage. This catches any way of writing a
//! place without a lease, and a lease that expires late or leaves its keys.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{KeyValue, Op, Success};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;
use crate::lock_workload::PREFIX;

/// Places expire with their owners' leases.
#[derive(Debug, Default)]
pub(super) struct LockPlacesExpire {
    /// The lease of each place that exists, by the revision that wrote the place.
    places: BTreeMap<u64, u64>,
    /// The index at which each place expired, by the revision that wrote the place.
    expired: BTreeMap<u64, u64>,
    /// Open reads at an old revision, which rightly show places that are gone.
    past_reads: BTreeSet<u64>,
}

impl LockPlacesExpire {
    fn executed(&mut self, known: &GlobalState, index: u64) -> Result<(), String> {
        for lease in known.oracle.expired_at(index) {
            let owned = self.places.iter().filter(|(_, owner)| **owner == lease);
            self.expired.extend(owned.map(|(revision, _)| (*revision, index)));
        }
        self.places.clear();
        for KeyValue { key, lease, mod_revision, .. } in known.oracle.entries_under(PREFIX) {
            if *lease == 0 {
                return Err(format!("entry {index} leaves the place {key:?} without a lease"));
            }
            self.places.insert(*mod_revision, *lease);
        }
        Ok(())
    }

    fn seen(&self, place: &KeyValue, index: u64) -> Result<(), String> {
        match self.expired.get(&place.mod_revision) {
            Some(end) if *end <= index => Err(format!(
                "the place {:?} is read at index {index}; its time to live was over at {end}",
                place.key
            )),
            Some(_) | None => Ok(()),
        }
    }
}

impl Invariant for LockPlacesExpire {
    fn id(&self) -> &'static str {
        "I31"
    }

    fn claim(&self) -> &'static str {
        "a position in a lock's wait queue disappears when its owner's lease expires"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Applied { .. } => {
                known.newly_executed.map_or(Ok(()), |index| self.executed(known, index))
            }
            Fact::Invoked { call, op: Op::Range(range), .. } if range.revision != 0 => {
                self.past_reads.insert(*call);
                Ok(())
            }
            Fact::Completed { call, .. } if self.past_reads.remove(call) => Ok(()),
            Fact::Completed {
                outcome: Outcome::Done(Success::Range { index, entries, .. }),
                ..
            } => {
                let mut places =
                    entries.iter().filter(|entry| entry.key.starts_with(PREFIX.as_bytes()));
                places.try_for_each(|place| self.seen(place, *index))
            }
            _ => Ok(()),
        }
    }
}
