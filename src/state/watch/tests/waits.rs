//! Waits, with a real state that keeps no history. Each wait has the number of its connection as its id.

use std::time::Duration;

use quorate_protocol::wire::client::{
    KeyRange, QueueAction, QueueOp, Retries, Wait, WaitState, with_slots,
};

use super::*;
use WaitState::{Gone, Ready, Turn, Waiting};

struct Node {
    state: StateMachine,
    publisher: Publisher,
    now: Moment,
}

type Heard = Vec<(u64, WaitState)>;

impl Node {
    fn new() -> Self {
        Self::with(Bounds { watches_per_session: 1, ..Bounds::default() })
    }

    fn with(bounds: Bounds) -> Self {
        let mut state = StateMachine::new();
        Self { publisher: Publisher::of(&mut state, bounds, 0), state, now: Moment(0) }
    }

    fn apply(&mut self, op: WriteOp) -> OpResult {
        let write = Command::Write { session: 0, id: 0, acked: 0, value_bytes: u64::MAX, op };
        let payload = Payload::Command(write.encode());
        self.state
            .apply(&Entry { term: Term(1), index: self.state.applied().next(), payload })
            .unwrap()
    }

    fn write(&mut self, op: WriteOp) -> Heard {
        self.apply(op).unwrap();
        self.publish()
    }

    fn publish(&mut self) -> Heard {
        heard(self.publisher.publish(&self.state, || true))
    }

    fn after(&mut self, ms: u64) -> Heard {
        self.now = self.now + Duration::from_millis(ms);
        heard(self.publisher.recheck_waits(&self.state, self.now))
    }

    fn ask(&mut self, connection: u64, id: u64, op: &WatchOp) -> OpResult {
        let notices = self.publisher.request(connection, id, op, self.now, &mut self.state);
        let mut all = notices.into_iter().flat_map(|(_, notices)| notices);
        let (Some((_, Notice::Answer(result))), None) = (all.next(), all.next()) else { panic!() };
        result
    }

    fn wait(&mut self, connection: u64, wait: Wait) -> WaitState {
        match self.ask(connection, connection, &WatchOp::Wait(wait)) {
            Ok(Success::Wait(state)) => state,
            other => panic!("{other:?}"),
        }
    }

    /// Grants the lease, writes its key, and returns the wait for that place.
    fn place(&mut self, key: &str, lease: u64, slots: usize) -> Wait {
        self.apply(WriteOp::GrantLease { lease, ttl_ms: 10_000 }).unwrap();
        self.apply(put(key, lease, slots)).unwrap();
        Wait::Turn { place: key.to_owned().into(), fence: self.state.revision(), slots: 0 }
    }

    /// Joins the lock `a` with the lease of this number, and waits on that connection.
    fn join(&mut self, number: u64, slots: usize) -> WaitState {
        let wait = self.place(&key(number), number, slots);
        self.wait(number, wait)
    }

    fn leave(&mut self, lease: u64) -> Heard {
        self.write(WriteOp::RevokeLease { lease })
    }

    fn await_items(&mut self, connections: std::ops::RangeInclusive<u64>) {
        connections.for_each(|connection| assert_eq!(self.wait(connection, item()), Waiting));
    }
}

fn heard(notices: Notices) -> Heard {
    let state = |(id, notice)| match notice {
        Notice::Wait(state) => (id, state),
        other => panic!("{other:?}"),
    };
    notices.into_iter().flat_map(|(_, all)| all).map(state).collect()
}

fn key(number: u64) -> String {
    format!("lock/a/{number:016x}")
}

fn put(key: &str, lease: u64, slots: usize) -> WriteOp {
    let value = with_slots(key.as_bytes(), b"me", slots).into();
    WriteOp::Put { key: key.to_owned().into(), value, lease, return_previous: false }
}

fn item() -> Wait {
    Wait::Item { queue: "q".into() }
}

fn on_queue(queue: &str, action: QueueAction) -> WriteOp {
    WriteOp::Queue { op: Box::new(QueueOp { queue: queue.into(), action }), unix_ms: 1 }
}

fn enqueue(queue: &str, delay_ms: u64) -> WriteOp {
    on_queue(queue, QueueAction::Put { value: "v".into(), delay_ms })
}

fn take() -> WriteOp {
    on_queue("q", QueueAction::Take { ttl_ms: 10_000, retries: Retries::default() })
}

#[test]
fn a_release_wakes_only_the_next_waiter() {
    let mut node = Node::new();
    // The order is that of arrival, and not that of the keys.
    assert_eq!([9, 5, 7, 1].map(|number| node.join(number, 1)), [Turn, Waiting, Waiting, Waiting]);
    assert_eq!(node.write(put(&key(9), 9, 1)), [], "the holder has only changed its value");
    assert_eq!(node.leave(7), [(7, Gone)]);
    assert_eq!(node.leave(9), [(5, Turn), (9, Gone)]);
    assert_eq!(node.leave(5), [(1, Turn), (5, Gone)]);
    assert_eq!(node.leave(1), [(1, Gone)]);
    assert_eq!(node.publisher.count(), 0);
}

#[test]
fn a_semaphore_lets_in_as_many_as_its_slots_and_nobody_with_another_number() {
    let mut node = Node::new();
    let joined = [(1, 2), (2, 2), (3, 2), (4, 1), (5, 2)].map(|(it, slots)| node.join(it, slots));
    assert_eq!(joined, [Turn, Turn, Waiting, Waiting, Waiting]);
    assert_eq!(node.leave(2), [(2, Gone), (3, Turn)]);
    assert_eq!(node.leave(1), [(1, Gone)]);
    let Wait::Turn { place, fence, .. } = node.place(&key(6), 6, 3) else { panic!() };
    let refusal =
        node.ask(6, 6, &WatchOp::Wait(Wait::Turn { place, fence, slots: 3 })).unwrap_err();
    assert!(refusal.message.contains("set to 2, not 3"), "{refusal}");
    assert_eq!(node.leave(3), [(3, Gone), (4, Turn)]);
}

#[test]
fn a_contender_of_etcds_api_is_in_the_wait_queue_and_other_keys_are_not() {
    let mut node = Node::new();
    for (lease, other) in (10..).zip(["lock/a/b/000000000000000a", "lock/a/ff", "lock/a/x"]) {
        node.place(other, lease, 1);
    }
    node.place("lock/a/2a", 0x2a, 1);
    assert_eq!(node.join(1, 1), Waiting);
    assert_eq!(node.leave(0x2a), [(1, Turn)]);
}

#[test]
fn a_place_that_is_written_anew_is_gone_and_a_failed_transaction_changes_nothing() {
    let mut node = Node::new();
    assert_eq!([1, 2].map(|number| node.join(number, 1)), [Turn, Waiting]);
    let delete = || WriteOp::Delete { key: key(1).into(), return_previous: false };
    let together = |ops: [WriteOp; 2]| {
        let success = ops.map(crate::kv::Step::Write).into();
        WriteOp::Transaction(Box::new(crate::kv::Transaction { success, ..Default::default() }))
    };
    node.apply(together([delete(), put("k", 99, 1)])).unwrap_err();
    assert_eq!(node.publish(), []);
    assert_eq!(node.write(together([delete(), put(&key(1), 1, 1)])), [(1, Gone), (2, Turn)]);
}

#[test]
fn a_node_that_lags_decides_only_once_it_has_the_place() {
    let mut node = Node::new();
    let early = |number, fence| Wait::Turn { place: key(number).into(), fence, slots: 1 };
    assert_eq!([node.wait(1, early(1, 2)), node.wait(2, early(2, 3))], [Waiting; 2]);
    node.publisher.replaced(&mut node.state);
    assert_eq!(node.publish(), []);
    node.place(&key(1), 1, 1);
    assert_eq!(node.publish(), [(1, Turn)]);
    assert_eq!(node.write(put("another key", 0, 1)), [(2, Gone)]);
}

#[test]
fn a_place_without_a_lease_counts_while_the_lease_in_its_name_exists() {
    let mut node = Node::new();
    node.apply(WriteOp::GrantLease { lease: 8, ttl_ms: 10_000 }).unwrap();
    for number in [0, 7, 8] {
        node.write(put(&key(number), 0, 1));
    }
    assert_eq!(node.join(1, 1), Waiting);
    assert_eq!((node.after(100), node.leave(8)), (vec![], vec![]));
    assert_eq!(node.after(100), [(1, Turn)]);
}

#[test]
fn no_change_is_missed_in_a_flood_or_a_snapshot() {
    let mut node = Node::new();
    assert_eq!([1, 2, 3].map(|number| node.join(number, 1)), [Turn, Waiting, Waiting]);
    node.await_items(4..=5);
    node.apply(WriteOp::RevokeLease { lease: 1 }).unwrap();
    node.apply(enqueue("q", 0)).unwrap();
    (10..3_000).for_each(|lease| drop(node.place(&format!("lock/b/{lease:016x}"), lease, 1)));
    let flood = WriteOp::DeleteRange { keys: KeyRange::prefix("lock/b/"), return_previous: false };
    assert_eq!(node.write(flood), [(1, Gone), (2, Turn), (4, Ready)]);

    node.apply(WriteOp::RevokeLease { lease: 2 }).unwrap();
    node.apply(enqueue("q", 0)).unwrap();
    let mut builder = Builder::new();
    node.state.records(&Bytes::new()).for_each(|it| builder.add(&it.name, &it.value).unwrap());
    node.state = builder.finish().unwrap();
    node.publisher.replaced(&mut node.state);
    assert_eq!(node.publish(), [(2, Gone), (3, Turn), (5, Ready)]);
}

#[test]
fn a_hand_over_takes_as_many_steps_for_many_waiters_as_for_few() {
    let steps = |waiters: u64| {
        let mut node = Node::new();
        (1..=waiters).for_each(|number| _ = node.join(number, 1));
        for lease in 5_000..5_000 + waiters {
            let other = node.place(&format!("lock/{lease}/{lease:016x}"), lease, 1);
            node.wait(lease, other);
        }
        node.publish();
        node.apply(WriteOp::RevokeLease { lease: 1 }).unwrap();
        let mut steps = 0;
        let notices = node.publisher.publish(&node.state, || {
            steps += 1;
            true
        });
        assert_eq!(heard(notices), [(1, Gone), (2, Turn)]);
        steps
    };
    assert_eq!(steps(1_000), steps(2));
}

#[test]
fn each_ready_item_wakes_one_waiter_in_order_of_arrival() {
    let mut node = Node::new();
    node.await_items(1..=6);
    assert_eq!((node.write(enqueue("q/dead", 0)), node.write(enqueue("q", 9))), (vec![], vec![]));
    assert_eq!(node.write(enqueue("q", 0)), [(1, Ready)]);
    assert_eq!(node.write(enqueue("q", 0)), [(2, Ready)]);
    // As many items are ready after this batch as before it.
    node.apply(take()).unwrap();
    assert_eq!(node.write(enqueue("q", 0)), [(3, Ready)]);
    node.write(take());
    let Ok(Success::Queue { item: Some(taken), .. }) = node.apply(take()) else { panic!() };
    assert_eq!([node.publish(), node.after(100), node.after(1_000)], [[]; 3]);
    assert_eq!(node.leave(taken.lease), [(4, Ready)], "a claim has ended");
}

#[test]
fn an_unused_wake_passes_on() {
    let mut node = Node::new();
    node.await_items(1..=3);
    assert_eq!(node.write(enqueue("q", 0)), [(1, Ready)]);
    assert_eq!([node.after(100), node.after(199)], [[]; 2]);
    assert_eq!(node.after(1), [(2, Ready)]);
    assert_eq!([node.after(100), node.after(200)], [vec![], vec![(3, Ready)]]);
    assert_eq!(node.wait(4, item()), Ready, "nobody else waits");
    assert!(node.publisher.is_at_rest());
}

#[test]
fn a_waiter_that_cancels_or_vanishes_leaves_nothing_and_takes_no_wake() {
    let mut node = Node::new();
    node.await_items(1..=3);
    for id in 10..3_000 {
        node.ask(2, id, &WatchOp::Wait(item())).unwrap();
    }
    assert_eq!(node.join(4, 1), Turn);
    assert!(!node.publisher.is_at_rest());
    assert_eq!(node.ask(1, 2, &WatchOp::End(1)), Ok(Success::Empty));
    [2, 4].into_iter().for_each(|connection| node.publisher.end(connection));
    assert_eq!(node.publisher.listed(9), [(3, "an item of the queue \"q\"".to_owned())]);
    while node.publisher.has_work() {
        assert!(node.publisher.catch_up(&node.state, || true).is_empty());
    }
    assert_eq!(node.write(enqueue("q", 0)), [(3, Ready)]);
    assert!(node.publisher.count() == 0 && node.publisher.is_at_rest());
}

#[test]
fn a_limit_is_named_in_a_refusal_that_clients_do_not_resend() {
    let mut node = Node::with(Bounds { watches: 2, ..Bounds::default() });
    node.await_items(1..=2);
    let refusal = node.ask(3, 3, &WatchOp::Wait(item())).unwrap_err();
    assert!(refusal.code == ErrorCode::TooLarge && refusal.message.contains("(limits.watches)"));
    assert_eq!(node.ask(1, 1, &WatchOp::Wait(item())).unwrap_err().code, ErrorCode::BadRequest);
    assert_eq!(node.write(enqueue("q", 0)), [(1, Ready)]);
    node.await_items(3..=3);
}

#[test]
fn a_wrong_state_sends_its_waiters_to_another_node() {
    let mut node = Node::new();
    node.await_items(1..=1);
    node.join(2, 1);
    let ends: Vec<_> = node.publisher.end_all().into_iter().flat_map(|(_, all)| all).collect();
    assert_eq!((ends.len(), node.publisher.count()), (2, 0));
    for (_, notice) in ends {
        assert_matches!(notice, Notice::End(Failure { code: ErrorCode::NoLeader, .. }));
    }
}
