//! Remembers which nodes failed as leaders, so that a node that keeps failing does not cause one
//! outage after another through its priority. Every node counts the failures, because any node may
//! lead next.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::{Moment, NodeId, Term};

/// How many election timeouts a node must stay fit before it takes over, by number of failures.
const WAITS: [u32; 6] = [3, 3, 12, 48, 192, 768];

/// A node's failures are forgotten after this many election timeouts without a new failure.
const MEMORY: u32 = 3_600;

/// The recent failures of leaders and of their chosen successors.
#[derive(Clone, Debug, Default)]
pub(super) struct Failures {
    /// The newest term with a known leader or chosen successor, and that node.
    expected: Option<(Term, NodeId)>,
    /// Each node's number of failures, and when they are forgotten.
    counts: BTreeMap<NodeId, (usize, Moment)>,
}

impl Failures {
    /// Records that a leader has asked `successor` to campaign in `term`.
    pub(super) fn expect(&mut self, term: Term, successor: NodeId) {
        self.expected = self.expected.max(Some((term, successor)));
    }

    /// Records a term's leader. If no transfer led to this term, the previous leader or its chosen
    /// successor has failed.
    pub(super) fn leads(&mut self, now: Moment, timeout: Duration, term: Term, leader: NodeId) {
        if let Some((_, failed)) = self.expected.take_if(|(known, _)| *known < term) {
            self.add(now, timeout, failed);
        }
        self.expected.get_or_insert((term, leader));
    }

    pub(super) fn add(&mut self, now: Moment, timeout: Duration, node: NodeId) {
        self.counts.insert(node, (self.count(now, node) + 1, now + timeout * MEMORY));
    }

    pub(super) fn are_repeated(&self, now: Moment, node: NodeId) -> bool {
        self.count(now, node) > 1
    }

    /// How long the node must stay fit before it takes over.
    pub(super) fn wait(&self, now: Moment, timeout: Duration, node: NodeId) -> Duration {
        let [.., longest] = WAITS;
        timeout * WAITS.get(self.count(now, node)).copied().unwrap_or(longest)
    }

    fn count(&self, now: Moment, node: NodeId) -> usize {
        self.counts.get(&node).filter(|(_, until)| now < *until).map_or(0, |(count, _)| *count)
    }
}
