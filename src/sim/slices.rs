//! Decides where a simulated node's work on watches is cut. It draws no random number.

use quorate_core::kv::StateMachine;

/// Stands in for a node's clock: at every other index, there is time for one revision only.
pub(crate) fn has_time(state: &StateMachine) -> impl FnMut() -> bool + use<> {
    let has_time = state.applied().0.is_multiple_of(2);
    move || has_time
}
