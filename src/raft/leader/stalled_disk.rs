//! Decides whether a leader gives way because of its disk.

use std::time::Duration;

use crate::config::Config;
use crate::leader::Leader;
use crate::leader::progress::Progress;
use crate::log::applying::Applying;
use crate::log::disk::Disk;
use crate::state::RaftState;
use crate::types::{Moment, NodeId};
use crate::write_delay::WriteDelay;

/// Compares a leader's disk with those of its followers.
pub(crate) struct StalledDisk<'a> {
    pub(crate) config: &'a Config,
    pub(crate) state: &'a RaftState,
    pub(crate) leader: &'a Leader,
    pub(crate) disk: &'a Disk,
    pub(crate) applying: &'a Applying,
    pub(crate) write_delay: &'a WriteDelay,
}

impl StalledDisk<'_> {
    /// Whether the leader should give way. The others must be able to go on without it, since this
    /// node could not even store a vote.
    pub(crate) fn ends_leadership(&self, now: Moment) -> bool {
        let timeout = self.config.election_timeout;
        // A voter that has just connected may be silent only because it waits for entries that are
        // being read from this disk.
        let is_there = |it: &&Progress| {
            now.since(it.last_contact) < timeout || (it.connected && it.fetching.is_some())
        };
        let heard = |id: NodeId| self.leader.follower(id).filter(is_there);
        let members = self.state.membership();
        // Voters that wait for a read from this disk cannot show how fast they are.
        let cannot_compare = || {
            self.disk.is_idle()
                || members.voters().filter_map(heard).all(|it| it.fetching.is_some())
        };
        let read_waits = self.longest_read(now).min(self.disk.since_answer(now));
        let read_hangs = read_waits >= self.write_delay.time_limit(self.config) && cannot_compare();
        (read_hangs || self.disk.is_outrun(now, self.state.log().durable(), timeout))
            && members.reached(|id| heard(id).is_some())
    }

    /// How long the oldest fetch has been waiting. This detects a stalled disk even when there is
    /// nothing to write.
    fn longest_read(&self, now: Moment) -> Duration {
        let fetches = self.leader.followers().filter_map(|(_, progress)| progress.fetching);
        let starts = fetches.map(|(_, since)| since).chain(self.applying.fetching_since());
        starts.map(|since| now.since(since)).max().unwrap_or_default()
    }
}
