//! I45: a restored store never uses a revision that an earlier store may have used, even if that
//! store was restored from the same backup. This matters because fencing tokens are revisions.
//!
//! This catches a restore that raises the revision too little, and an answer given before the
//! revision is raised.

use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::Success;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// The first integer that JavaScript cannot tell from the next one.
const INEXACT: u64 = 1 << 53;

/// Revisions only rise across restores.
#[derive(Debug, Default)]
pub(super) struct NoRevisionTwice {
    /// The highest revision of any store so far.
    highest: u64,
    /// What `highest` was when the present store was restored, if it was.
    lost: Option<u64>,
}

impl Invariant for NoRevisionTwice {
    fn id(&self) -> &'static str {
        "I45"
    }

    fn claim(&self) -> &'static str {
        "a restored store answers only with revisions above those of all earlier stores, and below \
         2^53"
    }

    fn outlives_stores(&self) -> bool {
        true
    }

    fn check(&mut self, _: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::StoreRecreated => self.lost = None,
            Fact::StoreRestored { .. } => self.lost = Some(self.highest),
            _ => {}
        }
        let Some(revision) = revision_in(fact) else { return Ok(()) };
        self.highest = self.highest.max(revision);
        match self.lost {
            Some(lost) if revision <= lost || revision >= INEXACT => {
                Err(format!("the restored store gives revision {revision}; others reached {lost}"))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// The revision that a node has computed, or a client has received.
fn revision_in(fact: &Fact<'_>) -> Option<u64> {
    let of = |success: &Success| success.place().map(|(revision, _)| revision);
    match fact {
        Fact::Applied { result: Some(Ok(success)), .. }
        | Fact::Completed { outcome: Outcome::Done(success), .. } => of(success),
        Fact::WatchBegan { revision, .. } => Some(*revision),
        Fact::WatchDelivered { events, .. } => Some(events.revision),
        _ => None,
    }
}
