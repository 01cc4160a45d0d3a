//! Large answers take no memory that is not charged to their clients.
//!
//! Each [row](rows) is one call, by one protocol, on one kind of values. Many clients make that call at
//! once at a cluster of three nodes of 256 MiB. [`case`] says what must hold then.
//!
//! A seed chooses for each row whether its clients use the leader or a follower, whether they read, how
//! many connections they have, and what carries JSON and HTTP. Every seed runs every row.
//!
//! * `QUORATE_SEEDS=0..8` runs each row with all of the first three choices.
//! * `QUORATE_ROWS=grpc/writetxn,/old` runs the cases whose names contain one of these words.
//! * `--nocapture` shows the name and the figures of each case.

#![cfg(target_os = "linux")]

mod case;
mod clients;
mod requests;
mod rows;
mod slow_readers;
mod store;

use case::{Case, Place, Reading};
use clients::Carrier;
use rows::{Call, Protocol, Row};
use store::{Store, Values};

/// Runs cases that have the same values, and reports all that fail.
async fn check(cases: Vec<Case>) {
    let words = std::env::var("QUORATE_ROWS").unwrap_or_default().to_lowercase();
    let is_chosen = |case: &Case| words.split(',').any(|word| case.name().contains(word));
    let (mut usable, mut failures) = (None, Vec::new());
    for case in cases.into_iter().filter(is_chosen) {
        let store = match usable.take() {
            Some(store) => store,
            None => Store::start(case.row.values, 3).await,
        };
        let faults = case.run(&store).await;
        // A failure may leave a node dead or full.
        usable = faults.is_empty().then_some(store);
        failures.extend(faults.iter().map(|fault| format!("{}: {fault}", case.name())));
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

async fn check_rows(values: Values) {
    let seeds = std::env::var("QUORATE_SEEDS").map_or(0..1, |range| {
        let (from, to) = range.split_once("..").expect("QUORATE_SEEDS is FROM..TO");
        from.parse().unwrap()..to.parse().unwrap()
    });
    assert!(!seeds.is_empty(), "{seeds:?} has no seed: the end is not included");
    let cases = seeds.flat_map(|seed| rows::of(values).zip(seed..));
    check(cases.map(|(row, turn)| Case::in_turn(row, turn)).collect()).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn answers_with_equal_values_are_charged() {
    check_rows(Values::Equal).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn answers_with_distinct_values_are_charged() {
    check_rows(Values::Distinct).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn answers_with_overwritten_values_are_charged() {
    check_rows(Values::Overwritten).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn answers_with_old_values_are_charged() {
    check_rows(Values::Old).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn answers_with_tiny_values_are_charged() {
    check_rows(Values::Tiny).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn answers_with_long_keys_are_charged() {
    check_rows(Values::LongKeys).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn answers_with_leases_tokens_and_roles_are_charged() {
    check_rows(Values::Records).await;
}

/// A case with clients that read, which runs whatever the seed is.
fn fixed(row: Row, place: Place, connections: usize, mebibytes: usize) -> Case {
    Case { row, place, reading: Reading::All, connections, carrier: Carrier::Http1, mebibytes }
}

#[tokio::test]
async fn failing_swaps_on_one_websocket_at_a_follower_take_nothing_from_the_leader() {
    let row = Row { protocol: Protocol::Native, call: Call::FailedSwap, values: Values::Equal };
    check(vec![fixed(row, Place::Follower, 1, 64)]).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn unread_parts_of_the_log_are_charged() {
    let row = Row { protocol: Protocol::Http, call: Call::Log, values: Values::Equal };
    check(vec![Case { reading: Reading::Nothing, ..fixed(row, Place::Leader, 24, 320) }]).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn more_ranges_in_writes_than_the_memory_holds_are_all_answered() {
    let row = Row { protocol: Protocol::Grpc, call: Call::WriteTxn, values: Values::Distinct };
    check(vec![fixed(row, Place::Leader, 36, 320), fixed(row, Place::Follower, 36, 320)]).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn more_old_ranges_in_transactions_than_the_memory_holds_are_all_answered() {
    let row = Row { protocol: Protocol::Grpc, call: Call::LongReadTxn, values: Values::Old };
    check(vec![fixed(row, Place::Leader, 40, 320)]).await;
}
