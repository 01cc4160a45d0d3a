//! Tests that a client stays with its cluster.

use super::*;
use crate::types::StoreId;
use crate::wire::client::{Introduction, encode_answer, encode_hello_answer};

fn list(addresses: &[&str]) -> Vec<String> {
    addresses.iter().map(|address| (*address).to_owned()).collect()
}

fn home(name: Option<&str>) -> Home {
    Home::new(name.map(str::to_owned), &list(&[A, B, C]))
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

fn is_passed_over(verdict: &Verdict) -> bool {
    matches!(verdict, Verdict::PassOver(_))
}

#[test]
fn a_list_of_members_costs_no_question() {
    let mut home = home(None);
    assert_eq!(home.judge(B, &welcome_of("prod", &[A, B, C])), Verdict::Believe);
    assert_eq!(home.name(), Some("prod"));
}

#[test]
fn a_list_whose_nodes_disagree_is_refused_for_good() {
    let mut home = home(None);
    let staging = welcome_of("staging", &[C]);
    assert_eq!(home.judge(C, &staging), Verdict::Ask(list(&[A, B])));
    assert_eq!(home.patience(), Duration::from_secs(1));
    home.hear(A, &welcome_of("prod", &[A, B]));
    assert!(!home.awaits(&list(&[B]), &[]), "A has vouched for it");
    let Verdict::Refuse(failure) = home.conclude(C, &staging, &[]) else { panic!("believed") };
    assert!(failure.message.contains(r#"a:1 to "prod", and c:1 to "staging""#), "{failure}");
    assert_eq!(home.judge(C, &staging), Verdict::Refuse(failure));
}

#[test]
fn a_silent_address_delays_a_majority_only_briefly_and_is_passed_over_later() {
    let mut home = home(None);
    let prod = welcome_of("prod", &[A, B]);
    assert_eq!(home.judge(A, &prod), Verdict::Ask(list(&[C])));
    assert_eq!(home.patience(), Duration::from_millis(250));
    assert_eq!(home.conclude(A, &prod, &[]), Verdict::Believe);
    assert!(is_passed_over(&home.judge(C, &welcome_of("staging", &[C]))));
}

#[test]
fn nothing_that_another_cluster_says_counts_and_the_user_is_warned_once() {
    let mut home = home(Some("prod"));
    for code in ErrorCode::ALL {
        assert!(is_passed_over(&home.judge(C, &refusal_of("staging", *code))), "{code}");
        assert_eq!(home.judge(A, &refusal_of("prod", *code)), Verdict::Believe, "{code}");
    }
    let warning = r#"c:1 is not used: the node belongs to cluster "staging", not to "prod""#;
    assert_eq!(home.take_warnings(), [warning]);
}

#[test]
fn a_foreign_address_leaves_the_races_until_it_returns_to_the_cluster() {
    let mut home = home(Some("prod"));
    let rivals = |home: &Home| {
        let mut dial = Dial::race(A.to_owned(), &list(&[B, C]));
        home.thin_out(&mut dial);
        dial.others.into_iter().map(|(address, _)| address).collect::<Vec<_>>()
    };
    home.judge(C, &welcome_of("staging", &[]));
    assert_eq!(rivals(&home), [B]);
    assert_eq!(home.judge(C, &welcome_of("prod", &[])), Verdict::Believe);
    assert_eq!(rivals(&home), [B, C]);
}

#[test]
fn an_old_node_is_asked_for_its_name_before_it_may_end_a_session() {
    let expired = nameless(ErrorCode::SessionExpired);
    for (cluster, is_believed) in [("prod", true), ("staging", false)] {
        let mut home = home(Some("prod"));
        home.judge(A, &welcome_of("prod", &[]));
        assert_eq!(home.judge(A, &expired), Verdict::Believe);
        assert_eq!(home.judge(B, &expired), Verdict::Ask(list(&[B])));
        home.hear(B, &welcome_of(cluster, &[]));
        assert_eq!(home.conclude(B, &expired, &[]) == Verdict::Believe, is_believed);
    }
}

/// Does a driver's work for a reply from `address`. Only the nodes in `up` answer questions.
fn decide(
    home: &mut Home,
    address: &str,
    reply: &Introduction,
    up: &[(&str, Introduction)],
) -> Verdict {
    let verdict = home.judge(address, reply);
    let Verdict::Ask(asked) = verdict else { return verdict };
    let mut answers = Vec::new();
    for (other, answer) in up.iter().filter(|(other, _)| asked.iter().any(|it| it == other)) {
        home.hear(other, answer);
        answers.push(answer.clone());
    }
    home.conclude(address, reply, &answers)
}

#[test]
fn one_old_node_of_three_may_refuse_the_token_only_if_no_other_has_accepted_it() {
    let refusal = nameless(ErrorCode::Unauthenticated);
    let mut home = home(Some("prod"));
    assert_eq!(decide(&mut home, C, &refusal, &[]), Verdict::Believe);
    home.judge(A, &welcome_of("prod", &[]));
    assert!(is_passed_over(&decide(&mut home, C, &refusal, &[])));
    assert!(is_passed_over(&decide(
        &mut home,
        C,
        &refusal,
        &[(B, refusal_of("staging", ErrorCode::Unauthenticated))]
    )));
    assert_eq!(home.judge(A, &refusal), Verdict::Believe);
}

#[test]
fn old_nodes_may_refuse_the_token_after_a_failover() {
    let refusal = nameless(ErrorCode::Unauthenticated);
    for answer in [refusal.clone(), refusal_of("prod", ErrorCode::Unauthenticated)] {
        let mut home = home(Some("prod"));
        home.judge(A, &welcome_of("prod", &[]));
        assert_eq!(decide(&mut home, C, &refusal, &[(B, answer)]), Verdict::Believe);
    }
}

#[test]
fn an_old_node_of_another_cluster_does_not_hide_the_named_one() {
    let refusal = nameless(ErrorCode::Unauthenticated);
    for answer in [welcome_of("prod", &[]), nameless(ErrorCode::NoLeader)] {
        let mut home = home(Some("prod"));
        let up = [(A, refusal.clone()), (B, answer.clone())];
        assert!(is_passed_over(&decide(&mut home, C, &refusal, &up)), "{answer:?}");
        assert!(!home.awaits(&list(&[A]), &[answer]), "one such answer decides");
    }
}

#[test]
fn an_old_node_that_gives_no_name_may_not_end_a_session() {
    let mut home = Home::new(Some("prod".to_owned()), &list(&[A, B]));
    home.judge(A, &welcome_of("prod", &[]));
    assert!(is_passed_over(&decide(&mut home, B, &nameless(ErrorCode::SessionExpired), &[])));
}

#[test]
fn a_leader_whose_address_leads_elsewhere_does_not_give_the_name() {
    let mut home = Home::new(None, &list(&[A]));
    assert_eq!(home.judge(A, &refusal_of("prod", ErrorCode::NotLeader)), Verdict::Believe);
    assert!(is_passed_over(&home.judge(B, &welcome_of("staging", &[B]))));
    assert_eq!(home.name(), Some("prod"));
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
fn home_after(first: &Introduction) -> Home {
    let mut home = Home::new(Some("prod".to_owned()), &list(&[A]));
    assert_eq!(home.judge(A, first), Verdict::Believe);
    home
}

/// Whether a reply from the learned address B counts. Only the nodes in `up` answer questions.
fn is_believed(home: &mut Home, reply: &Introduction, up: &[(&str, u64)]) -> bool {
    assert_eq!(home.judge(B, reply), Verdict::Believe, "the name is right");
    let witnesses = home.witnesses(B, reply);
    for (address, store) in up.iter().filter(|(it, _)| witnesses.iter().any(|asked| asked == it)) {
        home.hear(address, &welcome_in(*store));
    }
    home.judge_store(B, reply) == Verdict::Believe
}

#[test]
fn a_first_redirect_leads_only_to_the_store_of_the_node_that_gave_it() {
    let mut home = home_after(&refusal_in(5, ErrorCode::NotLeader));
    assert!(home.witnesses(B, &welcome_in(5)).is_empty(), "the right leader costs no question");
    assert!(is_believed(&mut home, &welcome_in(5), &[]));
    assert!(!is_believed(&mut home, &welcome_in(6), &[(A, 5)]));
    for code in ErrorCode::ALL {
        assert!(!is_believed(&mut home, &refusal_in(6, *code), &[(A, 5)]), "{code}");
    }
    let warnings = home.take_warnings();
    assert!(warnings.len() == 1 && warnings[0].contains("another store"), "{warnings:?}");
    let mut dial = Dial::race(A.to_owned(), &list(&[B, C]));
    home.thin_out(&mut dial);
    assert_eq!(dial.others.len(), 1);
}

#[test]
fn old_nodes_are_asked_for_the_store_that_their_refusals_leave_out() {
    let redirect = refusal_in(0, ErrorCode::NotLeader);
    for (theirs, expected) in [(5, true), (6, false)] {
        for reply in
            [welcome_in(theirs), redirect.clone(), refusal_in(0, ErrorCode::SessionExpired)]
        {
            let mut home = home_after(&redirect);
            assert_eq!(
                is_believed(&mut home, &reply, &[(A, 5), (B, theirs)]),
                expected,
                "{reply:?}"
            );
        }
    }
}

#[test]
fn a_node_that_knows_no_store_yet_neither_vouches_nor_passes() {
    let mut home = home_after(&welcome_in(0));
    assert!(is_believed(&mut home, &welcome_in(0), &[]), "version 0.1.0 has no stores");
    assert!(!is_believed(&mut home, &welcome_in(5), &[]));
    assert!(!is_believed(&mut home, &welcome_in(5), &[(A, 0)]));
    assert!(is_believed(&mut home, &welcome_in(5), &[(A, 5)]));
    assert!(!is_believed(&mut home, &welcome_in(0), &[(A, 0)]));
    assert!(is_believed(&mut home, &welcome_in(5), &[]));
    assert!(home.take_warnings().is_empty());
}

#[test]
fn only_a_listed_node_of_the_own_cluster_introduces_a_restored_store() {
    let mut home = home_after(&welcome_in(5));
    home.hear(A, &Introduction { store: 6, ..welcome_of("staging", &[]) });
    assert!(!is_believed(&mut home, &welcome_in(6), &[]));
    assert!(is_believed(&mut home, &welcome_in(6), &[(A, 6)]));
    assert!(!is_believed(&mut home, &welcome_in(5), &[(A, 6)]));
}
