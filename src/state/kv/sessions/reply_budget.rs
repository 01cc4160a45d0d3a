//! Bounds the bytes of the replies that all sessions keep together.
//!
//! Beyond the limit, the session that keeps the most forgets its oldest reply, as if its window were
//! full. So a client that acknowledges nothing loses its own replies, and not those of others. A
//! forgotten write is never executed again.

use std::collections::BinaryHeap;

use super::Sessions;
use super::session::SESSION_OVERHEAD_BYTES;
use crate::kv::dirty_records::Changes;

impl Sessions {
    /// How many bytes the sessions count towards the quota, without their replies.
    pub(in crate::kv) fn own_bytes(&self) -> u64 {
        self.len() * SESSION_OVERHEAD_BYTES
    }

    /// How many bytes all cached replies count towards the quota.
    pub(in crate::kv) fn reply_bytes(&self) -> u64 {
        self.tally.bytes - self.own_bytes()
    }

    /// The memory of long messages and of transactions' many steps, beyond what their replies count.
    pub(in crate::kv) fn uncounted_reply_bytes(&self) -> u64 {
        self.uncounted_bytes
    }

    pub(in crate::kv) fn reply_limit(&self) -> u64 {
        self.reply_limit
    }

    pub(in crate::kv) fn set_reply_limit(&mut self, bytes: u64) {
        self.reply_limit = bytes;
    }

    /// Forgets replies if they exceed the limit. Frees an eighth of the limit at once, so that the
    /// sessions are seldom searched.
    pub(in crate::kv) fn keep_to_limit(&mut self, changes: &mut Changes) {
        if self.reply_limit == 0 || self.reply_bytes() <= self.reply_limit {
            return;
        }
        let goal = self.reply_limit - self.reply_limit / 8;
        let mut largest: BinaryHeap<_> =
            self.list().map(|session| (session.bytes, session.id)).collect();
        while self.reply_bytes() > goal
            && let Some((_, id)) = largest.pop()
            && let Some(session) = self.map.get_mut(&id)
        {
            session.period = changes.session(id, session.period);
            self.tally.remove(session.tally());
            self.uncounted_bytes -= session.uncounted_bytes;
            session.forget_smallest(changes);
            self.uncounted_bytes += session.uncounted_bytes;
            session.own = session.own_tally();
            self.tally.add(session.tally());
            self.replies -= 1;
            largest.push((session.tally().bytes, id));
        }
    }
}
