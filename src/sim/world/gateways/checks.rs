//! F1, F2, and the forwarder's part of T1. Each call increments a key of its own, so that key's
//! version is the number of its executions.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::gateway::{ReadRoute, Way};
use quorate_protocol::types::{Index, Moment, NodeId};
use quorate_protocol::wire::client::{Consistency, ErrorCode, Get, OpResult, Success};
use quorate_state::kv::{ReadOp, StateMachine};

use super::faults::Faults;
use super::{Checked, STEP, Scene, violated};
use crate::coverage::Sometimes;
use crate::world::cluster::Cluster;
use crate::world::cluster::process::Process;

/// How long a call is retried, as documented.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long after `TIMEOUT` a call may still end.
const SLACK: Duration = Duration::from_millis(50);
/// How long a call may take once its node knows a working leader.
const PROMPT: Duration = Duration::from_millis(600);
/// How long a call may take while the cluster is well. Its session and its write each take a step
/// to the leader, two to commit and one back. The node then applies the write in one more.
const WELL_STEPS: u32 = 9;
/// The maximum age that F2 asks for.
const MAX_AGE_MS: u64 = 200;

#[derive(Default)]
pub(super) struct Checks {
    /// The longest write delay that a node has measured. A call may exceed its timeout by four
    /// times this.
    pub(super) write_delay: Duration,
    /// When each index was first seen applied on any node.
    applied: BTreeMap<Index, Moment>,
    calls: u64,
    /// The unanswered calls, each with its node and its start.
    waiting: BTreeMap<u64, (NodeId, Moment)>,
    /// How many times a call was executed, if its answer says so.
    promised: BTreeMap<u64, u64>,
}

pub(super) fn key(call: u64) -> Bytes {
    call.to_string().into()
}

fn executions(state: &StateMachine, call: u64) -> u64 {
    let read = state.read(&ReadOp::Get(Get { key: key(call), ..Get::default() }));
    if let Ok(Success::Get { entry: Some(entry), .. }) = read { entry.version } else { 0 }
}

/// Checks the answer to a call, and notes what it promises. `spared_since` is when the node's
/// leader last changed, or `None` if a fault excuses the node.
pub(super) fn answered(
    scene: &mut Scene,
    process: &Process,
    spared_since: Option<Moment>,
    call: u64,
    result: &OpResult,
) -> Checked {
    let Scene { now, checks, coverage, .. } = scene;
    let wrong = |claim, what: &str| {
        violated(claim, format!("call {call} on node {} {what}: {result:?}", process.status.id))
    };
    let Some((_, start)) = checks.waiting.remove(&call) else {
        return wrong("F1", "is answered twice");
    };
    if spared_since.is_some_and(|since| now.since(start.max(since)) > PROMPT) {
        return wrong("F1", "is slow although a leader is known");
    }
    let is_in_time = now.since(start) < TIMEOUT;
    match result.as_ref().map_err(|failure| failure.code) {
        Ok(_) if executions(&process.state, call) == 0 => {
            return wrong("F1", "is answered before that node has applied it");
        }
        Ok(Success::Increment { number: 1, .. }) => {
            checks.promised.insert(call, 1);
            coverage.hit(Sometimes::ForwardExecuted);
            if process.status.membership.is_joint() {
                coverage.hit(Sometimes::ForwardMetAChange);
            }
        }
        Err(_) if spared_since.is_some() => return wrong("F1", "fails although a quorum works"),
        Err(ErrorCode::NoLeader) if process.status.inability.is_some() => {
            checks.promised.insert(call, 0);
        }
        Err(ErrorCode::Timeout | ErrorCode::NoLeader) if is_in_time => {
            return wrong("T1", "is given up early");
        }
        // The replies never reach their limit here.
        Err(_)
            if result.as_ref().is_err_and(|it| it.message.contains("no longer has its reply")) =>
        {
            return wrong("F1", "has lost its reply");
        }
        Err(ErrorCode::Timeout | ErrorCode::UnknownOutcome) => {
            coverage.hit(Sometimes::ForwardUnknown);
        }
        Err(ErrorCode::NoLeader | ErrorCode::Overloaded | ErrorCode::Unauthenticated) => {
            checks.promised.insert(call, 0);
            coverage.hit(Sometimes::ForwardRefused);
        }
        Ok(_) | Err(_) => return wrong("F1", "gets an impossible answer"),
    }
    Ok(())
}

/// F2: asks where a read with a maximum age would be answered now.
pub(super) fn age_is_true(scene: &mut Scene, process: &Process) -> Checked {
    let Scene { now, checks, coverage, .. } = scene;
    let applied = process.state.applied();
    checks.applied.entry(applied).or_insert(*now);
    let route = process.shared.freshness(*now, false, |node| {
        Way::Native.read_route(false, Consistency::Stale, Some(MAX_AGE_MS), node)
    });
    if route != ReadRoute::Here {
        return Ok(());
    }
    coverage.hit(Sometimes::RecentReadWasLocal);
    let mut missing = checks.applied.range(applied.next()..);
    match missing.find(|(_, at)| now.since(**at) > Duration::from_millis(MAX_AGE_MS)) {
        Some((index, _)) => {
            violated("F2", format!("node {} would read without index {index}", process.status.id))
        }
        None => Ok(()),
    }
}

impl Checks {
    /// Numbers a new call.
    pub(super) fn called(&mut self, now: Moment, node: NodeId) -> u64 {
        self.calls += 1;
        self.waiting.insert(self.calls, (node, now));
        self.calls
    }

    pub(super) fn note_write_delay(&mut self, delay: Duration) {
        self.write_delay = self.write_delay.max(delay);
    }

    pub(super) fn crashed(&mut self, node: NodeId) {
        self.waiting.retain(|_, (at, _)| *at != node);
    }

    /// I51 for a call that is answered now, in a run whose delays are fixed.
    pub(super) fn check_delay(&self, cluster: &mut Cluster, call: u64) {
        if let Some(&(node, start)) = self.waiting.get(&call)
            && cluster.wellness.covers(node, start.0)
            && let took = Moment(cluster.now).since(start)
            && took > STEP * WELL_STEPS
        {
            cluster.observer.violated("I51", format!("call {call} on node {node} took {took:?}"));
        }
    }

    pub(super) fn nothing_is_late(&self, now: Moment, node: NodeId) -> Checked {
        match self.waiting.iter().find(|(_, (at, _))| *at == node) {
            Some((call, (_, start)))
                if now.since(*start) > TIMEOUT + self.write_delay * 4 + SLACK =>
            {
                violated("T1", format!("call {call} on node {node} is past its deadline"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// `state` is the newest state, and `busy` lists the nodes that still have calls or sessions.
    pub(super) fn at_end(&self, state: &StateMachine, busy: &[NodeId], faults: Faults) -> Checked {
        for call in 1..=self.calls {
            let count = executions(state, call);
            let promised = self.promised.get(&call);
            if count > 1 || promised.is_some_and(|promised| *promised != count) {
                let what = format!("call {call} ran {count} times; its answer said {promised:?}");
                return violated("F1", what);
            }
        }
        // A removed node has no leader that could close its sessions.
        let is_member = |id| state.membership().is_some_and(|it| it.member(id).is_some());
        if let Some(node) = busy.iter().find(|id| is_member(**id)) {
            return violated("F1", format!("node {node} still has calls or sessions"));
        }
        // After a fault, a session may be left to expire.
        if faults == Faults::None && state.summary().sessions > 0 {
            return violated("F1", "an idle or stopping node left sessions open".to_owned());
        }
        Ok(())
    }
}
