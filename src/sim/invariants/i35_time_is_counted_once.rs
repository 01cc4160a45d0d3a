//! I35: each advance of the cluster's clock counts only the time since the previous advance was
//! proposed.
//!
//! This catches a new leader that counts its predecessor's time again, which makes leases expire
//! early. I26 notices that only if a lease happens to be close to expiry.

use std::collections::BTreeMap;

use quorate_protocol::types::{Entry, NodeId, Payload, Position};
use quorate_state::kv::Command;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// The allowance for rounding errors.
const ROUNDED_US: u64 = 1_000;

/// An entry was proposed between these true times.
#[derive(Clone, Copy, Debug)]
struct Proposed {
    earliest: u64,
    latest: u64,
}

/// The cluster's clock does not run ahead.
#[derive(Debug, Default)]
pub(super) struct TimeIsCountedOnce {
    /// The fastest clock's rate, in parts per million.
    fastest: u64,
    /// When a clock jumped, and how far.
    jumps: Vec<(u64, u64)>,
    /// For each node, the arrival time of the first proposal that it has not written to its log yet.
    asked: BTreeMap<NodeId, u64>,
    proposed: BTreeMap<Position, Proposed>,
    /// The newest advance that was executed.
    last: Option<Proposed>,
}

impl TimeIsCountedOnce {
    fn executed(&mut self, entry: &Entry) -> Result<(), String> {
        let this = self.proposed.remove(&entry.position());
        let Payload::Command(bytes) = &entry.payload else { return Ok(()) };
        let Ok(Command::Clock { advance_ms, .. }) = Command::decode(bytes) else { return Ok(()) };
        let last = std::mem::replace(&mut self.last, this);
        let Some((last, this)) = last.zip(this) else { return Ok(()) };
        let between = last.earliest..=this.latest;
        let jumps = self.jumps.iter().filter(|(at, _)| between.contains(at));
        let jumped: u64 = jumps.map(|(_, jumped_us)| jumped_us).sum();
        let passed = this.latest.saturating_sub(last.earliest);
        if advance_ms * 1_000 <= passed * self.fastest / 1_000_000 + jumped + ROUNDED_US {
            return Ok(());
        }
        let index = entry.index;
        Err(format!("entry {index} advances the clock by {advance_ms} ms after {passed} us"))
    }
}

impl Invariant for TimeIsCountedOnce {
    fn id(&self) -> &'static str {
        "I35"
    }

    fn claim(&self) -> &'static str {
        "the clock that expires leases and sessions never counts time twice, even across leader \
         changes"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Clock { rate, jumped_us, .. } => {
                self.fastest = self.fastest.max(*rate);
                self.jumps.push((known.now, *jumped_us));
            }
            Fact::Asked { node, command: Some(_), .. } => {
                self.asked.entry(*node).or_insert(known.now);
            }
            Fact::Staged { node, persist } if !persist.entries.is_empty() => {
                let Some(earliest) = self.asked.remove(node) else { return Ok(()) };
                let led_in = known.nodes.get(node).and_then(|image| image.led_in);
                let still_leads =
                    known.nodes.get(node).map(|image| image.hard_state.term) == led_in;
                let is_own = |entry: &&Entry| still_leads && Some(entry.term) == led_in;
                for entry in persist.entries.iter().filter(is_own) {
                    self.proposed
                        .insert(entry.position(), Proposed { earliest, latest: known.now });
                }
            }
            Fact::Applied { entry, .. } if known.newly_executed.is_some() => {
                return self.executed(entry);
            }
            _ => {}
        }
        Ok(())
    }
}
