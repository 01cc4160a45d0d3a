//! The scrub finds damage that the state hash does not show.

use super::{Replica, put};
use crate::kv::{Command, LargeValues, MemoryFiles, Mismatch, Scrub, Value, Writer};

/// Returns how many large values the pass has read.
fn pass(replica: &Replica) -> Result<usize, Mismatch> {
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
        damaged.state.data.map.get_mut(key.as_bytes()).unwrap().2.value = Value::copied(b"wrong");
        assert_eq!(damaged.state.hash(), whole.state.hash());
        assert!(pass(&damaged).is_err(), "{key}");
    }
}

#[test]
fn a_damaged_file_is_found_for_current_and_for_old_values() {
    let files = MemoryFiles::default();
    let mut replica = Replica::default();
    replica.apply(&Command::KeepHistory { bytes: 1 << 20 }).unwrap();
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
