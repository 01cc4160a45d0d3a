//! Proves that some keys have not changed, although the history no longer reaches back that far. A
//! watch of such keys loses no event if it goes on at the oldest retained revision.

use super::past::Past;
use crate::kv::budget::Budget;
use crate::kv::state::StateMachine;

impl StateMachine {
    /// A revision from which no key of `[start, end)` has changed, up to the oldest retained one. It
    /// is the lowest that can be proved. This visits all keys of the range.
    #[must_use]
    pub fn quiet_from(&self, start: &[u8], end: Option<&[u8]>) -> u64 {
        let history = self.history();
        let past = Past::new(&self.data, history, history.oldest() - 1);
        let budget = Budget::unlimited();
        let entries = past.entries(start, end, false, &budget);
        let written = entries.map(|(_, item)| item.mod_revision).max();
        // A key that exists was not removed since it was last written.
        let is_one_key = end.and_then(|end| end.strip_suffix(&[0])) == Some(start);
        let changed = match written {
            Some(written) if is_one_key => written,
            Some(_) | None => history.newest_lost_removal(start, end).max(written.unwrap_or(0)),
        };
        changed.max(history.begun_after_revision()) + 1
    }
}
