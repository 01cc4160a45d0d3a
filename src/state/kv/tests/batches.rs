//! Tests of applying entries in batches.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;

use proptest::prelude::*;

use super::hash::any_command;
use super::*;
use crate::kv::key_map::PREFETCH_MIN_KEYS;
use crate::kv::state_machine::batches::AHEAD;
use crate::kv::{Change, Spill};

/// A state with sessions 1 to 4, and enough keys to enable prefetching.
static LARGE: LazyLock<StateMachine> = LazyLock::new(|| {
    let mut replica = Replica::default();
    for _ in 0..4 {
        replica.open(1_000_000, 4);
    }
    for key in 0..PREFETCH_MIN_KEYS {
        replica.write(put(&format!("key/{key}"), "1")).unwrap();
    }
    replica.state
});

static FIRST: LazyLock<Command> = LazyLock::new(|| Command::Write {
    session: 0,
    id: 0,
    acked: 0,
    value_bytes: VALUE_BYTES,
    op: put("a", "1"),
});

/// What a checkpoint would write.
fn changed(state: &mut StateMachine) -> Vec<Change> {
    let changes = state.take_changes();
    let mut changes: Vec<_> = changes.records(state).into_iter().collect();
    changes.sort_by(|one, other| name(one).cmp(name(other)));
    changes
}

fn name(change: &Change) -> &Bytes {
    match change {
        Change::Now(record) => &record.name,
        Change::Gone(name) => name,
    }
}

/// Builds log entries that follow the state's applied index.
fn entries(state: &StateMachine, commands: &[Command]) -> Vec<Entry> {
    let payloads = commands.iter().map(|command| Payload::Command(command.encode()));
    let first = state.applied().next().0;
    (first..).zip(payloads).map(|(index, payload)| at(index, payload)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    #[ignore = "slow: `cargo xtask ci slow` runs it"]
    fn a_batch_does_what_its_entries_do_one_by_one(
        few in any::<bool>(),
        log in prop::collection::vec(any_command(), 1..3 * AHEAD),
    ) {
        let mut together = if few { StateMachine::new() } else { LARGE.point_in_time() };
        let mut one_by_one = together.point_in_time();
        // A clone builds its hash index at the first write.
        for copy in [&mut together, &mut one_by_one] {
            let first = entries(copy, std::slice::from_ref(&FIRST));
            copy.apply(&first[0]);
        }
        let entries = entries(&together, &log);
        let mut results = vec![];
        let spill = &mut Spill::without_files();
        together.apply_all(&entries, spill, 0, |entry, it| results.push((entry.index, it.result))).unwrap();
        let each = entries.iter().map(|entry| (entry.index, one_by_one.apply(entry)));
        prop_assert_eq!(results, each.collect::<Vec<_>>());
        prop_assert_eq!(together.hash(), one_by_one.hash());
        prop_assert_eq!(together.hash(), together.recompute_hash());
        prop_assert_eq!(changed(&mut together), changed(&mut one_by_one));
    }
}

#[test]
fn entries_before_an_unreadable_command_are_applied_and_answered() {
    let mut state = LARGE.point_in_time();
    let first = entries(&state, std::slice::from_ref(&FIRST));
    state.apply(&first[0]);
    let mut batch = entries(&state, &[Command::Clock { advance_ms: 1, renewed: vec![] }]);
    let before = state.applied();
    let next = state.applied().next().next();
    batch.push(at(next.0, Payload::Command(Bytes::from_static(&[9, 9, 9]))));
    let mut results = vec![];
    let spill = &mut Spill::without_files();
    let batch =
        || state.apply_all(&batch, spill, 0, |entry, it| results.push((entry.index, it.result)));
    let panic = catch_unwind(AssertUnwindSafe(batch)).unwrap_err();
    let text = panic.downcast_ref::<String>().unwrap();
    assert!(text.contains(&format!("committed entry {next} cannot be applied")), "{text}");
    assert_eq!(results, [(before.next(), Some(Ok(Success::Empty)))]);
}

#[test]
fn prefetching_finds_existing_keys() {
    let mut keyed = crate::kv::key_map::KeyMap::default();
    for key in 0..1_000_u64 {
        keyed.insert(crate::kv::key_map::small_bytes::SmallBytes::copied(&key.to_be_bytes()), key);
    }
    let read = std::cell::RefCell::new(vec![]);
    let keys: Vec<_> = (0..2_000_u64).map(u64::to_be_bytes).collect();
    keyed.fetch(keys.iter().map(|key| &key[..]), |value| {
        read.borrow_mut().push(*value);
        0
    });
    // Prefetching compares only part of the hash, so it reads a few wrong slots, also for missing
    // keys.
    let read = read.into_inner();
    let found = (0..1_000).filter(|key| read.contains(key)).count();
    assert!(found > 900 && (1_000..1_200).contains(&read.len()), "{found} of {}", read.len());
}
