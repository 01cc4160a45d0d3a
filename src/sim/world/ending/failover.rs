//! L7: a client leaves a frozen leader in time, however soon its calls give up.

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{Op, Put};

use super::{FOR_GOOD, PROBE, leaving_us};
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::global_state::is_quorum;
use crate::world::World;

impl World {
    /// Freezes the leader of a healed cluster until a write succeeds, if the others are a quorum.
    pub(super) fn freeze_leader(&mut self, core: &[NodeId]) {
        let Some((leader, mut others)) = self.common_leader(core) else { return };
        let frozen = leader.id;
        others.retain(|id| *id != frozen);
        if !is_quorum(&leader.membership, |id| others.contains(&id)) {
            return;
        }
        self.cluster.wellness.disturb();
        self.cluster.machine_mut(frozen).paused_until = FOR_GOOD;
        self.write_in_a_hurry(&others);
        self.cluster.wellness.disturb();
        self.cluster.machine_mut(frozen).paused_until = self.cluster.now;
        self.cluster.queue.release(self.cluster.now);
        self.settle(core);
    }

    /// Writes with the plan's deadline, until a write succeeds or the client has taken too long.
    fn write_in_a_hurry(&mut self, others: &[NodeId]) {
        let workload = &self.cluster.plan.workload;
        let call_us = 2 * self.step_us() + 8 * workload.latency_us;
        let deadline_us = call_us.max(workload.deadline_ms * 1_000);
        let gap_us = Chance::stream(self.cluster.plan.seed, "hurry", 0, 0).between(1_000, 200_000);
        // Just before the election ends, a follower may send the client to the frozen node again.
        let allowed_us = leaving_us() + 4 * call_us + deadline_us + gap_us;
        let elected_by = self.cluster.now + self.time_limit();
        let mut leaderless_at = self.cluster.now;
        while self.cluster.observer.violation.is_none() {
            let outcome = self.write_once(deadline_us, gap_us);
            if matches!(outcome, Some(Outcome::Done(_))) {
                return self.cluster.observer.sometimes(Sometimes::HurriedClientFailedOver);
            }
            if self.common_leader(others).is_none_or(|(leader, _)| !others.contains(&leader.id)) {
                leaderless_at = self.cluster.now.min(elected_by);
            }
            if self.cluster.now > leaderless_at + allowed_us + deadline_us + gap_us {
                let what = format!("{allowed_us} µs after the election, a put gives {outcome:?}");
                self.cluster.observer.violated("L7", what);
            }
        }
    }

    fn write_once(&mut self, deadline_us: u64, gap_us: u64) -> Option<Outcome> {
        let key = Bytes::from(format!("probe{}", self.cluster.now));
        let put = Op::Put(Put { value: key.clone(), key, ..Put::default() });
        self.clients.calling.get_mut(&PROBE)?.newest = None;
        self.clients.submit(&mut self.cluster, PROBE, put, deadline_us / 1_000);
        self.until(self.cluster.now + deadline_us + gap_us, |_| false);
        self.clients.calling.get(&PROBE)?.newest.clone()
    }
}
