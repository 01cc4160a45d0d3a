//! Lets followers commit an entry before the leader knows that a majority has it.
//!
//! The leader reports what its disk has, and followers count the copies. They never commit beyond
//! that report, so the leader knows how far its reads must reach. See `docs/raft.md`.

use std::collections::BTreeMap;

use super::Shortcut;
use crate::leader::progress::ProgressState;
use crate::node::{Node, Role};
use crate::types::{Index, NodeId, Position};

/// Nothing is reported while more is uncommitted. Reads wait for reported entries, and on a narrow
/// link that would take far longer than the round trip that is saved.
const BACKLOG_BYTES: usize = 256 << 10;

/// The reports of stored entries. Those of earlier terms mean nothing.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Reports {
    /// The last entry that a distant member waits for.
    wanted: Position,
    /// The latest report of each node, including this one.
    stored: BTreeMap<NodeId, Position>,
}

impl Node {
    /// On a leader that has committed in its term: the highest index that any node may have
    /// committed up to that term.
    #[must_use]
    pub fn read_index(&self) -> Index {
        self.commit.max(self.reported_by(self.config.id))
    }

    /// Has the leader report its present entries once they are durable.
    pub(crate) fn expedite(&mut self) {
        // A read under the read lease cannot wait for a commit without losing its purpose.
        if matches!(self.role, Role::Leader(_)) && !self.config.lease_reads {
            self.reports.wanted = self.log.last();
        }
    }

    pub(super) fn stored_reported(&mut self, from: NodeId, index: Index) {
        let position = Position { term: self.term(), index };
        let known = self.reports.stored.entry(from).or_default();
        *known = position.max(*known);
    }

    /// Runs in each drain, after a leader has sent its appends.
    pub(crate) fn commit_early(&mut self) {
        match self.leader {
            Some(leader) if leader == self.config.id => self.report_as_leader(),
            Some(leader) => self.count_copies(leader),
            None => {}
        }
    }

    fn report_as_leader(&mut self) {
        let Role::Leader(leader) = &self.role else { return };
        let wanted = self.reports.wanted;
        let known = self.reported_by(self.config.id).max(self.commit);
        let is_wanted = wanted.term == self.term() && wanted.index > known;
        if !is_wanted || leader.uncommitted_bytes > BACKLOG_BYTES || !self.is_settled_leader() {
            return;
        }
        // Reads would need a second round trip for entries that flow control still holds back.
        let sent = self.membership.reached(|id| match leader.progress.get(&id) {
            Some(it) if it.state == ProgressState::Replicate => it.next_index.previous(),
            Some(it) => it.match_index,
            None => wanted.index,
        });
        let index = wanted.index.min(sent).min(self.log.durable());
        if index > known {
            self.report(index, self.others());
        }
    }

    fn count_copies(&mut self, leader: NodeId) {
        let own = self.config.id;
        let stored = self.reported_by(leader).min(self.log.durable());
        // Only an entry of this term shows that the log matches the leader's up to there.
        // A snapshot's entries are committed already, and may not be in the log on disk.
        if stored <= self.log.base().index || self.log.term_at(stored) != Some(self.term()) {
            return;
        }
        if stored > self.reported_by(own) && self.membership.votes(own) {
            let mut peers = self.others();
            peers.retain(|peer| *peer != leader && !self.are_a_quorum([leader, *peer]));
            self.report(stored, peers);
        }
        if stored > self.commit && self.log.membership_index() <= stored {
            let copy = |id| if id == own { stored } else { self.reported_by(id) };
            self.set_commit(self.membership.reached(copy).min(stored));
        }
    }

    fn report(&mut self, index: Index, peers: Vec<NodeId>) {
        if !self.takes_shortcuts {
            return;
        }
        self.stored_reported(self.config.id, index);
        for peer in peers {
            self.send_shortcut(peer, Shortcut::Stored(index));
        }
    }

    fn reported_by(&self, node: NodeId) -> Index {
        let report = self.reports.stored.get(&node).filter(|report| report.term == self.term());
        report.map_or(Index(0), |report| report.index)
    }
}
