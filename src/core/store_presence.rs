//! Decides whether a node has a store.
//!
//! A node without state is not an empty store without tokens: it knows neither the cluster's keys nor
//! who may use them. Nor is the beginning of the log enough, because the first token may come later.
//! So a node that starts without state has a store only once it has applied all that its first leader
//! had committed. It then keeps the store, also across restarts, unless it loses its checkpoint.
//!
//! A new store begins with [its number](crate::handshake::StoreNumber). Before that entry, a node
//! can still turn out to belong to an older store, whose keys and tokens it lacks.
//!
//! [`Shared`](crate::replica::Shared) enforces this in two places. Without a store, the state counts
//! as below the [applied watermark](crate::applied_watermark), so nothing is read from it. And the
//! node publishes no tokens, so no caller has any right.

use quorate_protocol::types::{Index, NodeId, Position};
use quorate_protocol::wire::client::{ErrorCode, Failure, Leader};
use quorate_raft::{Boot, Status};
use quorate_state::kv::StateMachine;

/// The first entry only lists the members, unless it is a restored backup.
const FIRST: Index = Index(1);

/// Whether a node has a store, and why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorePresence {
    /// The node knows the cluster's keys and tokens, though perhaps not the newest.
    Present,
    /// The node is one of the first members, and knows of no committed entry that it lacks. The store
    /// comes with the first leader, so a request may wait for it.
    Bootstrapping,
    /// The node waits for a store that the other nodes have.
    Joining,
    /// The node has lost its checkpoint, and waits for a snapshot.
    Lost,
}

impl StorePresence {
    /// Why a node with this status has no store.
    pub(crate) fn missing(raft: &Status) -> Self {
        let is_bootstrap_member =
            raft.added == Some(Index(0)) && raft.membership.member(raft.id).is_some();
        if raft.lacks_state {
            Self::Lost
        } else if is_bootstrap_member && raft.known_commit <= raft.last_index {
            Self::Bootstrapping
        } else {
            Self::Joining
        }
    }

    /// Whether a client should turn to another node at once.
    #[must_use]
    pub fn sends_clients_on(self) -> bool {
        matches!(self, Self::Joining | Self::Lost)
    }

    /// The refusal of a node without a store. Clients of every version try another node after it.
    pub(crate) fn refusal(self, node: NodeId, leader: Option<Leader>) -> Option<Failure> {
        let why = match self {
            Self::Present => return None,
            Self::Bootstrapping => "its cluster has no leader yet, or has only just elected one",
            Self::Joining => "it has not received the cluster's data yet",
            Self::Lost => "it has lost its state, and waits for a snapshot",
        };
        let message = format!(
            "node {node} has no store, because {why}: nothing was done, ask another node or retry \
             after a pause"
        );
        let leader = leader.filter(|leader| leader.id != node);
        let code = if leader.is_some() { ErrorCode::NotLeader } else { ErrorCode::NoLeader };
        Some(Failure { code, message, leader, revision: None })
    }
}

/// What a node must apply before its state is the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StoreBegins {
    /// Only a leader can tell.
    #[default]
    Unknown,
    /// The log up to this index.
    At(Index),
}

impl StoreBegins {
    /// For a starting node. `recorded` is the last entry that it has recorded as applied.
    ///
    /// Until it has a store, a node [records](Self::may_record) no entry after the first. In a directory
    /// without a record, the log decides. Tools write such directories, and stored data may have none.
    #[must_use]
    pub fn at_start(recorded: Option<Position>, state: &StateMachine, boot: &Boot) -> Self {
        let is_restored =
            state.awaits_revision() || (state.applied() == FIRST && state.revision() > 1);
        let had_store = is_restored || recorded.unwrap_or(boot.last()).index > FIRST;
        // A state from before the log's base is not this node's state, but a blank in its place.
        if had_store { Self::At(boot.base.index) } else { Self::Unknown }
    }

    /// For a node that is about to apply a committed entry, or a snapshot that ends with it.
    ///
    /// A new leader's commit index may be lower than its predecessor's, until it has committed an
    /// entry of its own term (Raft §8).
    pub(crate) fn implied_by(entry: Position, raft: &Status) -> Self {
        if entry.term == raft.term && entry.index > FIRST {
            Self::At(entry.index.max(raft.known_commit))
        } else {
            Self::Unknown
        }
    }

    /// Whether a state with this applied index is the store.
    #[must_use]
    pub fn is_reached_by(self, applied: Index) -> bool {
        matches!(self, Self::At(index) if applied >= index)
    }

    /// Whether this index may be recorded as applied. A later start takes the record for a proof that
    /// the node had a store.
    #[must_use]
    pub fn may_record(self, applied: Index) -> bool {
        applied <= FIRST || self.is_reached_by(applied)
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::types::{Entry, Member, Membership, Moment, Payload, Term};
    use quorate_raft::{Config, Node};
    use quorate_state::kv::Jump;

    use super::*;

    fn at(term: u64, index: u64) -> Position {
        Position { term: Term(term), index: Index(index) }
    }

    fn bootstrap_members() -> Membership {
        let voter = |id| Member::voter(NodeId(id), format!("p{id}"), format!("c{id}"));
        Membership::of(vec![voter(1), voter(2), voter(3)])
    }

    /// A bootstrap member's log with one more entry.
    fn used() -> Boot {
        let mut boot = Boot::first(bootstrap_members());
        boot.entries.push(Entry { term: Term(2), index: Index(2), payload: Payload::Noop });
        boot
    }

    fn status(boot: Boot) -> Status {
        Node::new(Config::new(NodeId(1), 0), boot, Moment(0)).status()
    }

    #[test]
    fn only_a_node_that_had_a_store_starts_with_one() {
        let empty = StateMachine::new();
        let has_store = |recorded, boot: &Boot| {
            StoreBegins::at_start(recorded, &empty, boot).is_reached_by(empty.applied())
        };
        assert!(!has_store(None, &Boot::default()), "a joining or wiped node");
        assert!(!has_store(None, &Boot::first(bootstrap_members())), "a bootstrap member");
        assert!(!has_store(Some(at(0, 0)), &used()), "it was stopped while it caught up");
        assert!(!has_store(Some(at(1, 1)), &used()));
        assert!(has_store(Some(at(2, 2)), &used()));
        assert!(has_store(None, &used()), "a directory without a record");
    }

    #[test]
    fn a_restored_node_has_its_store_without_a_leader() {
        for jump in [Jump::ToClock, Jump::By(1)] {
            let mut state = StateMachine::new();
            state.apply(&Boot::first(bootstrap_members()).entries[0]);
            let state = state.restored(bootstrap_members(), jump);
            let boot = Boot { base: at(1, 1), ..Boot::default() };
            for recorded in [None, Some(at(1, 1))] {
                assert!(StoreBegins::at_start(recorded, &state, &boot).is_reached_by(FIRST));
            }
        }
    }

    #[test]
    fn a_node_without_its_checkpoint_has_no_store_until_a_snapshot_covers_the_logs_base() {
        let boot = Boot { base: at(2, 50), ..Boot::default() };
        let begins = StoreBegins::at_start(Some(at(2, 60)), &StateMachine::new(), &boot);
        assert_eq!([49, 50].map(|index| begins.is_reached_by(Index(index))), [false, true]);
    }

    #[test]
    fn the_store_begins_with_all_that_a_settled_leader_has_committed() {
        let raft = Status { term: Term(3), known_commit: Index(90), ..status(Boot::default()) };
        assert_eq!(StoreBegins::implied_by(at(2, 10), &raft), StoreBegins::Unknown);
        assert_eq!(StoreBegins::implied_by(at(3, 95), &raft), StoreBegins::At(Index(95)));
        let begins = StoreBegins::implied_by(at(3, 20), &raft);
        assert_eq!(begins, StoreBegins::At(Index(90)));
        let records = [1, 2, 89, 90].map(|index| begins.may_record(Index(index)));
        assert_eq!(records, [true, false, false, true]);
    }

    #[test]
    fn only_a_bootstrap_member_that_lacks_nothing_lets_its_clients_wait() {
        let bootstrap_member = status(Boot::first(bootstrap_members()));
        let late = Status { known_commit: Index(9), ..bootstrap_member.clone() };
        let lost = Status { lacks_state: true, ..bootstrap_member.clone() };
        let all = [bootstrap_member, late, status(Boot::default()), lost];
        let sends_on = all.map(|raft| StorePresence::missing(&raft).sends_clients_on());
        assert_eq!(sends_on, [false, true, true, true]);
    }

    #[test]
    fn a_refusal_names_the_leader_unless_that_is_the_node_itself() {
        let leader = |id| Some(Leader { id: NodeId(id), address: "a:1".to_owned() });
        let code = |leader| StorePresence::Joining.refusal(NodeId(1), leader).map(|it| it.code);
        assert_eq!(code(leader(2)), Some(ErrorCode::NotLeader));
        assert_eq!([code(leader(1)), code(None)], [Some(ErrorCode::NoLeader); 2]);
        assert_eq!(StorePresence::Present.refusal(NodeId(1), None), None);
    }
}
