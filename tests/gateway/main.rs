//! One table for all protocols: every rule of the gateway, tried by every way into a node, at the
//! leader and at a follower that lags.
//!
//! `rules.rs` has the rows and `columns.rs` the columns. Both match exhaustively, so a new rule or
//! way does not compile until it is tried. `--nocapture` prints every cell.

#![expect(clippy::unwrap_used, reason = "tests")]

mod client;
mod columns;
mod etcd;
mod http;
mod native;
mod rules;
mod stage;

/// What the gateway decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    Rights,
    Level,
    Size,
    Space,
    ReadRoute,
    WriteRoute,
}

impl Rule {
    const ALL: [Self; 6] =
        [Self::Rights, Self::Level, Self::Size, Self::Space, Self::ReadRoute, Self::WriteRoute];
}

/// A way into a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Native,
    Tunnel,
    Http,
    EtcdJson,
    EtcdGrpc,
}

impl Way {
    const ALL: [Self; 5] = [Self::Native, Self::Tunnel, Self::Http, Self::EtcdJson, Self::EtcdGrpc];
}

#[test]
fn every_rule_holds_by_every_way_in() {
    let mut wrong = Vec::new();
    for rule in Rule::ALL {
        wrong.extend(rules::wrong_cells(rule).iter().map(|cell| format!("{rule:?}: {cell}")));
    }
    assert!(wrong.is_empty(), "{} cells are wrong:\n{}", wrong.len(), wrong.join("\n"));
}
