//! I25: a client's writes take effect in the order of its calls, however often they are refused,
//! lost or retried. After two writes to a key, the second value wins.
//!
//! Only a write that the client has abandoned may take effect out of order, or never. This catches
//! a node that accepts a write while an earlier one awaits its retry, and a client that sends new
//! writes before refused ones.
//!
//! As docs/reference/protocol.md says, a write refused as `unsupported` or `permission_denied` loses its
//! position in the order. If that refusal is lost, the retry is treated as a new write.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::wire::client::ErrorCode;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// A client and one of its calls. Later calls have higher numbers.
type Call = (u64, u64);

/// No write overtakes an earlier write that its client is still waiting for.
#[derive(Debug, Default)]
pub(super) struct WritesInOrder {
    /// Writes that have neither ended nor taken effect.
    open: BTreeSet<Call>,
    /// The call that each request belongs to.
    posted: BTreeMap<(u64, u64), Call>,
    /// Writes that were overtaken, each with the call that overtook it.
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
                "call {call} of client {client} takes effect after the later call {later}"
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

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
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
