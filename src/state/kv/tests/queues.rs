//! Work queues.

use proptest::prelude::*;
use quorate_protocol::wire::client::{
    ItemState, KeyRange, Origin, QueueAction, QueueItem, QueueItems, QueueKey, QueueOp, QueuePart,
    Queues, Retries,
};

use super::*;
use crate::kv::copy::{Begin, CopyOp, CopyStep, Version};
use crate::kv::{ReadOp, Step, Transaction};
use ItemState::{Dead, Delayed, Ready, Removed, Taken};

/// The time at which the node receives all writes.
const NOW: u64 = 1_800_000_000_000;

fn on(queue: &str, action: QueueAction) -> WriteOp {
    WriteOp::Queue { op: Box::new(QueueOp { queue: queue.to_owned(), action }), unix_ms: NOW }
}

fn add(value: &str) -> WriteOp {
    add_after(value, 0)
}

fn add_after(value: &str, delay_ms: u64) -> WriteOp {
    on("q", QueueAction::Put { value: bytes(value), delay_ms })
}

fn take_with(retries: Retries) -> WriteOp {
    on("q", QueueAction::Take { ttl_ms: 1_000, retries })
}

fn take() -> WriteOp {
    take_with(Retries::default())
}

fn acknowledge(item: &QueueItem) -> WriteOp {
    on("q", QueueAction::Acknowledge { number: item.number, fence: item.fence })
}

fn give_back(item: &QueueItem, untried: bool, retries: Retries) -> WriteOp {
    let QueueItem { number, fence, .. } = *item;
    let error = (!untried).then(|| "no route".to_owned());
    on("q", QueueAction::GiveBack { number, fence, error, untried, retries })
}

fn fail(item: &QueueItem) -> WriteOp {
    give_back(item, false, Retries::default())
}

fn attempts(most: u64) -> Retries {
    Retries { max_attempts: Some(most), ..Retries::default() }
}

fn together(ops: impl IntoIterator<Item = WriteOp>) -> WriteOp {
    let success = ops.into_iter().map(Step::Write).collect();
    WriteOp::Transaction(Box::new(Transaction { success, ..Transaction::default() }))
}

fn key(number: u64, part: QueuePart) -> String {
    String::from_utf8(QueueKey { queue: "q", number, part }.to_bytes().into()).unwrap()
}

fn text(item: &QueueItem) -> &str {
    str::from_utf8(item.value.as_ref().unwrap()).unwrap()
}

fn sessionless(op: WriteOp) -> Command {
    Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1 << 21, op }
}

impl Replica {
    fn item_of(&mut self, op: WriteOp) -> Option<QueueItem> {
        let result = self.apply(&sessionless(op));
        let Ok(Success::Queue { item, .. }) = result else { panic!("{result:?}") };
        item.map(|item| *item)
    }

    fn taken(&mut self) -> QueueItem {
        self.item_of(take()).expect("an item is ready")
    }

    fn make_due(&mut self, unix_ms: u64) {
        assert_eq!(self.apply(&Command::Due { unix_ms }), Ok(Success::Empty));
    }

    fn expire_claims(&mut self) {
        self.advance(1);
        self.advance(1_000);
    }

    /// Takes and acknowledges all ready items, and returns their values.
    fn drain(&mut self) -> Vec<String> {
        let next = || {
            let item = self.item_of(take())?;
            self.write(acknowledge(&item)).unwrap();
            Some(text(&item).to_owned())
        };
        std::iter::from_fn(next).collect()
    }

    fn page_of(&self, asked: QueueItems) -> (Vec<QueueItem>, bool) {
        let result = self.state.read(&ReadOp::QueueItems(Box::new(asked), at_most(1_000)));
        let Ok(Success::QueueItems { items, more, .. }) = result else { panic!("{result:?}") };
        (items, more)
    }

    fn items_in(&self, queue: &str) -> Vec<QueueItem> {
        self.page_of(QueueItems { queue: queue.to_owned(), values: true, ..Default::default() }).0
    }

    /// The ready, taken, delayed and dead items of each queue.
    fn counts(&self) -> Vec<(String, [u64; 4])> {
        self.state.queues().map(|it| (it.name, [it.ready, it.taken, it.delayed, it.dead])).collect()
    }

    fn keys_and_leases(&self) -> (u64, u64) {
        (self.state.summary().keys, self.state.summary().leases)
    }
}

#[test]
fn items_are_taken_in_order_by_one_worker_each_and_leave_only_the_counter() {
    let mut replica = Replica::after([add("a"), add("b")]);
    let (first, second) = (replica.taken(), replica.taken());
    assert_eq!((first.number, first.state, first.attempts, text(&first)), (1, Taken, 1, "a"));
    assert_eq!((second.number, second.fence, text(&second)), (2, replica.revision(), "b"));
    assert_eq!(replica.item_of(take()), None);
    assert_eq!(replica.entry(&key(1, QueuePart::Claim)).unwrap().lease, first.lease);
    assert_eq!(replica.item_of(acknowledge(&first)).unwrap().state, Removed);
    replica.write(acknowledge(&second)).unwrap();
    assert_eq!(replica.keys_and_leases(), (1, 0));
    assert_eq!(replica.item_of(add("c")).unwrap().number, 3);
}

#[test]
fn no_put_overwrites_an_item_whatever_the_counter_is() {
    let counters = ["1", "-5", "text", "9223372036854775807"].map(|value| put("queue/q", value));
    for change in counters.into_iter().chain([delete("queue/q")]) {
        let mut replica = Replica::after([add("a"), add("b"), add_after("c", 5), change, add("d")]);
        replica.make_due(NOW + 5);
        assert_eq!(replica.drain(), ["a", "b", "c", "d"]);
    }
}

#[test]
fn the_counter_of_a_nested_queue_is_no_item_and_overwrites_none() {
    let nested = on("q/0000000000000000001", QueueAction::Put { value: bytes("x"), delay_ms: 0 });
    assert_eq!(Replica::after([nested.clone()]).drain(), [""; 0]);
    assert_eq!(Replica::after([add("0"), nested]).drain(), ["0"]);
}

#[test]
fn a_lost_claim_fails_its_whole_transaction_and_says_so() {
    let mut replica = Replica::after([add("a")]);
    let lost = replica.taken();
    replica.expire_claims();
    let again = replica.taken();
    assert_eq!((again.attempts, again.error.is_some()), (2, true));
    let revision = replica.revision();
    for op in [acknowledge(&lost), fail(&lost), together([put("result", ""), acknowledge(&lost)])] {
        assert!(replica.write(op).unwrap_err().is_lost_claim());
    }
    assert_eq!(replica.revision(), revision);
    assert!(!replica.write(lend("a", 7)).unwrap_err().is_lost_claim());
}

#[test]
fn a_false_condition_beside_an_acknowledgement_keeps_the_item_and_its_claim() {
    let mut replica = Replica::after([add("a")]);
    let item = replica.taken();
    replica.write(if_a_exists(vec![acknowledge(&item)], vec![])).unwrap();
    assert_eq!(replica.counts(), [("q".to_owned(), [0, 1, 0, 0])]);
    replica.write(acknowledge(&item)).unwrap();
}

#[test]
fn a_result_a_successor_and_the_next_take_share_the_revision_of_the_acknowledgement() {
    let mut replica = Replica::after([add("a")]);
    let item = replica.taken();
    replica.write(together([acknowledge(&item), put("result", "1"), add("b"), take()])).unwrap();
    let [next] = &replica.items_in("q")[..] else { panic!("one item is left") };
    assert_eq!((next.state, next.fence, text(next)), (Taken, item.fence + 1, "b"));
    assert_eq!(replica.revision(), item.fence + 1);
    assert_eq!(replica.keys_and_leases(), (4, 1));
}

#[test]
fn a_failed_transaction_leaves_no_claim_no_lease_and_no_item() {
    let mut replica = Replica::after([add("a"), add("b"), put("text", "x")]);
    let item = replica.taken();
    let before = (replica.items_in("q"), replica.keys_and_leases(), replica.state.keys_hash(0));
    let steps = [acknowledge(&item), take(), add_after("c", 5), increment("text", 1)];
    assert_eq!(code(&replica.write(together(steps))), Some(ErrorCode::BadRequest));
    assert_eq!(
        (replica.items_in("q"), replica.keys_and_leases(), replica.state.keys_hash(0)),
        before
    );
    assert_eq!(replica.state.timed().next_due_ms, None);
    assert_eq!(replica.state.hash(), replica.state.recompute_hash());
}

#[test]
fn a_delayed_item_has_no_key_that_a_worker_takes_until_it_is_due() {
    let mut replica = Replica::after([add_after("late", 500), add("soon")]).reloaded();
    assert_eq!(replica.entry(&key(1, QueuePart::Item)), None);
    assert_eq!(replica.state.timed().next_due_ms, Some(NOW + 500));
    replica.make_due(NOW + 499);
    assert_eq!(replica.drain(), ["soon"]);
    replica.make_due(NOW + 500);
    assert_eq!(replica.drain(), ["late"]);
    assert_eq!((replica.state.timed().next_due_ms, replica.keys_and_leases()), (None, (1, 0)));
}

#[test]
fn a_failing_item_waits_longer_each_time_keeps_its_attempts_and_blocks_no_other() {
    let mut replica = Replica::after([add("bad")]);
    let mut delays = Vec::new();
    for attempt in 1..=12 {
        let item = replica.taken();
        assert_eq!((item.number, item.attempts), (1, attempt));
        assert_eq!(item.error.as_deref(), (attempt > 1).then_some("no route"));
        let due_ms = replica.item_of(fail(&item)).unwrap().due_ms;
        delays.push((due_ms - NOW) / 1_000);
        replica.write(add("good")).unwrap();
        assert_eq!(replica.drain(), ["good"]);
        replica.make_due(due_ms);
    }
    assert_eq!(delays, [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600]);
    let note = replica.value(&key(1, QueuePart::Note));
    assert_eq!(note.unwrap(), r#"{"attempts":12,"error":"no route"}"#);
}

#[test]
fn an_item_that_kills_its_workers_steps_back_for_others() {
    let mut replica = Replica::after([add("fatal"), add("good")]);
    for _ in 0..2 {
        assert_eq!(replica.taken().number, 1);
        replica.expire_claims();
    }
    let mut strict = replica.clone();
    let in_order = take_with(Retries { delay_ms: Some(0), ..Retries::default() });
    assert_eq!(strict.item_of(in_order).unwrap().number, 1);
    assert_eq!(replica.drain(), ["good"]);
    replica.make_due(NOW + 2_000);
    assert_eq!(replica.taken().attempts, 3);
}

#[test]
fn an_untried_item_returns_at_once_and_has_used_no_attempt() {
    let mut replica = Replica::after([add("a")]);
    for _ in 0..3 {
        let item = replica.item_of(take_with(attempts(1))).unwrap();
        assert_eq!((item.attempts, item.error.as_ref()), (1, None));
        assert_eq!(replica.item_of(give_back(&item, true, attempts(1))).unwrap().state, Ready);
    }
    assert_eq!(replica.keys_and_leases(), (2, 0));
}

#[test]
fn a_dead_item_has_its_last_error_and_its_old_number_until_it_is_retried() {
    let mut replica = Replica::after([put("queue/q", "6"), add("a")]);
    let item = replica.taken();
    assert_eq!(replica.item_of(give_back(&item, false, attempts(1))).unwrap().state, Dead);
    let dead = QueueItem {
        number: 1,
        error: Some("no route".to_owned()),
        origin: Some(Origin { queue: "q".to_owned(), number: 7, attempts: 1 }),
        value: Some(bytes("a")),
        ..QueueItem::default()
    };
    assert_eq!(replica.items_in("q/dead"), [dead]);
    assert_eq!(replica.counts(), [("q/dead".to_owned(), [1, 0, 0, 1])]);
    replica.write(on("q/dead", QueueAction::Retry { number: 1, to: Some("q".into()) })).unwrap();
    let anew = QueueItem { number: 8, value: Some(bytes("a")), ..QueueItem::default() };
    assert_eq!((replica.items_in("q"), replica.keys_and_leases()), (vec![anew], (3, 0)));
}

#[test]
fn a_take_moves_a_bounded_number_of_exhausted_items_and_asks_for_another() {
    let mut replica = Replica::after((0..151).map(|_| add("a")));
    replica.write_all((0..150).map(|_| take()));
    replica.expire_claims();
    let retries = Retries { dead: Some("failed".to_owned()), ..attempts(1) };
    let mut next = || match replica.write(take_with(retries.clone())) {
        Ok(Success::Queue { item, dead, more, .. }) => (item.map(|it| it.number), dead, more),
        other => panic!("{other:?}"),
    };
    assert_eq!([next(), next()], [(None, 100, true), (Some(151), 50, false)]);
    assert_eq!(replica.counts()[0], ("failed".to_owned(), [150, 0, 0, 150]));
}

#[test]
fn one_entry_makes_a_bounded_number_of_items_and_bytes_due() {
    for (items, length, first) in [(1_001, 1, 1_000), (9, 1 << 20, 8)] {
        let value = "x".repeat(length);
        let mut replica = Replica::after((0..items).map(|_| add_after(&value, 5)));
        replica.make_due(NOW + 5);
        assert_eq!(replica.state.ready_items("q"), first);
        replica.make_due(NOW + 5);
        assert_eq!(replica.state.ready_items("q"), items);
    }
}

#[test]
fn nothing_becomes_due_during_a_copy() {
    let begin = Begin { source: 1, attempt: 5, replaces: 0, revision: 10, compacted: 11 };
    let key = bytes(&key(1, QueuePart::Delayed(5)));
    let version = Version {
        key,
        value: bytes("a"),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        lease: 0,
    };
    let steps = [CopyOp::Begin(begin), CopyOp::Step(5, CopyStep::Keys(vec![version]))];
    let mut replica = Replica::after(steps.map(|op| WriteOp::Copy(Box::new(op))));
    assert_eq!(replica.state.timed().next_due_ms, None);
    replica.make_due(NOW);
    assert_eq!(replica.counts(), [("q".to_owned(), [0, 0, 1, 0])]);
}

#[test]
fn a_copy_that_a_tool_brings_back_runs_once_and_another_item_with_its_number_runs_too() {
    let delayed = |value| put(&key(1, QueuePart::Delayed(NOW + 5)), value);
    for is_due_first in [false, true] {
        for (value, all) in [("a", &["a"][..]), ("other", &["a", "other"])] {
            let mut replica = Replica::after([add("a"), delayed(value)]);
            let mut done = if is_due_first { Vec::new() } else { replica.drain() };
            replica.make_due(NOW + 5);
            done.extend(replica.drain());
            assert_eq!(done, all);
        }
    }
}

#[test]
fn an_item_that_shares_its_number_is_not_listed_and_gets_its_own_at_once() {
    let restored = put(&key(1, QueuePart::Delayed(NOW + 500)), "old");
    let listed = |replica: &Replica| -> Vec<_> {
        replica.items_in("q").iter().map(|it| (it.number, text(it).to_owned(), it.due_ms)).collect()
    };
    for (delay_ms, due_ms) in [(0, 0), (900, NOW + 900)] {
        let mut replica = Replica::after([add_after("new", delay_ms), restored.clone()]).reloaded();
        let new = (1, "new".to_owned(), due_ms);
        assert_eq!(listed(&replica), std::slice::from_ref(&new));
        assert_eq!(replica.state.timed().next_due_ms, Some(1));
        replica.make_due(NOW);
        assert_eq!(listed(&replica), [new, (2, "old".to_owned(), NOW + 500)]);
        assert_eq!(replica.state.timed().next_due_ms, Some(NOW + 500));
    }
    let last = put(&key(i64::MAX.cast_unsigned(), QueuePart::Item), "last");
    let mut replica = Replica::after([add("new"), restored, last]);
    replica.make_due(NOW + 500);
    assert_eq!(replica.drain(), ["new", "old", "last"]);
}

#[test]
fn items_claims_and_delays_of_0_8_0_work_on() {
    let [item, claim] =
        [QueuePart::Item, QueuePart::Claim].map(|part| move |number| key(number, part));
    let on_lease = |number, value, lease| WriteOp::Put {
        key: bytes(&claim(number)),
        value: bytes(value),
        return_previous: false,
        lease,
    };
    let mut replica = Replica::after([
        put("queue/q", "4"),
        WriteOp::GrantLease { lease: 7, ttl_ms: 1_000 },
        WriteOp::GrantLease { lease: 8, ttl_ms: 1_000 },
        together([put(&item(1), "taken"), append(&item(1), ""), on_lease(1, "process 9", 7)]),
        together([put(&item(2), "delayed"), append(&item(2), ""), on_lease(2, "delayed", 8)]),
        together([put(&item(3), "stuck"), on_lease(3, "process 9", 0)]),
        put(&item(4), "ready"),
    ])
    .reloaded();
    assert_eq!(replica.counts(), [("q".to_owned(), [2, 1, 1, 0])]);
    assert_eq!(replica.items_in("q")[1].error, None, "its claim was given back, not lost");
    assert_eq!(replica.drain(), ["stuck", "ready"]);
    replica.expire_claims();
    assert_eq!([replica.taken().attempts, replica.taken().attempts], [2, 2]);
}

#[test]
fn a_taken_item_is_removed_only_by_force_and_a_delayed_one_is_cancelled_or_hurried() {
    let mut replica = Replica::after([add("a"), add_after("b", 5), add_after("c", 5)]);
    let item = replica.taken();
    let mut state_after = |action| replica.item_of(on("q", action)).map(|item| item.state);
    assert_eq!(state_after(QueueAction::Remove { number: 1, force: false }), Some(Taken));
    assert_eq!(state_after(QueueAction::Retry { number: 1, to: Some("r".into()) }), Some(Taken));
    assert_eq!(state_after(QueueAction::Remove { number: 1, force: true }), Some(Removed));
    assert_eq!(state_after(QueueAction::Remove { number: 2, force: false }), Some(Removed));
    assert_eq!(state_after(QueueAction::Remove { number: 2, force: false }), None);
    assert_eq!(state_after(QueueAction::Retry { number: 3, to: None }), Some(Ready));
    assert!(replica.write(acknowledge(&item)).unwrap_err().is_lost_claim());
    assert_eq!((replica.drain(), replica.keys_and_leases()), (vec!["c".to_owned()], (1, 0)));
}

#[test]
fn items_and_queues_are_listed_in_pages() {
    let nested = on("q/2", QueueAction::Put { value: bytes("x"), delay_ms: 0 });
    let mut replica = Replica::after([]);
    replica.apply(&Command::Time { unix_ms: NOW }).unwrap();
    replica.write_all([add("a"), add_after("b", 5), add("c"), add("d"), nested, take()]);
    let page = |state, after| {
        let asked = QueueItems { queue: "q".to_owned(), state, after, limit: 2, values: false };
        let (items, more) = replica.page_of(asked);
        (items.iter().map(|item| (item.number, item.state)).collect::<Vec<_>>(), more)
    };
    assert_eq!(page(None, 0), (vec![(1, Taken), (2, Delayed)], true));
    assert_eq!(page(None, 2), (vec![(3, Ready), (4, Ready)], false));
    assert_eq!(page(Some(Ready), 3), (vec![(4, Ready)], false));
    let listed = |asked| match replica.state.read(&ReadOp::Queues(asked)) {
        Ok(Success::Queues { queues, .. }) => {
            queues.into_iter().map(|it| (it.name, it.ready_since_ms)).collect::<Vec<_>>()
        }
        other => panic!("{other:?}"),
    };
    let after_q = Queues::Page { prefix: "q".to_owned(), after: Some("q".to_owned()) };
    assert_eq!(listed(after_q), [("q/2".to_owned(), NOW)]);
    assert_eq!(listed(Queues::Named("none".to_owned())), [("none".to_owned(), 0)]);
}

#[test]
fn a_retry_gets_its_first_item_at_another_time_and_after_a_snapshot() {
    let mut replica = Replica::after([add("a"), add("b")]);
    let session = replica.open(10_000, 8);
    let writes = [take(), add_after("c", 5), together([take(), add("d"), add("e")])];
    let first: Vec<_> =
        (1..).zip(&writes).map(|(id, op)| replica.write_as(session, id, 0, op.clone())).collect();
    let mut loaded = replica.reloaded();
    assert_eq!(loaded.state.hash(), replica.state.hash());
    for ((id, mut op), reply) in (1..).zip(writes).zip(first) {
        op.set_time(|| NOW + 77);
        assert!(reply.is_ok());
        assert_eq!(loaded.write_as(session, id, 0, op), reply);
    }
}

#[test]
fn a_full_prefix_is_drained_and_its_claims_end_with_its_reserve() {
    let mut replica =
        Replica::after([WriteOp::SetQuota { prefix: bytes("queue/"), bytes: 32_000 }]);
    let mut items = 0;
    while replica.write(add("a")).is_ok() {
        items += 1;
    }
    let mut claims = Vec::new();
    while let Ok(Success::Queue { item: Some(item), .. }) = replica.write(take()) {
        claims.push(*item);
    }
    assert!((2..6).contains(&claims.len()), "{}", claims.len());
    assert!(replica.write(take()).unwrap_err().is_out_of_space());
    replica.write(together([acknowledge(&claims[0]), add("b"), take()])).unwrap();
    replica.write_all(claims[1..].iter().map(fail));
    replica.expire_claims();
    replica.make_due(NOW + 1_000);
    assert_eq!(replica.drain().len(), items);
}

impl Replica {
    /// Gives back all ready items, and returns the lengths of the errors that are kept.
    fn fail_all(&mut self, error: &str, retries: &Retries) -> Vec<usize> {
        let next = || {
            let QueueItem { number, fence, .. } = self.item_of(take())?;
            let (error, retries) = (Some(error.to_owned()), retries.clone());
            let action = QueueAction::GiveBack { number, fence, error, untried: false, retries };
            self.item_of(on("q", action))?.error.map(|error| error.len())
        };
        std::iter::from_fn(next).collect()
    }
}

#[test]
fn a_full_prefix_stays_within_its_quota_while_all_its_items_fail_and_die() {
    for (error, kept) in [("e".repeat(500), 128), ("\u{1}".repeat(500), 21)] {
        let quota = WriteOp::SetQuota { prefix: bytes("queue/"), bytes: 20_480 };
        let mut replica = Replica::after([quota]);
        while replica.write(add("a")).is_ok() {}
        let items = replica.items_in("q").len();
        for _ in 0..2 {
            let lengths = replica.fail_all(&error, &attempts(2));
            assert_eq!((lengths.len(), lengths.last()), (items, Some(&kept)));
            let used = replica.state.quotas().next().unwrap().1.used_bytes();
            assert!(used <= 20_480 + 20_480 / 16, "{used}");
            replica.make_due(NOW + 1_000);
        }
        assert_eq!(replica.items_in("q/dead").pop().unwrap().error.unwrap().len(), kept);
    }
}

#[test]
fn a_store_grows_by_at_most_4_mib_while_all_its_items_fail_with_long_errors() {
    let mut replica = Replica::after((0..15_000).map(|_| add("a")));
    let before = replica.state.summary().account.keys;
    let lengths = replica.fail_all(&"e".repeat(600), &Retries::default());
    assert_eq!((lengths.len(), lengths[0], lengths[14_999]), (15_000, 512, 128));
    // A delayed item's key is 20 bytes longer.
    let grown = replica.state.summary().account.keys - before - 15_000 * 20;
    assert!(grown < (4 << 20) + 512, "{grown}");
}

#[test]
fn claims_and_notes_earn_a_full_prefix_no_room_for_data() {
    let quota = WriteOp::SetQuota { prefix: bytes("queue/"), bytes: 2_400 };
    let mut replica = Replica::after([quota, add("")]);
    for length in (1..50).map(|round| round * 300) {
        let item = replica.taken();
        if replica.write(together([acknowledge(&item), add(&"x".repeat(length))])).is_err() {
            return assert!(length < 2_400, "{length}");
        }
    }
    panic!("the item grows without a limit");
}

#[test]
fn a_full_store_is_charged_only_for_further_claims_and_for_what_a_successor_adds() {
    let mut replica = Replica::after([add(&"x".repeat(100_000)), add("b")]);
    let growth = |replica: &Replica, op| {
        let growth = replica.state.growth(&sessionless(op).encode());
        (growth.most_bytes, growth.is_small)
    };
    assert_eq!(growth(&replica, take()), (0, true));
    let item = replica.taken();
    assert_eq!(growth(&replica, take()), (33 + 448 + 192, true));
    assert_eq!(growth(&replica, together([acknowledge(&item), take()])), (0, true));
    let successor = |length| together([acknowledge(&item), add(&"y".repeat(length))]);
    assert_eq!(growth(&replica, successor(100_010)), (10, true));
    assert_eq!(growth(&replica, successor(105_000)), (5_000, false));
    assert!(!growth(&replica, add("")).1);
}

#[test]
fn a_take_does_the_same_work_beside_many_delayed_and_waiting_items() {
    let work = |others| {
        let mut replica = Replica::after((0..others).flat_map(|_| [add_after("a", 5), add("a")]));
        let before = replica.state.data().work().total();
        replica.taken();
        replica.state.data().work().total() - before
    };
    assert_eq!(work(2), work(2_000));
}

#[test]
fn the_memory_of_the_index_counts_until_its_items_are_gone() {
    let index_bytes = |it: &Replica| it.state.summary().state_bytes - it.state.data().tally().bytes;
    let mut replica = Replica::after((0..100).map(|_| add("a")));
    assert!(index_bytes(&replica) > 100 * 200);
    replica.drain();
    assert_eq!(index_bytes(&replica), 0);
}

#[derive(Clone, Debug)]
enum Event {
    Write(WriteOp),
    /// Acknowledges or gives back a taken item.
    End(u8),
    Due(u64),
    Expire,
}

/// Writes to two queues, and ordinary writes to their keys, as tools make them.
fn any_write() -> impl Strategy<Value = WriteOp> {
    use QueuePart::{Claim, Item, Note};
    let parts = [
        Item,
        Claim,
        Note,
        QueuePart::Origin,
        QueuePart::Delayed(NOW + 1),
        QueuePart::Delayed(NOW + 2),
    ];
    let values = prop::sample::select(vec!["a", "b", "delayed", "{\"attempts\":1}"]);
    let single = (0..14, 1..5_u64, prop::sample::select(parts.to_vec()), values).prop_map(
        |(kind, number, part, value)| match kind {
            0 | 1 => put(&key(number, part), value),
            2 => delete(&key(number, part)),
            3 => WriteOp::Expiring { op: Box::new(put(&key(number, part), value)), ttl_ms: 1_000 },
            4 => WriteOp::DeleteRange {
                keys: KeyRange::prefix(key(number, Item)),
                return_previous: false,
            },
            5 => delete("queue/q"),
            6 => add_after(value, number - 1),
            7 => add(&value.repeat(300)),
            8 | 9 => take(),
            10 => take_with(attempts(number)),
            11 => {
                on("q", QueueAction::Retry { number, to: (part == Item).then(|| "q".to_owned()) })
            }
            12 => on("q/dead", QueueAction::Retry { number, to: Some("q".to_owned()) }),
            _ => on("q", QueueAction::Remove { number, force: part == Claim }),
        },
    );
    (prop::collection::vec(single, 1..4), 0..4).prop_map(|(mut ops, kind)| match kind {
        0 => together(ops),
        1 => together(ops.into_iter().chain([lend("fails", 7)])),
        _ => ops.remove(0),
    })
}

fn any_event() -> impl Strategy<Value = Event> {
    prop_oneof![
        8 => any_write().prop_map(Event::Write),
        2 => (0..4_u8).prop_map(Event::End),
        1 => prop::sample::select(vec![1, 3, 1 << 20]).prop_map(Event::Due),
        1 => Just(Event::Expire),
    ]
}

impl Replica {
    fn undergo(&mut self, event: Event) -> Option<OpResult> {
        match event {
            Event::Write(op) => return Some(self.apply(&sessionless(op))),
            Event::End(kind) => {
                let item = self.items_in("q").into_iter().find(|item| item.state == Taken)?;
                let op = if kind == 0 {
                    acknowledge(&item)
                } else {
                    give_back(&item, kind == 1, attempts(kind.into()))
                };
                return Some(Ok(self.apply(&sessionless(op)).unwrap()));
            }
            Event::Due(after_ms) => self.make_due(NOW + after_ms),
            Event::Expire => self.expire_claims(),
        }
        None
    }
}

proptest! {
    #[test]
    fn the_index_is_always_the_one_that_the_keys_give(events in prop::collection::vec(any_event(), 0..40)) {
        let mut replica = Replica::after([]);
        for event in events {
            let mut loaded = replica.reloaded();
            prop_assert_eq!(replica.undergo(event.clone()), loaded.undergo(event));
            prop_assert_eq!(replica.state.damage(), None);
            prop_assert_eq!(replica.state.hash(), replica.state.recompute_hash());
            let view = |it: &Replica| {
                let summary = it.state.summary();
                let due_ms = it.state.timed().next_due_ms;
                (it.counts(), it.items_in("q"), due_ms, summary.state_bytes, summary.account, summary.hash)
            };
            prop_assert_eq!(view(&replica), view(&replica.reloaded()));
        }
    }
}
