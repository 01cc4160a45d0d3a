//! I51: follows each request from its arrival at a node to its answer.
//!
//! The bound on a wait is the delays that the run has drawn meanwhile, plus the pauses that the
//! product documents. So the check adds up the time in which a request waits although the cluster
//! is [well and at rest](super::steady_state). That is equally strict for fast and slow plans. Each
//! attempt counts by itself, so a client's retry hides nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::replica::Outcome;
use quorate_protocol::types::{Index, NodeId};
use quorate_protocol::wire::client::{ErrorCode, Failure};

use crate::coverage::Sometimes;
use crate::world::cluster::Cluster;
use crate::world::cluster::process::{Input, Question, Reply};

/// How long a leader may gather renewals, or writes that it must look up.
const GATHERING_US: u64 = 20_000;
/// How long reads may wait to share a round.
const SHARING_US: u64 = 1_000;
/// A limit on waiting entries that no run reaches.
const AMPLE_BYTES: usize = 16 << 20;

/// Names a request within a process, mostly by its connection and its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Command(u64, u64),
    /// A command from a forwarder, by its node and its tag.
    Forwarded(NodeId, u64),
    Read(u64, u64),
    Renewal(u64, u64),
    /// A request that this node has sent through a tunnel.
    Relayed(u64, u64),
    Checkpoint,
}

impl Request {
    fn of(reply: &Reply) -> Option<Self> {
        match *reply {
            Reply::Client { conn: (conn, _), id, .. } => Some(Self::Command(conn, id)),
            Reply::Forwarded(sender) => Some(Self::Forwarded(sender.node, sender.tag)),
            Reply::Checkpoint(_) => Some(Self::Checkpoint),
            Reply::Change(_) | Reply::Nobody => None,
        }
    }
}

#[derive(Clone, Copy)]
struct Wait {
    request: Request,
    arrived: u64,
    /// How long it has waited at rest since the cluster became well, at `well_since`.
    rested_us: u64,
    well_since: u64,
}

/// The requests that one process has not answered.
#[derive(Default)]
pub(crate) struct Waits {
    open: Vec<Wait>,
    /// The commands that have no final answer, by connection and request, each with its client's id.
    /// The two numbers differ in a tunnel, which numbers the requests of all its connections.
    unsettled: BTreeMap<(u64, u64), u64>,
}

impl Waits {
    pub(crate) fn begin(&mut self, now: u64, request: Request) {
        self.open.push(Wait { request, arrived: now, rested_us: 0, well_since: 0 });
    }

    /// Notes the requests in an input for the replica.
    pub(crate) fn stepped(&mut self, now: u64, input: &Input) {
        let begin = |request| self.begin(now, request);
        match input {
            Input::Propose(all) => {
                all.iter().filter_map(|it| Request::of(&it.reply)).for_each(begin);
                for it in all {
                    if let Some(Request::Command(conn, id)) = Request::of(&it.reply) {
                        self.unsettled.insert((conn, id), it.place.map_or(id, |place| place.id));
                    }
                }
            }
            Input::Read { questions, .. } => {
                let names = questions.iter().filter_map(Question::name);
                names.map(|(conn, id)| Request::Read(conn, id)).for_each(begin);
            }
            Input::Renew(all) => {
                let names = all.iter().filter_map(|(_, it)| it.name());
                names.map(|(conn, id)| Request::Renewal(conn, id)).for_each(begin);
            }
            Input::Operate(_, reply) => Request::of(reply).into_iter().for_each(begin),
            _ => {}
        }
    }

    /// Ends the oldest wait for this request, and returns when it began.
    pub(crate) fn end(&mut self, request: Request) -> Option<u64> {
        let place = self.open.iter().position(|wait| wait.request == request)?;
        Some(self.open.remove(place).arrived)
    }

    /// Whether the connection has a write in `(acked, id)` that its client may have to resend.
    pub(crate) fn may_hold_up(&self, conn: u64, (acked, id): (u64, u64)) -> bool {
        self.unsettled
            .range((conn, 0)..(conn, id))
            .any(|(_, earlier)| (acked + 1..id).contains(earlier))
    }

    /// The oldest request that waits for this node itself.
    pub(crate) fn oldest(&self) -> Option<Request> {
        self.open.iter().map(|wait| wait.request).find(|it| !matches!(it, Request::Relayed(..)))
    }
}

impl Cluster {
    /// Judges the time from now until the next event, which is at `end`.
    pub(crate) fn judge_waits(&mut self, end: u64) {
        let rest_us = end.saturating_sub(self.now.max(self.wellness.busy_until));
        if rest_us == 0 || !self.members_rest() {
            return;
        }
        let well_since = self.wellness.since;
        let mut waiting = Vec::new();
        for id in &self.wellness.members {
            let process = self.machines.get_mut(id).and_then(|it| it.process.as_mut());
            let Some(process) = process else { continue };
            for wait in &mut process.waits.open {
                if wait.request != Request::Checkpoint || process.storing.is_empty() {
                    let before = if wait.well_since == well_since { wait.rested_us } else { 0 };
                    *wait = Wait { rested_us: before + rest_us, well_since, ..*wait };
                    waiting.push((*id, *wait));
                }
            }
        }
        for (id, wait @ Wait { request, arrived, rested_us, .. }) in waiting {
            if self.allowed_rest_us(id, &wait).is_some_and(|most| rested_us > most) {
                let what = format!(
                    "{request:?} reached node {id} at {arrived} µs, and has waited for \
                     {rested_us} µs in which the cluster was well and did nothing"
                );
                self.observer.violated("I51", what);
            }
        }
    }

    fn allowed_rest_us(&self, id: NodeId, wait: &Wait) -> Option<u64> {
        let knobs = &self.plan.knobs;
        let status = self.machine(id).status()?;
        let slowest = self.machines.values().map(|it| it.clock.rate).min()?;
        // A timer runs by a node's clock, and fires at the next tick.
        let timer = |us: u64| us * 1_000_000 / slowest + knobs.tick_ms * 1_000;
        // A held write may miss one advance of the clock, because renewals are being gathered.
        // Where the log has little room, Raft may also refuse an advance, and the next one follows.
        let advances = if knobs.uncommitted_bytes < AMPLE_BYTES { 4 } else { 2 };
        let write = advances * timer(GATHERING_US);
        // A member without a vote gets its entries in batches. A restored node answers no read until
        // it hears that its new revision is committed, which may take until the next heartbeat.
        let awaits_revision = self.shared(id)?.applied_summary().awaits_revision;
        let may_lag = !status.membership.votes(id) || awaits_revision;
        let lag = if may_lag { timer(knobs.heartbeat_ms * 1_000) } else { 0 };
        let may_be_lost = !self.wellness.covers(id, wait.arrived);
        match wait.request {
            Request::Command(..) | Request::Forwarded(..) | Request::Renewal(..) => Some(write),
            Request::Checkpoint => Some(timer(0)),
            Request::Read(..) if may_be_lost => {
                let timeout = status.election_timeout * 10 + status.write_delay * 3;
                u64::try_from(timeout.as_micros()).ok().map(timer)
            }
            Request::Read(..) => Some(timer(SHARING_US) + lag),
            Request::Relayed(..) if may_be_lost => None,
            Request::Relayed(..) => Some(write + lag),
        }
    }

    /// Notes the answer to a command or to an operator.
    pub(crate) fn note_reply(&mut self, node: NodeId, reply: &Reply, outcome: &Outcome) {
        let Some(request) = Request::of(reply) else { return };
        let is_final = |it: &Failure| outcome.index > Index(0) || it.is_out_of_space();
        let refusal = outcome.result.as_ref().err().filter(|it| !is_final(it));
        let Some(process) = &mut self.machine_mut(node).process else { return };
        if let (Request::Command(conn, id), None) = (request, refusal) {
            process.waits.unsettled.remove(&(conn, id));
        }
        let arrived = process.waits.end(request);
        self.judge_answer(node, arrived, refusal);
    }

    /// Notes the answer to a read or a renewal.
    pub(crate) fn note_answer(&mut self, node: NodeId, to: &Question, refusal: Option<&Failure>) {
        let Some(process) = &mut self.machine_mut(node).process else { return };
        let Some((conn, id)) = to.name() else { return };
        let kinds = [Request::Read(conn, id), Request::Renewal(conn, id)];
        let arrived = kinds.into_iter().find_map(|request| process.waits.end(request));
        self.judge_answer(node, arrived, refusal);
    }

    /// A cluster that is well makes no client try again without a reason.
    fn judge_answer(&mut self, node: NodeId, arrived: Option<u64>, refusal: Option<&Failure>) {
        let Some(arrived) = arrived.filter(|at| self.wellness.covers(node, *at)) else { return };
        self.observer.sometimes(Sometimes::WaitJudged);
        let Some((failure, status)) = refusal.zip(self.machine(node).status()) else { return };
        // A clock may run at twice the true rate.
        let is_in_time = Duration::from_micros(self.now - arrived) * 2 < status.election_timeout;
        let has_room =
            self.plan.knobs.uncommitted_bytes >= AMPLE_BYTES && self.plan.freeze.is_none();
        let is_needless = match failure.code {
            ErrorCode::NotLeader => {
                status.settled || failure.leader.as_ref().map(|it| it.id) != status.leader
            }
            ErrorCode::NoLeader | ErrorCode::UnknownOutcome => is_in_time,
            ErrorCode::Overloaded => has_room && failure.message.contains("too much waiting"),
            _ => false,
        };
        if is_needless {
            let what = format!("the cluster is well, and node {node} answers: {failure}");
            self.observer.violated("I51", what);
        }
    }
}
