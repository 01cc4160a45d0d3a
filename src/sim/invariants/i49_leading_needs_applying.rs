//! I49: a leader whose state machine is frozen gives way if another voter's is not, and only then.
//! Meanwhile the entries that wait for a frozen state machine do not pile up.
//!
//! The check ends with the freeze, or with the first other fault.

use std::collections::BTreeMap;

use quorate_protocol::types::{Index, NodeId, Term};
use quorate_raft::{RoleKind, Status};

use super::Invariant;
use super::i48_slow_is_not_dead::is_write;
use crate::facts::Fact;
use crate::global_state::GlobalState;
use crate::plan::Plan;

/// The time before which no leader gives way: three seconds, by a clock that may be fast.
const EARLIEST_MS: u64 = 2_500;
/// The time by which a node that applies leads, and each frozen follower of such a node knows that
/// it is stuck. Without writes, a silent thread must first be noticed.
const LATEST_MS: u64 = 7_000;
/// The time by which a leader has answered a request again.
const ANSWERED_MS: u64 = 10_000;

/// A state machine that stops costs seconds, and a bounded amount of memory.
#[derive(Debug, Default)]
pub(super) struct LeadingNeedsApplying {
    leader: Option<(Term, NodeId)>,
    /// The size of each entry.
    weights: BTreeMap<Index, usize>,
    period: Option<Period>,
}

#[derive(Debug)]
struct Period {
    frozen: Vec<NodeId>,
    is_shared: bool,
    /// The term and its leader when the period began.
    first: (Term, NodeId),
    from_ms: u64,
    until_ms: u64,
    /// Whether clients wait, and none has been answered by a leader that applies.
    lacks_answer: bool,
    /// The most bytes in the state machine's queue, and before it.
    waiting_bytes: usize,
    memory_bytes: usize,
    /// Where the frozen leader's log ended when it exceeded `waiting_bytes`.
    full_at: Option<Index>,
}

impl Period {
    fn of(plan: &Plan, frozen: &[NodeId], first: (Term, NodeId)) -> Option<Self> {
        let freeze = plan.freeze?;
        let is_shared = frozen.len() as u64 == plan.nodes;
        let faults = plan.faults.iter().map(|timed| timed.at_ms);
        Some(Self {
            frozen: frozen.to_vec(),
            is_shared,
            first,
            from_ms: freeze.from_ms,
            until_ms: faults.fold(freeze.until_ms.min(plan.run_ms), u64::min),
            lacks_answer: plan.workload.clients > 0 && !is_shared,
            waiting_bytes: plan.knobs.apply_bytes + freeze.unapplied_bytes,
            memory_bytes: plan.upkeep.memory_bytes,
            full_at: None,
        })
    }

    fn check_roles(&self, after_ms: u64, node: &Status) -> Result<(), &'static str> {
        let (term, leader) = self.first;
        let is_stuck = |id| !self.is_shared && self.frozen.contains(&id) && after_ms >= EARLIEST_MS;
        let is_overdue = after_ms > LATEST_MS;
        if node.term.0 > term.0 + u64::from(is_stuck(leader)) {
            Err("is in a needless election")
        } else if node.state_hangs() && !is_stuck(node.id) {
            Err("sends its clients away needlessly")
        } else if is_overdue && node.leader.is_none_or(is_stuck) {
            Err("has no leader that applies")
        } else if is_overdue && is_stuck(node.id) && !is_stuck(leader) && !node.state_hangs() {
            Err("keeps its clients waiting")
        } else if after_ms > ANSWERED_MS && self.lacks_answer {
            Err("has no leader that answers")
        } else {
            Ok(())
        }
    }

    fn check_bytes(
        &mut self,
        weights: &BTreeMap<Index, usize>,
        node: &Status,
    ) -> Result<(), &'static str> {
        let after = |index: Index| weights.range(index.next()..).map(|(_, it)| it).sum::<usize>();
        // The state machine's queue takes its last entry whole.
        let most = self.waiting_bytes + weights.values().max().unwrap_or(&0);
        if node.log_bytes > self.memory_bytes + most + after(node.commit.min(node.durable_index)) {
            return Err("keeps too many unapplied entries in memory");
        }
        let is_full =
            node.role == RoleKind::Leader && after(node.applied) > after(node.commit) + most;
        if is_full && node.last_index > *self.full_at.get_or_insert(node.last_index) {
            return Err("accepts writes although too many are unapplied");
        }
        Ok(())
    }
}

impl Invariant for LeadingNeedsApplying {
    fn id(&self) -> &'static str {
        "I49"
    }

    fn claim(&self) -> &'static str {
        "a leader whose state machine is stuck hands over within seconds, unless all voters are \
         stuck; the unapplied entries stay within their limit"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        let now_ms = known.now / 1_000;
        self.period.take_if(|period| now_ms >= period.until_ms);
        match (fact, &mut self.period) {
            (Fact::Frozen { nodes, plan }, period) => {
                *period = self.leader.and_then(|first| Period::of(plan, nodes, first));
            }
            (Fact::Staged { persist, .. }, _) => {
                self.weights.extend(persist.entries.iter().map(|it| (it.index, it.weight())));
            }
            (Fact::Applied { waiter: Some(_), entry, .. }, Some(period)) => {
                period.lacks_answer &= !is_write(&entry.payload);
            }
            (Fact::Drained { status, .. }, None) => {
                self.leader = status.leader.map(|id| (status.term, id)).or(self.leader);
            }
            (Fact::Drained { node, status, .. }, Some(period)) => {
                let after_ms = now_ms - period.from_ms;
                let explain = |what| format!("{after_ms} ms into the freeze, node {node} {what}");
                period.check_roles(after_ms, status).map_err(explain)?;
                if period.frozen.contains(node) {
                    period.check_bytes(&self.weights, status).map_err(explain)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}
