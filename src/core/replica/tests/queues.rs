//! What a leader does for queues: it makes items due, and lets a full store be drained.

use quorate_protocol::wire::client::{QueueAction, QueueKey, QueueOp, Retries};

use super::*;

fn on_queue(action: QueueAction, unix_ms: u64) -> WriteOp {
    WriteOp::Queue { op: Box::new(QueueOp { queue: "q".to_owned(), action }), unix_ms }
}

fn add(delay_ms: u64, unix_ms: u64) -> WriteOp {
    on_queue(QueueAction::Put { value: vec![0; 2_000].into(), delay_ms }, unix_ms)
}

#[test]
fn a_leader_makes_an_item_due_once_its_time_has_passed_and_then_proposes_no_more() {
    let mut solo = Solo::with_session();
    let now_ms = solo.replica.host().unix_us() / 1_000;
    assert!(now_ms < QueueKey::LATEST_MS);
    solo.send(1, add(10, now_ms - 10)).unwrap();
    assert_eq!((solo.state.ready_items("q"), solo.replica.rests_until(solo.now)), (0, None));
    solo.send(2, add(9, now_ms - 10)).unwrap();
    assert_eq!(solo.state.ready_numbers("q").collect::<Vec<_>>(), [2]);
    let applied = solo.state.applied();
    solo.tick(20);
    assert!(solo.state.applied() <= applied.next(), "only the clock may advance");
}

#[test]
fn a_store_that_is_far_beyond_its_quota_is_drained() {
    let mut solo = Solo::with_session();
    let mut ids = 1..;
    let mut send = |solo: &mut Solo, op| solo.send(ids.next().unwrap(), op);
    (0..5).for_each(|_| send(&mut solo, add(0, 0)).unwrap());
    solo.set_capacity(Capacity { quota_bytes: 1_000, ..Capacity::UNLIMITED });
    assert!(send(&mut solo, add(0, 0)).unwrap_err().is_out_of_space());
    let take = || on_queue(QueueAction::Take { ttl_ms: 60_000, retries: Retries::default() }, 0);
    for number in 1..=5 {
        send(&mut solo, take()).unwrap();
        let fence = solo.state.revision();
        if number == 1 {
            assert!(send(&mut solo, take()).unwrap_err().is_out_of_space(), "no reserve is left");
        }
        send(&mut solo, on_queue(QueueAction::Acknowledge { number, fence }, 0)).unwrap();
    }
    assert_eq!(solo.state.queues().count(), 0);
}
