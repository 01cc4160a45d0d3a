//! Several keys at once: I22.

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{KeyValue, Op, Success};

use super::*;
use quorate_sim::bank::{NAME, account, read_all};

/// A read result with these balances at the given revision.
fn books(revision: u64, balances: [i64; 4]) -> Success {
    let entry = |(key, value): (Bytes, String)| KeyValue {
        key,
        value: value.into(),
        create_revision: 2,
        mod_revision: revision,
        version: 1,
        lease: 0,
    };
    let accounts = (0..).zip(balances);
    let accounts = accounts.map(|(number, balance)| (account(number), balance.to_string()));
    let name = (Bytes::from_static(NAME), "the bank".to_owned());
    let entries: Vec<KeyValue> = accounts.chain([name]).map(entry).collect();
    Success::Range { revision, index: revision, count: 5, more: false, entries }
}

fn nothing(revision: u64) -> Success {
    Success::Range { revision, index: revision, entries: vec![], count: 0, more: false }
}

fn transferred(revision: u64, results: Vec<Success>) -> Success {
    Success::Transaction { revision, index: revision, succeeded: true, results }
}

fn call(feed: &mut Feed, call: u64, op: &Op) {
    feed.tell(&Fact::Invoked { client: 1, call, op }).unwrap();
}

fn end(feed: &mut Feed, call: u64, success: Success) -> Result<(), String> {
    feed.tell(&Fact::Completed { client: 1, call, outcome: &Outcome::Done(success) })
}

/// Checks a series of reads, each begun after the previous one ended.
fn check_reads(seen: impl IntoIterator<Item = Success>) -> Result<(), String> {
    let mut feed = Feed::of("I22");
    for (number, success) in (1..).zip(seen) {
        call(&mut feed, number, &read_all());
        end(&mut feed, number, success)?;
    }
    Ok(())
}

#[test]
fn i22_money_from_nowhere_or_gone_and_debts_are_noticed() {
    check_reads([books(2, [100, 100, 100, 101])]).unwrap_err();
    check_reads([books(2, [100, 100, 100, 50])]).unwrap_err();
    check_reads([books(2, [-10, 110, 200, 100])]).unwrap_err();
    check_reads([transferred(2, vec![transferred(2, vec![books(2, [0; 4])])])]).unwrap_err();
}

#[test]
fn i22_a_bank_that_is_gone_or_half_there_is_noticed() {
    check_reads([books(2, [100; 4]), nothing(3)]).unwrap_err();
    let Success::Range { mut entries, .. } = books(2, [0, 0, 400, 0]) else { unreachable!() };
    entries.remove(0);
    let half = Success::Range { revision: 2, index: 2, entries, count: 4, more: false };
    check_reads([half]).unwrap_err();
}

#[test]
fn i22_a_look_into_the_past_is_noticed_unless_it_began_there() {
    check_reads([books(5, [100; 4]), books(4, [100; 4])]).unwrap_err();
    check_reads([transferred(5, vec![]), books(4, [100; 4])]).unwrap_err();
    let mut feed = Feed::of("I22");
    [1, 2].into_iter().for_each(|number| call(&mut feed, number, &read_all()));
    end(&mut feed, 1, books(5, [100; 4])).unwrap();
    end(&mut feed, 2, books(4, [100; 4])).unwrap();
}
