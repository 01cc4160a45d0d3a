//! I32: while a member runs an old version, no log gets an entry that this version cannot read.
//!
//! This catches an operation with too low a level (even inside a transaction), entries that a
//! leader proposes on its own, and a leader that assumes a silent member has been upgraded.

use std::collections::BTreeMap;

use quorate_protocol::types::{NodeId, Payload};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;
use crate::old_reader;

/// Every member can read every entry.
#[derive(Debug, Default)]
pub(super) struct OldMembersReadTheLog {
    levels: BTreeMap<NodeId, u64>,
}

impl Invariant for OldMembersReadTheLog {
    fn id(&self) -> &'static str {
        "I32"
    }

    fn claim(&self) -> &'static str {
        "no log gets an entry that the oldest member cannot read"
    }

    fn check(&mut self, _: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Version { node, level } => drop(self.levels.insert(*node, *level)),
            Fact::Staged { node, persist } => {
                let oldest = self.levels.iter().min_by_key(|(_, level)| **level);
                let Some((old, level)) = oldest else { return Ok(()) };
                for entry in &persist.entries {
                    let Payload::Command(command) = &entry.payload else { continue };
                    let index = entry.index;
                    old_reader::read(*level, command).map_err(|why| {
                        format!("node {node} has entry {index}, which stops node {old}: {why}")
                    })?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}
