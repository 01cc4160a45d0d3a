//! I34: each new write of a session has a higher id than all earlier ones. This holds even after
//! another program resumes the session.
//!
//! A write with a reused id would get the earlier write's reply and never be executed.

use std::collections::{BTreeMap, BTreeSet};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// Ids only rise.
#[derive(Debug, Default)]
pub(super) struct NoIdIsUsedTwice {
    /// The highest id used in each session.
    highest: BTreeMap<u64, u64>,
    /// Sessions and the calls that were sent in them.
    sent: BTreeSet<(u64, u64)>,
}

impl Invariant for NoIdIsUsedTwice {
    fn id(&self) -> &'static str {
        "I34"
    }

    fn claim(&self) -> &'static str {
        "a session never reuses a request id, even if another program resumes it"
    }

    fn check(&mut self, _: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Posted { call, session: session @ 1.., id, .. } = fact
            && self.sent.insert((*session, *call))
            && let Some(highest) = self.highest.insert(*session, *id)
            && *id <= highest
        {
            return Err(format!("call {call} gets id {id} of session {session}, after {highest}"));
        }
        Ok(())
    }
}
