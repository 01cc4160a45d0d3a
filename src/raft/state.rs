//! The state that the Raft paper gives every node (figure 2), and the rules for changing it.

use std::hash::{Hash, Hasher};

use crate::events::Note;
use crate::log::Log;
use crate::outbox::Outbox;
use crate::types::{Entry, HardState, Index, Membership, NodeId, Payload, Position, Term};

/// A node's term, vote, log and commit index.
#[derive(Clone, Debug)]
pub(crate) struct RaftState {
    id: NodeId,
    /// The term and vote. No message of a term is sent before they are durable.
    hard_state: HardState,
    log: Log,
    /// The newest membership in the log.
    membership: Membership,
    /// The commit index. The local disk may not have all of these entries yet.
    commit: Index,
    /// The newest entry that the leader has called committed. It may not have arrived yet.
    reported_commit: Position,
    /// Whether a leader has shown that this log lacks entries which the node had acknowledged.
    went_back: bool,
}

impl RaftState {
    /// The state after a start, when the checkpoint holds everything up to `checkpoint`.
    pub(crate) fn new(id: NodeId, hard_state: HardState, log: Log, checkpoint: Index) -> Self {
        assert!(log.last().term <= hard_state.term, "the log is newer than the term");
        assert!(
            checkpoint <= log.last().index,
            "the log ends before the checkpoint: reconcile them"
        );
        Self {
            id,
            hard_state,
            membership: log.membership(),
            commit: log.base().index.max(checkpoint),
            reported_commit: Position::default(),
            went_back: false,
            log,
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.id
    }

    pub(crate) fn fingerprint(&self, into: &mut impl Hasher) {
        (self.id, self.hard_state, self.commit, self.reported_commit).hash(into);
        (self.log.base(), self.log.durable(), self.went_back).hash(into);
        // The entries include the memberships. The base stands for the entries that were compacted.
        self.log.slice(self.log.base().index, self.last_index(), usize::MAX, usize::MAX).hash(into);
    }

    // ---- the term and the vote ----

    pub(crate) fn hard_state(&self) -> HardState {
        self.hard_state
    }

    pub(crate) fn term(&self) -> Term {
        self.hard_state.term
    }

    /// Moves on to a later term, in which this node has not voted.
    pub(crate) fn enter_term(&mut self, term: Term) {
        assert!(term > self.term(), "terms never fall");
        self.hard_state = HardState { term, vote: None };
    }

    /// Casts this term's only vote.
    pub(crate) fn vote_for(&mut self, candidate: NodeId) {
        assert!(self.hard_state.vote.is_none(), "a second vote in term {}", self.term());
        self.hard_state.vote = Some(candidate);
    }

    // ---- the log ----

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }

    /// For marking entries as durable, and for dropping them from memory and disk.
    pub(crate) fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }

    pub(crate) fn last_index(&self) -> Index {
        self.log.last().index
    }

    /// Whether this node's disk is new, so that its log is empty.
    ///
    /// A real voter always has a log: bootstrap members start with one entry, and later members
    /// vote only once they have the entry that added them. A peer that counts a blank node as a
    /// voter is using a membership from before the disk was lost. That peer gets neither votes nor
    /// acknowledgements, or a second cluster could form beside the real one.
    pub(crate) fn is_blank(&self) -> bool {
        self.last_index() == Index(0)
    }

    /// Whether this node has broken its promises, as on an older copy of its disk. It then takes no
    /// part in Raft: its vote could elect a leader that lacks the same entries.
    pub(crate) fn went_back(&self) -> bool {
        self.went_back
    }

    pub(crate) fn set_went_back(&mut self) {
        self.went_back = true;
    }

    /// Appends an entry of this term, as its leader. The next drain persists and sends it in parallel.
    pub(crate) fn append_own(&mut self, payload: Payload) -> Entry {
        let entry = Entry { term: self.term(), index: self.last_index().next(), payload };
        self.log.append(entry.clone());
        entry
    }

    /// Removes a conflicting tail, and returns the number of its entries.
    pub(crate) fn truncate(&mut self, from: Index) -> u64 {
        assert!(from > self.commit, "conflict at {from}, at or below the commit {}", self.commit);
        self.log.truncate_from(from)
    }

    /// Restarts the log after a snapshot whose last entry it lacks.
    pub(crate) fn discard_log(&mut self, snapshot: Position) {
        let commit = self.commit;
        assert!(snapshot.index > commit, "{snapshot} conflicts with the commit {commit}");
        self.log.reset(snapshot);
    }

    /// Takes the members and the commit index from an installed snapshot.
    pub(crate) fn build_on_snapshot(&mut self, last: Index, membership: Membership) {
        self.log.set_base_membership(membership);
        self.commit = self.commit.max(last);
    }

    /// The report of the first of a leader's entries, given in ascending order, that conflicts with a
    /// committed one. Every leader has all of those (Raft §5.4.3), unless disks have lost data
    /// unnoticed.
    pub(crate) fn divergence(&self, entries: impl IntoIterator<Item = Position>) -> Option<Note> {
        let commit = self.commit;
        let differs = |theirs: &Position| match self.log.term_at(theirs.index) {
            Some(term) => term != theirs.term,
            None => theirs.term > self.log.base().term,
        };
        let theirs = entries.into_iter().take_while(|it| it.index <= commit).find(differs)?;
        Some(Note::Diverged { theirs, commit })
    }

    // ---- the commit index ----

    pub(crate) fn commit(&self) -> Index {
        self.commit
    }

    /// The last entry that may be applied: it is committed, and on this node's disk.
    pub(crate) fn applicable(&self) -> Index {
        self.commit.min(self.log.durable())
    }

    /// Commits the entries up to `index`. A lower index changes nothing.
    pub(crate) fn commit_to(&mut self, index: Index) {
        assert!(index <= self.last_index(), "commit {index} is beyond the log");
        self.commit = self.commit.max(index);
    }

    /// Records an entry that the leader of its term has committed.
    pub(crate) fn commit_reported(&mut self, position: Position) {
        self.reported_commit = self.reported_commit.max(position);
    }

    /// The highest index that is known to be committed, here or on a leader.
    pub(crate) fn commit_anywhere(&self) -> Index {
        self.commit.max(self.reported_commit.index)
    }

    /// Commits a reported index if this log's entry there is of the reported term. That term's
    /// leader created the entry, and that leader's log has all that was committed by then (Raft
    /// §5.4).
    pub(crate) fn adopt_reported_commit(&mut self) {
        let Position { term, index } = self.reported_commit;
        if index > self.commit && self.log.term_at(index) == Some(term) {
            self.commit_to(index);
        }
    }

    // ---- the members ----

    pub(crate) fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Puts the log's newest membership into effect, committed or not (Raft §6). If a truncation
    /// removes it, the previous membership applies again.
    pub(crate) fn adopt_membership(&mut self, out: &mut Outbox) {
        let newest = self.log.membership();
        if newest == self.membership {
            return;
        }
        let voters: Vec<NodeId> = newest.voters().collect();
        let others = newest.ids().filter(|id| !voters.contains(id)).collect();
        let index = self.log.membership_index();
        out.note(Note::Members { index, voters, others, joint: newest.is_joint() });
        out.members_changed(newest.clone());
        self.membership = newest;
    }

    pub(crate) fn is_membership_committed(&self) -> bool {
        self.log.membership_index() <= self.commit
    }

    /// Whether the newest membership is uncommitted or joint. No other change may start meanwhile.
    pub(crate) fn is_changing_members(&self) -> bool {
        self.membership.is_joint() || !self.is_membership_committed()
    }

    /// The previous membership, if the newest one is not known to be committed.
    pub(crate) fn uncommitted_change(&self) -> Option<&Membership> {
        self.log.replaced_membership().filter(|_| !self.is_membership_committed())
    }

    /// The index of the entry that added this node; see [`Status::added`](crate::Status).
    pub(crate) fn own_addition(&self) -> Option<Index> {
        if self.membership.members.is_empty() {
            return None;
        }
        let before = || self.uncommitted_change()?.member(self.id);
        let own = self.membership.member(self.id).or_else(before);
        Some(own.map_or(Index(0), |own| own.added))
    }

    /// The index of the entry that added a member. It never gets the entries before that one.
    pub(crate) fn addition_of(&self, id: NodeId) -> Index {
        self.membership.member(id).map_or(Index(0), |member| member.added)
    }

    /// Whether this node is an old or a new voter.
    pub(crate) fn is_voter(&self) -> bool {
        self.membership.votes(self.id)
    }

    /// Whether this member votes once the change under way, if any, is complete.
    pub(crate) fn stays_voter(&self, id: NodeId) -> bool {
        self.membership.voters().any(|voter| voter == id)
    }

    /// All other voters, both old and new during a membership change.
    pub(crate) fn other_voters(&self) -> Vec<NodeId> {
        self.membership.ids().filter(|id| *id != self.id && self.membership.votes(*id)).collect()
    }

    /// Every member but this node.
    pub(crate) fn others(&self) -> Vec<NodeId> {
        self.membership.ids().filter(|id| *id != self.id).collect()
    }

    /// Whether these two nodes alone form a quorum.
    pub(crate) fn are_a_quorum(&self, pair: [NodeId; 2]) -> bool {
        self.membership.reached(|id| pair.contains(&id))
    }
}
