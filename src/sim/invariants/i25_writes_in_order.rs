//! I25: a client's writes take effect in the order in which it called them, however often they are
//! refused, lost and sent again: who writes a key twice finds the second value.
//!
//! Only what a client has given up may come later than what it called afterwards, or never. Broken by
//! a node that takes a write while one before it is to come again, and by a client that sends new
//! writes before those that were refused.
//!
//! As docs/protocol.md says, a write leaves the order when it is refused as `unsupported` or
//! `permission_denied`: if that answer is lost, the next sending is judged anew.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::wire::client::ErrorCode;

use super::Invariant;
use crate::facts::Fact;
use crate::known::Known;

/// A client, and a call of its: later ones have higher numbers.
type Call = (u64, u64);

/// Nothing passes a write that its client awaits.
#[derive(Debug, Default)]
pub(super) struct WritesInOrder {
    /// Writes that have neither ended nor taken effect.
    open: BTreeSet<Call>,
    /// Which write a request is.
    posted: BTreeMap<(u64, u64), Call>,
    /// Writes that were open when a later one took effect, and which one that was.
    passed: BTreeMap<Call, u64>,
}

impl WritesInOrder {
    fn leaves_the_order(&mut self, request: (u64, u64)) {
        if let Some(write) = self.posted.get(&request) {
            self.open.remove(write);
        }
    }

    fn executed(&mut self, write: Call) -> Result<(), String> {
        let (client, call) = write;
        if let Some(later) = self.passed.get(&write) {
            return Err(format!(
                "call {call} of client {client} takes effect behind call {later}, which came after it"
            ));
        }
        self.open.remove(&write);
        let earlier = self.open.range((client, 0)..write);
        self.passed.extend(earlier.map(|earlier| (*earlier, call)));
        Ok(())
    }
}

impl Invariant for WritesInOrder {
    fn id(&self) -> &'static str {
        "I25"
    }

    fn claim(&self) -> &'static str {
        "a client's writes take effect in the order in which it called them"
    }

    fn check(&mut self, known: &Known, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Invoked { client, call, op } if op.is_write() => {
                self.open.insert((*client, *call));
            }
            Fact::Posted { client, call, session, id, .. } => {
                self.posted.insert((*session, *id), (*client, *call));
            }
            Fact::Completed { client, call, .. } | Fact::AskedAgain { client, call } => {
                self.open.remove(&(*client, *call));
            }
            Fact::TooNew { session, id } => self.leaves_the_order((*session, *id)),
            Fact::Applied { .. } => {
                let execution = known.newly_executed.and_then(|at| known.oracle.at(at));
                if let Some(execution) = execution.filter(|execution| execution.fresh)
                    && let Some(write) = self.posted.get(&(execution.session, execution.id))
                {
                    return self.executed(*write);
                }
                if let Some(execution) = execution
                    && let Some(Err(failure)) = &execution.result
                    && failure.code == ErrorCode::PermissionDenied
                {
                    self.leaves_the_order((execution.session, execution.id));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
