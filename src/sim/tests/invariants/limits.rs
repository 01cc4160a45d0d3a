//! Tokens, request ids and the cluster's clock: I33 to I35.

use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{AccessOp, Get, Op, Success, Token, Transaction};

use super::*;
use quorate_sim::token_workload::{TOKEN_ADMIN, grant_of, hash};

fn on_failure(op: Op) -> Op {
    Op::Transaction(Transaction { failure: vec![op], ..Transaction::default() })
}

#[test]
fn i33_a_foreign_key_in_a_failure_branch_is_noticed() {
    let mut feed = Feed::of("I33");
    let token = Token { name: "t2".to_owned(), grant: grant_of(2), ends_at: 0 };
    let op = &Op::Access(AccessOp::Create { token, hash: hash(2) });
    feed.tell(&Fact::Invoked { client: TOKEN_ADMIN, call: 0, op }).unwrap();
    let mut read = |call, key: &'static str| {
        let op = &on_failure(Op::Get(Get { key: key.into(), ..Get::default() }));
        feed.tell(&Fact::Invoked { client: 2, call, op }).unwrap();
        feed.tell(&Fact::Completed { client: 2, call, outcome: &Outcome::Done(Success::Empty) })
    };
    read(1, "lease/a1").unwrap();
    read(2, "lease/b").unwrap_err();
}

#[test]
fn i34_a_retry_keeps_its_id_and_a_new_write_with_a_used_one_is_noticed() {
    let mut feed = Feed::of("I34");
    let mut post = |call, id| {
        feed.tell(&Fact::Posted { client: 1, call, session: 7, id, acked: 0, message: 1 })
    };
    post(1, 1).unwrap();
    post(2, 2).unwrap();
    post(1, 1).unwrap();
    post(3, 2).unwrap_err();
}

#[test]
fn i35_an_advance_by_more_than_has_passed_is_noticed() {
    let mut feed = Feed::of("I35");
    feed.tell(&Fact::Clock { node: NodeId(1), rate: 1_000_000, jumped_us: 0 }).unwrap();
    feed.drain(&leader(1, 1, 1, 1)).unwrap();
    feed.apply(1, &first()[0], None, None, 0).unwrap();
    let mut advance = |index, at_ms: u64| {
        feed.known.now = at_ms * 1_000;
        let command = Command::Clock { advance_ms: 100, renewed: vec![] }.encode();
        let entry = write(index, 1, &command);
        feed.ask(1, index, Some(&command)).unwrap();
        feed.stage(1, &entries(vec![entry.clone()])).unwrap();
        feed.apply(1, &entry, None, None, 0)
    };
    advance(2, 100).unwrap();
    advance(3, 200).unwrap();
    advance(4, 250).unwrap_err();
}
