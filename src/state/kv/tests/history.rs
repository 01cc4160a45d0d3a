//! Tests of the shared history: old revisions read correctly, whatever a node does locally.

use std::collections::BTreeMap;

use proptest::prelude::*;
use quorate_protocol::wire::client::{Get, KeyRange, Range};

use super::hash::any_log;
use super::*;
use crate::kv::{Builder, Change, Record};

/// Reads a range with an unlimited page.
fn all(state: &StateMachine, range: &Range) -> OpResult {
    state.range(range, at_most(usize::MAX))
}

pub(super) fn entries(result: OpResult) -> Vec<KeyValue> {
    match result {
        Ok(Success::Range { entries, .. }) => entries,
        other => panic!("{other:?}"),
    }
}

fn everything_at(revision: u64) -> Range {
    Range { revision, ..Range::of(KeyRange::all()) }
}

pub(super) fn keeping(bytes: u64) -> Replica {
    let mut replica = Replica::default();
    replica.apply(&Command::KeepHistory { bytes, stores_prefixes: true }).unwrap();
    replica
}

/// A node that makes checkpoints and starts from them.
pub(super) struct Node {
    pub(super) replica: Replica,
    checkpoint: BTreeMap<Bytes, Bytes>,
}

impl Node {
    pub(super) fn of(state: StateMachine) -> Self {
        let first = Bytes::new();
        let records = state.records(&first).map(|record| (record.name, record.value));
        let checkpoint = records.collect();
        Self { checkpoint, replica: Replica { state } }
    }

    fn save(&mut self) {
        let changes = self.replica.state.take_changes();
        for change in changes.records(&self.replica.state.point_in_time()) {
            match change {
                Change::Now(Record { name, value }) => drop(self.checkpoint.insert(name, value)),
                Change::Gone(name) => drop(self.checkpoint.remove(&name)),
            }
        }
    }

    pub(super) fn restart(&mut self) {
        self.save();
        let mut builder = Builder::new();
        let mut records = self.checkpoint.iter();
        records.try_for_each(|(name, value)| builder.add(name, value)).unwrap();
        self.replica.state = builder.finish().unwrap();
        self.replica.state.keep_history(5_000);
    }

    /// Performs a local action that is not in the log.
    fn live(&mut self, what: u8) {
        let state = &mut self.replica.state;
        match what {
            0 => state.open_history(state.revision()),
            1 => state.open_history(1),
            2 => state.close_history(),
            3 | 4 => state.trim_history(),
            5 => self.save(),
            6 => self.restart(),
            _ => {}
        }
    }
}

proptest! {
    #[test]
    #[ignore = "slow: `cargo xtask ci slow` runs it"]
    fn an_old_revision_reads_as_it_was(log in any_log(), bound in 1_000..40_000_u64) {
        let mut replica = keeping(bound);
        let mut was = BTreeMap::from([(1, vec![])]);
        for command in log.iter().filter(|it| !matches!(it, Command::KeepHistory { .. })) {
            let before = replica.revision();
            let _ = replica.apply(command);
            // Several leases that end at once make several revisions.
            prop_assume!(replica.revision() <= before + 1);
            was.insert(replica.revision(), entries(all(&replica.state, &everything_at(0))));
        }
        let oldest = replica.state.history().oldest().min(replica.revision());
        for (revision, then) in was {
            let range = everything_at(revision);
            if revision < oldest {
                let failure = all(&replica.state, &range).unwrap_err();
                prop_assert_eq!((failure.code, failure.revision), (ErrorCode::Compacted, Some(oldest)));
                continue;
            }
            let backwards = Range { reverse: true, limit: 2, ..range.clone() };
            prop_assert_eq!(entries(all(&replica.state, &range)), then.clone());
            let last = then.iter().rev().take(2).cloned().collect::<Vec<_>>();
            prop_assert_eq!(entries(all(&replica.state, &backwards)), last);
            for key in ["a", "b", "c", "d"] {
                let got = replica.state.get(&Get { key: bytes(key), revision, ..Get::default() });
                let Ok(Success::Get { entry, .. }) = got else { panic!("{got:?}") };
                prop_assert_eq!(entry.as_ref(), then.iter().find(|entry| entry.key == key));
            }
        }
    }

    #[test]
    #[ignore = "slow: `cargo xtask ci slow` runs it"]
    fn local_activity_does_not_change_the_shared_history(
        log in any_log(),
        bytes in 1_000..40_000_u64,
        lives in prop::collection::vec(0..30_u8, 200),
    ) {
        let mut plain = keeping(bytes);
        let mut other = Node::of(plain.state.clone());
        for (command, what) in log.iter().zip(lives) {
            prop_assert_eq!(plain.apply(command), other.replica.apply(command));
            other.live(what);
            let history = plain.state.history();
            let others = other.replica.state.history();
            prop_assert_eq!(history.fingerprint(), others.fingerprint());
            prop_assert_eq!(history.oldest(), others.oldest());
        }
        other.save();
        prop_assert_eq!(&other.checkpoint, &Node::of(plain.state.clone()).checkpoint);
        prop_assert_eq!(&other.checkpoint, &Node::of(plain.state).checkpoint);
    }
}

#[test]
fn compacted_revisions_cannot_be_read() {
    let mut replica = keeping(1 << 20);
    for value in 2..=600 {
        replica.write(put("a", &value.to_string())).unwrap();
    }
    let compact = |revision| WriteOp::Compact { revision };
    let Ok(Success::Compact { revision: 600, oldest: 300, .. }) = replica.write(compact(300))
    else {
        panic!("not compacted")
    };
    // Compacting an already compacted revision succeeds.
    let Ok(Success::Compact { oldest: 300, .. }) = replica.write(compact(5)) else { panic!() };
    assert_eq!(code(&replica.write(compact(601))), Some(ErrorCode::BadRequest));
    let read = |revision| {
        let read = replica.state.get(&Get { key: bytes("a"), revision, ..Get::default() });
        read.map_err(|failure| (failure.code, failure.revision))
    };
    assert_eq!(read(298), Err((ErrorCode::Compacted, Some(300))));
    for revision in [300, 600] {
        let Ok(Success::Get { entry: Some(entry), .. }) = read(revision) else { panic!() };
        assert_eq!(entry.value, revision.to_string());
    }
}

#[test]
fn a_history_that_was_off_starts_empty() {
    let mut node = Node::of(keeping(100_000).state);
    let write = |node: &mut Node, value: &str| node.replica.write(put("a", value)).unwrap();
    (0..600).for_each(|_| drop(write(&mut node, "old")));
    node.save();
    for bytes in [0, 100_000] {
        node.replica.apply(&Command::KeepHistory { bytes, stores_prefixes: true }).unwrap();
        assert_eq!(node.replica.state.history().shared_bound(), Some(bytes));
        write(&mut node, "between");
    }
    let oldest = node.replica.state.history().oldest();
    assert_eq!(oldest, node.replica.revision());
    node.live(6);
    let history = node.replica.state.history();
    assert_eq!((history.oldest(), history.from(1).count()), (oldest, 1));
}
