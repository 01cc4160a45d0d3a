//! DispatchActor stands between the clients of one thread and the node's other threads.
//!
//! * **Writes** of all its clients go to Raft in one message, and their answers return in one.
//! * **Reads** stay on this thread. Those that arrive together wait for one confirmation that the
//!   node has caught up, and are then answered from the [shared state](crate::shared::applied_state). That
//!   state may be newer than the confirmed one, which is also correct.
//! * A busy thread holds writes and reads back for a moment, so that more of them share a round
//!   ([`batching`](crate::gateway::forward::batching)).
//! * **Events** are handed to their connections a few at a time (`watch_delivery`).

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use actix::prelude::*;
use quorate_core::gateway::ReadRoute;
use quorate_core::replica::Asked;
use quorate_core::wire::forward::Request;
use quorate_state::kv::ReadOp;

use crate::gateway::forward::batching::{Batching, LONGEST_WAIT};
use crate::gateway::forward::local::Local;
use crate::gateway::forward::{Call, ForwardActor, return_address};
use crate::messages::reply::{Answers, ClientThread, Connection, Reply};
use crate::messages::{
    Answered, CatchUp, Deliver, Dispatch, Drain, Flush, Notify, Question, Read, Submit,
};
use crate::runtime::time_slice::Slice;
use crate::runtime::{supervisor, tasks};

mod watch_delivery;

use watch_delivery::Notices;

/// The actor of one thread that serves clients.
pub(crate) struct DispatchActor {
    local: Local,
    forward: Addr<ForwardActor>,
    thread: Arc<ClientThread>,
    /// Receives the confirmations.
    own: Arc<Connection>,
    /// What has arrived since the last drain.
    new: Vec<Dispatch>,
    is_drain_due: bool,
    batching: Batching,
    /// Ends the wait of the requests that are being gathered.
    batch_timer: Option<SpawnHandle>,
    /// How many requests were answered since the last drain.
    finished: usize,
    /// The questions that wait for each confirmation.
    unconfirmed: HashMap<u64, Vec<Question>>,
    last_tag: u64,
    /// Questions about more than one key, which may take a millisecond each.
    ranges: VecDeque<Question>,
    notices: Notices,
    /// Whether a `CatchUp` is scheduled.
    is_catch_up_scheduled: bool,
}

impl DispatchActor {
    /// Starts the actor of the calling thread, which has this `number`.
    pub(crate) fn start(
        number: usize,
        local: Local,
        forward: Addr<ForwardActor>,
    ) -> (Addr<Self>, Arc<ClientThread>) {
        let context = Context::<Self>::new();
        let address = context.address();
        let answers = address.clone().recipient();
        let thread =
            Arc::new(ClientThread { number, answers, notices: address.clone().recipient() });
        let actor = Self {
            local,
            forward,
            thread: Arc::clone(&thread),
            own: return_address(address.clone().recipient()),
            new: Vec::new(),
            is_drain_due: false,
            batching: Batching::default(),
            batch_timer: None,
            finished: 0,
            unconfirmed: HashMap::new(),
            last_tag: 0,
            ranges: VecDeque::new(),
            notices: Notices::default(),
            is_catch_up_scheduled: false,
        };
        tasks::run(context, actor);
        (address, thread)
    }

    fn drain_soon(&mut self, ctx: &mut Context<Self>) {
        if !self.is_drain_due {
            self.is_drain_due = true;
            ctx.notify(Drain);
        }
    }

    fn act(&mut self, ctx: &mut Context<Self>) {
        if let Some(timer) = self.batch_timer.take() {
            ctx.cancel_future(timer);
        }
        self.batching.drained(std::mem::take(&mut self.finished));
        let mut requests: Vec<(Request, Reply)> = Vec::new();
        let mut routes: Vec<(ReadRoute, Vec<Question>)> = Vec::new();
        for new in self.new.drain(..) {
            requests.extend(new.requests);
            for (route, question) in new.questions {
                match routes.iter_mut().find(|(known, _)| *known == route) {
                    Some((_, questions)) => questions.push(question),
                    None => routes.push((route, vec![question])),
                }
            }
        }
        let thread = &self.thread;
        self.local.execute(requests.into_iter().map(|(it, reply)| (it, reply.through(thread))));
        for (route, questions) in routes {
            self.route(route, questions, ctx);
        }
    }

    fn route(&mut self, route: ReadRoute, questions: Vec<Question>, ctx: &mut Context<Self>) {
        if let Some(refusal) = supervisor::refusal().filter(|_| route != ReadRoute::Here) {
            return Question::refuse_all(questions, &refusal);
        }
        let op = ReadOp::catch_up();
        match route {
            ReadRoute::Here => self.answer_if_applied(questions, ctx),
            ReadRoute::Confirmed | ReadRoute::Leased => {
                let may_use_lease = route == ReadRoute::Leased;
                let asked = (!may_use_lease).then(|| self.local.node_status.clock.now());
                let questions = vec![Question::Read { op, asked, reply: self.hold(questions) }];
                self.local.raft.do_send(Read { questions, may_use_lease });
            }
            ReadRoute::Retried => {
                let reply = self.hold(questions);
                self.forward.do_send(Submit(vec![(Call::Read(op), reply)]));
            }
            ReadRoute::Elsewhere => {
                Question::refuse_all(questions, &self.local.node_status.not_leader());
            }
        }
    }

    /// Keeps questions until the returned handle is answered.
    fn hold(&mut self, questions: Vec<Question>) -> Reply {
        self.last_tag += 1;
        self.unconfirmed.insert(self.last_tag, questions);
        Reply::session(&self.own, self.last_tag)
    }

    /// Answers the questions for which the state is new enough, and passes the others to the state
    /// machine.
    fn answer_if_applied(&mut self, mut questions: Vec<Question>, ctx: &mut Context<Self>) {
        let shared = &self.local.node_status.shared;
        let applied = shared.applied_summary();
        let must_wait = |question: &mut Question| {
            let index = question.read().map(|op| shared.index_for(op, applied.summary.revision));
            !applied.is_above_watermark || index > Some(applied.answerable)
        };
        let waiting: Vec<Question> = questions.extract_if(.., must_wait).collect();
        if !waiting.is_empty() {
            self.local.query(waiting);
        }
        self.answer(questions, ctx);
    }

    /// Answers single-key questions at once, and the others as time allows.
    fn answer(&mut self, mut questions: Vec<Question>, ctx: &mut Context<Self>) {
        let reader = &self.local.reader;
        let mut answers = Answers::default();
        reader.answer_probes(&mut questions, &mut answers);
        self.ranges.extend(questions.extract_if(.., |question| question.key().is_none()));
        reader.answer_keys(questions, &mut answers);
        answers.send();
        self.work_unless_scheduled(ctx);
    }

    fn work_unless_scheduled(&mut self, ctx: &mut Context<Self>) {
        if self.is_catch_up_scheduled {
            return;
        }
        self.answer_ranges();
        self.notices.deliver_some();
        if !self.ranges.is_empty() || !self.notices.is_empty() {
            self.is_catch_up_scheduled = true;
            tasks::send_after_others(ctx.address(), CatchUp);
        }
    }

    fn answer_ranges(&mut self) {
        if self.ranges.is_empty() {
            return;
        }
        let Local { reader, state, .. } = &self.local;
        let slice = Slice::start();
        let mut answers = Answers::default();
        while slice.has_time()
            && let Some(question) = self.ranges.pop_front()
        {
            reader.answer(&state.read(), question, &mut answers);
        }
        answers.send();
    }
}

impl Actor for DispatchActor {
    type Context = Context<Self>;
}

impl Handler<Dispatch> for DispatchActor {
    type Result = ();
    fn handle(&mut self, new: Dispatch, ctx: &mut Self::Context) {
        let is_local = |(route, _): &&(ReadRoute, Question)| *route == ReadRoute::Here;
        let local = new.questions.iter().filter(is_local).count();
        self.batching.arrived(new.requests.len() + new.questions.len() - local);
        self.new.push(new);
        if local > 0 || !self.batching.should_wait() {
            return self.drain_soon(ctx);
        }
        self.batch_timer.get_or_insert_with(|| ctx.run_later(LONGEST_WAIT, Self::drain_soon));
    }
}

impl Handler<Drain> for DispatchActor {
    type Result = ();
    fn handle(&mut self, _: Drain, ctx: &mut Self::Context) {
        self.is_drain_due = false;
        self.act(ctx);
    }
}

/// The confirmations.
impl Handler<Answered> for DispatchActor {
    type Result = ();
    fn handle(&mut self, Answered(outcomes): Answered, ctx: &mut Self::Context) {
        for (tag, outcome) in outcomes {
            let questions = self.unconfirmed.remove(&tag).unwrap_or_default();
            self.finished += questions.len();
            self.drain_soon(ctx);
            match outcome.result {
                Ok(_) => self.answer(questions, ctx),
                Err(failure) => Question::refuse_all(questions, &failure),
            }
        }
    }
}

impl Handler<Deliver> for DispatchActor {
    type Result = ();
    fn handle(&mut self, Deliver(outcomes): Deliver, ctx: &mut Self::Context) {
        self.finished += outcomes.len();
        self.drain_soon(ctx);
        let mut answers = Answers::default();
        outcomes.into_iter().for_each(|(reply, outcome)| answers.add(reply, outcome));
        answers.send();
    }
}

impl Handler<Notify> for DispatchActor {
    type Result = ();
    fn handle(&mut self, Notify(notices): Notify, ctx: &mut Self::Context) {
        self.notices.add(notices);
        self.work_unless_scheduled(ctx);
    }
}

impl Handler<CatchUp> for DispatchActor {
    type Result = ();
    fn handle(&mut self, _: CatchUp, ctx: &mut Self::Context) {
        self.is_catch_up_scheduled = false;
        self.work_unless_scheduled(ctx);
    }
}

impl Handler<Flush> for DispatchActor {
    type Result = ();
    fn handle(&mut self, _: Flush, _: &mut Self::Context) {
        while !self.ranges.is_empty() || !self.notices.is_empty() {
            self.answer_ranges();
            self.notices.deliver_some();
        }
    }
}
