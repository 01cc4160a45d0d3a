use std::io;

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
    Space::new(Box::new(Nowhere), Arc::new(quorate_core::kv::MemoryFiles::default()), least)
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
