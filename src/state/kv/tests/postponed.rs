//! A checkpoint that follows postponed ones also writes their changes.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::hash::any_command;
use super::*;
use crate::kv::{Change, Changes};

fn records(state: &StateMachine) -> BTreeMap<Bytes, Bytes> {
    state.records(&Bytes::new()).map(|record| (record.name, record.value)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_changes_of_several_periods_turn_the_old_checkpoint_into_the_state(
        periods in prop::collection::vec(prop::collection::vec(any_command(), 0..25), 3..6),
    ) {
        let mut replica = Replica::default();
        for _ in 0..4 {
            replica.open(1_000_000, 4);
        }
        let mut stored = None;
        let mut unsaved: Option<Changes> = None;
        for commands in &periods {
            for command in commands {
                drop(replica.apply(command));
            }
            let changes = replica.state.take_changes();
            if stored.is_none() {
                stored = Some(records(&replica.state));
            } else if let Some(earlier) = unsaved.take() {
                unsaved = Some(earlier.postponed().followed_by(changes));
            } else {
                unsaved = Some(changes);
            }
        }
        let mut stored = stored.unwrap();
        for change in unsaved.unwrap().records(&replica.state) {
            match change {
                Change::Now(record) => stored.insert(record.name, record.value),
                Change::Gone(name) => stored.remove(&name),
            };
        }
        prop_assert_eq!(stored, records(&replica.state));
    }
}
