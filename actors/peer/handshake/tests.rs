//! Tests of each reason for refusing a peer.

use quorate_protocol::store::KnownDisks;
use quorate_protocol::types::{ClusterId, Membership};

use super::disks::judge_member;
use super::*;
use crate::board::Standing;
use crate::settings::fixture::settings;

/// Judges a disk, and records it if it is new.
fn meet(
    known: &mut KnownDisks,
    standing: Standing,
    membership: &Membership,
    disk: Disk,
) -> Result<(), Refused> {
    let new = judge_member(known, standing, membership, disk)?;
    known.extend(new.map(|added| ((disk.node, added), disk.incarnation)));
    Ok(())
}

fn why(hello: &PeerHello) -> Option<RefusedWhy> {
    judge_hello(&settings(1, None), hello).err().map(|refused| refused.why)
}

#[test]
fn a_member_of_the_same_cluster_is_let_in() {
    assert_eq!(why(&hello(&settings(2, None), NodeId(1), None)), None);
}

#[test]
fn each_difference_is_refused_by_its_own_reason() {
    let good = hello(&settings(2, None), NodeId(1), None);
    let other = |change: fn(&mut PeerHello)| {
        let mut hello = good.clone();
        change(&mut hello);
        why(&hello)
    };
    assert_eq!(other(|hello| hello.version = 9), Some(RefusedWhy::Version));
    assert_eq!(other(|hello| hello.cluster = "prod".into()), Some(RefusedWhy::Cluster));
    assert_eq!(other(|hello| hello.cluster_id = ClusterId(8)), Some(RefusedWhy::Cluster));
    assert_eq!(other(|hello| hello.to = NodeId(3)), Some(RefusedWhy::Node));
    assert_eq!(other(|hello| hello.from = NodeId(1)), Some(RefusedWhy::Node));
}

#[test]
fn a_disk_is_known_from_the_first_meeting_on_and_another_is_refused() {
    let mut memory = KnownDisks::new();
    let member = quorate_protocol::types::Member::voter(NodeId(2), "p", "c");
    let membership = Membership::of(vec![member]);
    assert_eq!(meet(&mut memory, standing(true), &membership, disk(2, 5, 0)), Ok(()));
    assert_eq!(meet(&mut memory, standing(true), &membership, disk(2, 5, 0)), Ok(()));
    let wiped = meet(&mut memory, standing(true), &membership, disk(2, 6, 0));
    assert_eq!(wiped.map_err(|refused| refused.why), Err(RefusedWhy::Incarnation));
}

#[test]
fn a_removed_node_is_refused_and_an_unknown_node_is_accepted() {
    let mut memory = KnownDisks::new();
    let member = quorate_protocol::types::Member::voter(NodeId(2), "p", "c");
    let membership = Membership { removed: vec![NodeId(3)], ..Membership::of(vec![member]) };
    let mut why = |committed, node| {
        let judged = meet(&mut memory, standing(committed), &membership, disk(node, 5, 0));
        judged.err().map(|refused| refused.why)
    };
    assert_eq!(why(true, 3), None, "with a disk that was never met it may have been added again");
    memory.insert((NodeId(3), Index(0)), 5);
    let mut why = |committed, node| {
        let judged = meet(&mut memory, standing(committed), &membership, disk(node, 5, 0));
        judged.err().map(|refused| refused.why)
    };
    assert_eq!(why(true, 3), Some(RefusedWhy::Removed));
    assert_eq!(why(false, 3), None, "the removal may be undone");
    assert_eq!(why(true, 9), None, "this node's membership may be an old one");
    assert_eq!(why(true, 2), None);
}

/// The standing of a follower.
fn standing(committed: bool) -> Standing {
    Standing { committed, leads: false }
}

/// A disk that already holds a membership.
fn disk(node: u64, incarnation: u64, added: u64) -> Disk {
    Disk { node: NodeId(node), incarnation, added: Some(Index(added)) }
}

#[test]
fn the_disk_from_before_a_member_was_added_again_does_not_pass_for_its_new_one() {
    // This node has seen neither disk before.
    let mut memory = KnownDisks::new();
    let mut member = quorate_protocol::types::Member::voter(NodeId(2), "p", "c");
    member.added = Index(57);
    let membership = Membership::of(vec![member]);
    let mut why = |disk| {
        let judged = meet(&mut memory, standing(true), &membership, disk);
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
    let mut member = quorate_protocol::types::Member::voter(NodeId(2), "p", "c");
    member.added = Index(57);
    let membership = Membership::of(vec![member]);
    let mut why = |committed, leads, disk| {
        let judged = meet(&mut memory, Standing { committed, leads }, &membership, disk);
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
    let member = quorate_protocol::types::Member::voter(NodeId(2), "p", "c");
    let membership = Membership::of(vec![member]);
    let mut why = |disk| {
        let judged = meet(&mut memory, standing(true), &membership, disk);
        judged.err().map(|refused| refused.why)
    };
    assert_eq!(why(disk(2, 5, 0)), None);
    assert_eq!(why(disk(2, 6, 0)), Some(RefusedWhy::Incarnation), "it knows of no other entry");
    assert_eq!(why(disk(2, 6, 57)), None, "its log says that it was added again");
    assert_eq!(why(disk(2, 7, 57)), Some(RefusedWhy::Incarnation), "lost again");
    assert_eq!(why(disk(2, 5, 0)), None, "an old membership knows it by its old disk");
}

#[test]
fn a_proof_holds_only_with_the_same_secret_and_side() {
    let hello = hello(&settings(2, Some(b"one")), NodeId(1), None);
    let challenge = Challenge {
        incarnation: 101,
        added: None,
        election_timeout_ms: 500,
        nonce: Bytes::from_static(b"nonce"),
        proof: Bytes::new(),
    };
    let proof = |secret, prover| prove(secret, prover, &hello, &challenge);
    let good = proof(Some(b"one".as_slice()), Prover::Dialler);
    assert!(proof_holds(&good, &proof(Some(b"one"), Prover::Dialler)));
    assert!(!proof_holds(&good, &proof(Some(b"two"), Prover::Dialler)));
    assert!(!proof_holds(&good, &proof(Some(b"one"), Prover::Acceptor)));
    assert!(!proof_holds(&good, &proof(None, Prover::Dialler)));
    assert!(proof_holds(&[], &proof(None, Prover::Acceptor)));
}

#[test]
fn a_challenge_without_the_secret_is_not_followed() {
    let dialler = settings(2, Some(b"one"));
    let hello = hello(&dialler, NodeId(1), None);
    let challenge = |secret| {
        let mut challenge = Challenge {
            incarnation: 101,
            added: None,
            election_timeout_ms: 500,
            nonce: Bytes::from_static(b"n"),
            proof: Bytes::new(),
        };
        challenge.proof = prove(secret, Prover::Acceptor, &hello, &challenge);
        challenge
    };
    assert!(judge_challenge(&dialler, &hello, &challenge(Some(b"one".as_slice()))).is_ok());
    assert!(judge_challenge(&dialler, &hello, &challenge(None)).is_err());
}
