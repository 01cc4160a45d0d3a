//! Proves that some keys have not changed since a revision that the history no longer has. A watch
//! of such keys loses no event if it continues at the oldest retained revision.

use super::old_revisions::Past;
use crate::kv::read_budget::Allowance;
use crate::kv::state::StateMachine;

impl StateMachine {
    /// The lowest revision from which the keys of `[start, end)` are known to be unchanged, up to
    /// the oldest retained revision. This visits all keys of the range.
    #[must_use]
    pub fn quiet_from(&self, start: &[u8], end: Option<&[u8]>) -> u64 {
        let to = self.history().oldest() - 1;
        self.quiet_within(start, end, to + 1, to).unwrap_or(to + 1)
    }

    /// Like [`quiet_from`](Self::quiet_from), but up to revision `to`, which must be readable or
    /// just before the oldest retained revision. Returns `None` if a key may have changed at or
    /// after revision `from`.
    pub(crate) fn quiet_within(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        from: u64,
        to: u64,
    ) -> Option<u64> {
        let history = self.history();
        if history.doubts(from) {
            return None;
        }
        let past = Past::new(&self.data, history, to);
        // A key that exists was not removed since it was last written.
        let is_one_key = end.and_then(|end| end.strip_suffix(&[0])) == Some(start);
        let exists = is_one_key && past.get(start).is_some();
        let removed = if exists { 0 } else { history.newest_removal(start, end, to) };
        let allowance = Allowance::unlimited();
        let written =
            past.entries(start, end, false, &allowance).map(|(_, item)| item.mod_revision);
        let mut changes = [removed, history.begun_after_revision()].into_iter().chain(written);
        let quiet =
            changes.try_fold(0, |quiet, changed| (changed < from).then(|| quiet.max(changed + 1)));
        quiet.filter(|_| history.damage().is_none())
    }
}
