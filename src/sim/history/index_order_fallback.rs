//! A fallback for a search that runs out of budget: try the order of the answers' log indexes.
//!
//! That order is not trusted. It must respect real time, and each step must explain its answer in
//! the search's own model.

use super::model::{self, Span, State};
use super::{Execution, Operation};

/// Whether one key's operations, sorted by index, respect real time and explain all answers. A
/// write sorts before the reads at its index. Unanswered operations are left out.
pub(super) fn explains(operations: &[&Operation]) -> bool {
    let mut order = Vec::new();
    for operation in operations {
        let Execution::Done(reported) = operation.execution() else { continue };
        let Some((_, index)) = reported.place() else { return false };
        let is_read = !model::has_written(&operation.op, reported);
        order.push((index, is_read, operation.invoked, operation, reported));
    }
    order.sort_by_key(|(index, is_read, invoked, ..)| (*index, *is_read, *invoked));
    let mut state: State = None;
    let mut newest: u64 = 0;
    for (_, _, invoked, operation, reported) in order {
        if operation.ended.is_some_and(|ended| ended < newest) {
            return false;
        }
        newest = newest.max(invoked);
        match model::step(&operation.op, reported, &state, Span::ANY) {
            Some(after) => state = after,
            None => return false,
        }
    }
    true
}
