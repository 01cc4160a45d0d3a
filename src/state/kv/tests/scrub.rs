//! Damage that the state hash does not show: how it is found, and what can be salvaged.

use std::sync::Arc;

use super::{Replica, put};
use crate::kv::{
    Command, Flaw, LargeValues, MemoryFiles, Mismatch, Salvager, Scrub, StateMachine, Value,
    ValueStore, Writer,
};

/// Returns how many large values the pass has read.
pub(super) fn pass(replica: &Replica) -> Result<usize, Mismatch> {
    replica.state.check_of_sessions_and_leases()()?;
    let mut scrub = Scrub::default();
    let mut count = 0;
    while let Some(mut values) = scrub.step(&replica.state)? {
        while values.verify_next()? {
            count += 1;
        }
    }
    Ok(count)
}

#[test]
fn a_changed_value_is_found_wherever_its_key_is() {
    let mut whole = Replica::default();
    let session = whole.open(1_000, 4);
    for number in 1..=257 {
        whole.write_as(session, number, 0, put(&format!("{number:03}"), "right")).unwrap();
    }
    assert_eq!(pass(&whole), Ok(0));
    for key in ["001", "128", "129", "257"] {
        let mut damaged = whole.clone();
        damaged.state.map_mut().get_mut(key.as_bytes()).unwrap().2.value = Value::copied(b"wrong");
        assert_eq!(damaged.state.hash(), whole.state.hash());
        assert!(pass(&damaged).is_err(), "{key}");
    }
}

#[test]
fn a_damaged_file_is_found_for_current_and_for_old_values() {
    let files = MemoryFiles::default();
    let mut replica = Replica::default();
    replica.apply(&Command::KeepHistory { bytes: 1 << 20, stores_prefixes: true }).unwrap();
    for fill in ["a", "b"] {
        replica.write(put("key", &fill.repeat(300))).unwrap();
    }
    let write = |values: LargeValues| values.write(&files, Writer::Checkpoint, |_| Ok(())).unwrap();
    let write_all = || {
        write(replica.state.current_values());
        write(replica.state.history().values().collect());
        files.bytes().0
    };
    assert_eq!(write_all(), 600);
    assert!(pass(&replica).unwrap() >= 2);
    assert_eq!(write_all(), 600);
    files.spoil();
    pass(&replica).unwrap();
    assert_eq!(write_all(), 1_200, "both values move to new files");
}

/// Keys with values of each form, and a history.
fn filled() -> Replica {
    let mut replica = Replica::default();
    replica.apply(&Command::KeepHistory { bytes: 1 << 20, stores_prefixes: true }).unwrap();
    for (key, bytes) in [("inline", 5), ("small", 100), ("large", 1_000)] {
        replica.write(put(key, &"x".repeat(bytes))).unwrap();
    }
    replica
}

#[test]
fn a_flipped_bit_fails_the_checks_of_a_copy_and_of_its_changes_also_once_it_is_history() {
    for key in ["inline", "small", "large"] {
        let mut replica = filled();
        assert_eq!(replica.state.verify(), Ok(()));
        assert!(replica.state.flip_bit(key.as_bytes(), 17));
        for _ in 0..if key == "large" { 2 } else { 1 } {
            assert!(replica.state.verify().is_err() && pass(&replica).is_err(), "{key}");
            assert!(replica.state.verify_for_checkpoint().is_err(), "{key}");
            assert!(
                replica.state.take_changes().records(&replica.state).verify().is_err(),
                "{key}"
            );
            // Only a large value is replaced unseen.
            assert_eq!(replica.write(put(key, "new")).is_ok(), key == "large");
        }
    }
}

#[test]
fn a_flipped_hash_fails_the_check_of_the_totals() {
    let mut replica = Replica::default();
    replica.write(put("key", "old")).unwrap();
    replica.state.map_mut().get_mut(b"key").unwrap().2.hash ^= 1;
    assert!(replica.state.verify_totals().is_err());
}

/// Changes a record's name and value.
type Change = fn(&mut Vec<u8>, &mut Vec<u8>);

/// Salvages the records after `change` has seen each of them.
fn salvaged(
    state: &StateMachine,
    mut change: impl FnMut(&mut Vec<u8>, &mut Vec<u8>),
) -> (u64, Vec<Flaw>) {
    let mut salvager = Salvager::default();
    for record in state.checkpoint_records() {
        let (mut name, mut value) = (record.name.to_vec(), record.value.to_vec());
        change(&mut name, &mut value);
        salvager.set(&name, Some(&value));
    }
    let files: Arc<dyn ValueStore> = Arc::new(MemoryFiles::default());
    let (state, flaws) = salvager.finish(&files).unwrap();
    (state.recompute_hash(), flaws)
}

#[test]
fn one_flipped_bit_of_a_stored_key_is_corrected_and_two_are_reported() {
    let state = filled().state;
    assert_eq!(salvaged(&state, |_, _| ()), (state.hash(), vec![]));
    // A bit of the name, of the value, of the version, and two bits.
    let changes: [Change; 4] = [
        |name, _| name[1] ^= 16,
        |_, value| value[5] ^= 4,
        |_, value| *value.iter_mut().nth_back(1).unwrap() ^= 2,
        |_, value| value[5] ^= 5,
    ];
    for key in ["inline", "small", "large"] {
        for (number, change) in changes.into_iter().enumerate() {
            let (hash, flaws) = salvaged(&state, |name, value| {
                if name[1..] == *key.as_bytes() {
                    change(name, value);
                }
            });
            let flaw = if number < 3 { Flaw::Corrected(key.into()) } else { Flaw::WrongHash };
            assert_eq!((hash == state.hash(), flaws), (number < 3, vec![flaw]), "{key}, {number}");
        }
    }
}

#[test]
fn a_key_that_cannot_be_decoded_is_counted_as_missing() {
    let (_, flaws) = salvaged(&filled().state, |name, value| {
        if name[1..] == *b"small" {
            value.clear();
        }
    });
    assert_eq!(flaws, [Flaw::MissingKeys(1)]);
}
