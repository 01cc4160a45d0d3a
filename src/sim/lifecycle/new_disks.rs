//! O5: a node on a new disk answers from its state only once that state is the store.
//!
//! A disk is new after a join or a wipe, and where a restore has left a host empty or was interrupted.

use std::collections::BTreeMap;

use quorate_protocol::types::{Index, NodeId, StoreId};

use super::Site;
use super::node::Node;

/// A deposed leader may still feed a new node, but has stepped down after this many rounds.
const STEP_DOWN_ROUNDS: u64 = 100;

#[derive(Default)]
pub(super) struct NewDisks {
    /// By incarnation, the round of each disk's first start; `None` once its node has answered.
    started: BTreeMap<u64, Option<u64>>,
    /// By store and round, the highest index that a node had applied.
    applied: BTreeMap<(u64, u64), Index>,
}

impl NewDisks {
    /// Returns what is wrong if the node would answer a stale read now.
    fn check(&mut self, node: &Node, round: u64) -> Option<String> {
        let (id, applied) = (node.id, node.state.applied());
        let newest = self.applied.entry((node.state.store().0, round)).or_default();
        *newest = applied.max(*newest);
        let started = self.started.entry(node.incarnation()).or_insert(Some(round));
        if !node.shared.applied_summary().is_above_watermark {
            return None;
        }
        let started = started.take()?;
        // A restored node has its backup from the start.
        if node.state.awaits_revision() {
            return None;
        }
        if applied <= Index(1) {
            return Some(format!("node {id} answers from an empty state"));
        }
        if !node.state.store().is_known() {
            return Some(format!("node {id} answers before its store has a number"));
        }
        let earlier = self.applied_before(node.store(), started.checked_sub(STEP_DOWN_ROUNDS)?)?;
        (applied < earlier).then(|| {
            format!("node {id} answers at index {applied}, but joined its store after {earlier}")
        })
    }

    fn applied_before(&self, store: StoreId, round: u64) -> Option<Index> {
        let rounds = self.applied.range((store.0, 0)..=(store.0, round));
        rounds.map(|(_, index)| *index).max()
    }
}

impl Site {
    /// Call it after a node has started or worked.
    pub(super) fn check_new_disk(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get(&id) else { return };
        let wrong = self.history.new_disks.check(node, self.round);
        if let Some(what) = wrong.filter(|_| self.history.is_sound(node.incarnation())) {
            self.history.violated("O5", what);
        }
    }
}
