//! One table for all protocols. It tests every rule of the gateway with every way of reaching a
//! node, both at the leader and at a follower that lags.
//!
//! `rules.rs` has the rows and `columns.rs` the columns. Both match exhaustively, so a new rule or
//! way does not compile until it is tried. `--nocapture` prints every cell.

mod client;
mod columns;
mod etcd;
mod fixture;
mod http;
mod native;
mod rules;

use quorate_core::gateway::{Rule, Way};

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn every_rule_holds_by_every_way_in() {
    let mut wrong = Vec::new();
    for rule in Rule::ALL {
        wrong.extend(rules::wrong_cells(rule).iter().map(|cell| format!("{rule:?}: {cell}")));
    }
    assert_all_right(&wrong);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_read_takes_its_route_by_every_way_in() {
    assert_all_right(&rules::read_route().wrong);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_write_reaches_the_leader_once_by_every_way_in() {
    assert_all_right(&rules::write_route().wrong);
}

fn assert_all_right(wrong: &[String]) {
    assert!(wrong.is_empty(), "{} cells are wrong:\n{}", wrong.len(), wrong.join("\n"));
}
