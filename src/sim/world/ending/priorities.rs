//! Switches priorities and troubles on, and checks L6: after healing, the node with the highest
//! rank leads.

use std::collections::BTreeMap;

use quorate_core::replica::Yielding;
use quorate_protocol::types::{Entry, NodeId};
use quorate_raft::{ProgressState, Status};

use crate::plan::Ending;
use crate::world::World;

impl World {
    /// Checks L6, and then switches priorities off, because later checks need a leader that stays.
    pub(crate) fn await_preferred_leader(&mut self, core: &[NodeId]) {
        if !self.cluster.plan.knobs.priorities {
            return;
        }
        let timeout_us = self.cluster.plan.knobs.election_timeout_ms * 1_000;
        let mut rounds = 0..self.time_limit() / timeout_us;
        let mut overloads = Vec::new();
        while self.has_steady_links() && !self.follows_priorities(core, |_, _| false) {
            // In the first half of the wait, a node may still apply what it has missed.
            if rounds.start > rounds.end / 2 {
                overloads.extend(core.iter().copied().filter(|id| self.is_overloaded(*id)));
            }
            if rounds.next().is_none() {
                let is_excused = |leader: &Status, id| {
                    // A voter is excused only if it was overloaded in over a tenth of the samples.
                    let times = overloads.iter().filter(|it| **it == id).count() as u64;
                    times > rounds.end / 20 || self.is_left_behind(leader, id)
                };
                if self.follows_priorities(core, is_excused) {
                    break;
                }
                return self
                    .cluster
                    .observer
                    .violated("L6", "a voter of higher rank never takes over");
            }
            self.let_leaders_yield(Yielding::ToHealth);
            self.until(self.cluster.now + timeout_us, |_| false);
        }
        self.let_leaders_yield(Yielding::Never);
        // A transfer may have just begun.
        self.until(self.cluster.now + 2 * timeout_us, |_| false);
        self.settle(core);
    }

    fn let_leaders_yield(&mut self, yielding: Yielding) {
        for id in self.cluster.ids() {
            self.cluster.set_surroundings(
                id,
                yielding,
                self.cluster.trouble(id, u64::MAX),
                false,
                BTreeMap::new(),
            );
        }
    }

    /// Whether all nodes can bid for leadership, and their bids arrive less than an election
    /// timeout apart.
    fn has_steady_links(&self) -> bool {
        let plan = &self.cluster.plan;
        plan.ending == Ending::All
            && plan.knobs.election_timeout_ms >= 5 * plan.knobs.heartbeat_ms
            && plan.network.jitter_us <= 5_000
            && plan.clock_rates.iter().all(|rate| (900_000..=1_100_000).contains(rate))
    }

    /// Whether a follower of this leader needs a snapshot because it lacks more entries than the
    /// log may keep. If that many are written during each transfer, the follower never catches up,
    /// and must not lead.
    pub(super) fn is_left_behind(&self, leader: &Status, id: NodeId) -> bool {
        leader.followers.iter().filter(|it| it.id == id).any(|follower| {
            let lacked = (leader.last_index.0 - follower.match_index.0) * Entry::OVERHEAD as u64;
            follower.state == ProgressState::Snapshot
                && lacked > self.cluster.plan.upkeep.catch_up_bytes as u64
        })
    }

    /// Whether the node needs longer than a heartbeat to apply its committed entries. A node that
    /// cannot keep pace with the clients must not lead.
    fn is_overloaded(&self, id: NodeId) -> bool {
        let knobs = &self.cluster.plan.knobs;
        let batch = (knobs.apply_bytes / Entry::OVERHEAD).max(1) as u64;
        self.cluster.machine(id).status().is_some_and(|node| {
            let batches = node.commit.0.saturating_sub(node.applied.0) / batch;
            batches * (knobs.apply_us + knobs.drain_us) > knobs.heartbeat_ms * 1_000
        })
    }

    /// Whether only excused voters outrank the leader, or the leader has announced a long wait.
    fn follows_priorities(
        &self,
        core: &[NodeId],
        is_excused: impl Fn(&Status, NodeId) -> bool,
    ) -> bool {
        let Some((leader, well)) = self.common_leader(core) else { return false };
        let voters = well.into_iter().filter(|id| leader.membership.votes(*id));
        let mut voters = voters.filter_map(|id| self.cluster.machine(id).status());
        let rank = |node: &Status| self.cluster.trouble(node.id, u64::MAX).rank(node.priority);
        voters.all(|voter| rank(voter) <= rank(leader) || is_excused(leader, voter.id))
            || leader.successor.is_some_and(|(_, wait)| wait > leader.election_timeout * 12)
    }
}
