//! RaftActor wraps [`raft::Node`] in a mailbox. It tracks the waiting requests, and leaves all
//! decisions to the core.
//!
//! Handlers feed inputs to the core. One drain then carries out all effects: messages to the peers,
//! one `Persist` to the log store, one `Apply` to the state machine, and refusals to clients.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use actix::prelude::*;
use quorate_core::kv::{Pacemaker, Timed};
use quorate_core::order::Place;
use quorate_core::raft::{self, Input, Refusal};
use quorate_core::types::{Index, Membership, Moment, NodeId, Ticket};

use crate::log_store::LogStoreActor;
use crate::messages::reply::{Answers, Outcome, Reply};
use crate::messages::{Apply, Drain, Persist, Query, Question};
use crate::metrics::Metrics;
use crate::peer::PeerActor;
use crate::runtime::fatal::{exit, fatal};
use crate::runtime::pace::Pace;
use crate::settings::Queues;
use crate::snapshot::SnapshotActor;
use crate::state_machine::StateMachineActor;
use crate::view::View;
use crate::view::refusals::failure;

mod handlers;
mod members;
mod naming;
mod narrow;
mod outbound;
mod shortcuts;
mod surroundings;
mod upkeep;
mod witness;
mod writes;

pub use members::PeerFactory;
use outbound::{log_note, transmit};
use upkeep::Renewals;
use witness::Witness;
use writes::Awaited;

/// The actors that RaftActor sends commands to.
pub struct Below {
    /// Writes the log.
    pub log_store: Addr<LogStoreActor>,
    /// Applies entries and answers reads.
    pub state_machine: Addr<StateMachineActor>,
    /// Sends and receives snapshots.
    pub snapshots: Addr<SnapshotActor>,
    /// The other members, and where they are dialled.
    pub peers: BTreeMap<NodeId, (String, Addr<PeerActor>)>,
    /// Creates the actors for new members.
    pub peer_factory: PeerFactory,
}

enum Waiting {
    Write(Reply),
    /// A write from a websocket client, which resends it if it is refused.
    Turn(Reply, Place),
    /// The reads that arrived in one message.
    Reads(Vec<Question>),
    /// An advance of the cluster's clock, and the renewals that it carries.
    Advance(Vec<Question>),
}

/// The actor that runs Raft.
pub struct RaftActor {
    node: raft::Node,
    below: Below,
    view: Arc<View>,
    witness: Witness,
    metrics: Metrics,
    tickets: HashMap<Ticket, Waiting>,
    next_ticket: u64,
    awaited: Awaited,
    pacemaker: Pacemaker,
    /// A summary of the sessions and leases that can expire.
    timed: Timed,
    renewals: Renewals,
    /// The history size that this node proposes when it leads.
    history_bytes: u64,
    batch: usize,
    absorbed: usize,
    pace: Arc<Pace>,
    /// Whether a tick was handled since the last drain.
    ticked: bool,
    last_tick: Moment,
    /// Whether ticks are slowed down because nothing is due.
    rests: bool,
    /// Whether new requests are refused.
    stopping: bool,
    /// The most recently adopted membership.
    members: Membership,
    /// Former members whose connections have yet to be closed.
    leaving: BTreeSet<NodeId>,
    /// The number of incoming connections from each peer.
    incoming: BTreeMap<NodeId, usize>,
    /// The value last reported to the core.
    short_of_space: bool,
    /// The write whose latency is being sampled, and its start time.
    timed_write: Option<(Ticket, Moment)>,
    /// Requests that wait for the next checkpoint.
    checkpoint_asked: Vec<Reply>,
}

impl RaftActor {
    /// Creates the actor for a recovered node.
    pub fn new(
        node: raft::Node,
        below: Below,
        view: Arc<View>,
        metrics: Metrics,
        queues: &Queues,
        pace: Arc<Pace>,
    ) -> Self {
        let members = node.status().membership;
        Self {
            node,
            below,
            witness: Witness::new(Arc::clone(&view)),
            view,
            metrics,
            tickets: HashMap::new(),
            next_ticket: 1,
            awaited: Awaited::default(),
            pacemaker: Pacemaker::default(),
            timed: Timed::default(),
            renewals: Renewals::default(),
            history_bytes: queues.history_bytes as u64,
            batch: queues.batch,
            absorbed: 0,
            pace,
            ticked: false,
            last_tick: Moment(0),
            rests: false,
            stopping: false,
            members,
            leaving: BTreeSet::new(),
            incoming: BTreeMap::new(),
            short_of_space: false,
            timed_write: None,
            checkpoint_asked: Vec::new(),
        }
    }

    fn absorb(&mut self, input: Input, ctx: &mut Context<Self>) {
        self.node.step(self.view.clock.now(), input);
        self.awaited.note(self.node.refused(), &self.tickets);
        self.absorbed += 1;
        if self.absorbed == 1 {
            ctx.notify(Drain);
        } else if self.absorbed > self.batch {
            self.act();
            self.absorbed = 1;
        }
    }

    fn ticket(&mut self, waiting: Waiting) -> Ticket {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        self.tickets.insert(ticket, waiting);
        ticket
    }

    fn act(&mut self) {
        let now = self.view.clock.now();
        let mut effects = self.node.drain(now);
        self.view.read_index.store(self.node.read_index().0, Ordering::Release);
        if self.ticked || self.rests {
            self.schedule_tick(now);
        }
        self.awaited.note(&effects.refused, &self.tickets);
        // This comes first, because the messages below may be for new members.
        if let Some(membership) = effects.membership.take() {
            self.follow_members(membership);
        }
        if !effects.notes.is_empty() {
            self.view.update(self.node.status());
        }
        for note in &effects.notes {
            log_note(note);
            self.metrics.elections.count(note);
            self.witness.note(note);
            self.drop_backlogs_after(note);
        }
        transmit(std::mem::take(&mut effects.messages), &self.below.peers, &self.view.return_paths);
        if let Some(persist) = effects.persist.take() {
            self.below.log_store.do_send(Persist(persist));
        }
        if let Some(apply) = effects.apply.take() {
            let mut waiting = Vec::new();
            let mut questions = Vec::new();
            for (index, ticket) in apply.waiting {
                if let Some((_, since)) = self.timed_write.take_if(|(timed, _)| *timed == ticket) {
                    let now = self.view.clock.now();
                    self.view.pulses.writes.beat(now, now.since(since));
                }
                match self.tickets.remove(&ticket) {
                    Some(Waiting::Write(reply) | Waiting::Turn(reply, _)) => {
                        waiting.push((index, reply));
                    }
                    Some(Waiting::Advance(asked)) => {
                        self.pacemaker.settled();
                        questions.extend(asked.into_iter().map(|question| (index, question)));
                    }
                    Some(Waiting::Reads(_)) | None => {}
                }
            }
            self.below.state_machine.do_send(Apply { entries: apply.entries, waiting });
            if !questions.is_empty() {
                self.below.state_machine.do_send(Query(questions));
            }
        }
        self.compact(&mut effects);
        self.recall(effects.repeats);
        self.release_reads(effects.reads, now);
        self.refuse(effects.refused);
        self.finish(effects.done);
    }

    fn release_reads(&mut self, reads: Vec<(Ticket, Index)>, now: Moment) {
        if reads.is_empty() {
            return;
        }
        let mut ready = Vec::with_capacity(reads.len());
        for (ticket, index) in reads {
            if let Some(Waiting::Reads(questions)) = self.tickets.remove(&ticket) {
                if let Some(Question::Read { asked: Some(asked), .. }) = questions.first() {
                    self.metrics.confirm_seconds.observe(now.since(*asked).as_secs_f64());
                }
                ready.extend(questions.into_iter().map(|question| (index, question)));
            }
        }
        self.below.state_machine.do_send(Query(ready));
    }

    fn refuse(&mut self, refused: Vec<(Ticket, Refusal)>) {
        let mut answers = Answers::default();
        for (ticket, refusal) in refused {
            self.timed_write.take_if(|(timed, _)| *timed == ticket);
            let failure = failure(refusal, &self.view);
            let waiting = self.tickets.remove(&ticket);
            if matches!(waiting, Some(Waiting::Advance(_))) {
                self.pacemaker.settled();
            }
            match waiting {
                Some(Waiting::Write(reply) | Waiting::Turn(reply, _)) => {
                    answers.add(reply, Outcome { index: Index(0), result: Err(failure) });
                }
                Some(Waiting::Reads(questions) | Waiting::Advance(questions)) => {
                    questions.into_iter().for_each(|question| question.refuse(failure.clone()));
                }
                None => {}
            }
        }
        self.awaited.answer(&mut answers);
        answers.send();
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
