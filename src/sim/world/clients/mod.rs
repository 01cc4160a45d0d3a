//! Clients that make calls: the real session over simulated connections. This also checks T2: a
//! client gives a call up at its deadline, neither before nor after.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::client::{Action, Config, Learning, Outcome, Resume, Session};
use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::{
    Consistency, Decoded, ErrorCode, Get, KeyRange, LeaseOp, Limits, Op, Range, Relay, Requests,
    Resolved, Success,
};

use crate::bank;
use crate::call_generator::CallGenerator;
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::history::Operation;
use crate::token_workload::{TOKEN_ADMIN, whose};
use crate::world::cluster::Cluster;
use crate::world::ending::PROBE;
use crate::world::queue::Event;
use connections::{End, Noticed};
use watchers::Watching;

mod connections;
pub(crate) mod other_clusters;
mod waits;
pub(crate) mod watchers;
mod workload;

/// All clients of the native protocol.
#[derive(Default)]
pub(crate) struct Clients {
    pub(crate) calling: BTreeMap<u64, Client>,
    pub(crate) watchers: BTreeMap<u64, Watching>,
    /// The connection state of every calling or watching client.
    pub(crate) ends: BTreeMap<u64, End>,
    pub(crate) history: Vec<Operation>,
    /// The session and id of each write with an unknown outcome. Any client may resolve them.
    pub(crate) doubts: Vec<(u64, u64)>,
}

/// The wall-clock time at which a run begins, in microseconds.
const SINCE_1970: u64 = 1 << 50;

/// One client.
pub(crate) struct Client {
    pub(crate) session: Session,
    config: Config,
    /// Session details, possibly outdated, saved for a program that will resume the session.
    will: Option<Resume>,
    /// The pending calls by the session's token, each with its number and operation.
    pub(crate) open: BTreeMap<u64, (u64, Op)>,
    /// The deadlines of the pending calls, by the session's token.
    pub(crate) deadlines: BTreeMap<u64, Moment>,
    /// Calls whose request was sent in a session: by session and id.
    pub(crate) posted: BTreeMap<(u64, u64), u64>,
    /// The waits that have not ended, by the session's token.
    waits: BTreeMap<u64, waits::Waiting>,
    pub(crate) habits: CallGenerator,
    /// How many messages it has sent.
    messages: u64,
    /// Calls with an unknown outcome that the client will resolve.
    pub(crate) unknown_outcomes: Vec<UnknownOutcome>,
    /// Whether the client has stopped making calls.
    pub(crate) done: bool,
    /// The outcome of the latest call, for code that waits for it.
    pub(crate) newest: Option<Outcome>,
}

/// A write with an unknown outcome.
pub(crate) struct UnknownOutcome {
    /// The call's number.
    pub(crate) call: u64,
    /// The requested operation.
    pub(crate) op: Op,
    /// The outcome that was first reported.
    pub(crate) outcome: Outcome,
}

impl Clients {
    pub(crate) fn add_client(&mut self, cluster: &mut Cluster, id: u64) {
        let plan = &cluster.plan;
        let mut chance = Chance::stream(plan.seed, "client", id, 0);
        let mut endpoints: VecDeque<String> =
            (1..=plan.machines()).map(|id| format!("n{id}")).collect();
        endpoints.rotate_left(usize::try_from(chance.below(plan.machines())).unwrap_or(0));
        if chance.percent(plan.workload.stuck_percent) {
            endpoints.truncate(1);
        }
        self.add_client_of(cluster, id, endpoints.into(), chance);
        cluster.queue.push(cluster.now + 1, Event::Call { client: id });
    }

    /// Adds the client that manages tokens, if the plan has one.
    pub(crate) fn add_token_admin(&mut self, cluster: &mut Cluster) {
        if cluster.plan.workload.token_admins == 0 {
            return;
        }
        let endpoints = (1..=cluster.plan.machines()).map(|id| format!("n{id}")).collect();
        let chance = Chance::stream(cluster.plan.seed, "client", TOKEN_ADMIN, 0);
        self.add_client_of(cluster, TOKEN_ADMIN, endpoints, chance);
        cluster.queue.push(cluster.now + 1, Event::Call { client: TOKEN_ADMIN });
    }

    pub(crate) fn habits_of(&self, cluster: &Cluster, seed: u64, id: u64) -> CallGenerator {
        match id {
            TOKEN_ADMIN => CallGenerator::of_token_admin(seed, id, cluster.plan.workload.clients),
            _ => CallGenerator::new(seed, id),
        }
    }

    /// A client that knows these addresses.
    pub(crate) fn add_client_of(
        &mut self,
        cluster: &mut Cluster,
        id: u64,
        endpoints: Vec<String>,
        mut chance: Chance,
    ) {
        let plan = &cluster.plan;
        let now = cluster.now;
        let habits = self.habits_of(cluster, plan.seed, id);
        let pinned = endpoints.len() == 1 && chance.percent(50);
        let mut wishes = Chance::stream(plan.seed, "relay wish", id, 0);
        let mut wishes_to_learn = Chance::stream(plan.seed, "learning", id, 0);
        let wish = wishes.pick(&[Relay::Near, Relay::Always]);
        // A probe that gives up sooner than a session takes to open would fill the leader's queue.
        let least = if id == PROBE { Config::default().silence } else { Duration::ZERO };
        let silence = Duration::from_millis(plan.workload.silence_ms).max(least);
        // After a long pause, a clock advance precedes the write and would fill a one-entry queue.
        let is_hurried = id == PROBE && plan.knobs.uncommitted_bytes == 1;
        let usual = Config::default();
        let config = Config {
            backoff_max: if is_hurried { usual.backoff_min * 2 } else { usual.backoff_max },
            endpoints,
            pinned,
            learning: wishes_to_learn.pick(&[Learning::Never, Learning::Always]),
            relay: wishes.percent(plan.workload.relay_percent).then_some(wish),
            silence,
            seed: chance.draw(),
            ..usual
        };
        let client = Client {
            session: Session::new(config.clone(), Moment(now)),
            config,
            will: None,
            open: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            posted: BTreeMap::new(),
            waits: BTreeMap::new(),
            habits,
            messages: 0,
            unknown_outcomes: Vec::new(),
            done: false,
            newest: None,
        };
        self.calling.insert(id, client);
        self.add_end(cluster, id, chance);
    }

    /// Draws whether the client's program ends now and another program resumes its session.
    pub(crate) fn has_heir(&mut self, cluster: &Cluster, id: u64, calls: u64) -> bool {
        let often = cluster.plan.workload.heirs_per_mille;
        let Some(client) = self.calling.get_mut(&id).filter(|client| !client.done) else {
            return false;
        };
        let mut chance = Chance::stream(cluster.plan.seed, "heir", id, calls);
        let session = client.session.session();
        let next_id = client.session.next_id();
        if client.will.is_none() && chance.percent(20) {
            client.will = session.map(|session| Resume { session, next_id });
        }
        client.will.is_some() && chance.below(1_000) < often
    }

    /// Replaces the client's program. The old program's pending calls never get an outcome.
    pub(crate) fn take_over(&mut self, cluster: &mut Cluster, id: u64) {
        let Some(client) = self.calling.get_mut(&id) else { return };
        let resume = client.will.take();
        let wall_clock = Some(SINCE_1970 + cluster.now);
        let config = Config { resume, wall_clock, ..client.config.clone() };
        client.session = Session::new(config, Moment(cluster.now));
        client.waits.clear();
        self.let_be(cluster, id);
        let Some(client) = self.calling.get_mut(&id) else { return };
        let open: Vec<(u64, bool)> =
            client.open.iter().map(|(token, (_, op))| (*token, op.is_write())).collect();
        for (token, is_write) in open {
            let reason = "its program has ended".to_owned();
            let unknown = Outcome::Unknown { session: 0, id: 0, reason: reason.clone() };
            let outcome = if is_write { unknown } else { Outcome::Unreachable { reason } };
            self.complete(cluster, id, token, outcome);
        }
        self.hang_up(cluster, id);
        self.end_probe(cluster, id);
        cluster.observer.sometimes(Sometimes::SessionTakenOver);
        self.pump(cluster, id);
    }

    pub(crate) fn client_noticed(&mut self, cluster: &mut Cluster, id: u64, what: &Noticed<'_>) {
        let now = Moment(cluster.now);
        let Some(client) = self.calling.get_mut(&id) else { return };
        match what {
            Noticed::Connected => {
                let conn = self.ends.get(&id).and_then(|end| cluster.conns.get(&end.conn?));
                let node = conn.expect("the connection has just opened").node;
                client.session.connected_to(now, &format!("n{node}"));
            }
            Noticed::Frame(frame) => client.session.frame(now, frame),
            Noticed::Lost => client.session.disconnected(now, "the connection was lost"),
            Noticed::Time => client.session.tick(now),
        }
        self.pump(cluster, id);
    }

    /// Performs the session's pending actions and schedules its next wake-up.
    pub(crate) fn pump(&mut self, cluster: &mut Cluster, id: u64) {
        while let Some(action) = self.calling.get_mut(&id).and_then(|c| c.session.poll()) {
            match action {
                Action::Connect(dial) => self.race(cluster, id, &dial),
                Action::Probe(dial) => self.begin_probe(cluster, id, &dial),
                Action::SendProbe(frame) => self.send_probe(cluster, id, frame),
                Action::EndProbe => self.end_probe(cluster, id),
                Action::Disconnect => self.hang_up(cluster, id),
                Action::Send(frame) => self.post(cluster, id, frame),
                Action::Complete { token, outcome } => self.complete(cluster, id, token, outcome),
                Action::Waited { token, result } => self.waited(cluster, id, token, result),
            }
        }
        let at = self.calling.get(&id).and_then(|client| client.session.wake_at());
        self.wake_by(cluster, id, at);
    }

    // ---- requests and answers ----

    fn post(&mut self, cluster: &mut Cluster, id: u64, frame: Bytes) {
        self.tell_posted(cluster, id, &frame);
        self.send_up(cluster, id, frame);
    }

    /// Reports which call each write in a frame belongs to. Writes are matched by their operation,
    /// which is unique among a client's pending calls.
    fn tell_posted(&mut self, cluster: &mut Cluster, id: u64, frame: &Bytes) {
        let now = cluster.now;
        let Some(client) = self.calling.get_mut(&id) else { return };
        client.messages += 1;
        let session = client.session.session();
        let message = client.messages;
        for decoded in Requests::new(frame, &Limits { txn_ops: u64::MAX, ..Limits::default() }) {
            let Ok(Decoded::Request(request)) = decoded else { continue };
            if matches!(&request.op, Op::Hello(hello) if hello.session.is_some()) {
                cluster.observer.sometimes(Sometimes::SessionResumed);
            }
            let Some(session) = session.filter(|_| request.op.is_write()) else { continue };
            let key = (session, request.id);
            let is_same = |call: &u64| {
                let earlier = usize::try_from(*call).ok().and_then(|call| self.history.get(call));
                earlier.is_some_and(|earlier| earlier.op == request.op)
            };
            let known = client.posted.get(&key).copied().filter(is_same);
            let open = client.open.values().find(|(_, op)| *op == request.op);
            let Some(call) = known.or(open.map(|(call, _)| *call)) else { continue };
            client.posted.insert(key, call);
            let client = id;
            let id = request.id;
            let acked = request.acked;
            cluster.observer.tell(now, &Fact::Posted { client, call, session, id, acked, message });
        }
    }

    /// Starts a client's call.
    pub(crate) fn submit(&mut self, cluster: &mut Cluster, id: u64, op: Op, deadline_ms: u64) {
        let now = cluster.now;
        let call = self.history.len() as u64;
        let deadline = Moment(now + deadline_ms * 1_000);
        cluster.observer.tell(now, &Fact::Invoked { client: id, call, op: &op });
        let operation =
            Operation { client: id, invoked: now, ended: None, op: op.clone(), outcome: None };
        self.history.push(operation);
        let Some(client) = self.calling.get_mut(&id) else { return };
        let mut sent = op.clone();
        if let Op::Get(Get { consistency, .. }) | Op::Range(Range { consistency, .. }) = &mut sent
            && cluster.plan.knobs.lease_reads
        {
            *consistency = Consistency::Lease;
        }
        let token = client.session.submit(Moment(now), sent, deadline);
        client.open.insert(token, (call, op));
        client.deadlines.insert(token, deadline);
        self.pump(cluster, id);
    }

    fn complete(&mut self, cluster: &mut Cluster, id: u64, token: u64, outcome: Outcome) {
        let now = cluster.now;
        let Some(client) = self.calling.get_mut(&id) else { return };
        let Some((call, op)) = client.open.remove(&token) else { return };
        let deadline = client.deadlines.remove(&token).expect("every call has a deadline");
        self.check_deadline(cluster, call, deadline, &outcome);
        if let Outcome::Unknown { session: session @ 1.., id: request, .. } = outcome {
            self.doubts.push((session, request));
            let mut chance = Chance::stream(cluster.plan.seed, "resolved", id, call);
            if !cluster.calm && chance.percent(cluster.plan.workload.resolved_percent) {
                cluster.observer.tell(now, &Fact::AskedAgain { client: id, call });
                let client = self.calling.get_mut(&id).expect("it was just found");
                return client.unknown_outcomes.push(UnknownOutcome { call, op, outcome });
            }
        }
        self.learn(cluster, id, call, &op, outcome);
    }

    /// Records the outcome of a client's call.
    pub(crate) fn learn(
        &mut self,
        cluster: &mut Cluster,
        id: u64,
        call: u64,
        op: &Op,
        outcome: Outcome,
    ) {
        let now = cluster.now;
        let Some(client) = self.calling.get_mut(&id) else { return };
        client.habits.learn(op, &outcome);
        client.newest = Some(outcome.clone());
        cluster.observer.tell(now, &Fact::Completed { client: id, call, outcome: &outcome });
        self.cover(cluster, op, &outcome);
        self.wait_if_needed(cluster, id, op, &outcome);
        let place = usize::try_from(call).unwrap_or(usize::MAX);
        if let Some(operation) = self.history.get_mut(place) {
            operation.ended = Some(now);
            operation.outcome = Some(outcome);
        }
    }

    pub(crate) fn cover(&mut self, cluster: &mut Cluster, op: &Op, outcome: &Outcome) {
        let all_up = cluster.machines.values().all(|machine| machine.is_up() || machine.absent);
        let is_done = matches!(outcome, Outcome::Done(_));
        cluster.observer.tally.done += u64::from(is_done);
        cluster.observer.tally.not_done += u64::from(!is_done);
        if is_done && !all_up {
            cluster.observer.sometimes(Sometimes::ServedWithoutAll);
        }
        let seen = match outcome {
            Outcome::Done(success) => seen(op, success),
            Outcome::NotExecuted(failure) => refused(op, failure.code),
            Outcome::Unreachable { .. } | Outcome::Unknown { .. } => None,
        };
        seen.into_iter().for_each(|what| cluster.observer.sometimes(what));
        if let Outcome::Done(success) = outcome {
            bank::seen(op, success).into_iter().for_each(|what| cluster.observer.sometimes(what));
        }
    }

    pub(crate) fn check_deadline(
        &mut self,
        cluster: &mut Cluster,
        call: u64,
        deadline: Moment,
        outcome: &Outcome,
    ) {
        let reason = match outcome {
            Outcome::Done(_) => "",
            Outcome::NotExecuted(failure) => &failure.message,
            Outcome::Unknown { reason, .. } | Outcome::Unreachable { reason } => reason,
        };
        let is_expired = reason.starts_with("the deadline has passed")
            || reason.starts_with("no leader was reached before the deadline");
        if cluster.now > deadline.0 || is_expired && cluster.now < deadline.0 {
            let what = format!("call {call} has until {} µs, and ends: {outcome:?}", deadline.0);
            cluster.observer.violated("T2", what);
        }
    }

    /// A client resolves its writes, some time after their outcome was reported as unknown.
    pub(crate) fn ask_again(&mut self, cluster: &mut Cluster, id: u64) {
        let deadline = Moment(cluster.now + cluster.plan.workload.deadline_ms * 1_000);
        let Some(client) = self.calling.get_mut(&id) else { return };
        for unknown in std::mem::take(&mut client.unknown_outcomes) {
            let Outcome::Unknown { session, id: request, .. } = unknown.outcome else { continue };
            let Some(client) = self.calling.get_mut(&id) else { return };
            match client.session.resolve(Moment(cluster.now), session, request, deadline) {
                Some(token) => {
                    client.open.insert(token, (unknown.call, unknown.op));
                    client.deadlines.insert(token, deadline);
                    cluster.observer.sometimes(Sometimes::UnknownResolved);
                }
                None => self.learn(cluster, id, unknown.call, &unknown.op, unknown.outcome),
            }
        }
        self.pump(cluster, id);
    }

    /// A client resolves another client's write, which has an unknown outcome or may be in flight.
    pub(crate) fn ask_for_others(&mut self, cluster: &mut Cluster, id: u64, calls: u64) {
        let mut chance = Chance::stream(cluster.plan.seed, "doubts", id, calls);
        if cluster.calm || cluster.plan.workload.lease_percent == 0 || !chance.percent(10) {
            return;
        }
        let any = |count: usize, chance: &mut Chance| {
            usize::try_from(chance.below(count.max(1) as u64)).unwrap_or(0)
        };
        let doubt = if chance.percent(80) {
            self.doubts.get(any(self.doubts.len(), &mut chance)).copied()
        } else {
            let place = any(self.calling.len(), &mut chance);
            let client = self.calling.values().nth(place);
            client.and_then(|client| client.posted.last_key_value()).map(|(name, _)| *name)
        };
        if let Some((session, id_there)) = doubt {
            let op = Op::Resolve { session, id: id_there };
            self.submit(cluster, id, op, cluster.plan.workload.deadline_ms);
        }
    }

    /// Gives up resolving a client's writes and records their outcome as unknown.
    pub(crate) fn let_be(&mut self, cluster: &mut Cluster, id: u64) {
        let Some(client) = self.calling.get_mut(&id) else { return };
        for UnknownOutcome { call, op, outcome } in std::mem::take(&mut client.unknown_outcomes) {
            self.learn(cluster, id, call, &op, outcome);
        }
    }
}

/// The coverage situation that an answer shows, if any.
fn seen(op: &Op, success: &Success) -> Option<Sometimes> {
    match (op, success) {
        (_, Success::CompareAndSwap { swapped: false, .. }) => Some(Sometimes::SwapRefused),
        (Op::Get(Get { revision: 1.., .. }), _) => Some(Sometimes::PastRead),
        (Op::Range(Range { revision: 1.., keys: KeyRange::Between { .. }, .. }), _) => {
            Some(Sometimes::PastRangeRead)
        }
        (Op::Lease(LeaseOp::KeepAlive(_)), _) => Some(Sometimes::LeaseRenewed),
        (Op::Access(_), _) if whose(op).is_some_and(|(_, takes)| takes) => {
            Some(Sometimes::TokenRevoked)
        }
        (Op::Compact { .. }, _) => Some(Sometimes::HistoryCompacted),
        (_, Success::Resolved(resolved)) => match **resolved {
            Resolved::Executed(_) => Some(Sometimes::ResolvedAsExecuted),
            Resolved::NotExecuted => Some(Sometimes::ResolvedAsNotExecuted),
            Resolved::Forgotten => None,
        },
        _ => None,
    }
}

fn refused(op: &Op, code: ErrorCode) -> Option<Sometimes> {
    match (code, op) {
        (ErrorCode::NotFound, Op::Queue(_)) => Some(Sometimes::ClaimLost),
        (ErrorCode::TooLarge, _) => Some(Sometimes::AppendTooLarge),
        (ErrorCode::BadRequest, Op::Transaction(_)) => Some(Sometimes::TransactionTakenBack),
        (ErrorCode::BadRequest, Op::Increment(_)) => Some(Sometimes::NotANumber),
        (ErrorCode::PermissionDenied, Op::Lease(LeaseOp::Revoke(_))) => {
            Some(Sometimes::ForeignLeaseKept)
        }
        (ErrorCode::Compacted, _) => Some(Sometimes::PastForgotten),
        (ErrorCode::NotFound, Op::Lease(_)) => Some(Sometimes::LeaseRenewedTooLate),
        _ => None,
    }
}
