//! I20: a follower's disk holds the leader's entries up to its match index (Raft §5.3).
//!
//! There are two exceptions: a follower in a later term, whose entries another leader may have
//! replaced, and a follower that has since got a new disk. This is stronger than I5, which notices
//! a wrong match index only if it leads to a commit.
//!
//! So no leader may find that a follower's log went back. The observer checks that on Raft's notes.

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// A leader's match indexes are correct.
#[derive(Debug, Default)]
pub(super) struct MatchIndex;

impl Invariant for MatchIndex {
    fn id(&self) -> &'static str {
        "I20"
    }

    fn claim(&self) -> &'static str {
        "a follower's disk holds the leader's entries up to the leader's match index for it"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Drained { node, status, .. } = fact else { return Ok(()) };
        let Some(leader) = known.nodes.get(node) else { return Ok(()) };
        for follower in &status.followers {
            let Some(image) = known.nodes.get(&follower.id) else { continue };
            let id = follower.id;
            let at = follower.match_index;
            let meant = image.is_member(&status.membership, id);
            if at.0 == 0 || image.hard_state.term > status.term || !meant {
                continue;
            }
            if image.durable_log.get(at) != leader.log.get(at) {
                let term = status.term;
                return Err(format!(
                    "node {node}, leader of term {term}, takes node {id} to match up to {at}, and \
                     its disk does not hold that entry"
                ));
            }
        }
        Ok(())
    }
}
