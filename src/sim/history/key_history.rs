//! Explains the answers for one key in index order, allowing for unanswered writes ("maybes") that
//! may have taken effect in the gaps between them.
//!
//! ```text
//!   answers   put "a" ───────────── get -> "c" ───────────── get -> "c"
//!                       ▲                          ▲
//!   maybes              └── put "b"? put "c"?      └── none: the revision has not risen
//! ```
//!
//! The search tries subsets of maybes for each gap. It is depth first across gaps and breadth first
//! within a gap, because an explanation usually needs few writes if one exists. The revisions show
//! how many writes to any key happened in a gap, so most gaps leave no choice.

use std::collections::VecDeque;

use super::memo::Memo;
use super::model::{self, Span, State};
use super::order::{Answer, Maybe};

/// The operations of one key.
#[derive(Debug, Default)]
pub(super) struct KeyHistory<'a> {
    /// Sorted by index. A write comes before the reads at its index.
    pub(super) answers: Vec<Answer<'a>>,
    pub(super) maybes: Vec<Maybe<'a>>,
}

/// Why the answers of a key cannot be explained.
#[derive(Debug)]
pub(super) enum Misfit {
    /// No choice explains the answer at this position. Includes the key's state without any maybe.
    Answer(usize, State),
    /// The budget is used up.
    Undecided,
}

/// A choice: which maybes took effect before the answer at `at`.
#[derive(Clone)]
struct Node {
    state: State,
    used: Vec<u64>,
    /// How many of those maybes are in this gap.
    inserted: u64,
}

/// The choices before an answer that are still to be tried.
struct Gap {
    at: usize,
    choices: VecDeque<Node>,
}

impl KeyHistory<'_> {
    /// Finds a choice that explains all answers and returns how many maybes it needs. Each search
    /// node uses one unit of `budget`.
    ///
    /// # Errors
    /// If there is no such choice, or the budget runs out.
    pub(super) fn fit(&self, budget: &mut u64) -> Result<u64, Misfit> {
        let words = self.maybes.len().div_ceil(64);
        let first = Node { state: None, used: vec![0; words], inserted: 0 };
        let mut memo = Memo::default();
        let mut furthest = Misfit::Answer(0, None);
        let mut reached = 0;
        let mut gaps = vec![Gap { at: 0, choices: VecDeque::from([first]) }];
        while let Some(gap) = gaps.last_mut() {
            let at = gap.at;
            let Some(node) = gap.choices.pop_front() else {
                gaps.pop();
                continue;
            };
            let Some(answer) = self.answers.get(at) else { return Ok(count(&node.used)) };
            // Without maybes there is only one path to this node, so the memo is not needed.
            let is_choice = node.used.iter().any(|word| *word != 0);
            if is_choice && !memo.insert(&words_of(at, &node), &node.state) {
                continue;
            }
            let Some(left) = budget.checked_sub(1) else { return Err(Misfit::Undecided) };
            *budget = left;
            self.insert_one(at, &node, &mut gap.choices);
            if gap.choices.is_empty() {
                gaps.pop();
            }
            match advance(answer, &node.state) {
                Some(state) => {
                    let next = Node { state, used: node.used, inserted: 0 };
                    gaps.push(Gap { at: at + 1, choices: VecDeque::from([next]) });
                }
                None if at >= reached => {
                    // Report the first misfit at each answer, because it is the one with the fewest
                    // maybes.
                    furthest = Misfit::Answer(at, node.state);
                    reached = at + 1;
                }
                None => {}
            }
        }
        Err(furthest)
    }

    /// The choices with one more maybe in this gap.
    fn insert_one(&self, at: usize, node: &Node, choices: &mut VecDeque<Node>) {
        let Some(answer) = self.answers.get(at) else { return };
        let before = at.checked_sub(1).and_then(|before| self.answers.get(before));
        let hidden = answer.unanswered - before.map_or(0, |before| before.unanswered);
        if node.inserted >= hidden {
            return;
        }
        let low = before.map_or(1, |before| before.revision) + 1 + node.inserted;
        let high = answer.revision - u64::from(answer.has_written());
        for (number, maybe) in self.maybes.iter().enumerate() {
            let is_used = node.used[number / 64] & (1 << (number % 64)) != 0;
            // An unanswered write must have taken effect between the maybe's call and this answer.
            let fits = maybe.unanswered < answer.unanswered;
            let effect = model::effect(&maybe.operation.op, None, &node.state);
            if is_used || !fits || !effect.writes(&node.state) {
                continue;
            }
            let state = effect.apply(&node.state, Span::between(low, high));
            let mut next = Node { state, used: node.used.clone(), inserted: node.inserted + 1 };
            next.used[number / 64] |= 1 << (number % 64);
            choices.push_back(next);
        }
    }
}

/// The key's state after an answer; `None` if the answer is impossible in the state `before`.
fn advance(answer: &Answer<'_>, before: &State) -> Option<State> {
    let mut before = before.clone();
    model::learn_before(answer.reported, &mut before);
    let revision = Span::exact(answer.revision);
    let mut after = model::step(&answer.operation.op, answer.reported, &before, revision)?;
    model::learn_after(answer.reported, &mut after);
    Some(after)
}

/// A node's identity in the memo.
fn words_of(at: usize, node: &Node) -> Vec<u64> {
    let mut words = node.used.clone();
    words.extend([at as u64, node.inserted]);
    words
}

fn count(used: &[u64]) -> u64 {
    used.iter().map(|word| u64::from(word.count_ones())).sum()
}
