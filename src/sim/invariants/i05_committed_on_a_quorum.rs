//! I5 (Raft §5.3, §5.4.2): an entry is on the disks of a majority before any node commits it.
//!
//! The newest entry that a leader commits must also be from its own term (§5.4.2). The disks of
//! crashed nodes count, and so do disks that were lost after acknowledging the entry.
//!
//! This catches a leader that counts itself before its sync, acknowledgements that cover too many
//! entries, and wrong quorums.

use quorate_protocol::types::Index;
use quorate_raft::RoleKind;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::{GlobalState, NodeImage};

/// An entry is durable on a majority before it is committed.
#[derive(Debug, Default)]
pub(super) struct CommittedOnAQuorum;

impl Invariant for CommittedOnAQuorum {
    fn id(&self) -> &'static str {
        "I5"
    }

    fn claim(&self) -> &'static str {
        "an entry is on the disks of a majority before any node treats it as committed"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Drained { node, status, .. } = fact else { return Ok(()) };
        let (from, to) = known.newly_committed;
        let newest = known.committed.get(to).map(|entry| entry.term);
        if to > from && status.role == RoleKind::Leader && newest != Some(status.term) {
            return Err(format!(
                "node {node} commits up to {to}, of term {newest:?}, by counting in term {}",
                status.term
            ));
        }
        for index in (from.0 + 1..=to.0).map(Index) {
            let entry = known.committed.get(index);
            let holds = |id| {
                let image: Option<&NodeImage> = known.nodes.get(&id);
                image.is_some_and(|image| image.has_promised(index, entry))
            };
            // The leader's membership defines the quorum. A follower may report the commit first,
            // so accept a quorum of the follower's own membership, or of any membership that the
            // term's leader has used.
            let own = known.nodes.get(node).is_some_and(|image| image.is_quorum(holds));
            let leads = |image: &&NodeImage| image.led_in == Some(status.term);
            let leaders = || known.nodes.values().filter(leads);
            let so =
                own || leaders().any(|image| image.is_quorum(holds) || image.was_quorum(holds));
            if !so {
                let holders: Vec<u64> =
                    known.nodes.keys().filter(|id| holds(**id)).map(|id| id.0).collect();
                return Err(format!(
                    "node {node} says in term {} that {index} is committed; it is on the disks of \
                     {holders:?}, of the members {:?}",
                    status.term,
                    status.membership.ids().map(|id| id.0).collect::<Vec<_>>()
                ));
            }
        }
        Ok(())
    }
}
