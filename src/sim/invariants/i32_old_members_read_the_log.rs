//! I32: while a member runs version 0.1.0, no log gets an entry that this version cannot read.
//!
//! This catches an operation with too low a level (even inside a transaction), entries that a
//! leader proposes on its own, and a leader that assumes a silent member has been upgraded.

use std::collections::BTreeSet;

use quorate_core::types::{NodeId, Payload};

use super::Invariant;
use crate::facts::Fact;
use crate::known::Known;
use crate::old_reader;

/// Every member can read every entry.
#[derive(Debug, Default)]
pub(super) struct OldMembersReadTheLog {
    old: BTreeSet<NodeId>,
}

impl Invariant for OldMembersReadTheLog {
    fn id(&self) -> &'static str {
        "I32"
    }

    fn claim(&self) -> &'static str {
        "no log gets an entry that the oldest member cannot read"
    }

    fn check(&mut self, _: &Known, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Version { node, is_old: true } => drop(self.old.insert(*node)),
            Fact::Version { node, is_old: false } => drop(self.old.remove(node)),
            Fact::Staged { node, persist } => {
                let Some(old) = self.old.first() else { return Ok(()) };
                for entry in &persist.entries {
                    let Payload::Command(command) = &entry.payload else { continue };
                    let index = entry.index;
                    old_reader::read(command).map_err(|why| {
                        format!("node {node} has entry {index}, which stops node {old}: {why}")
                    })?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}
