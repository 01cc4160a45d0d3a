//! Tests of each reason for refusing a peer. The simulator's `lifecycle` combines them.

use quorate_protocol::types::{Entry, Member, Membership, Moment, NodeId, Payload, Position, Term};
use quorate_raft::{Boot, Config, Node, RoleKind};
use quorate_state::kv::Command;

use super::*;

/// How far node 1 can rely on its membership.
#[derive(Clone, Copy)]
struct MembershipTrust {
    committed: bool,
    leads: bool,
}

fn status(
    MembershipTrust { committed, leads }: MembershipTrust,
    membership: &Membership,
) -> Status {
    let node = Node::new(Config::new(NodeId(1), 1), Boot::first(membership.clone()), Moment(0));
    let role = if leads { RoleKind::Leader } else { RoleKind::Follower };
    Status { role, membership_committed: committed, ..node.status() }
}

/// Judges a disk, and records it if it is new.
fn meet(
    known: &mut KnownDisks,
    trust: MembershipTrust,
    membership: &Membership,
    disk: Disk,
) -> Result<(), Refused> {
    let status = status(trust, membership);
    let new =
        Own { status: &status, disks: known, store: &StoreNumber::default() }.judge_disk(disk)?;
    known.extend(new.map(|added| ((disk.node, added), disk.incarnation)));
    Ok(())
}

#[test]
fn a_disk_is_known_from_the_first_meeting_on_and_another_is_refused() {
    let mut memory = KnownDisks::new();
    let member = Member::voter(NodeId(2), "p", "c");
    let membership = Membership::of(vec![member]);
    assert_eq!(meet(&mut memory, trust(true), &membership, disk(2, 5, 0)), Ok(()));
    assert_eq!(meet(&mut memory, trust(true), &membership, disk(2, 5, 0)), Ok(()));
    let wiped = meet(&mut memory, trust(true), &membership, disk(2, 6, 0));
    assert_eq!(wiped.map_err(|refused| refused.why), Err(RefusedWhy::Incarnation));
}

#[test]
fn a_removed_node_is_refused_and_an_unknown_node_is_accepted() {
    let mut memory = KnownDisks::new();
    let member = Member::voter(NodeId(2), "p", "c");
    let membership = Membership {
        removed: vec![NodeId(3)],
        ..Membership::of(vec![member, Member::voter(NodeId(1), "q", "d")])
    };
    let mut why = |committed, node| {
        let judged = meet(&mut memory, trust(committed), &membership, disk(node, 5, 0));
        judged.err().map(|refused| refused.why)
    };
    assert_eq!(why(true, 3), None, "with a disk that was never met it may have been added again");
    memory.insert((NodeId(3), Index(0)), 5);
    let mut why = |committed, node| {
        let judged = meet(&mut memory, trust(committed), &membership, disk(node, 5, 0));
        judged.err().map(|refused| refused.why)
    };
    assert_eq!(why(true, 3), Some(RefusedWhy::Removed));
    assert_eq!(why(false, 3), None, "the removal may be undone");
    assert_eq!(why(true, 9), None, "this node's membership may be an old one");
    assert_eq!(why(true, 2), None);
}

/// How far a follower relies on it.
fn trust(committed: bool) -> MembershipTrust {
    MembershipTrust { committed, leads: false }
}

/// A disk that already holds a membership.
fn disk(node: u64, incarnation: u64, added: u64) -> Disk {
    Disk { node: NodeId(node), incarnation, added: Some(Index(added)) }
}

#[test]
fn the_disk_from_before_a_member_was_added_again_does_not_pass_for_its_new_one() {
    // This node has seen neither disk before.
    let mut memory = KnownDisks::new();
    let mut member = Member::voter(NodeId(2), "p", "c");
    member.added = Index(57);
    let membership = Membership::of(vec![member]);
    let mut why = |disk| {
        let judged = meet(&mut memory, trust(true), &membership, disk);
        judged.err().map(|refused| refused.why)
    };
    let empty = |incarnation| Disk { added: None, ..disk(2, incarnation, 0) };
    assert_eq!(why(disk(2, 5, 0)), Some(RefusedWhy::Incarnation), "of the first start");
    assert_eq!(why(disk(2, 5, 40)), Some(RefusedWhy::Incarnation), "added by an earlier entry");
    assert_eq!(why(empty(6)), None);
    assert_eq!(why(disk(2, 6, 57)), None, "the same, once it has the entry");
    assert_eq!(why(empty(7)), Some(RefusedWhy::Incarnation), "lost again");
}

/// Two leaders may each have added the node again, at different indexes. Only one entry commits.
#[test]
fn only_the_leader_refuses_a_disk_because_of_an_uncommitted_entry() {
    let mut memory = KnownDisks::new();
    let mut member = Member::voter(NodeId(2), "p", "c");
    member.added = Index(57);
    let membership = Membership::of(vec![member]);
    let mut why = |committed, leads, disk| {
        let judged = meet(&mut memory, MembershipTrust { committed, leads }, &membership, disk);
        judged.err().map(|refused| refused.why)
    };
    assert_eq!(why(false, false, disk(2, 5, 46)), None);
    assert_eq!(why(false, true, disk(2, 5, 46)), Some(RefusedWhy::Incarnation));
    assert_eq!(why(true, false, disk(2, 5, 46)), Some(RefusedWhy::Incarnation));
    assert_eq!(why(true, false, disk(2, 6, 57)), None, "nothing was remembered of the other one");
}

#[test]
fn a_lagging_node_accepts_a_replaced_member_but_not_a_wiped_disk() {
    let mut memory = KnownDisks::new();
    let member = Member::voter(NodeId(2), "p", "c");
    let membership = Membership::of(vec![member]);
    let mut why = |disk| {
        let judged = meet(&mut memory, trust(true), &membership, disk);
        judged.err().map(|refused| refused.why)
    };
    assert_eq!(why(disk(2, 5, 0)), None);
    assert_eq!(why(disk(2, 6, 0)), Some(RefusedWhy::Incarnation), "it knows of no other entry");
    assert_eq!(why(disk(2, 6, 57)), None, "its log says that it was added again");
    assert_eq!(why(disk(2, 7, 57)), Some(RefusedWhy::Incarnation), "lost again");
    assert_eq!(why(disk(2, 5, 0)), None, "an old membership knows it by its old disk");
}

fn two_voters() -> Membership {
    Membership::of(vec![Member::voter(NodeId(1), "q", "d"), Member::voter(NodeId(2), "p", "c")])
}

/// A bootstrap member's disk, on which these numbers follow the first entry.
fn log_with(numbers: &[u64]) -> Boot {
    let mut boot = Boot::first(two_voters());
    boot.entries.extend((2..).zip(numbers).map(|(index, number)| {
        let name = Command::NameStore { number: StoreId(*number), revision: 0 };
        Entry { term: Term(1), index: Index(index), payload: Payload::Command(name.encode()) }
    }));
    boot
}

/// Why node 1, which knows node 2 by disk 5, refuses it with that disk and store.
fn refusal(store: &StoreNumber, incarnation: u64, theirs: u64) -> Option<RefusedWhy> {
    let status = status(trust(true), &two_voters());
    let disks = KnownDisks::from([((NodeId(2), Index(0)), 5)]);
    let peer = Peer { disk: disk(2, incarnation, 0), store: StoreId(theirs) };
    Own { status: &status, disks: &disks, store }.judge(peer).err().map(|refused| refused.why)
}

#[test]
fn another_store_is_refused_before_its_disk_is_judged() {
    let store = StoreNumber::at_start(StoreId(7), StoreId::UNKNOWN, &log_with(&[7]));
    assert_eq!([0, 7].map(|theirs| refusal(&store, 5, theirs)), [None; 2]);
    assert_eq!([5, 6].map(|disk| refusal(&store, disk, 8)), [Some(RefusedWhy::Cluster); 2]);
    assert_eq!(refusal(&store, 6, 7), Some(RefusedWhy::Incarnation));
}

#[test]
fn the_checkpoints_number_overrides_the_recorded_one() {
    assert_eq!(StoreNumber::at_start(StoreId(7), StoreId(8), &log_with(&[])).number(), StoreId(8));
}

#[test]
fn only_a_peer_that_was_met_before_can_override_what_the_log_may_say() {
    let trimmed = Boot { base: Position { term: Term(1), index: Index(9) }, ..Boot::default() };
    for (boot, trusts_strangers) in [
        (log_with(&[]), true),
        (log_with(&[8, 7]), true),
        (log_with(&[7, 8]), false),
        (trimmed, false),
    ] {
        let mut store = StoreNumber::at_start(StoreId::UNKNOWN, StoreId::UNKNOWN, &boot);
        assert_eq!(store.number(), StoreId::UNKNOWN, "an entry may still be overwritten");
        assert_eq!(store.adopt(StoreId(8), false), trusts_strangers);
        assert_eq!(store.adopt(StoreId(8), true), !trusts_strangers);
        assert!(!store.adopt(StoreId(7), true) && store.number() == StoreId(8));
    }
}
