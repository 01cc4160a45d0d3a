//! ForwardActor wraps a [`Forwarder`], which sends calls to the leader and retries them. Each thread
//! that serves clients has its own.
//!
//! `link` is the connection to another node that leads, and `incoming` is its accepting side. `local`
//! hands requests to this node's actors. The [tunnel](crate::gateway::tunnel) uses the same three modules.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::forward::{Config, Distance, Finished, Forwarder, Route};
use quorate_core::gateway::{Batching, LONGEST_WAIT};
use quorate_core::wire::forward::Answer;
use quorate_protocol::types::Moment;

use crate::budget::SPARE;
use crate::messages::reply::{Answers, Connection, Outcome, Reply};
use crate::messages::{Answered, CountWaiting, Drain, Question, Read, Returned, Submit};
use crate::node_status::level_exchange::{draw, session_number};
use crate::peer_actor::dial_address::Dialler;
use crate::runtime::{supervisor, tasks};
use quorate_core::replica::refusals::leaving;

pub(crate) mod incoming;
pub(crate) mod link;
pub(crate) mod local;
mod unsent_answers;
mod write_holds;

use link::Links;
use local::Local;
pub(crate) use quorate_core::forward::Call;
use write_holds::WriteHolds;

/// How many calls may wait in addition to `limits.http_requests`, for renewals and locks. The
/// gateway queues callers before this limit is reached.
const STREAM_CALLS: usize = 16_384;
/// How many replies one of the node's sessions may cache.
const WINDOW: u64 = 8_192;
/// The time to live of the node's own sessions. The setting for clients' sessions is not used,
/// because a call may take longer than that.
const SESSION_TTL_MS: u64 = 60_000;
/// The tag of the query that reports the applied index. The forwarder's tags start at 1.
pub(crate) const APPLIED: u64 = 0;

/// A return address whose number is above those of the clients' connections.
pub(crate) fn return_address(answers: Recipient<Answered>) -> Arc<Connection> {
    Arc::new(Connection { number: draw(), window: WINDOW, answers, takes_short_answers: false })
}

/// The actor that executes calls through the current leader.
pub(crate) struct ForwardActor {
    forwarder: Forwarder<Reply>,
    local: Local,
    links: Links,
    /// Receives the answers from this node's own actors.
    connection: Arc<Connection>,
    is_drain_due: bool,
    batching: Batching,
    /// Ends the wait of the calls that are being gathered.
    batch_timer: Option<SpawnHandle>,
    holds: WriteHolds,
    /// The writes that the forwarder gets when their hold ends.
    held: Vec<(Call, Reply)>,
    /// The one timer for all calls, and the pause that it was set for.
    timer: Option<(SpawnHandle, Duration)>,
}

impl ForwardActor {
    /// Creates the actor whose address is `own`.
    pub(crate) fn new(own: Addr<Self>, local: Local, dialler: Dialler) -> Self {
        let queues = dialler.settings.queues;
        let config = Config {
            calls: queues.http_requests.saturating_add(STREAM_CALLS),
            bytes: usize::try_from(queues.arriving_bytes.saturating_mul(2)).unwrap_or(usize::MAX),
            window: WINDOW,
            session_ttl_ms: SESSION_TTL_MS,
            // These sessions are few, and a client that leaks its own must not stop all others.
            max_sessions: queues.sessions + SPARE as u64,
            value_bytes: dialler.settings.limits.value_bytes,
            salt: draw(),
        };
        Self {
            forwarder: Forwarder::new(config),
            links: Links::new(dialler, own.clone()),
            connection: return_address(own.recipient()),
            local,
            is_drain_due: false,
            batching: Batching::default(),
            batch_timer: None,
            holds: WriteHolds::default(),
            held: Vec::new(),
            timer: None,
        }
    }

    /// Schedules one drain for all input that arrives together. Returns the time.
    fn wake(&mut self, ctx: &mut Context<Self>) -> Moment {
        if !std::mem::replace(&mut self.is_drain_due, true) {
            ctx.notify(Drain);
        }
        self.local.node_status.clock.now()
    }

    /// Like [`Self::wake`], but a busy node waits for more calls.
    fn gather(&mut self, calls: usize, ctx: &mut Context<Self>) -> Moment {
        self.batching.arrived(calls);
        if self.is_drain_due || !self.batching.should_wait() {
            return self.wake(ctx);
        }
        self.batch_timer.get_or_insert_with(|| {
            ctx.run_later(LONGEST_WAIT, |actor, ctx| {
                actor.batch_timer = None;
                actor.act(ctx);
            })
        });
        self.local.node_status.clock.now()
    }

    /// Counts these calls if they are writes. No write overtakes a held one.
    fn should_hold(&mut self, calls: &[(Call, Reply)]) -> bool {
        if !calls.iter().all(|(call, _)| matches!(call, Call::Write { .. })) {
            return false;
        }
        let now = self.local.node_status.clock.now();
        self.holds.arrived(now, calls.len(), self.batching.is_idle()) || !self.held.is_empty()
    }

    fn submit(&mut self, calls: Vec<(Call, Reply)>, ctx: &mut Context<Self>) {
        if self.local.node_status.shutdown_stage.is_stopping() {
            return calls.into_iter().for_each(|(_, reply)| reply.fail(leaving()));
        }
        let now = self.gather(calls.len(), ctx);
        for (call, reply) in calls {
            // An operator's command may be the remedy.
            match supervisor::refusal().filter(|_| !matches!(call, Call::Admin(_))) {
                Some(refusal) => reply.fail(refusal),
                None => self.forwarder.submit(now, call, reply),
            }
        }
    }

    fn act(&mut self, ctx: &mut Context<Self>) {
        if let Some(timer) = self.batch_timer.take() {
            ctx.cancel_future(timer);
        }
        let now = self.local.node_status.clock.now();
        let route = self.links.route(now, || self.forwarder.needs_leader());
        self.forwarder.observe(&self.local.node_status.raft());
        if let Some(route) = route {
            self.forwarder.set_distance(self.distance(route));
        }
        let effects = self.forwarder.drain(now, route, session_number);
        self.batching.drained(effects.finished.len());
        self.local.announcer.expect(&self.connection, effects.expected);
        self.local.recall_missed(&self.connection, effects.missed);
        match route.filter(|_| !effects.requests.is_empty()) {
            Some(Route { connection: link::LOCAL, .. }) => {
                let reply = |(tag, request)| (request, Reply::session(&self.connection, tag));
                self.local.execute(effects.requests.into_iter().map(reply));
            }
            Some(route) => self.links.send(route.leader, effects.requests),
            None => {}
        }
        self.read(now, effects.reads);
        if let Some(position) = effects.committed {
            self.local.apply_up_to(position, Reply::session(&self.connection, APPLIED));
        }
        let mut answers = Answers::default();
        for Finished { waiter, index, result } in effects.finished {
            answers.add(waiter, Outcome::at(index, result));
        }
        answers.send();
        self.set_timer(now, ctx);
    }

    fn distance(&self, route: Route) -> Distance {
        if route.connection == link::LOCAL {
            Distance::Here
        } else if self.local.node_status.peers.round_trips.is_distant(route.leader) {
            Distance::Far
        } else {
            Distance::Near
        }
    }

    fn read(&self, now: Moment, reads: Vec<u64>) {
        if reads.is_empty() {
            return;
        }
        let questions = reads.into_iter().map(|tag| {
            let reply = Reply::session(&self.connection, tag);
            Question::Applied { asked: Some(now), reply }
        });
        self.local.raft.do_send(Read { questions: questions.collect(), may_use_lease: false });
    }

    fn set_timer(&mut self, now: Moment, ctx: &mut Context<Self>) {
        let Some(pause) = self.forwarder.pause_on_route(now) else { return };
        if let Some((slower, _)) = self.timer.take_if(|(_, set)| *set > pause) {
            ctx.cancel_future(slower);
        }
        if self.timer.is_none() {
            let timer = ctx.run_later(pause, |actor, ctx| {
                actor.timer = None;
                actor.act(ctx);
            });
            self.timer = Some((timer, pause));
        }
    }
}

impl Actor for ForwardActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        let (mut leaders, own) = (self.local.node_status.leadership.subscribe(), ctx.address());
        tasks::spawn(async move {
            while leaders.changed().await.is_ok() {
                own.do_send(Drain);
            }
        });
    }
}

impl Handler<Submit> for ForwardActor {
    type Result = ();
    fn handle(&mut self, Submit(calls): Submit, ctx: &mut Self::Context) {
        if !self.should_hold(&calls) {
            return self.submit(calls, ctx);
        }
        if self.held.is_empty() {
            ctx.run_later(LONGEST_WAIT, |actor, ctx| {
                let held = std::mem::take(&mut actor.held);
                actor.submit(held, ctx);
            });
        }
        self.held.extend(calls);
    }
}

impl Handler<Answered> for ForwardActor {
    type Result = ();
    fn handle(&mut self, Answered(outcomes): Answered, ctx: &mut Self::Context) {
        let now = self.wake(ctx);
        for (tag, Outcome { index, result }) in outcomes {
            match tag {
                APPLIED => self.forwarder.applied(index),
                tag => self.forwarder.answered(now, Answer { tag, index, result }, None),
            }
        }
    }
}

impl Handler<Returned> for ForwardActor {
    type Result = ();
    fn handle(&mut self, Returned { term, answers }: Returned, ctx: &mut Self::Context) {
        let now = self.wake(ctx);
        for answer in answers {
            self.forwarder.answered(now, answer, Some(term));
        }
    }
}

impl Handler<CountWaiting> for ForwardActor {
    type Result = usize;
    fn handle(&mut self, _: CountWaiting, ctx: &mut Self::Context) -> usize {
        let waiting = self.forwarder.wind_down();
        self.act(ctx);
        // Without a leader the sessions are left to expire: the whole cluster may be stopping.
        let is_closing = self.forwarder.needs_leader() && self.local.node_status.leader().is_some();
        waiting + self.held.len() + usize::from(is_closing)
    }
}

impl Handler<Drain> for ForwardActor {
    type Result = ();
    fn handle(&mut self, _: Drain, ctx: &mut Self::Context) {
        self.is_drain_due = false;
        self.act(ctx);
    }
}
