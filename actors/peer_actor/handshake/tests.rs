//! Tests of each reason for refusing a peer.

use quorate_protocol::types::ClusterId;

use super::*;
use crate::settings::fixture::settings;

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
