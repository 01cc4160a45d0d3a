//! I47: a history with a retention evicts no recent change while it is within its limits of size and
//! memory, and it stays within them.
//!
//! This catches changes that count as old too early, a large removal that pushes everything else
//! out, and a limit that is ignored. I10 checks that all replicas evict alike.

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// The oldest revision of the history after the previous entry.
#[derive(Debug, Default)]
pub(super) struct Retention(Option<u64>);

impl Invariant for Retention {
    fn id(&self) -> &'static str {
        "I47"
    }

    fn claim(&self) -> &'static str {
        "the history stays within its limits of size and memory, and evicts no recent change while \
         it is below them"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Kept { oldest, size } = *fact else { return Ok(()) };
        let before = self.0.replace(oldest).unwrap_or(oldest);
        let oracle = &known.oracle;
        let limits = oracle.retention();
        if oldest > before && !oracle.may_evict(oldest - 1, size) {
            return Err(format!("revision {} is evicted too early under {limits:?}", oldest - 1));
        }
        if oracle.keeps_too_much(before, oldest, size) {
            return Err(format!("the history from revision {oldest} on exceeds {limits:?}"));
        }
        Ok(())
    }
}
