//! The breadth-first search itself, which visits each state once.

use std::collections::BTreeSet;
use std::rc::Rc;

use quorate_protocol::types::Term;

use super::checks::History;
use super::fingerprint::Print;
use super::reactions::Reactions;
use super::state::{Choice, State, Used};
use super::{Bounds, Explored, Start, Violation};

/// Visits every state reachable from `start` within `bounds`. Stops at the first state that breaks
/// a rule, which is reached by a shortest path.
///
/// A panic in the core counts as a broken rule. It is caught, but the caller's panic hook may still
/// print it.
///
/// # Panics
/// If there are not 1 to 7 nodes, the first leader's election breaks a rule, or the number of
/// states exceeds 32 bits.
#[must_use]
pub fn explore(start: &Start, bounds: &Bounds) -> Explored {
    let mut search = Exploration::new(start, *bounds);
    search.run();
    let machines = search.reactions.machines();
    let complete = search.violation.is_none() && !search.cut_short;
    let states = search.steps.len();
    let transitions = search.transitions;
    let deepest = search.deepest;
    Explored { states, transitions, machines, deepest, complete, violation: search.violation }
}

/// How a state was reached first.
#[derive(Clone, Copy)]
struct Step {
    from: u32,
    choice: Choice,
}

struct Exploration {
    bounds: Bounds,
    last_term: Term,
    firsts: Vec<State>,
    seen: BTreeSet<Print>,
    /// Indexed by state number. States are numbered in order of discovery.
    steps: Vec<Step>,
    reactions: Reactions,
    transitions: usize,
    deepest: usize,
    cut_short: bool,
    violation: Option<Violation>,
}

impl Exploration {
    fn new(start: &Start, bounds: Bounds) -> Self {
        let is_symmetric = start.is_symmetric() && bounds.change.is_empty();
        let touched = if bounds.reduced && is_symmetric { 0 } else { u8::MAX };
        let mut reactions = Reactions::default();
        let machines = start.machines().into_iter().map(|machine| reactions.intern(machine));
        let first = State {
            machines: machines.collect(),
            packets: vec![],
            history: Rc::new(History::new()),
            used: Used { touched, ..Used::default() },
        };
        let first = if start.has_leader { elect(first, &mut reactions, bounds) } else { first };
        let firsts = first.with_victims(bounds.crashes);
        Self {
            bounds,
            last_term: Term(start.term().0 + bounds.terms),
            seen: firsts.iter().map(State::print).collect(),
            // A first state is its own predecessor.
            steps: (0u32..)
                .zip(&firsts)
                .map(|(from, _)| Step { from, choice: Choice::Sync(0) })
                .collect(),
            firsts,
            reactions,
            transitions: 0,
            deepest: 0,
            cut_short: false,
            violation: None,
        }
    }

    fn run(&mut self) {
        let mut level: Vec<_> = (0u32..).zip(self.firsts.clone()).collect();
        while !level.is_empty() {
            let mut next = vec![];
            for (number, state) in level {
                for choice in state.choices(&self.bounds, self.last_term) {
                    self.transitions += 1;
                    match self.reactions.take(&state, choice, &self.bounds) {
                        Ok(reached) => self.reach(number, choice, reached, &mut next),
                        Err(what) => return self.found(number, choice, what),
                    }
                    if self.steps.len() >= self.bounds.max_states {
                        self.cut_short = true;
                        return;
                    }
                }
            }
            self.deepest += usize::from(!next.is_empty());
            level = next;
        }
    }

    fn reach(&mut self, from: u32, choice: Choice, state: State, next: &mut Vec<(u32, State)>) {
        if self.seen.insert(state.print()) {
            let number = u32::try_from(self.steps.len()).expect("max_states fits into 32 bits");
            self.steps.push(Step { from, choice });
            next.push((number, state));
        }
    }

    /// Replays the path to a broken rule in order to describe each step.
    fn found(&mut self, from: u32, choice: Choice, what: String) {
        let mut choices = vec![choice];
        let mut number = from;
        let mut state = loop {
            let place = usize::try_from(number).unwrap_or(0);
            if let Some(first) = self.firsts.get(place) {
                break first.clone();
            }
            choices.push(self.steps[place].choice);
            number = self.steps[place].from;
        };
        let mut path = vec![];
        for choice in choices.into_iter().rev() {
            path.push(self.reactions.words(&state, choice, &self.bounds));
            let Ok(next) = self.reactions.take(&state, choice, &self.bounds) else { break };
            state = next;
        }
        self.violation = Some(Violation { what, path });
    }
}

/// Elects the first node, and lets it announce its first commit. Every message arrives.
fn elect(mut state: State, reactions: &mut Reactions, bounds: Bounds) -> State {
    // With the reductions, disks sync at once.
    let bounds = Bounds { reduced: true, ..bounds };
    for cause in [Choice::Elapse(0), Choice::Beat(0)] {
        let mut next = Some(cause);
        while let Some(choice) = next {
            state = reactions.take(&state, choice, &bounds).expect("a calm election is correct");
            next = state.packets.first().map(|_| Choice::Deliver(0));
        }
    }
    state
}
