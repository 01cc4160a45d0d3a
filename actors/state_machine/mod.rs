//! StateMachineActor applies committed entries, and answers the requests that wait for them. It is
//! the only one that changes the [shared state](crate::view::state).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use actix::prelude::*;
use quorate_core::kv::{Spill, StateMachine};
use quorate_core::types::Index;

use crate::checkpoint::CheckpointActor;
use crate::messages::reply::{Answers, Outcome};
use crate::messages::{
    Applied, Apply, Capture, Discard, Installed, LookUp, LookedUp, ProposeAgain, Purpose, Query,
    Question, Recall, Reload, Replace, Save, Taken,
};
use crate::metrics::Metrics;
use crate::runtime::fatal::{disk_failed, exit, fatal};
use crate::runtime::slice::Slice;
use crate::runtime::tasks;
use crate::settings::Queues;
use crate::view::View;
use crate::view::state::Mark;

mod applying;
mod floor;
pub(crate) mod reads;
mod watchers;

pub(crate) use floor::Gate;
use watchers::Watchers;

/// How many bytes of replaced values stay in memory.
const RECENT_VALUES_BYTES: usize = 4 << 20;

/// The actor that changes the key-value state.
pub struct StateMachineActor {
    gate: Gate,
    above: Above,
    checkpoint: Addr<CheckpointActor>,
    view: Arc<View>,
    metrics: Metrics,
    /// Questions whose index is not applied yet.
    waiting: BTreeMap<Index, Vec<Question>>,
    watchers: Watchers,
    spill: RefCell<Spill>,
}

/// The recipients of a StateMachineActor's events.
pub struct Above {
    /// Notified when entries are applied.
    pub applied: Recipient<Applied>,
    /// Notified when a snapshot has replaced the state.
    pub installed: Vec<Recipient<Installed>>,
    /// Receives a state that was captured for a snapshot.
    pub taken: Recipient<Taken>,
}

impl StateMachineActor {
    /// Creates the actor for a recovered state, and shares that state.
    pub fn new(
        mut state: StateMachine,
        gate: Gate,
        above: Above,
        checkpoint: Addr<CheckpointActor>,
        view: Arc<View>,
        metrics: Metrics,
        queues: &Queues,
    ) -> Self {
        let watchers = Watchers::of(&mut state, queues, Arc::clone(&view), metrics.clone());
        gate.record(state.position());
        let waiting = BTreeMap::new();
        let spill = Spill::new(Arc::clone(&view.space.values), RECENT_VALUES_BYTES).into();
        let actor = Self { gate, above, checkpoint, view, metrics, waiting, watchers, spill };
        actor.change(|shared| *shared = state);
        actor
    }

    /// Publishes what follows from a new state in the view: its mark, tokens and level.
    fn show(&self, state: &StateMachine) {
        self.view.access.show(state.access(), state.position());
        self.view.levels.note_used(state.used_level());
        self.view.state.set_mark(Mark::of(state, self.gate.is_reached_by(state.position())));
    }

    /// After the state has advanced, sends these answers, then the waiting reads and watch events.
    fn publish(&mut self, mut answers: Answers, ctx: &mut Context<Self>) {
        let state = self.view.state.read();
        let later = self.waiting.split_off(&state.answerable().next());
        for question in std::mem::replace(&mut self.waiting, later).into_values().flatten() {
            reads::answer(&self.view, &state, question, &mut answers);
        }
        drop(state);
        answers.send();
        self.publish_events(ctx);
        self.release_held(ctx);
    }
}

impl Actor for StateMachineActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.refuse_overdue(ctx);
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        if !self.view.stopping.load(Ordering::SeqCst) {
            fatal(exit::INTERNAL, "StateMachineActor ended, so this node stops");
        }
    }
}

impl Handler<Apply> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Apply { entries, waiting }: Apply, ctx: &mut Self::Context) {
        let started = self.view.clock.now();
        let clock_ms = self.view.state.mark().summary.clock_ms;
        entries.last().inspect(|last| self.gate.record(last.position()));
        let mut answers = Answers::default();
        let (replaced, copy) = self.apply(&entries, waiting, &mut answers);
        self.metrics.applied_entries.inc_by(entries.len() as u64);
        self.metrics.apply_seconds.observe(self.view.clock.now().since(started).as_secs_f64());
        let clock = self.view.state.mark().summary.clock_ms != clock_ms;
        let state = self.view.state.read();
        let applied = Applied { position: state.position(), timed: state.timed(), clock };
        drop(state);
        self.above.applied.do_send(applied);
        self.publish(answers, ctx);
        drop(copy);
        self.spill(replaced);
    }
}

impl Handler<Capture> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Capture { purpose }: Capture, _: &mut Self::Context) {
        match purpose {
            Purpose::Checkpoint => {
                let changes = Some(self.view.state.write().take_changes());
                let state = self.view.state.read().point_in_time();
                self.checkpoint.do_send(Save { state, changes, install: false });
            }
            Purpose::Snapshot => {
                self.above.taken.do_send(Taken(self.view.state.read().point_in_time()));
            }
        }
    }
}

/// Replaces the state with a durable snapshot, and answers the waiting reads that it covers.
impl Handler<Replace> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Replace { mut state, rest }: Replace, ctx: &mut Self::Context) {
        let old = self.view.state.mark().summary.applied;
        let position = state.position();
        assert!(position.index > old, "a snapshot at {position} would move {old} back");
        self.watchers.replaced(&mut state);
        self.gate.record(position);
        let installed = Installed { position, timed: state.timed(), rest };
        // Freeing the old state on this thread would hold up the writes.
        let new = state.point_in_time();
        let old = self.change(|shared| std::mem::replace(shared, state));
        self.checkpoint.do_send(Discard { old, new, reader: ctx.address().recipient() });
        self.above.installed.iter().for_each(|to| to.do_send(installed.clone()));
        self.publish(Answers::default(), ctx);
    }
}

impl Handler<Reload> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Reload(mut values): Reload, ctx: &mut Self::Context) {
        let slice = Slice::start();
        if values.load_some(|| slice.has_time()).unwrap_or_else(|error| disk_failed(&error)) {
            tasks::send_after_others(ctx.address(), Reload(values));
        }
    }
}

impl Handler<Query> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Query(questions): Query, _: &mut Self::Context) {
        let questions = self.pass_questions(questions);
        let state = self.view.state.read();
        let mut answers = Answers::default();
        for (index, question) in questions {
            let index =
                index.max(reads::index_for_revision(&self.view, state.revision(), &question));
            if index <= state.answerable() {
                reads::answer(&self.view, &state, question, &mut answers);
            } else {
                self.waiting.entry(index).or_default().push(question);
            }
        }
        answers.send();
    }
}

impl Handler<Recall> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Recall { repeats, otherwise }: Recall, _: &mut Self::Context) {
        let state = self.view.state.read();
        let index = state.applied();
        let mut answers = Answers::default();
        let mut unanswered = Vec::new();
        for repeat in repeats {
            match state.recall(&repeat.command, repeat.place.is_some()) {
                Some(result) => answers.add(repeat.reply, Outcome { index, result }),
                None => unanswered.push(repeat),
            }
        }
        answers.send();
        if !unanswered.is_empty() {
            otherwise.do_send(ProposeAgain(unanswered));
        }
    }
}

impl Handler<LookUp> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, LookUp { commands, to }: LookUp, _: &mut Self::Context) {
        let state = self.view.state.read();
        let outcome = |result| Outcome { index: state.applied(), result };
        let outcomes = commands.iter().map(|command| state.first_reply(command).map(outcome));
        to.do_send(LookedUp(outcomes.collect()));
    }
}
