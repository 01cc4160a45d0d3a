//! Q1 and Q2: faults strike a cluster whose clients have left, and it must repair itself.
//!
//! The checks come before the healing. That writes entries and hurries the scrub, and so could finish
//! what a broken step has left undone.

use std::time::Duration;

use quorate_protocol::types::{Index, MemberRole, NodeId, Term};
use quorate_raft::Status;

use crate::coverage::Sometimes;
use crate::plan::Fault;
use crate::world::World;

/// The id and the sentence of each claim that only a quiet plan checks.
pub const QUIET_CLAIMS: [(&str, &str); 2] = [
    ("Q1", "in a cluster without clients, every repair and every alarm ends"),
    (
        "Q2",
        "a cluster without clients repairs each damage once, and then makes no more entries, \
         elections, checkpoints or snapshots",
    ),
];

/// How long the cluster must rest: two reports from each peer, and the longest pause between checkpoints.
const REST_US: u64 = 4_500_000;
/// The time between two looks at the cluster.
const LOOK_US: u64 = 100_000;

/// The situations that count as work, although they may leave every index as it was.
const REPAIRS: [Sometimes; 4] = [
    Sometimes::Rebuilt,
    Sometimes::RebuiltAlone,
    Sometimes::CheckpointRepeated,
    Sometimes::SnapshotRepeated,
];

/// Figures that change whenever the cluster does any work.
#[derive(Debug, PartialEq, Eq)]
struct Work {
    /// Each node's term, last entry and checkpoint.
    nodes: Vec<(Term, Index, Option<Index>)>,
    repairs: [u64; REPAIRS.len()],
    starts: u64,
}

impl World {
    /// Runs the plan's faults without clients from this time on, and checks Q1 and Q2. The clients
    /// then come back, for the usual end of a run.
    pub(crate) fn run_quietly(&mut self, from_ms: u64) {
        self.until(from_ms * 1_000, |_| false);
        self.clients.calling.values_mut().for_each(|client| client.done = true);
        let is_answered =
            |world: &Self| world.clients.calling.values().all(|it| it.open.is_empty());
        self.until(self.cluster.now + self.cluster.plan.workload.deadline_ms * 1_000, is_answered);
        let away = self.clients.leave(&mut self.cluster);
        self.until(self.cluster.plan.run_ms * 1_000, |_| false);
        // An operator who has given up may have left a new disk unused.
        self.until(self.cluster.now + self.time_limit(), |it| it.operators.errands.is_empty());
        self.cluster.ids().into_iter().for_each(|id| self.cluster.start(id));
        self.await_rest();
        self.count_repairs();
        self.clients.calling = away;
        self.clients.lose_all(&mut self.cluster);
    }

    /// Waits until nothing is left to do, and nothing has been done for [`REST_US`].
    fn await_rest(&mut self) {
        let end = self.cluster.now + self.time_limit();
        let mut work = self.work();
        let mut rests_since = self.cluster.now;
        while self.cluster.now < rests_since + REST_US && self.cluster.observer.violation.is_none()
        {
            self.until(self.cluster.now + LOOK_US, |_| false);
            let before = std::mem::replace(&mut work, self.work());
            let unrest = if work == before {
                self.unfinished().map(|what| ("Q1", what))
            } else {
                Some(("Q2", format!("the cluster still works: {before:?}, and then {work:?}")))
            };
            let Some((claim, what)) = unrest else { continue };
            if self.cluster.now > end {
                return self
                    .cluster
                    .observer
                    .violated(claim, format!("long after the faults, {what}"));
            }
            rests_since = self.cluster.now;
        }
    }

    fn work(&self) -> Work {
        let nodes = self.cluster.machines.values().filter_map(|machine| {
            let status = machine.status()?;
            let checkpoint = machine.checkpoint.as_ref().map(|it| it.position().index);
            Some((status.term, status.last_index, checkpoint))
        });
        let observer = &self.cluster.observer;
        Work {
            nodes: nodes.collect(),
            repairs: REPAIRS.map(|what| observer.coverage.count(what)),
            starts: observer.tally.starts,
        }
    }

    /// A repair or an alarm that has not ended.
    fn unfinished(&self) -> Option<String> {
        let there = self.cluster.machines.values().filter(|it| !it.gone && !it.absent);
        let core: Vec<NodeId> = there.map(|machine| machine.id).collect();
        let Some((leader, members)) = self.common_leader(&core) else {
            return Some("the members do not follow one leader".to_owned());
        };
        for id in &members {
            let machine = self.cluster.machine(*id);
            let (process, status) = machine.process.as_ref().zip(machine.status())?;
            let role = leader.membership.member(*id).map(|member| member.role);
            // The difference from a member that is lost stays until an operator replaces that member.
            let differences = process.shared.comparison.differences(Duration::ZERO);
            let differs = differences.iter().any(|(peer, _)| !self.is_lost_member(*peer, leader));
            let what = match self.cluster.unrepaired(*id) {
                Some(what) => format!("has not repaired its {what}"),
                None if status.lacks_state => "lacks its state".to_owned(),
                None if status.applied < leader.last_index => "lags".to_owned(),
                None if role == Some(MemberRole::Learner) => "is not promoted".to_owned(),
                None if members.iter().any(|to| process.sending.contains_key(to)) => {
                    "sends a snapshot".to_owned()
                }
                None if (differs || process.error != 0) && self.can_outvote(&members) => {
                    "differs from another node".to_owned()
                }
                None => continue,
            };
            return Some(format!("node {id} {what}"));
        }
        let alarms = || format!("the report is {:?}", self.health(&members).faults());
        (!self.is_reported_well(&members)).then(alarms)
    }

    fn is_lost_member(&self, id: NodeId, leader: &Status) -> bool {
        self.cluster.machine(id).gone && leader.membership.member(id).is_some()
    }

    /// Whether a majority can show which states are wrong. Otherwise a difference is only a warning,
    /// which stays. The copy of a leader's state may prove nothing, because that leader could be wrong.
    fn can_outvote(&self, members: &[NodeId]) -> bool {
        let is_right = |id: &NodeId| !self.cluster.machine(*id).is_wrong();
        let is_witness = |id| {
            members.contains(&id) && is_right(&id) && !self.cluster.machine(id).compared.is_copy
        };
        let leader = self.common_leader(members).map(|(leader, _)| leader);
        members.iter().all(is_right) || leader.is_some_and(|it| it.membership.reached(is_witness))
    }

    /// Checks that each repair had a damage of its own.
    fn count_repairs(&mut self) {
        let plan = &self.cluster.plan;
        let faults = |is_it: fn(&Fault) -> bool| {
            plan.faults.iter().filter(|timed| is_it(&timed.fault)).count() as u64
        };
        let flips = faults(|it| matches!(it, Fault::FlipBit { .. }));
        let damaged = faults(|it| matches!(it, Fault::DamageCheckpoint { .. } | Fault::Rot { .. }));
        // Snapshots may have spread a wrong state.
        let wrong = faults(|it| matches!(it, Fault::GoWrong { .. })) * plan.nodes;
        let [rebuilt, rebuilt_alone, checkpoints, snapshots] = self.work().repairs;
        for (what, done, needed) in [
            ("states were rebuilt", rebuilt + rebuilt_alone, flips),
            ("checkpoints were written again", checkpoints, damaged),
            ("states were replaced", rebuilt + rebuilt_alone + snapshots, flips + wrong),
        ] {
            if done > needed {
                self.cluster.observer.violated("Q2", format!("{done} {what}; {needed} would do"));
            }
        }
    }
}
