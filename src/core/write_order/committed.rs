//! Remembers how far each connection's writes are committed.
//!
//! A client may resend a write whose answer is on its way. If that copy is refused, the client will
//! not send a third one, so later writes must not wait for it.

use std::collections::BTreeMap;

use super::{HOLD_TIMEOUT, WritePosition};
use quorate_protocol::types::Moment;

/// The latest committed id of each connection. It is kept for at least [`HOLD_TIMEOUT`].
#[derive(Debug, Default)]
pub(crate) struct Committed {
    recent: BTreeMap<u64, u64>,
    older: BTreeMap<u64, u64>,
    recent_since: Moment,
}

impl Committed {
    pub(crate) fn note(&mut self, connection: u64, place: WritePosition, now: Moment) {
        if now.since(self.recent_since) >= HOLD_TIMEOUT {
            self.older = std::mem::take(&mut self.recent);
            self.recent_since = now;
        }
        // Without a session, a client may use an id again for another write.
        if place.in_session {
            let latest = self.recent.entry(connection).or_default();
            *latest = place.id.max(*latest);
        }
    }

    /// Whether this write, or a later one of its connection, is committed.
    pub(crate) fn covers(&self, connection: u64, place: WritePosition) -> bool {
        self.recent.get(&connection).max(self.older.get(&connection)) >= Some(&place.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_in_a_session_is_remembered_for_a_while() {
        let place = |id| WritePosition { id, acked: 0, in_session: true };
        let mut committed = Committed::default();
        committed.note(1, place(5), Moment(0));
        committed.note(1, WritePosition { in_session: false, ..place(9) }, Moment(0));
        committed.note(2, place(9), Moment(0) + HOLD_TIMEOUT);
        assert_eq!([4, 5, 6].map(|id| committed.covers(1, place(id))), [true, true, false]);
        committed.note(2, place(10), Moment(0) + HOLD_TIMEOUT * 2);
        assert!(!committed.covers(1, place(5)));
    }
}
