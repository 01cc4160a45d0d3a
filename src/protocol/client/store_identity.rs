//! Keeps a session within the store in which it was created. A store that was recreated or restored
//! at the same addresses may have another client's session with the same number. Requests sent
//! there would get that client's stored replies instead of being executed.
//!
//! Random session numbers prevent this, and nodes also report their store id.

use super::Session;
use crate::types::StoreId;
use crate::wire::client::{Op, Transaction};

/// How many ids to skip when resuming another program's session, if the wall clock is below the ids
/// already used. That program's requests still in flight have ids within this gap.
const ID_GAP: u64 = 1 << 32;

impl Session {
    /// Records the store number from a reply to `hello`. Returns whether the session belongs to a
    /// different store.
    pub(super) fn meets_another_store(&mut self, number: StoreId) -> bool {
        let before = self.store;
        if number.is_known() {
            self.store = number;
        }
        let resumed = self.session.is_some_and(|session| session != 0);
        resumed && before.is_known() && before != self.store
    }

    /// Takes over another program's session. The node's `next_id` is above all executed ids, but
    /// that program may still have higher ones in flight. New ids start at the wall clock in
    /// microseconds, which is above those too, because no client sends a write every microsecond.
    ///
    /// An empty write is sent first, alone. Once it is executed, nodes refuse all lower ids.
    pub(super) fn inherit(&mut self, next_id: u64) {
        let inherits = std::mem::take(&mut self.inherits);
        if !inherits || next_id == 0 {
            return;
        }
        let used = next_id.max(self.pending.ids.next());
        let by_clock = self.config.wall_clock.filter(|now| *now > used);
        self.pending.ids.go_on_from(by_clock.unwrap_or(used.saturating_add(ID_GAP)));
        self.pending.add_first(Op::Transaction(Transaction::default()));
    }
}
