//! Tests of a history with a retention: its limits, and its values in files.

use std::sync::Arc;

use quorate_protocol::random::Random;
use quorate_protocol::wire::client::{Get, KeyRange, Range};

use super::history::{entries, keeping};
use super::*;
use crate::kv::{
    Builder, Limit, MemoryFiles, Order, ReadOp, Retention, Selection, Spill, Step, Transaction,
    Writer,
};

const MINUTE: u64 = 60_000;
const ROOMY: Retention = Retention {
    recent_ms: 10 * MINUTE,
    recent_bytes: 1 << 30,
    removal_bytes: 1 << 30,
    memory_bytes: 1 << 30,
    quota_bytes: 1 << 30,
};

fn retaining(bound: u64, retention: Retention) -> Replica {
    let mut replica = keeping(bound);
    replica.apply(&Command::Retain(retention)).unwrap();
    replica
}

/// Each value differs from all others.
fn write(replica: &mut Replica, key: &str, bytes: usize) -> u64 {
    let number = replica.revision().to_string();
    let value = number.clone() + &".".repeat(bytes - number.len());
    replica.write(put(key, &value)).unwrap();
    replica.revision()
}

fn delete_prefix(replica: &mut Replica, prefix: &'static str) -> u64 {
    let keys = KeyRange::prefix(prefix);
    replica.write(WriteOp::DeleteRange { keys, return_previous: false }).unwrap();
    replica.revision()
}

fn oldest(replica: &Replica) -> u64 {
    replica.state.history().oldest()
}

fn all_at(state: &StateMachine, revision: u64) -> Vec<KeyValue> {
    entries(state.range(&Range { revision, ..Range::of(KeyRange::all()) }, at_most(usize::MAX)))
}

fn restarted(state: &StateMachine, files: &Arc<MemoryFiles>) -> StateMachine {
    state.checkpoint_values().write(&**files, Writer::Checkpoint, |_| Ok(())).unwrap();
    let mut builder = Builder::of_checkpoint(Arc::clone(files) as _);
    state.checkpoint_records().try_for_each(|it| builder.add(&it.name, &it.value)).unwrap();
    let loaded = builder.finish().unwrap();
    loaded.current_values().load().unwrap();
    loaded
}

fn sent(state: &StateMachine, files: &Arc<MemoryFiles>) -> StateMachine {
    let mut builder = Builder::of_snapshot(Arc::clone(files) as _);
    builder.add_chunk(&state.chunk(&Bytes::new(), usize::MAX).bytes).unwrap();
    builder.finish().unwrap()
}

#[test]
fn recent_changes_outlast_the_size_limit_and_old_ones_shrink_back_to_it() {
    let mut replica = retaining(50_000, ROOMY);
    let minutes: Vec<u64> = (0..15)
        .map(|_| {
            replica.advance(MINUTE);
            (0..100).map(|_| write(&mut replica, "a", 1_000)).min().unwrap()
        })
        .collect();
    assert_eq!(oldest(&replica), minutes[4]);
    assert_eq!(replica.state.history().reach().seconds, 600);
    replica.advance(60 * MINUTE);
    assert!((48_000..=50_000).contains(&replica.state.history().bytes()));
}

#[test]
fn recent_changes_end_at_their_limits_of_size_and_of_memory() {
    let history_with = |retention| {
        let mut replica = retaining(50_000, retention);
        (0..2_000).for_each(|_| _ = write(&mut replica, "a", 1_000));
        (replica.state.history().bytes(), replica.state.history().memory_bytes())
    };
    let (bytes, _) = history_with(Retention { recent_bytes: 300_000, ..ROOMY });
    assert!((298_000..=300_000).contains(&bytes), "{bytes}");
    let (bytes, memory) = history_with(Retention { memory_bytes: 100_000, ..ROOMY });
    assert!((99_000..=100_000).contains(&memory) && bytes > 4 * memory, "{bytes}, {memory}");
}

#[test]
fn the_reach_has_the_time_of_the_newest_lost_change_and_the_limit_that_took_it() {
    let write_at = |replica: &mut Replica, minute: u64, count: u64| {
        replica.apply(&Command::Time { unix_ms: minute * MINUTE }).unwrap();
        (0..count).for_each(|_| _ = write(replica, "a", 1_000));
        let cut = replica.state.history().reach().cut;
        cut.map(|cut| (cut.unix_ms / MINUTE, cut.limit))
    };
    for (retention, limit) in [
        (Retention { memory_bytes: 30_000, ..ROOMY }, Limit::Memory),
        (Retention { recent_bytes: 100_000, ..ROOMY }, Limit::Size),
    ] {
        let mut replica = retaining(50_000, retention);
        assert_eq!(write_at(&mut replica, 1, 10), None, "a young history has lost nothing");
        assert_eq!(write_at(&mut replica, 2, 500), Some((2, limit)));
        assert_eq!(replica.reloaded().state.history().reach(), replica.state.history().reach());
        replica.write(WriteOp::Compact { revision: replica.revision() }).unwrap();
        assert_eq!(write_at(&mut replica, 3, 1), None, "a client has asked for that");
    }
    // After a pause, the oldest change is new although only old ones have gone.
    let mut replica = retaining(50_000, ROOMY);
    write_at(&mut replica, 1, 10);
    replica.advance(60 * MINUTE);
    assert_eq!(write_at(&mut replica, 61, 100).map(|(minute, _)| minute), Some(1));
    assert_eq!(replica.state.history().reach().age_ms(62 * MINUTE), MINUTE);

    let mut small = keeping(50_000);
    write_at(&mut small, 1, 5);
    small.write(WriteOp::Compact { revision: small.revision() }).unwrap();
    assert_eq!(small.reloaded().state.history().reach().cut, None);
}

#[test]
fn one_large_delete_does_not_empty_the_history_until_it_is_old_or_the_quota_needs_its_memory() {
    let tight = Retention { recent_bytes: 0, memory_bytes: 50_000, quota_bytes: 2 << 20, ..ROOMY };
    let deleted = || {
        let mut replica = retaining(50_000, tight);
        (0..3_000).for_each(|key| _ = write(&mut replica, &format!("k/{key}"), 100));
        let before = oldest(&replica);
        let revision = delete_prefix(&mut replica, "k/");
        assert!(oldest(&replica) <= before + 10);
        assert_eq!(all_at(&replica.state, revision - 1).len(), 3_000);
        (replica, revision)
    };
    let (mut replica, revision) = deleted();
    (0..20).for_each(|key| _ = write(&mut replica, &format!("few/{key}"), 100));
    delete_prefix(&mut replica, "few/");
    replica.advance(9 * MINUTE);
    assert!(oldest(&replica) < revision);
    (0..20).for_each(|_| replica.advance(MINUTE));
    assert!(oldest(&replica) > revision && replica.state.history().bytes() <= 50_000);
    let (mut replica, revision) = deleted();
    (0..20).for_each(|key| _ = write(&mut replica, &format!("new/{key}"), 100_000));
    assert!(oldest(&replica) > revision);
}

#[test]
fn replaced_values_leave_memory_although_a_copy_of_the_state_has_them() {
    let files = Arc::new(MemoryFiles::default());
    let mut spill = Spill::new(Arc::clone(&files) as _, 0);
    let mut replica = retaining(0, ROOMY);
    write(&mut replica, "a", 1_000);
    let copy = replica.state.point_in_time();
    let then = all_at(&copy, 0);
    write(&mut replica, "a", 2_000);
    write(&mut replica, "a", 3_000);
    spill.add(replica.state.take_replaced(), u64::MAX).unwrap();
    assert_eq!(MemoryFiles::bytes(&files), (1_000, 1_000), "nothing had the second value");
    assert!(!copy.data().map().get(b"a").unwrap().value.is_in_memory());
    assert_eq!(all_at(&copy, 0), then);
    drop(copy);
    assert_eq!(MemoryFiles::bytes(&files), (1_000, 0));
}

#[test]
fn a_snapshot_cannot_name_a_file() {
    let files = Arc::new(MemoryFiles::default());
    let mut replica = retaining(50_000, ROOMY);
    write(&mut replica, "a", 1_000);
    restarted(&replica.state, &files);
    let mut builder = Builder::of_snapshot(files);
    let added =
        replica.state.checkpoint_records().try_for_each(|it| builder.add(&it.name, &it.value));
    assert!(added.unwrap_err().0.contains("names a file"));
}

/// One replica never stops. The other spills, restarts and receives snapshots.
#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn replicas_evict_alike_and_read_alike_wherever_their_values_are() {
    for seed in 0..12 {
        let random = &mut Random::new(seed);
        let files = Arc::new(MemoryFiles::default());
        let mut spill = Spill::new(Arc::clone(&files) as _, 2_000);
        let [mut steady, mut other] = [(); 2].map(|()| keeping(20_000));
        let mut changes = Vec::new();
        for _ in 0..1_500 {
            let command = any_command(random);
            let before = all_at(&steady.state, 0);
            assert_eq!(steady.apply(&command), other.apply(&command));
            let after = all_at(&steady.state, 0);
            let changed = before
                .iter()
                .filter(|it| !after.contains(it))
                .chain(after.iter().filter(|it| !before.contains(it)));
            changes.extend(changed.map(|entry| (entry.key.clone(), steady.revision())));
            match random.below(60) {
                0 => other.state = restarted(&other.state, &files),
                1 => other.state = sent(&other.state, &files),
                2 => files.retire(),
                3..30 => other.state.trim_history(),
                30..35 => {
                    let room = random.below(3) * 500;
                    assert!(spill.add(other.state.take_replaced(), room).unwrap() as u64 <= room);
                }
                _ => _ = spill.add(other.state.take_replaced(), u64::MAX).unwrap(),
            }
            let [one, two] = [&steady, &other].map(|it| it.state.history().fingerprint());
            assert_eq!((one, steady.state.hash()), (two, other.state.recompute_hash()));
            let revision = oldest(&steady).min(steady.revision());
            assert_eq!(all_at(&steady.state, revision), all_at(&other.state, revision));
            let [start, end] = [(); 2].map(|()| any_key(random));
            let quiet =
                other.state.quiet_from(start.as_bytes(), Some(end.as_bytes()))..oldest(&other);
            let is_missed = |(key, at): &(Bytes, u64)| {
                (start.as_bytes()..end.as_bytes()).contains(&&key[..]) && quiet.contains(at)
            };
            assert!(!changes.iter().any(is_missed), "seed {seed}: {start} to {end}");
        }
    }
}

fn any_key(random: &mut Random) -> String {
    format!("{}/{}", random.below(4), random.below(8))
}

fn any_command(random: &mut Random) -> Command {
    let op = match random.below(100) {
        0 => {
            let [recent_bytes, removal_bytes, memory_bytes, quota_bytes] =
                [(); 4].map(|()| random.below(60_000));
            let recent_ms = random.below(MINUTE);
            return Command::Retain(Retention {
                recent_ms,
                recent_bytes,
                removal_bytes,
                memory_bytes,
                quota_bytes,
            });
        }
        1..15 => return Command::Clock { advance_ms: random.below(5_000), renewed: vec![] },
        15..18 => {
            let keys = KeyRange::Prefix(random.below(4).to_string().into());
            WriteOp::DeleteRange { keys, return_previous: false }
        }
        18..25 => delete(&any_key(random)),
        _ => put(&any_key(random), &format!("{:.<1$}", random.below(999), 100 << random.below(4))),
    };
    Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1 << 20, op }
}

/// Two replicas with `a` written at revisions 2 to 9. The first has lost the values of 2 to 4.
fn damaged_and_sound() -> (Replica, Replica, Arc<MemoryFiles>) {
    let files = Arc::<MemoryFiles>::default();
    let mut spill = Spill::new(Arc::clone(&files) as _, 0);
    let [mut damaged, mut sound] = [(); 2].map(|()| retaining(50_000, ROOMY));
    for revision in 2..10 {
        write(&mut sound, "a", 1_000);
        write(&mut damaged, "a", 1_000);
        spill.add(damaged.state.take_replaced(), u64::MAX).unwrap();
        if revision == 5 {
            files.spoil();
        }
    }
    (damaged, sound, files)
}

#[test]
fn a_read_of_a_lost_value_is_compacted_and_later_revisions_are_not() {
    let at = |revision| Range { revision, ..Range::of(KeyRange::all()) };
    let by_value = Selection { order: Order::Value, ..Selection::of(at(4)) };
    for read in [
        ReadOp::Get(Get { key: bytes("a"), revision: 4, ..Get::default() }),
        ReadOp::Range(Box::new(at(4)), at_most(9), None),
        ReadOp::Select(Box::new(Selection::of(at(4)))),
        ReadOp::Select(Box::new(by_value)),
    ] {
        let (damaged, sound, _) = damaged_and_sound();
        let failure = damaged.state.read(&read).unwrap_err();
        assert_eq!((failure.code, failure.revision), (ErrorCode::Compacted, Some(5)));
        assert_eq!(damaged.state.history().lost_before(), Some(5));
        assert_eq!(all_at(&damaged.state, 5), all_at(&sound.state, 5));
    }
}

#[test]
fn replicas_that_lack_old_values_decide_and_evict_like_the_others() {
    let (damaged, sound, files) = damaged_and_sound();
    let follower = sent(&damaged.state, &files);
    follower.current_values().load().unwrap();
    let again = restarted(&follower, &files);
    assert_eq!([&follower, &again].map(|it| it.history().lost_before()), [Some(5); 2]);
    let success = vec![Step::Require(2), Step::Write(put("copy", "x"))];
    let op = WriteOp::Transaction(Box::new(Transaction { success, ..Transaction::default() }));
    let ends = [damaged.state, follower, again, sound.state].map(|state| {
        let mut replica = Replica { state };
        replica.write(op.clone()).unwrap();
        replica.advance(60 * MINUTE);
        (0..44).for_each(|_| _ = write(&mut replica, "a", 1_000));
        (replica.state.hash(), replica.state.history().fingerprint(), oldest(&replica))
    });
    assert!(ends[0].2 > 2 && ends.iter().all(|end| *end == ends[0]), "{ends:?}");
}
