//! Announces a commit that no further append will carry.
//!
//! Followers learn the commit index from the next append or heartbeat. After the last of a series
//! of writes, their watches would wait for up to a heartbeat interval. So the leader repeats its
//! latest heartbeat with the new commit index. The repetition starts no round, and so confirms no
//! new read and extends no read lease.

use super::progress::Progress;
use crate::raft::message::Message;
use crate::raft::node::{Node, Role};
use crate::types::{Index, Moment};

impl Node {
    /// Sends the commit index to the followers that have the whole log, once all of it is committed.
    pub(super) fn announce_commit(&mut self, now: Moment) {
        let Some(pause) = self.config.announce_pause else { return };
        let commit = self.commit;
        let is_due =
            |progress: &Progress| awaits(progress, commit) && now >= progress.announce_from;
        let Role::Leader(leader) = &self.role else { return };
        if commit < self.log.last().index || !leader.progress.values().any(is_due) {
            return;
        }
        let term = self.term();
        let round = leader.round;
        let kept_behind = self.kept_after(now).min(commit);
        let Role::Leader(leader) = &mut self.role else { return };
        for (peer, progress) in leader.progress.iter_mut().filter(|(_, it)| is_due(it)) {
            progress.announced = commit;
            progress.announce_from = now + pause;
            self.out
                .messages
                .push((*peer, Message::Heartbeat { term, commit, round, kept_behind }));
        }
    }

    /// Whether an announcement to this follower waits for its pause to end.
    pub(in crate::raft) fn owes_announcement(&self, progress: &Progress) -> bool {
        self.config.announce_pause.is_some() && awaits(progress, self.commit)
    }
}

/// A heartbeat may commit only entries that are known to match.
fn awaits(progress: &Progress, commit: Index) -> bool {
    progress.connected && progress.match_index >= commit && progress.announced < commit
}
