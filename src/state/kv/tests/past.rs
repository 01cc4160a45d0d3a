//! Compares reads at old revisions with a model that keeps a full copy of every revision.

use std::assert_matches;
use std::collections::BTreeMap;

use quorate_protocol::random::Random;
use quorate_protocol::wire::client::{EventKind, Get, KeyRange, Range};

use super::history::{Node, entries, keeping};
use super::*;
use crate::kv::{Builder, Counts, Found, Order, Selection, Step, Transaction};

fn whole(selected: Found) -> Success {
    selected.whole().unwrap()
}

/// All entries at each revision.
type Model = BTreeMap<u64, Vec<KeyValue>>;

/// Draws one of 40 keys. The first ones are drawn much more often.
fn any_key(random: &mut Random) -> String {
    let among = random.below(40) + 1;
    format!("k{:02}", random.below(among))
}

fn any_keys(random: &mut Random) -> KeyRange {
    match random.below(4) {
        0 => KeyRange::all(),
        1 => KeyRange::between(any_key(random), ""),
        2 => KeyRange::between("", any_key(random)),
        _ => KeyRange::between(any_key(random), any_key(random)),
    }
}

fn any_write(random: &mut Random) -> WriteOp {
    let key = any_key(random);
    match random.below(50) {
        0 => WriteOp::DeleteRange { keys: any_keys(random), return_previous: false },
        1 => WriteOp::RevokeLease { lease: 7 },
        2..5 => WriteOp::GrantLease { lease: 7, ttl_ms: 1_000 },
        5..10 => lend(&key, 7),
        10..18 => delete(&key),
        18..24 => {
            // One key may be removed and created again within a revision.
            let other = any_key(random);
            let ops = [delete(&key), put(&other, "t"), put(&any_key(random), "u")];
            let success = ops.map(Step::Write).into();
            WriteOp::Transaction(Box::new(Transaction { success, ..Transaction::default() }))
        }
        _ => put(&key, &random.below(9).to_string()),
    }
}

fn any_selection(random: &mut Random, revision: u64) -> Selection {
    let mut selection = Selection::of(Range {
        limit: random.below(5),
        reverse: random.below(2) == 0,
        keys_only: random.below(5) == 0,
        count_only: random.below(5) == 0,
        revision,
        ..Range::of(any_keys(random))
    });
    selection.order = match random.below(10) {
        0 => Order::Version,
        1 => Order::CreateRevision,
        2 => Order::ModRevision,
        3 => Order::Value,
        _ => Order::Key,
    };
    let middle = revision.saturating_sub(random.below(40));
    match random.below(6) {
        0 => selection.mod_revisions = middle..=u64::MAX,
        1 => selection.create_revisions = 0..=middle,
        _ => {}
    }
    selection
}

fn expected(state: &StateMachine, then: &[KeyValue], selection: &Selection) -> OpResult {
    let range = &selection.range;
    let mut entries = then.to_vec();
    entries.retain(|entry| entry.key >= range.keys.start());
    entries.retain(|entry| range.keys.end().is_none_or(|end| entry.key < end));
    let count = entries.len() as u64;
    entries.retain(|entry| selection.mod_revisions.contains(&entry.mod_revision));
    entries.retain(|entry| selection.create_revisions.contains(&entry.create_revision));
    entries.retain(|_| !range.count_only);
    let field = |entry: &KeyValue| match selection.order {
        Order::Key => entry.key.to_vec(),
        Order::Version => entry.version.to_be_bytes().to_vec(),
        Order::CreateRevision => entry.create_revision.to_be_bytes().to_vec(),
        Order::ModRevision => entry.mod_revision.to_be_bytes().to_vec(),
        Order::Value => entry.value.to_vec(),
    };
    if range.reverse {
        entries.sort_by_key(|entry| std::cmp::Reverse(field(entry)));
    } else {
        entries.sort_by_key(field);
    }
    let more = range.limit > 0 && entries.len() as u64 > range.limit;
    if more {
        entries.truncate(usize::try_from(range.limit).unwrap());
    }
    if range.keys_only {
        entries.iter_mut().for_each(|entry| entry.value.clear());
    }
    let index = state.applied().0;
    Ok(Success::Range { revision: state.revision(), index, entries, count, more })
}

fn check_reads(state: &StateMachine, model: &Model, counts: &mut Counts, random: &mut Random) {
    let kept = state.revision().saturating_sub(state.history().oldest());
    let back = random.below(kept + 1) >> random.below(8);
    let revision = state.revision() - back;
    let then = model.get(&revision).unwrap();
    let selection = any_selection(random, revision);
    let range = &selection.range;
    let known = counts.nearest(range, state.revision());
    let found = state.select(&selection, known).map(whole);
    assert_eq!(found, expected(state, then, &selection), "{selection:?} after {known:?}");
    let hurried = state.select_within(&selection, known, random.below(60));
    assert!(
        hurried.is_none_or(|hurried| hurried.map(whole) == found),
        "{selection:?} is cut short"
    );
    found.iter().for_each(|found| counts.remember(range, found, 0));
    let page = state.range(range, at_most(100));
    assert_eq!(page, expected(state, then, &Selection::of(range.clone())), "{range:?}");
    let key = bytes(&any_key(random));
    let got = state.get(&Get { key: key.clone(), revision, ..Get::default() });
    let Ok(Success::Get { entry, .. }) = got else { panic!("{got:?}") };
    assert_eq!(entry.as_ref(), then.iter().find(|entry| entry.key == key));
}

fn check_events(state: &mut StateMachine, model: &Model, from: u64) {
    state.open_history(from);
    for change in state.history().from(from).filter(|change| change.kind() == EventKind::Put) {
        let entry = change.event(false).entry;
        assert!(model.get(&change.revision()).unwrap().contains(&entry), "{entry:?}");
    }
}

fn sent_as_snapshot(state: &StateMachine) -> StateMachine {
    let mut builder = Builder::new();
    builder.add_chunk(&state.chunk(&Bytes::new(), usize::MAX).bytes).unwrap();
    builder.finish().unwrap()
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn old_revisions_match_a_plain_model_through_compactions_restarts_and_snapshots() {
    for seed in 0..24 {
        println!("seed {seed}");
        let random = &mut Random::new(seed);
        let mut node = Node::of(keeping(2_000 << (seed % 8)).state);
        let mut model = Model::new();
        let mut counts = Counts::default();
        let mut hashes = BTreeMap::from([(1, Ok(0))]);
        model.insert(1, vec![]);
        for _ in 0..1_000 {
            let replica = &mut node.replica;
            let _ = replica.write(any_write(random));
            hashes.insert(replica.revision(), replica.state.keys_hash(0));
            model.insert(replica.revision(), replica.list(b"", None, at_most(100)).entries);
            let revision = replica.revision().saturating_sub(random.below(200));
            match random.below(300) {
                0 => drop(replica.write(WriteOp::Compact { revision })),
                1..3 => node = Node::of(sent_as_snapshot(&replica.state)),
                3..5 => node.restart(),
                5..15 => replica.state.close_history(),
                15..30 => check_events(&mut replica.state, &model, revision),
                30..150 => replica.state.trim_history(),
                150..180 if revision >= replica.state.history().oldest() => {
                    assert_eq!(Some(&replica.state.keys_hash(revision)), hashes.get(&revision));
                }
                _ => {}
            }
            check_reads(&node.replica.state, &model, &mut counts, random);
        }
    }
}

#[test]
fn an_old_revision_takes_few_steps_however_much_changed_since() {
    let mut replica = keeping(64 << 20);
    for key in ["a/busy", "a/quiet", "a/removed"] {
        replica.write(put(key, "old")).unwrap();
    }
    let range = Range { revision: replica.revision(), ..Range::of(KeyRange::prefix("a/")) };
    let selection = Selection::of(range);
    let then = entries(replica.state.select(&selection, None).map(whole));
    for _ in 0..10_000 {
        for op in [put("a/busy", "new"), put("b", "other"), delete("b")] {
            replica.write(op).unwrap();
        }
    }
    replica.write(delete("a/removed")).unwrap();
    for state in [&replica.state, &sent_as_snapshot(&replica.state)] {
        assert_eq!(entries(state.select_within(&selection, None, 100).unwrap().map(whole)), then);
    }
    replica.write(WriteOp::Compact { revision: replica.revision() }).unwrap();
    replica.state.trim_history();
    replica.state.trim_history();
    assert!(replica.state.history().indexed() <= 256, "the index shrinks with the history");
}

#[test]
fn an_old_revision_takes_few_steps_however_much_was_removed_before_it() {
    let mut replica = keeping(64 << 20);
    let key = |number: u64| format!("q/{number:05}");
    (0..20_000).for_each(|number| drop(replica.write(put(&key(number), "v")).unwrap()));
    let is_left = |number: &u64| number % 1_000 == 7;
    for number in (0..20_000).filter(|number| !is_left(number)) {
        replica.write(delete(&key(number))).unwrap();
    }
    let revision = replica.revision();
    for number in (0..20_000).filter(is_left).step_by(2) {
        for op in [delete(&key(number)), put(&key(number + 1), "new"), delete(&key(number + 1))] {
            replica.write(op).unwrap();
        }
    }
    for state in [&replica.state, &sent_as_snapshot(&replica.state)] {
        for reverse in [false, true] {
            let keys = KeyRange::between(key(1_000), key(17_000));
            let selection = Selection::of(Range { revision, reverse, ..Range::of(keys) });
            let found = entries(state.select_within(&selection, None, 4_000).unwrap().map(whole));
            let mut expected: Vec<_> = (1_000..17_000).filter(is_left).map(key).collect();
            if reverse {
                expected.reverse();
            }
            assert_eq!(found.into_iter().map(|entry| entry.key).collect::<Vec<_>>(), expected);
        }
    }
}

#[test]
fn large_deletes_take_little_of_the_index_and_can_be_read_back_from_any_key() {
    let mut replica = keeping(2 << 20);
    let key = |number: u64| format!("k/{number:04}");
    let mut states = vec![];
    for (start, end) in [(100, 1_500), (0, 700), (650, 2_000)] {
        (start..end).for_each(|number| drop(replica.write(put(&key(number), "v")).unwrap()));
        states.push((replica.revision(), start..end));
        let keys = KeyRange::between(key(start), key(end));
        replica.write(WriteOp::DeleteRange { keys, return_previous: false }).unwrap();
    }
    assert!(replica.state.history().indexed() < 100);
    for state in [&replica.state, &sent_as_snapshot(&replica.state)] {
        for ((revision, numbers), from) in states.iter().cycle().zip((0..2_000).step_by(37)) {
            let (revision, reverse) = (*revision, from % 2 == 0);
            let keys = KeyRange::between(key(from), key(from + 600));
            let selection = Selection::of(Range { revision, reverse, ..Range::of(keys) });
            let found = entries(state.select(&selection, None).map(whole));
            let mut expected: Vec<_> =
                (from..from + 600).filter(|it| numbers.contains(it)).map(key).collect();
            if reverse {
                expected.reverse();
            }
            assert_eq!(found.into_iter().map(|entry| entry.key).collect::<Vec<_>>(), expected);
        }
    }
}

#[test]
fn only_the_first_page_of_a_large_range_counts_all_keys() {
    let mut replica = keeping(64 << 20);
    for number in 0..12_000 {
        replica.write(put(&format!("a/{number}"), "v")).unwrap();
    }
    let fixed = replica.revision();
    for (revision, reverse) in [(0, false), (0, true), (fixed, false), (fixed, true)] {
        let range = Range { revision, reverse, limit: 100, ..Range::of(KeyRange::prefix("a/")) };
        let mut selection = Selection::of(range);
        let mut counts = Counts::default();
        assert!(replica.state.select_within(&selection, None, 250).is_none());
        let mut page = replica.state.select(&selection, None).map(whole);
        for left in (100..=12_000).rev().step_by(100) {
            assert_matches!(page, Ok(Success::Range { count, .. }) if count == left);
            counts.remember(&selection.range, page.as_ref().unwrap(), 0);
            selection.range = selection.range.beyond(&entries(page).last().unwrap().key);
            replica.write(put("b", "meanwhile")).unwrap();
            let known = counts.nearest(&selection.range, replica.revision());
            page = replica.state.select_within(&selection, known, 250).unwrap().map(whole);
        }
    }
}
