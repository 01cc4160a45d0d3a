//! Notices that the program has not run for a while: it was paused, its machine was suspended, or
//! nothing drove its runtime.
//!
//! The node may have closed the connection meanwhile, and the session may have expired. A write that
//! is sent into that connection would stay unknown for ever. So the client first connects again,
//! and its `hello` confirms the session.

use std::time::Duration;

use super::Session;
use super::link::Link;
use crate::types::Moment;

/// How long a sessionless client may go without an event. It asks for the members every 30 s, and a
/// node closes a connection that has been silent for 45 s.
const LONGEST_GAP: Duration = Duration::from_secs(35);

impl Session {
    /// Reports that the machine was suspended, which the session's clock has not counted.
    pub fn woke_up(&mut self) {
        let here = Some(self.here());
        match self.link {
            Link::Idle { .. } | Link::Connecting { .. } => return,
            Link::Greeting { .. } => self.depart(here),
            // Replies that wait in the socket are still read.
            Link::Open { .. } => self.leave(here, false),
        }
        self.has_lapsed = true;
    }

    /// Whether the client leaves its connection because the program has not run for a while.
    #[must_use]
    pub fn has_lapsed(&self) -> bool {
        self.has_lapsed
    }

    /// Sets the clock. A client that runs pings after a third of its session's time to live.
    pub(super) fn set_time(&mut self, now: Moment) {
        let before = self.now;
        self.now = before.max(now);
        let half = Duration::from_millis(self.limits().session_ttl_ms / 2);
        let has_lapsed = match (&self.link, self.session) {
            (Link::Open { leaving: None, .. }, Some(1..)) => {
                self.now.since(self.alive) > half && self.now.since(before) > half / 3
            }
            (Link::Open { leaving: Some(_), .. }, _) => false,
            (Link::Greeting { .. }, Some(1..)) => self.now.since(before) > half,
            (_, _) => self.now.since(before) > LONGEST_GAP,
        };
        if has_lapsed {
            self.woke_up();
        }
    }
}
