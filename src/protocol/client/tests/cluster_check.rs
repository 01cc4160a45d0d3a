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

/// A refusal by a node up to 0.3.0.
fn nameless(code: ErrorCode) -> Introduction {
    Introduction { refusal: Some(code), ..Introduction::default() }
}

fn is_passed_over(decision: &HelloDecision) -> bool {
    matches!(decision, HelloDecision::PassOver(_))
}

#[test]
fn a_list_of_members_costs_no_question() {
    let mut check = check(None);
    assert_eq!(check.judge(B, &welcome_of("prod", &[A, B, C])), HelloDecision::Believe);
    assert_eq!(check.name(), Some("prod"));
}

#[test]
fn a_list_whose_nodes_disagree_is_refused_for_good() {
    let mut check = check(None);
    let staging = welcome_of("staging", &[C]);
    assert_eq!(check.judge(C, &staging), HelloDecision::Ask(list(&[A, B])));
    assert_eq!(check.time_limit(), Duration::from_secs(1));
    check.hear(A, &welcome_of("prod", &[A, B]));
    assert!(!check.awaits(&list(&[B]), &[]), "A has vouched for it");
    let HelloDecision::Refuse(failure) = check.conclude(C, &staging, &[]) else {
        panic!("believed")
    };
    assert!(failure.message.contains(r#"a:1 to "prod", and c:1 to "staging""#), "{failure}");
    assert_eq!(check.judge(C, &staging), HelloDecision::Refuse(failure));
}

#[test]
fn a_silent_address_delays_a_majority_only_briefly_and_is_passed_over_later() {
    let mut check = check(None);
    let prod = welcome_of("prod", &[A, B]);
    assert_eq!(check.judge(A, &prod), HelloDecision::Ask(list(&[C])));
    assert_eq!(check.time_limit(), Duration::from_millis(250));
    assert_eq!(check.conclude(A, &prod, &[]), HelloDecision::Believe);
    assert!(is_passed_over(&check.judge(C, &welcome_of("staging", &[C]))));
}

#[test]
fn nothing_that_another_cluster_says_counts_and_the_user_is_warned_once() {
    let mut check = check(Some("prod"));
    for code in ErrorCode::ALL {
        assert!(is_passed_over(&check.judge(C, &refusal_of("staging", *code))), "{code}");
        assert_eq!(check.judge(A, &refusal_of("prod", *code)), HelloDecision::Believe, "{code}");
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
    assert_eq!(check.judge(C, &welcome_of("prod", &[])), HelloDecision::Believe);
    assert_eq!(rivals(&check), [B, C]);
}

#[test]
fn an_old_node_is_asked_for_its_name_before_it_may_end_a_session() {
    let expired = nameless(ErrorCode::SessionExpired);
    for (cluster, is_believed) in [("prod", true), ("staging", false)] {
        let mut check = check(Some("prod"));
        check.judge(A, &welcome_of("prod", &[]));
        assert_eq!(check.judge(A, &expired), HelloDecision::Believe);
        assert_eq!(check.judge(B, &expired), HelloDecision::Ask(list(&[B])));
        check.hear(B, &welcome_of(cluster, &[]));
        assert_eq!(check.conclude(B, &expired, &[]) == HelloDecision::Believe, is_believed);
    }
}

/// Does a driver's work for a reply from `address`. Only the nodes in `up` answer questions.
fn decide(
    check: &mut ClusterCheck,
    address: &str,
    reply: &Introduction,
    up: &[(&str, Introduction)],
) -> HelloDecision {
    let decision = check.judge(address, reply);
    let HelloDecision::Ask(asked) = decision else { return decision };
    let mut answers = Vec::new();
    for (other, answer) in up.iter().filter(|(other, _)| asked.iter().any(|it| it == other)) {
        check.hear(other, answer);
        answers.push(answer.clone());
    }
    check.conclude(address, reply, &answers)
}

#[test]
fn one_old_node_of_three_may_refuse_the_token_only_if_no_other_has_accepted_it() {
    let refusal = nameless(ErrorCode::Unauthenticated);
    let mut check = check(Some("prod"));
    assert_eq!(decide(&mut check, C, &refusal, &[]), HelloDecision::Believe);
    check.judge(A, &welcome_of("prod", &[]));
    assert!(is_passed_over(&decide(&mut check, C, &refusal, &[])));
    assert!(is_passed_over(&decide(
        &mut check,
        C,
        &refusal,
        &[(B, refusal_of("staging", ErrorCode::Unauthenticated))]
    )));
    assert_eq!(check.judge(A, &refusal), HelloDecision::Believe);
}

#[test]
fn old_nodes_may_refuse_the_token_after_a_failover() {
    let refusal = nameless(ErrorCode::Unauthenticated);
    for answer in [refusal.clone(), refusal_of("prod", ErrorCode::Unauthenticated)] {
        let mut check = check(Some("prod"));
        check.judge(A, &welcome_of("prod", &[]));
        assert_eq!(decide(&mut check, C, &refusal, &[(B, answer)]), HelloDecision::Believe);
    }
}

#[test]
fn an_old_node_of_another_cluster_does_not_hide_the_named_one() {
    let refusal = nameless(ErrorCode::Unauthenticated);
    for answer in [welcome_of("prod", &[]), nameless(ErrorCode::NoLeader)] {
        let mut check = check(Some("prod"));
        let up = [(A, refusal.clone()), (B, answer.clone())];
        assert!(is_passed_over(&decide(&mut check, C, &refusal, &up)), "{answer:?}");
        assert!(!check.awaits(&list(&[A]), &[answer]), "one such answer decides");
    }
}

#[test]
fn an_old_node_that_gives_no_name_may_not_end_a_session() {
    let mut check = ClusterCheck::new(Some("prod".to_owned()), &list(&[A, B]));
    check.judge(A, &welcome_of("prod", &[]));
    assert!(is_passed_over(&decide(&mut check, B, &nameless(ErrorCode::SessionExpired), &[])));
}

#[test]
fn a_leader_whose_address_leads_elsewhere_does_not_give_the_name() {
    let mut check = ClusterCheck::new(None, &list(&[A]));
    assert_eq!(check.judge(A, &refusal_of("prod", ErrorCode::NotLeader)), HelloDecision::Believe);
    assert!(is_passed_over(&check.judge(B, &welcome_of("staging", &[B]))));
    assert_eq!(check.name(), Some("prod"));
}

fn welcome_in(store: u64) -> Introduction {
    let welcome = Welcome { cluster: "prod".to_owned(), store, ..welcome(9, 1, 1) };
    sent(&Ok(Success::Hello(welcome)), "prod", &[])
}

/// With store 0, this is also the refusal of a node of version 0.4.0.
fn refusal_in(store: u64, code: ErrorCode) -> Introduction {
    let mut frame = BytesMut::new();
    encode_hello_answer(&mut frame, &Err(Failure::new(code, "no")), "prod", StoreId(store), &[]);
    Introduction::in_frame(&frame.freeze()).unwrap()
}

/// A client that was given only A, which has answered with `first`.
fn check_after(first: &Introduction) -> ClusterCheck {
    let mut check = ClusterCheck::new(Some("prod".to_owned()), &list(&[A]));
    assert_eq!(check.judge(A, first), HelloDecision::Believe);
    check
}

/// Whether a reply from the learned address B counts. Only the nodes in `up` answer questions.
fn is_believed(check: &mut ClusterCheck, reply: &Introduction, up: &[(&str, u64)]) -> bool {
    assert_eq!(check.judge(B, reply), HelloDecision::Believe, "the name is right");
    let nodes_to_ask = check.nodes_to_ask(B, reply);
    for (address, store) in up.iter().filter(|(it, _)| nodes_to_ask.iter().any(|asked| asked == it))
    {
        check.hear(address, &welcome_in(*store));
    }
    check.judge_store(B, reply) == HelloDecision::Believe
}

#[test]
fn a_first_redirect_leads_only_to_the_store_of_the_node_that_gave_it() {
    let mut check = check_after(&refusal_in(5, ErrorCode::NotLeader));
    assert!(check.nodes_to_ask(B, &welcome_in(5)).is_empty(), "the right leader costs no question");
    assert!(is_believed(&mut check, &welcome_in(5), &[]));
    assert!(!is_believed(&mut check, &welcome_in(6), &[(A, 5)]));
    for code in ErrorCode::ALL {
        assert!(!is_believed(&mut check, &refusal_in(6, *code), &[(A, 5)]), "{code}");
    }
    let warnings = check.take_warnings();
    assert!(warnings.len() == 1 && warnings[0].contains("another store"), "{warnings:?}");
    let mut dial = Dial::race(A.to_owned(), &list(&[B, C]));
    check.thin_out(&mut dial);
    assert_eq!(dial.others.len(), 1);
}

#[test]
fn old_nodes_are_asked_for_the_store_that_their_refusals_leave_out() {
    let redirect = refusal_in(0, ErrorCode::NotLeader);
    for (theirs, expected) in [(5, true), (6, false)] {
        for reply in
            [welcome_in(theirs), redirect.clone(), refusal_in(0, ErrorCode::SessionExpired)]
        {
            let mut check = check_after(&redirect);
            assert_eq!(
                is_believed(&mut check, &reply, &[(A, 5), (B, theirs)]),
                expected,
                "{reply:?}"
            );
        }
    }
}

#[test]
fn a_node_that_knows_no_store_yet_neither_vouches_nor_passes() {
    let mut check = check_after(&welcome_in(0));
    assert!(is_believed(&mut check, &welcome_in(0), &[]), "version 0.1.0 has no stores");
    assert!(!is_believed(&mut check, &welcome_in(5), &[]));
    assert!(!is_believed(&mut check, &welcome_in(5), &[(A, 0)]));
    assert!(is_believed(&mut check, &welcome_in(5), &[(A, 5)]));
    assert!(!is_believed(&mut check, &welcome_in(0), &[(A, 0)]));
    assert!(is_believed(&mut check, &welcome_in(5), &[]));
    assert!(check.take_warnings().is_empty());
}

#[test]
fn only_a_listed_node_of_the_own_cluster_introduces_a_restored_store() {
    let mut check = check_after(&welcome_in(5));
    check.hear(A, &Introduction { store: 6, ..welcome_of("staging", &[]) });
    assert!(!is_believed(&mut check, &welcome_in(6), &[]));
    assert!(is_believed(&mut check, &welcome_in(6), &[(A, 6)]));
    assert!(!is_believed(&mut check, &welcome_in(5), &[(A, 6)]));
}
