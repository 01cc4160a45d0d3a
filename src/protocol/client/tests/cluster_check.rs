//! Tests that a client stays with its cluster.

use super::*;
use crate::types::StoreId;
use crate::wire::client::{Introduction, encode_answer, encode_hello_answer};

fn list(addresses: &[&str]) -> Vec<String> {
    addresses.iter().map(|address| (*address).to_owned()).collect()
}

fn check(name: Option<&str>) -> ClusterCheck {
    ClusterCheck::new(name.map(str::to_owned), &list(&[A, B, C]))
}

/// What a client reads from a node's reply.
fn sent(result: &OpResult, cluster: &str, members: &[&str]) -> Introduction {
    let mut frame = BytesMut::new();
    encode_answer(&mut frame, 5, &Ok(Success::Empty));
    encode_hello_answer(&mut frame, result, cluster, StoreId::UNKNOWN, &list(members));
    Introduction::in_frame(&frame.freeze()).unwrap()
}

fn welcome_of(cluster: &str, members: &[&str]) -> Introduction {
    let welcome = Welcome { cluster: cluster.to_owned(), ..welcome(9, 1, 1) };
    sent(&Ok(Success::Hello(welcome)), cluster, members)
}

fn refusal_of(cluster: &str, code: ErrorCode) -> Introduction {
    sent(&Err(Failure::new(code, "no")), cluster, &[])
}

fn is_passed_over(decision: &HelloDecision) -> bool {
    matches!(decision, HelloDecision::PassOver(_))
}

#[test]
fn a_list_of_members_costs_no_question() {
    let mut check = check(None);
    assert_eq!(check.judge(B, &welcome_of("prod", &[A, B, C])), HelloDecision::Accept);
    assert_eq!(check.name(), Some("prod"));
}

#[test]
fn a_list_whose_nodes_disagree_is_refused_for_good() {
    let mut check = check(None);
    let staging = welcome_of("staging", &[C]);
    assert_eq!(check.judge(C, &staging), HelloDecision::Ask(list(&[A, B])));
    assert_eq!(check.time_limit(), Duration::from_secs(1));
    check.hear(A, &welcome_of("prod", &[A, B]));
    assert!(!check.awaits(&list(&[B])), "A has confirmed it");
    let HelloDecision::Refuse(failure) = check.conclude(C, &staging) else { panic!("accepted") };
    assert!(failure.message.contains(r#"a:1 to "prod", and c:1 to "staging""#), "{failure}");
    assert_eq!(check.judge(C, &staging), HelloDecision::Refuse(failure));
}

#[test]
fn a_silent_address_delays_a_majority_only_briefly_and_is_passed_over_later() {
    let mut check = check(None);
    let prod = welcome_of("prod", &[A, B]);
    assert_eq!(check.judge(A, &prod), HelloDecision::Ask(list(&[C])));
    assert_eq!(check.time_limit(), Duration::from_millis(250));
    assert_eq!(check.conclude(A, &prod), HelloDecision::Accept);
    assert!(is_passed_over(&check.judge(C, &welcome_of("staging", &[C]))));
}

#[test]
fn nothing_that_another_cluster_says_counts_and_the_user_is_warned_once() {
    let mut check = check(Some("prod"));
    for code in ErrorCode::ALL {
        assert!(is_passed_over(&check.judge(C, &refusal_of("staging", *code))), "{code}");
        assert_eq!(check.judge(A, &refusal_of("prod", *code)), HelloDecision::Accept, "{code}");
    }
    let warning = r#"c:1 is not used: the node belongs to cluster "staging", not to "prod""#;
    assert_eq!(check.take_warnings(), [warning]);
}

#[test]
fn a_foreign_address_leaves_the_races_until_it_returns_to_the_cluster() {
    let mut check = check(Some("prod"));
    let rivals = |check: &ClusterCheck| {
        let mut dial = Dial::race(A.to_owned(), &list(&[B, C]));
        check.thin_out(&mut dial);
        dial.others.into_iter().map(|(address, _)| address).collect::<Vec<_>>()
    };
    check.judge(C, &welcome_of("staging", &[]));
    assert_eq!(rivals(&check), [B]);
    assert_eq!(check.judge(C, &welcome_of("prod", &[])), HelloDecision::Accept);
    assert_eq!(rivals(&check), [B, C]);
}

#[test]
fn a_refusal_over_http_counts_only_if_no_node_of_the_cluster_accepts_the_token() {
    let refusal =
        Introduction { refusal: Some(ErrorCode::PermissionDenied), ..Introduction::default() };
    let mut check = check(Some("prod"));
    assert_eq!(check.judge(C, &refusal), HelloDecision::Ask(list(&[A, B])));
    check.hear(A, &refusal);
    check.hear(B, &welcome_of("staging", &[]));
    assert_eq!(check.conclude(C, &refusal), HelloDecision::Accept);
    check.hear(A, &welcome_of("prod", &[]));
    assert!(is_passed_over(&check.conclude(C, &refusal)));
    assert_eq!(check.judge(A, &refusal), HelloDecision::Accept, "its cluster is known");
}

#[test]
fn a_leader_whose_address_leads_elsewhere_does_not_give_the_name() {
    let mut check = ClusterCheck::new(None, &list(&[A]));
    assert_eq!(check.judge(A, &refusal_of("prod", ErrorCode::NotLeader)), HelloDecision::Accept);
    assert!(is_passed_over(&check.judge(B, &welcome_of("staging", &[B]))));
    assert_eq!(check.name(), Some("prod"));
}

fn welcome_in(store: u64) -> Introduction {
    let welcome = Welcome { cluster: "prod".to_owned(), store, ..welcome(9, 1, 1) };
    sent(&Ok(Success::Hello(welcome)), "prod", &[])
}

fn refusal_in(store: u64, code: ErrorCode) -> Introduction {
    let mut frame = BytesMut::new();
    encode_hello_answer(&mut frame, &Err(Failure::new(code, "no")), "prod", StoreId(store), &[]);
    Introduction::in_frame(&frame.freeze()).unwrap()
}

/// A client that was given only A, which has answered with `first`.
fn check_after(first: &Introduction) -> ClusterCheck {
    let mut check = ClusterCheck::new(Some("prod".to_owned()), &list(&[A]));
    assert_eq!(check.judge(A, first), HelloDecision::Accept);
    check
}

/// Whether a reply from the learned address B counts. Only the nodes in `up` answer questions.
fn is_accepted(check: &mut ClusterCheck, reply: &Introduction, up: &[(&str, u64)]) -> bool {
    assert_eq!(check.judge(B, reply), HelloDecision::Accept, "the name is right");
    let nodes_to_ask = check.nodes_to_ask(B, reply);
    for (address, store) in up.iter().filter(|(it, _)| nodes_to_ask.iter().any(|asked| asked == it))
    {
        check.hear(address, &welcome_in(*store));
    }
    check.judge_store(B, reply) == HelloDecision::Accept
}

#[test]
fn a_first_redirect_leads_only_to_the_store_of_the_node_that_gave_it() {
    let mut check = check_after(&refusal_in(5, ErrorCode::NotLeader));
    assert!(check.nodes_to_ask(B, &welcome_in(5)).is_empty(), "the right leader costs no question");
    assert!(is_accepted(&mut check, &welcome_in(5), &[]));
    assert!(!is_accepted(&mut check, &welcome_in(6), &[(A, 5)]));
    for code in ErrorCode::ALL {
        assert!(!is_accepted(&mut check, &refusal_in(6, *code), &[(A, 5)]), "{code}");
    }
    let warnings = check.take_warnings();
    assert!(warnings.len() == 1 && warnings[0].contains("another store"), "{warnings:?}");
    let mut dial = Dial::race(A.to_owned(), &list(&[B, C]));
    check.thin_out(&mut dial);
    assert_eq!(dial.others.len(), 1);
}

#[test]
fn a_node_that_had_no_store_at_its_redirect_is_asked_again() {
    for (theirs, expected) in [(5, true), (6, false)] {
        let mut check = check_after(&refusal_in(0, ErrorCode::NotLeader));
        assert_eq!(is_accepted(&mut check, &welcome_in(theirs), &[(A, 5)]), expected);
    }
}

#[test]
fn a_node_that_knows_no_store_yet_neither_confirms_others_nor_passes() {
    let mut check = check_after(&welcome_in(0));
    assert!(is_accepted(&mut check, &welcome_in(0), &[]), "the cluster has had no leader yet");
    assert!(!is_accepted(&mut check, &welcome_in(5), &[]));
    assert!(!is_accepted(&mut check, &welcome_in(5), &[(A, 0)]));
    assert!(is_accepted(&mut check, &welcome_in(5), &[(A, 5)]));
    assert!(!is_accepted(&mut check, &welcome_in(0), &[(A, 0)]));
    assert!(is_accepted(&mut check, &welcome_in(5), &[]));
    assert!(check.take_warnings().is_empty());
}

#[test]
fn only_a_listed_node_of_the_own_cluster_introduces_a_restored_store() {
    let mut check = check_after(&welcome_in(5));
    check.hear(A, &Introduction { store: 6, ..welcome_of("staging", &[]) });
    assert!(!is_accepted(&mut check, &welcome_in(6), &[]));
    assert!(is_accepted(&mut check, &welcome_in(6), &[(A, 6)]));
    assert!(!is_accepted(&mut check, &welcome_in(5), &[(A, 6)]));
}
