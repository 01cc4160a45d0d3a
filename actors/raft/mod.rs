//! RaftActor wraps [`raft::Node`] in a mailbox, and leaves all decisions to the core.
//!
//! `admission`, `requests` and `handlers` feed messages to the core; `upkeep` adds periodic work. One
//! drain then carries out all effects: messages to the `peers`, one `Persist` to the log store, one
//! `Apply` to the state machine, and refusals to the clients that wait in `tickets`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use actix::prelude::*;
use bytes::Bytes;
use quorate_core::gateway::Doubts;
use quorate_core::raft::{self, Effects, Input, Note, Refusal};
use quorate_core::types::{Index, Moment, Ticket};

use crate::log_store::LogStoreActor;
use crate::messages::reply::{Answers, Outcome, Reply};
use crate::messages::{
    Apply, Capture, Drain, Fetch, Install, LookUp, Persist, Proposal, Purpose, Query, Question,
    Recall, Serve, Trim,
};
use crate::metrics::Metrics;
use crate::runtime::fatal::{exit, fatal};
use crate::runtime::pace::Pace;
use crate::settings::Queues;
use crate::snapshot::SnapshotActor;
use crate::state_machine::StateMachineActor;
use crate::state_machine::reads::answer_from_mark;
use crate::view::View;
use crate::view::refusals::failure;

mod admission;
mod handlers;
mod peers;
mod requests;
mod seclusion;
mod storage;
mod tickets;
mod upkeep;
mod wall_clock;
mod witness;

pub(crate) use peers::{PeerFactory, Peers};
use tickets::{Tickets, Waiting};
use upkeep::Upkeep;
use witness::Witness;

/// The actors that RaftActor sends commands to.
pub(crate) struct Below {
    pub(crate) log_store: Addr<LogStoreActor>,
    pub(crate) state_machine: Addr<StateMachineActor>,
    pub(crate) snapshots: Addr<SnapshotActor>,
    pub(crate) peers: Peers,
}

/// The actor that runs Raft.
pub struct RaftActor {
    node: raft::Node,
    below: Below,
    view: Arc<View>,
    witness: Witness,
    metrics: Metrics,
    tickets: Tickets,
    doubts: Doubts<Proposal>,
    upkeep: Upkeep,
    seclusion: seclusion::Seclusion,
    /// The most inputs between two drains, and how many there were since the last.
    batch: usize,
    absorbed: usize,
    /// Whether new requests are refused.
    stopping: bool,
    /// Requests that wait for the next checkpoint.
    checkpoint_asked: Vec<Reply>,
}

impl RaftActor {
    /// Creates the actor for a recovered node.
    pub(crate) fn new(node: raft::Node, below: Below, metrics: Metrics, pace: Arc<Pace>) -> Self {
        let dialler = &below.peers.factory.dialler;
        let Queues { history_bytes, history_times, .. } = dialler.settings.queues;
        let wall_clock = wall_clock::WallClock::new(node.status().last_index, history_times);
        Self {
            node,
            witness: Witness::new(Arc::clone(&dialler.view)),
            view: Arc::clone(&dialler.view),
            metrics,
            tickets: Tickets::default(),
            doubts: Doubts::new(dialler.settings.raft.uncommitted_bytes),
            upkeep: Upkeep::new(pace, history_bytes as u64, wall_clock),
            seclusion: seclusion::Seclusion::default(),
            batch: dialler.settings.queues.batch,
            absorbed: 0,
            stopping: false,
            checkpoint_asked: Vec::new(),
            below,
        }
    }

    fn absorb(&mut self, input: Input, ctx: &mut Context<Self>) {
        if self.seclusion.blocks(&input) {
            return;
        }
        self.node.step(self.view.clock.now(), input);
        self.tickets.note_refusals(self.node.refused());
        self.absorbed += 1;
        if self.absorbed == 1 {
            ctx.notify(Drain);
        } else if self.absorbed > self.batch {
            self.act(ctx);
            self.absorbed = 1;
        }
    }

    fn act(&mut self, ctx: &mut Context<Self>) {
        let now = self.view.clock.now();
        let mut effects = self.node.drain(now);
        self.seclusion.hold(&mut effects);
        self.view.read_index.store(self.node.read_index().0, Ordering::Release);
        self.upkeep.schedule_tick(now, &self.node, !self.doubts.is_empty());
        self.tickets.note_refusals(&effects.refused);
        let has_news = effects.membership.is_some() || !effects.notes.is_empty();
        // This comes first, because the messages below may be for new members.
        if let Some(membership) = effects.membership.take() {
            self.below.peers.follow(membership);
        }
        if has_news {
            self.view.update(self.node.status());
        }
        for note in &effects.notes {
            self.metrics.elections.count(note);
            self.witness.note(note);
            if matches!(note, Note::SteppedDown { .. }) {
                self.below.peers.drop_backlogs();
            }
        }
        self.below.peers.transmit(std::mem::take(&mut effects.messages));
        if let Some(persist) = effects.persist.take() {
            self.below.log_store.do_send(Persist(persist));
        }
        if let Some(apply) = effects.apply.take() {
            self.apply(apply, ctx);
        }
        self.compact(&mut effects);
        self.recall(effects.repeats, ctx);
        self.release_reads(effects.reads, now);
        self.refuse(effects.refused);
        for ticket in effects.done {
            if let Some(Waiting::Write(reply, _)) = self.tickets.take(ticket) {
                reply.succeed(Index(0));
            }
        }
    }

    fn apply(&mut self, apply: raft::Apply, ctx: &Context<Self>) {
        let mut waiting = Vec::new();
        let mut questions = Vec::new();
        let mut doubted = None;
        for (index, ticket) in apply.waiting {
            if let Some(since) = self.tickets.timed_since(ticket) {
                let now = self.view.clock.now();
                self.view.pulses.writes.beat(now, now.since(since));
            }
            match self.tickets.take(ticket) {
                Some(Waiting::Write(reply, _)) => waiting.push((index, reply)),
                Some(Waiting::Advance(asked)) => {
                    self.upkeep.pacemaker.settled();
                    if let Some(held) = self.doubts.covered_by(ticket) {
                        doubted = Some(held.iter().map(|it| it.command.clone()).collect());
                    }
                    questions.extend(asked.into_iter().map(|question| (index, question)));
                }
                Some(Waiting::Reads(_)) | None => {}
            }
        }
        self.below.state_machine.do_send(Apply { entries: apply.entries, waiting });
        if !questions.is_empty() {
            self.below.state_machine.do_send(Query(questions));
        }
        if let Some(commands) = doubted {
            self.below.state_machine.do_send(LookUp { commands, to: ctx.address().recipient() });
        }
    }

    /// Passes on the core's orders about checkpoints and snapshots.
    fn compact(&self, effects: &mut Effects) {
        if effects.capture {
            self.below.state_machine.do_send(Capture { purpose: Purpose::Checkpoint });
        }
        if let Some(through) = effects.trim.take() {
            self.below.log_store.do_send(Trim(through));
        }
        for fetch in effects.fetches.drain(..) {
            self.below.log_store.do_send(Fetch(fetch));
        }
        if let Some(followers) = effects.snapshots.take() {
            let address = |id| Some((id, self.below.peers.address(id)?));
            let followers = followers.into_iter().filter_map(address).collect();
            self.below.snapshots.do_send(Serve(followers));
        }
        if let Some(verdict) = effects.install.take() {
            self.below.snapshots.do_send(Install(verdict));
        }
    }

    /// Has the state machine answer repeated writes.
    fn recall(&mut self, repeats: Vec<(Ticket, Bytes)>, ctx: &Context<Self>) {
        if repeats.is_empty() {
            return;
        }
        let repeats = repeats.into_iter().filter_map(|(ticket, command)| {
            let Waiting::Write(reply, place) = self.tickets.take(ticket)? else { return None };
            Some(Proposal { command, reply, place })
        });
        let otherwise = ctx.address().recipient();
        self.below.state_machine.do_send(Recall { repeats: repeats.collect(), otherwise });
    }

    fn release_reads(&mut self, reads: Vec<(Ticket, Index)>, now: Moment) {
        if reads.is_empty() {
            return;
        }
        let mut ready = Vec::with_capacity(reads.len());
        for (ticket, index) in reads {
            if let Some(Waiting::Reads(questions)) = self.tickets.take(ticket) {
                if let Some(Question::Read { asked: Some(asked), .. }) = questions.first() {
                    self.metrics.confirm_seconds.observe(now.since(*asked).as_secs_f64());
                }
                ready.extend(questions.into_iter().map(|question| (index, question)));
            }
        }
        let unanswered = answer_from_mark(&self.view, ready);
        if !unanswered.is_empty() {
            self.below.state_machine.do_send(Query(unanswered));
        }
    }

    fn refuse(&mut self, refused: Vec<(Ticket, Refusal)>) {
        let mut answers = Answers::default();
        for (ticket, refusal) in refused {
            let failure = failure(refusal, &self.view);
            match self.tickets.take(ticket) {
                Some(Waiting::Write(reply, _)) => answers.add(reply, Outcome::failed(failure)),
                Some(Waiting::Reads(questions)) => Question::refuse_all(questions, &failure),
                Some(Waiting::Advance(questions)) => {
                    self.upkeep.pacemaker.settled();
                    self.doubts.advance_failed(ticket);
                    Question::refuse_all(questions, &failure);
                }
                None => {}
            }
        }
        self.tickets.answer_own_refusals(&mut answers);
        answers.send();
    }

    fn answer_checkpoints(&mut self) {
        self.checkpoint_asked.drain(..).for_each(|reply| reply.succeed(Index(0)));
    }
}

impl Actor for RaftActor {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Self::Context) {
        if !self.view.stopping.load(Ordering::SeqCst) {
            fatal(exit::INTERNAL, "RaftActor ended, so this node stops");
        }
    }
}
