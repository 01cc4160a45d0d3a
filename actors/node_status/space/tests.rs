use std::io;

use quorate_protocol::store::Inodes;

use super::*;

#[derive(Debug)]
struct Nowhere;

impl FreeSpace for Nowhere {
    fn free_bytes(&self) -> io::Result<u64> {
        Err(io::ErrorKind::NotFound.into())
    }
    fn place(&self) -> String {
        "nowhere".into()
    }
}

fn gauge(least: u64) -> Space {
    Space::new(Box::new(Nowhere), Arc::new(quorate_state::kv::MemoryFiles::default()), least)
}

#[test]
fn a_failed_measurement_raises_no_alarm() {
    let space = gauge(800);
    space.measure(0);
    assert!(!space.is_low(0) && space.has_room_for(1 << 40));
    space.found(700, 0);
    space.judge(700);
    space.measure(0);
    assert!(space.is_low(0), "the last look counts on");
}

#[test]
fn an_alarm_begins_below_the_bound_and_ends_an_eighth_above_it() {
    let space = gauge(800);
    assert!(!space.is_low(0), "nothing is known yet");
    for (free, low) in [(800, false), (799, true), (850, true), (900, false), (850, false)] {
        space.found(free, 0);
        assert_eq!(space.is_low(0), low, "{free}");
    }
}

#[test]
fn the_alarm_of_an_emptied_store_ends_at_the_bound() {
    let space = gauge(800);
    for (state_bytes, free, low) in
        [(500, 799, true), (30, 829, true), (0, 799, true), (0, 800, false)]
    {
        space.state_bytes.store(state_bytes, Ordering::Relaxed);
        space.found(free, 0);
        assert_eq!(space.is_low(0), low, "{free}");
    }
}

#[test]
fn what_the_log_grows_between_two_looks_counts_as_used() {
    let space = gauge(800);
    space.found(1_000, 50);
    assert!(!space.is_low(250));
    assert!(space.is_low(251), "the log grew by 201");
    space.found(899, 251);
    assert!(space.is_low(0));
    space.found(900, 251);
    assert!(!space.is_low(0), "a log that was trimmed leaves more, not less");
}

#[test]
fn no_writer_is_offered_the_space_that_the_log_has_taken_since_the_measurement() {
    let space = gauge(800);
    space.found(1_000, 0);
    space.log_bytes.store(150, Ordering::Relaxed);
    assert_eq!((space.room(), space.room_to_spill()), (450, 50));
    assert!(space.has_room_for(450) && !space.has_room_for(451));
    assert!(space.has_plenty_for(50) && !space.has_plenty_for(51));
}

#[test]
fn no_bound_is_no_alarm() {
    let space = gauge(0);
    space.found(0, 0);
    assert!(!space.is_low(1 << 40));
    assert!(space.has_room_for(1 << 40));
}

#[test]
fn a_checkpoint_may_take_half_of_what_is_kept_free() {
    let space = gauge(800);
    space.found(700, 0);
    assert!(space.has_room_for(300));
    assert!(!space.has_room_for(301));
}

#[test]
fn few_inodes_count_as_low_space() {
    let space = gauge(800);
    space.found(1 << 40, 0);
    // The free inodes, and then: writes are refused, a leader steps aside, a checkpoint fits.
    for (free, expected) in [
        (384, [false, false, true]),
        (256, [false, true, true]),
        (255, [true, true, true]),
        (127, [true, true, false]),
        (287, [true, true, true]),
        (288, [false, true, true]),
    ] {
        space.inodes.found(Some(Inodes { free, total: 1_000_000 }));
        assert_eq!([space.is_low(0), space.is_short(0), space.has_room_for(0)], expected, "{free}");
        assert_eq!(space.inode_shortage(0).is_some(), space.is_low(0));
    }
}

#[test]
fn a_small_file_system_keeps_a_tenth_of_its_inodes_free() {
    let is_low = |least, inodes| {
        let space = gauge(least);
        space.inodes.found(inodes);
        space.is_low(0)
    };
    assert!(!is_low(800, Some(Inodes { free: 30, total: 300 })));
    assert!(is_low(800, Some(Inodes { free: 29, total: 300 })));
    assert!(!is_low(800, None), "the file system has no count");
    assert!(!is_low(0, Some(Inodes { free: 0, total: 300 })), "the check is off");
}

#[test]
fn a_refusal_names_what_is_low() {
    let space = gauge(800);
    let names = || {
        let (text, _) = space.shortage(0).unwrap();
        ["inodes", "storage.min_free_bytes"].map(|word| text.contains(word))
    };
    space.inodes.found(Some(Inodes { free: 0, total: 300 }));
    assert_eq!(names(), [true, false]);
    space.found(700, 0);
    assert_eq!(names(), [true, true]);
    space.inodes.found(Some(Inodes { free: 200, total: 300 }));
    assert_eq!(names(), [false, true]);
}

#[test]
fn a_low_disk_gets_one_checkpoint_and_another_only_when_the_data_has_shrunk() {
    const MIB: u64 = 1 << 20;
    let space = gauge(256 * MIB);
    space.checkpoint_bytes.store(50 * MIB, Ordering::Relaxed);
    let is_due = |free, data_bytes| {
        space.found(free, 0);
        space.judge(free);
        space.look_for_waste(data_bytes);
        space.waste.in_checkpoint.load(Ordering::Relaxed)
    };
    assert!(!is_due(256 * MIB, 0), "the disk is not low");
    assert!(!is_due(127 * MIB, 40 * MIB), "it frees too little to use the space that is kept free");
    assert!(is_due(127 * MIB, 0), "it frees twice its size");
    assert!(!is_due(15 * MIB, 0), "no checkpoint fits");
    assert!(is_due(255 * MIB, 40 * MIB));
    space.note_checkpoint(Some(40 * MIB));
    assert_eq!(
        [41, 40, 37, 36].map(|mib| is_due(255 * MIB, mib * MIB)),
        [false, false, false, true]
    );
}
