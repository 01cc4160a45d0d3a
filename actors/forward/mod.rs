//! ForwardActor wraps a [`Forwarder`], by which any node executes calls that need the leader.
//!
//! `link` is the connection to another node that leads, and `lane` is its accepting side. `leader`
//! hands requests to Raft, whether they come from this node or another. `tunnel` uses the same
//! three for the connections of native clients.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::forward::{Config, Finished, Forwarder, Route};
use quorate_core::kv::ReadOp;
use quorate_core::types::{Index, Moment, NodeId, Position};
use quorate_core::wire::client::{ErrorCode, Failure};
use quorate_core::wire::forward::{Answer, Request};
use tokio::sync::oneshot;

use crate::gateway::Shared;
use crate::messages::reply::{Answers, Connection, Outcome, Reply};
use crate::messages::{
    Answered, Committed, CountWaiting, Drain, Query, Question, Read, Returned, Submit,
};
use crate::peer::dial::Dialler;
use crate::view::levels::{draw, numbers_sessions};
use crate::view::refusals::leaving;

mod gathering;
pub mod lane;
pub(crate) mod leader;
pub(crate) mod link;
mod relay;

use gathering::{Gathering, LONGEST_WAIT};
use link::Links;
pub use quorate_core::forward::{Call, is_out_of_space};
use relay::Relayed;

/// How many calls may wait in addition to `limits.http_requests`, for streams and locks.
const STREAM_CALLS: usize = 16_384;
/// How many replies one of the node's sessions may cache.
const WINDOW: u64 = 8_192;
/// How long the sessions of a node outlive it. Clients' sessions may be set shorter than a call.
const SESSION_TTL_MS: u64 = 60_000;
/// The tag of the query that reports the applied index. The forwarder's tags start at 1.
pub(crate) const APPLIED: u64 = 0;

impl Shared {
    /// Executes a call. It is answered by its deadline, so the caller needs no timer.
    pub async fn execute(&self, call: Call) -> Outcome {
        let (reply, outcome) = oneshot::channel();
        self.submit(vec![(call, Reply::once(reply))]);
        outcome.await.unwrap_or_else(|_| {
            let failure = Failure::new(ErrorCode::UnknownOutcome, "the node dropped the request");
            Outcome { index: Index(0), result: Err(failure) }
        })
    }

    /// Like [`execute`](Self::execute), for calls that have their own reply handles.
    pub fn submit(&self, calls: Vec<(Call, Reply)>) {
        self.forward.do_send(Submit(calls));
    }
}

/// The actor that executes calls through the current leader.
pub struct ForwardActor {
    forwarder: Forwarder<Reply>,
    shared: Shared,
    links: Links,
    relayed: Relayed,
    /// Receives the answers from this node's own actors.
    connection: Arc<Connection>,
    is_drain_due: bool,
    gathering: Gathering,
    /// Ends the wait of the calls that are being gathered.
    gathering_timer: Option<SpawnHandle>,
    /// The one timer for all calls, and the pause that it was set for.
    timer: Option<(SpawnHandle, Duration)>,
}

impl ForwardActor {
    /// Creates the actor whose address is `shared.forward`.
    #[must_use]
    pub fn new(shared: Shared, dialler: Dialler) -> Self {
        let queues = dialler.settings.queues;
        let config = Config {
            calls: queues.http_requests.saturating_add(STREAM_CALLS),
            bytes: usize::try_from(queues.arriving_bytes).unwrap_or(usize::MAX),
            window: WINDOW,
            session_ttl_ms: SESSION_TTL_MS,
            max_sessions: shared.max_sessions,
            value_bytes: shared.limits.value_bytes,
        };
        Self {
            forwarder: Forwarder::new(config),
            links: Links::new(dialler, shared.forward.clone()),
            relayed: Relayed::default(),
            connection: leader::return_address(shared.forward.clone().recipient()),
            shared,
            is_drain_due: false,
            gathering: Gathering::default(),
            gathering_timer: None,
            timer: None,
        }
    }

    /// Schedules one drain for all input that arrives together. Returns the time.
    fn wake(&mut self, ctx: &mut Context<Self>) -> Moment {
        if !std::mem::replace(&mut self.is_drain_due, true) {
            ctx.notify(Drain);
        }
        self.shared.view.clock.now()
    }

    /// Like [`Self::wake`], but a busy node waits for more calls.
    fn gather(&mut self, calls: usize, ctx: &mut Context<Self>) -> Moment {
        self.gathering.arrived(calls);
        if self.is_drain_due || !self.gathering.should_wait() {
            return self.wake(ctx);
        }
        self.gathering_timer.get_or_insert_with(|| {
            ctx.run_later(LONGEST_WAIT, |actor, ctx| {
                actor.gathering_timer = None;
                actor.act(ctx);
            })
        });
        self.shared.view.clock.now()
    }

    fn act(&mut self, ctx: &mut Context<Self>) {
        if let Some(timer) = self.gathering_timer.take() {
            ctx.cancel_future(timer);
        }
        let now = self.shared.view.clock.now();
        let route = self.links.route(now, || self.forwarder.needs_leader());
        let session_number = || if numbers_sessions(&self.shared.view) { draw() } else { 0 };
        let effects = self.forwarder.drain(now, route, session_number);
        self.gathering.drained(effects.finished.len());
        match route.filter(|_| !effects.requests.is_empty()) {
            Some(Route { connection: link::LOCAL, .. }) => {
                leader::execute(&self.shared, &self.connection, effects.requests);
            }
            Some(route) => self.send(now, route.leader, effects.requests),
            None => {}
        }
        self.read(now, effects.reads);
        if let Some(position) = effects.committed {
            catch_up(&self.shared, &self.connection, position);
        }
        let mut answers = Answers::default();
        for Finished { waiter, index, result } in effects.finished {
            answers.add(waiter, Outcome { index, result });
        }
        answers.send();
        self.set_timer(ctx);
    }

    /// Sends requests to another node. If it is distant, this node may have the results first.
    fn send(&self, now: Moment, leader: NodeId, requests: Vec<(u64, Request)>) {
        if self.shared.view.round_trips.is_distant(leader) {
            for (tag, request) in &requests {
                let Request::Propose(command) = request else { continue };
                self.shared.view.echoes.expect(now, command, &self.connection, *tag);
            }
        }
        self.links.send(leader, requests);
    }

    fn read(&self, now: Moment, reads: Vec<(u64, ReadOp)>) {
        if reads.is_empty() {
            return;
        }
        let questions = reads.into_iter().map(|(tag, op)| {
            let reply = Reply::session(&self.connection, tag);
            Question::Read { op, asked: Some(now), reply }
        });
        self.shared.raft.do_send(Read(questions.collect()));
    }

    fn set_timer(&mut self, ctx: &mut Context<Self>) {
        let Some(pause) = self.forwarder.pause() else { return };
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

/// Has this node apply its log up to a committed position, and report back.
pub(crate) fn catch_up(shared: &Shared, to: &Arc<Connection>, position: Position) {
    shared.raft.do_send(Committed(position));
    // Any read's outcome has the applied index, and this one finds nothing to copy.
    let op = ReadOp::Lease(0, false);
    let reply = Reply::session(to, APPLIED);
    let question = Question::Read { op, asked: None, reply };
    shared.state_machine.do_send(Query(vec![(position.index, question)]));
}

impl Actor for ForwardActor {
    type Context = Context<Self>;
}

impl Handler<Submit> for ForwardActor {
    type Result = ();
    fn handle(&mut self, Submit(calls): Submit, ctx: &mut Self::Context) {
        if self.shared.view.stopping.load(Ordering::Relaxed) {
            return calls.into_iter().for_each(|(_, reply)| reply.fail(leaving()));
        }
        let now = self.gather(calls.len(), ctx);
        for (call, reply) in calls {
            self.forwarder.submit(now, call, reply);
        }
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
        for answer in answers.into_iter().filter_map(|answer| self.relayed.deliver(answer)) {
            self.forwarder.answered(now, answer, Some(term));
        }
    }
}

impl Handler<CountWaiting> for ForwardActor {
    type Result = usize;
    fn handle(&mut self, _: CountWaiting, ctx: &mut Self::Context) -> usize {
        let waiting = self.forwarder.wind_down();
        self.act(ctx);
        waiting
    }
}

impl Handler<Drain> for ForwardActor {
    type Result = ();
    fn handle(&mut self, _: Drain, ctx: &mut Self::Context) {
        self.is_drain_due = false;
        self.act(ctx);
    }
}
