//! DispatchActor stands between the clients of one thread and the node's other threads. It runs a
//! [`Dispatcher`], and carries out its effects.
//!
//! * **Writes** of all its clients go to Raft in one message, and their answers return in one.
//! * **Reads** are answered on this thread, from the [shared state](crate::applied_state).
//! * **Events** are handed to their connections a few at a time (`watch_delivery`).

use std::collections::VecDeque;
use std::sync::Arc;

use actix::prelude::*;
use quorate_core::gateway::{Confirmer, Dispatcher, LONGEST_WAIT, Round};

use crate::gateway::forward::local::Local;
use crate::gateway::forward::{Call, ForwardActor};
use crate::messages::reply::{Answers, ClientThread, Reply};
use crate::messages::{
    CatchUp, Confirmed, Deliver, Dispatch, Drain, Flush, Notify, Propose, Question, Read, Renew,
    Submit,
};
use crate::runtime::time_slice::Slice;
use crate::runtime::{supervisor, tasks};

mod watch_delivery;

use watch_delivery::Notices;

/// The actor of one thread that serves clients.
pub(crate) struct DispatchActor {
    dispatcher: Dispatcher<Reply, Question>,
    local: Local,
    forward: Addr<ForwardActor>,
    thread: Arc<ClientThread>,
    is_drain_due: bool,
    /// Ends the wait of the requests that are being gathered.
    batch_timer: Option<SpawnHandle>,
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
        let thread = Arc::new(ClientThread {
            number,
            answers: address.clone().recipient(),
            rounds: address.clone().recipient(),
            notices: address.clone().recipient(),
        });
        let actor = Self {
            dispatcher: Dispatcher::default(),
            local,
            forward,
            thread: Arc::clone(&thread),
            is_drain_due: false,
            batch_timer: None,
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
        let Local { raft, node_status, .. } = &self.local;
        let effects = self.dispatcher.drain(&node_status.shared, supervisor::refusal().as_ref());
        if !effects.proposals.is_empty() {
            raft.do_send(Propose(effects.proposals));
        }
        if !effects.renewals.is_empty() {
            raft.do_send(Renew(effects.renewals));
        }
        for (round, confirmer) in effects.rounds {
            self.confirm(round, confirmer);
        }
        if !effects.waiting.is_empty() {
            self.local.query(effects.waiting);
        }
        if !effects.ready.is_empty() {
            self.answer(effects.ready, ctx);
        }
        if !effects.redirected.is_empty() {
            Question::refuse_all(effects.redirected, &self.local.node_status.not_leader());
        }
        for (questions, failure) in effects.refused {
            Question::refuse_all(questions, &failure);
        }
    }

    /// Asks for the read index of a round. [`Confirmed`] arrives once it is applied.
    fn confirm(&self, round: Round, confirmer: Confirmer) {
        let reply = Reply::round(&self.thread, round);
        let asked = match confirmer {
            Confirmer::Forwarder => {
                return self.forward.do_send(Submit(vec![(Call::Confirm, reply)]));
            }
            Confirmer::Quorum => Some(self.local.node_status.clock.now()),
            Confirmer::Lease => None,
        };
        let questions = vec![Question::Applied { asked, reply }];
        self.local.raft.do_send(Read { questions, may_use_lease: confirmer == Confirmer::Lease });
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
    fn handle(&mut self, Dispatch(new): Dispatch, ctx: &mut Self::Context) {
        let may_wait = self.dispatcher.submit(new);
        if !may_wait {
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

impl Handler<Confirmed> for DispatchActor {
    type Result = ();
    fn handle(&mut self, Confirmed(round, result): Confirmed, ctx: &mut Self::Context) {
        self.dispatcher.confirmed(round, result);
        self.drain_soon(ctx);
    }
}

impl Handler<Deliver> for DispatchActor {
    type Result = ();
    fn handle(&mut self, Deliver(outcomes): Deliver, ctx: &mut Self::Context) {
        self.dispatcher.answered(outcomes.len());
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
