//! A leader slows all commands while memory is tight.

use super::*;
use crate::write_order::WritePosition;

/// A leader that lets 1 MiB pass each second, and has just got overwrites of these lengths.
fn tight(most_bytes: usize, lengths: &[usize], is_ordered: bool) -> Solo {
    let mut solo = Solo::leader(&[]);
    solo.replica.throttle = WriteThrottle::new(most_bytes);
    solo.set_capacity(Capacity { quota_bytes: 32 << 20, ..Capacity::UNLIMITED });
    solo.replica.host().conditions.is_memory_tight = true;
    solo.tick(1);
    let proposals = (1..).zip(lengths).map(|(id, length)| {
        let value = vec![0; *length].into();
        let op = WriteOp::Put { key: "a".into(), value, lease: 0, return_previous: false };
        let command = Command::Write { session: 0, id, acked: 0, value_bytes: 0, op }.encode();
        let place = is_ordered.then_some(WritePosition { id, acked: 0, in_session: false });
        Proposal { command, reply: id, place }
    });
    solo.run(Input::Propose(proposals.collect()));
    solo
}

fn successes(solo: &mut Solo) -> Vec<bool> {
    solo.answers.sort_by_key(|(id, _)| *id);
    solo.answers.iter().map(|(_, outcome)| outcome.result.is_ok()).collect()
}

#[test]
fn writes_that_add_nothing_pass_slowly_and_in_order_until_memory_is_free() {
    let mut solo = tight(4 << 20, &[104_000; 20], true);
    assert_eq!((solo.answers.len(), solo.replica.waiting()), (1, 19));
    solo.tick(50);
    assert_eq!(solo.answers.len(), 6);
    assert_eq!(solo.replica.rests_until(solo.now), None);
    solo.replica.host().conditions.is_memory_tight = false;
    solo.tick(1);
    assert!(solo.answers.iter().map(|(id, _)| *id).eq(1..=20));
    assert_eq!(successes(&mut solo), [true; 20]);
}

#[test]
fn after_a_second_a_long_write_is_refused_and_a_short_one_passes_unless_it_would_overtake() {
    for is_ordered in [false, true] {
        let mut solo = tight(4 << 20, &[1_500_000, 1_000, 10], is_ordered);
        solo.tick(99);
        assert_eq!(successes(&mut solo), [true]);
        solo.tick(1);
        assert_eq!(successes(&mut solo), [true, false, !is_ordered]);
    }
}

#[test]
fn the_waiting_writes_are_bounded_and_a_stop_answers_them() {
    let mut solo = tight(150_000, &[100_000; 4], false);
    assert_eq!(successes(&mut solo), [true, false]);
    solo.run(Input::Stop { steps_down: false });
    assert_eq!(successes(&mut solo), [true, false, false, false]);
}
