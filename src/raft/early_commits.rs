//! Lets followers commit entries by counting their copies; see [`crate::shortcut`].

use std::collections::BTreeMap;

use crate::config::Config;
use crate::leader::Leader;
use crate::leader::progress::ProgressState;
use crate::outbox::Outbox;
use crate::shortcut::Shortcut;
use crate::state::RaftState;
use crate::types::{Index, NodeId, Position};

/// Nothing is reported while more than this many bytes are uncommitted. Reads wait for reported
/// entries, and on a low-bandwidth link that would take far longer than the saved round trip.
const BACKLOG_BYTES: usize = 256 << 10;

/// The nodes' reports of the entries that they have stored. Reports of earlier terms are ignored.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct EarlyCommits {
    /// The latest [`Input::Shortcuts`](crate::Input::Shortcuts).
    takes_shortcuts: bool,
    /// The last entry that a distant member waits for.
    wanted: Position,
    /// The latest report of each node, including this one.
    stored: BTreeMap<NodeId, Position>,
}

impl EarlyCommits {
    pub(crate) fn takes_shortcuts(&self) -> bool {
        self.takes_shortcuts
    }

    pub(crate) fn take_shortcuts(&mut self, is_on: bool) {
        self.takes_shortcuts = is_on;
    }

    /// See [`Node::read_index`](crate::Node::read_index).
    pub(crate) fn read_index(&self, state: &RaftState) -> Index {
        state.commit().max(self.reported_by(state, state.id()))
    }

    /// Makes a leader report its current entries to the followers once they are durable.
    pub(crate) fn expedite(&mut self, config: &Config, state: &RaftState) {
        // Skip this with read leases: lease reads would have to wait for a commit, and so gain
        // nothing.
        if !config.lease_reads {
            self.wanted = state.log().last();
        }
    }

    /// Records a report of this term.
    pub(crate) fn record(&mut self, state: &RaftState, from: NodeId, index: Index) {
        let known = self.stored.entry(from).or_default();
        *known = Position { term: state.term(), index }.max(*known);
    }

    /// Runs in each drain of a leader, after it has sent its appends.
    pub(crate) fn report_as_leader(
        &mut self,
        leader: &Leader,
        state: &RaftState,
        out: &mut Outbox,
    ) {
        let known = self.reported_by(state, state.id()).max(state.commit());
        let is_wanted = self.wanted.term == state.term() && self.wanted.index > known;
        if !is_wanted || leader.uncommitted_bytes() > BACKLOG_BYTES || !leader.is_settled(state) {
            return;
        }
        // Report only entries that were sent to a majority. For entries that flow control still
        // holds back, reads would need a second round trip.
        let sent = leader.reached(state, self.wanted.index, |it| match it.state {
            ProgressState::Replicate => it.next_index.previous(),
            ProgressState::Probe | ProgressState::Snapshot => it.match_index,
        });
        let index = self.wanted.index.min(sent).min(state.log().durable());
        if index > known {
            self.report(index, state.others(), state, out);
        }
    }

    /// Runs in each drain of a follower. Reports its own copy, and commits what a quorum has.
    pub(crate) fn count_copies(&mut self, leader: NodeId, state: &mut RaftState, out: &mut Outbox) {
        let (own, log) = (state.id(), state.log());
        let offered = self.reported_by(state, leader);
        let stored = offered.min(log.durable());
        // Only an entry of this term shows that the log matches the leader's up to there.
        let matches = log.term_at(stored) == Some(state.term());
        // A snapshot's entries are committed already, and may not be in the log on disk.
        if stored <= log.base().index || !matches {
            return;
        }
        if stored > self.reported_by(state, own) && state.is_voter() {
            let mut peers = state.others();
            peers.retain(|peer| *peer != leader && !state.are_a_quorum([leader, *peer]));
            self.report(stored, peers, state, out);
        }
        if stored > state.commit() && log.membership_index() <= stored {
            let copy = |id| if id == own { stored } else { self.reported_by(state, id) };
            let members = state.membership();
            let committed = members.reached(copy).min(stored);
            state.commit_to(committed);
        }
    }

    fn report(&mut self, index: Index, peers: Vec<NodeId>, state: &RaftState, out: &mut Outbox) {
        if !self.takes_shortcuts {
            return;
        }
        self.record(state, state.id(), index);
        for peer in peers {
            out.send(peer, Shortcut::Stored(index).in_term(state.term()));
        }
    }

    fn reported_by(&self, state: &RaftState, node: NodeId) -> Index {
        let report = self.stored.get(&node).filter(|report| report.term == state.term());
        report.map_or(Index(0), |report| report.index)
    }
}
