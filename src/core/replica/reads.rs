//! The replica's part on the state's thread: holds each question until the state may answer it, and
//! finds the first replies of repeated writes.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::{Lookup, Outcome, Proposal, Shared};
use crate::applied_watermark::WAIT_TIMEOUT;
use quorate_protocol::types::{Index, Moment, Term};
use quorate_state::kv::{ReadOp, StateMachine};

/// What decides when a question may be answered.
pub trait Asked {
    /// The read, if it is one.
    fn read(&self) -> Option<&ReadOp>;

    /// Whether it asks for the node's status.
    fn is_status(&self) -> bool {
        false
    }
}

/// The questions that wait for a newer state.
pub struct Reads<Q> {
    /// By the index that must be applied first, each with the index that it came with.
    waiting: BTreeMap<Index, Vec<(Index, Q)>>,
    /// The term in which this node led, if questions wait for its [read index](Shared::index_for).
    led_in: Option<Term>,
    /// Those that wait for the [applied watermark](crate::applied_watermark), each with its
    /// deadline.
    below_watermark: VecDeque<(Moment, Q)>,
}

impl<Q> Default for Reads<Q> {
    fn default() -> Self {
        Self { waiting: BTreeMap::new(), led_in: None, below_watermark: VecDeque::new() }
    }
}

impl<Q: Asked> Reads<Q> {
    /// Returns the questions that may be answered now, and keeps the others. Each comes with the
    /// index that must be applied first, or with 0 if any state will do.
    pub fn ask(&mut self, shared: &Shared, now: Moment, questions: Vec<(Index, Q)>) -> Vec<Q> {
        let applied = shared.applied_summary();
        // The status is how a node reports that its state is missing or wrong.
        let is_lost = !applied.is_above_watermark
            && (!shared.has_store()
                || shared.status().lacks_state
                || shared.require_trust().is_err());
        let term = shared.status().term;
        let mut ready = Vec::with_capacity(questions.len());
        for (index, question) in questions {
            // A question with an index waits for a commit that is newer than the applied watermark.
            if !applied.is_above_watermark
                && index == Index(0)
                && !(is_lost && question.is_status())
            {
                self.below_watermark.push_back((now + WAIT_TIMEOUT, question));
                continue;
            }
            let needed = question.read().map(|op| shared.index_for(op, applied.summary.revision));
            if needed > Some(index.max(applied.answerable)) {
                self.led_in.get_or_insert(term);
            }
            match index.max(needed.unwrap_or_default()) {
                index if index <= applied.answerable => ready.push(question),
                awaited => self.waiting.entry(awaited).or_default().push((index, question)),
            }
        }
        ready
    }

    /// Returns the questions that may be answered after the state has advanced.
    pub fn ready(&mut self, shared: &Shared, now: Moment) -> Vec<Q> {
        let applied = shared.applied_summary();
        let later = self.waiting.split_off(&applied.answerable.next());
        let due = std::mem::replace(&mut self.waiting, later);
        let mut ready: Vec<Q> = due.into_values().flatten().map(|(_, question)| question).collect();
        // The next leader may have replaced those entries, and its log may never get that long.
        if self.led_in.take_if(|term| *term < shared.status().term).is_some() {
            let all = std::mem::take(&mut self.waiting).into_values().flatten().collect();
            ready.extend(self.ask(shared, now, all));
        }
        if applied.is_above_watermark && !self.below_watermark.is_empty() {
            let held = self.below_watermark.drain(..).map(|(_, question)| (Index(0), question));
            let held = held.collect();
            ready.extend(self.ask(shared, now, held));
        }
        ready
    }

    /// Returns the questions that have waited too long for the applied watermark.
    pub fn overdue(&mut self, now: Moment) -> impl Iterator<Item = Q> {
        let count = self.below_watermark.partition_point(|(deadline, _)| *deadline <= now);
        self.below_watermark.drain(..count).map(|(_, question)| question)
    }
}

/// Answers repeated writes from their sessions. Returns the writes that their sessions cannot
/// answer, which need a new entry.
pub fn recall<R>(
    state: &StateMachine,
    repeats: Vec<Proposal<R>>,
    mut answer: impl FnMut(R, Outcome),
) -> Vec<Proposal<R>> {
    let mut unanswered = Vec::new();
    for repeat in repeats {
        match state.recall(&repeat.command, repeat.place.is_some()) {
            Some(result) => answer(repeat.reply, Outcome::at(state.applied(), result)),
            None => unanswered.push(repeat),
        }
    }
    unanswered
}

/// For each of these writes: its first reply if it is a retry, or else how much it would add.
#[must_use]
pub fn look_up(state: &StateMachine, commands: &[Bytes]) -> Vec<Lookup> {
    let look_up = |command| match state.first_reply(command) {
        Some(result) => Lookup::Retry(Outcome::at(state.applied(), result)),
        None => Lookup::New(state.claim(command)),
    };
    commands.iter().map(look_up).collect()
}
