//! Decides where a simulated node's work on watches is cut. It draws no random number.

use quorate_state::kv::StateMachine;
use quorate_state::watch::{Notices, Publisher};

/// Replaces a node's check of its time budget. At every second index, the budget allows only one
/// revision.
pub(crate) fn has_time(state: &StateMachine) -> impl FnMut() -> bool + use<> {
    let has_time = state.applied().0.is_multiple_of(2);
    move || has_time
}

/// Runs one step of catching up. Values in files are loaded for the next step, so other work can
/// run between loading and using them.
pub(crate) fn catch_up(
    publisher: &mut Publisher,
    state: &StateMachine,
    has_time: impl FnMut() -> bool,
) -> Notices {
    let notices = publisher.catch_up(state, has_time);
    if let Some(wanted) = publisher.wanted_values() {
        publisher.loaded(wanted.lend());
    }
    notices
}
