//! Flips bits that are drawn from all bytes of the history, of the keys, and of the stored records.
//! `src/store/README.md` claims what these tests show.

use quorate_protocol::random::Random;
use quorate_protocol::types::{ClusterId, Member, Membership, Moment, NodeId};
use quorate_protocol::wire::client::{EventKind, Get, KeyRange, Range, Watch, WatchOp, Watched};

use super::*;
use crate::kv::bit_flip::BitFlip;
use crate::kv::record::Name;
use crate::kv::{Builder, Record, RecordError, Step, Transaction, backup};
use crate::watch::{Bounds, Notice, Publisher, StreamNotice, StreamOp};

const FLIPS: u64 = 2_000;
const HISTORY_BYTES: u64 = 24_000;

/// A state of a cluster of `members`, whose history has all kinds of changes and has evicted some.
fn busy(members: u64) -> Replica {
    let mut replica = Replica::default();
    let members = (1..=members).map(|id| Member::voter(NodeId(id), "peer", "client"));
    replica.state.apply(&at(1, Payload::Membership(Membership::of(members.collect()))));
    replica.apply(&Command::KeepHistory { bytes: HISTORY_BYTES, stores_prefixes: true }).unwrap();
    let session = replica.open(60_000, 4);
    replica.write(WriteOp::GrantLease { lease: 1, ttl_ms: 60_000 }).unwrap();
    replica.write(put("quiet", "is written once")).unwrap();
    let mut random = Random::new(1);
    for id in 1..=130 {
        replica.apply(&Command::Time { unix_ms: id / 8 * 100 }).unwrap();
        replica.write_as(session, id, id - 1, any_write(&mut random)).unwrap();
    }
    assert!(replica.state.history().oldest() > 2);
    replica.state.trim_history();
    replica
}

fn any_write(random: &mut Random) -> WriteOp {
    let mut key = || {
        let number = random.below(24);
        format!(
            "{}/{number}{}",
            number % 3,
            if number < 4 { "-long".repeat(9) } else { String::new() }
        )
    };
    let [one, other] = [key(), key()];
    match random.below(20) {
        0 => WriteOp::DeleteRange {
            keys: KeyRange::prefix(bytes(&one[..1])),
            return_previous: false,
        },
        1..=3 => delete(&one),
        4 => lend(&one, 1),
        5 | 6 => if_a_exists(vec![], vec![put(&one, "first"), put(&other, "second")]),
        7 => put(&one, &"large".repeat(60)),
        number => put(&one, &"v".repeat(usize::try_from(number * 3).unwrap())),
    }
}

/// What a watch of all keys gets: its events, and whether it is ended as compacted.
fn watched(state: &mut StateMachine, from_revision: u64, is_stream: bool) -> (Vec<String>, bool) {
    let bounds = Bounds { part_events: 16, ..Bounds::default() };
    let mut publisher = Publisher::of(state, bounds, 0);
    let keys = Watched::Range { start: bytes("0"), end: Bytes::new() };
    let watch = Watch { from_revision, return_previous: true, ..Watch::of(keys) };
    let mut notices = vec![if is_stream {
        publisher.stream_request(1, StreamOp::Begin(1, watch), Moment(0), state)
    } else {
        publisher.request(1, 1, &WatchOp::Begin(watch.into()), Moment(0), state)
    }];
    while publisher.has_work() {
        notices.push(publisher.catch_up(state, || true));
    }
    let mut events = Vec::new();
    for (_, notice) in notices.into_iter().flatten().flat_map(|(_, notices)| notices) {
        match notice {
            Notice::Event(event) => events.push(format!("{event:?}")),
            Notice::Stream(StreamNotice::Replayed(shared)) => {
                events.extend(shared.changes.iter().map(|it| format!("{:?}", it.event(true))));
            }
            Notice::End(failure)
            | Notice::Answer(Err(failure))
            | Notice::Stream(StreamNotice::Answer { refusal: Some(failure), .. }) => {
                assert_eq!(failure.code, ErrorCode::Compacted);
                return (events, true);
            }
            Notice::Answer(Ok(_)) | Notice::Report | Notice::Stream(_) | Notice::Wait(_) => {}
        }
    }
    (events, false)
}

fn read_all(state: &StateMachine, revision: u64) -> OpResult {
    state.range(&Range { revision, ..Range::of(KeyRange::all()) }, at_most(1_000))
}

fn is_found_by_the_scrub(replica: &Replica) -> bool {
    super::scrub::pass(replica).is_err()
}

/// Calls `check` with an intact state, a copy with one flipped bit in its history, and a revision.
fn for_each_flip_in_the_history(check: impl Fn(Replica, Replica, u64)) {
    let closed = busy(1);
    let oldest = closed.state.history().oldest();
    let mut open = closed.clone();
    open.state.open_history(oldest);
    for seed in 0..FLIPS {
        println!("seed {seed}");
        let mut random = Random::new(seed);
        let intact = if seed % 2 == 0 { closed.clone() } else { open.clone() };
        let mut damaged = intact.clone();
        assert!(damaged.state.flip_bit_in_history(&(0..=u64::MAX), random.draw()));
        check(intact, damaged, oldest + random.below(closed.revision() - oldest));
    }
}

#[test]
fn any_bit_in_the_history_is_found_by_the_scrub_and_by_each_copy() {
    for_each_flip_in_the_history(|_, damaged, _| {
        assert!(is_found_by_the_scrub(&damaged));
        assert!(damaged.state.verify().is_err());
        assert!(damaged.state.verify_for_checkpoint().is_err());
    });
}

#[test]
fn no_bit_in_the_history_stops_a_copy_that_is_encoded_before_its_check() {
    for_each_flip_in_the_history(|intact, damaged, _| {
        let records = |it: &StateMachine| {
            [it.checkpoint_records().count() as u64, it.chunk(&Bytes::new(), usize::MAX).records]
        };
        assert_eq!(records(&damaged.state), records(&intact.state));
    });
}

#[test]
fn after_any_bit_in_the_history_a_watch_gets_true_events_until_it_ends_as_compacted() {
    for_each_flip_in_the_history(|mut intact, mut damaged, from| {
        let is_stream = from % 2 == 0;
        let (right, has_ended) = watched(&mut intact.state, from, is_stream);
        assert!(!right.is_empty() && !has_ended);
        let (given, has_ended) = watched(&mut damaged.state, from, is_stream);
        assert!(if has_ended { right.starts_with(&given) } else { given == right });
        assert_eq!(has_ended, damaged.state.damage().is_some());
    });
}

#[test]
fn after_any_bit_in_the_history_an_old_read_is_true_or_compacted() {
    for_each_flip_in_the_history(|intact, damaged, revision| {
        let get =
            Get { key: bytes(&format!("0/{}", revision % 8 * 3)), revision, ..Get::default() };
        let reads = |it: &StateMachine| [it.get(&get), read_all(it, revision)];
        for (given, right) in reads(&damaged.state).into_iter().zip(reads(&intact.state)) {
            assert!(right.is_ok());
            assert!(given == right || code(&given) == Some(ErrorCode::Compacted), "{given:?}");
        }
        assert_eq!(read_all(&damaged.state, 0), read_all(&intact.state, 0));
    });
}

#[test]
fn no_write_gets_a_result_once_a_bit_has_changed_what_the_history_evicts() {
    for_each_flip_in_the_history(|mut intact, mut damaged, revision| {
        let puts = (0..8).map(|_| put("big", &"x".repeat(700)));
        for write in [WriteOp::Compact { revision }].into_iter().chain(puts) {
            let (right, given) = (intact.write(write.clone()), damaged.write(write));
            if damaged.state.damage().is_some() {
                return assert_eq!(code(&given), Some(ErrorCode::UnknownOutcome));
            }
            assert_eq!(given, right);
            assert_eq!(damaged.state.history().oldest(), intact.state.history().oldest());
        }
    });
}

#[test]
fn any_bit_in_the_keys_is_found_by_the_scrub_and_by_each_copy() {
    let intact = busy(1);
    let keys: Vec<Bytes> = intact.state.data().map().iter().map(|(key, _)| key.bytes()).collect();
    for seed in 0..FLIPS {
        let mut state = intact.state.clone();
        BitFlip::among(Random::new(seed).draw(), |flip| {
            let mut misnamed = None;
            for key in &keys {
                flip.item(state.map_mut().get_mut(key).unwrap().2, true);
                misnamed = misnamed.or(flip.bytes(key).map(|name| (key, name)));
            }
            misnamed.into_iter().for_each(|(key, name)| state.map_mut().misname(key, &name));
        });
        assert!(state.verify().is_err() && state.verify_for_checkpoint().is_err(), "seed {seed}");
        assert!(is_found_by_the_scrub(&Replica { state }), "seed {seed}");
    }
}

fn load(mut builder: Builder, records: &[Record]) -> Result<StateMachine, RecordError> {
    records.iter().try_for_each(|record| builder.add(&record.name, &record.value))?;
    builder.finish()
}

/// Flips a bit of the records, as if before their checksum was computed. Returns whether it is in one
/// of the history's chunks.
fn flip_in_records(records: &mut [Record], bit: u64) -> bool {
    let mut is_in_history = false;
    BitFlip::among(bit, |flip| {
        for Record { name, value } in &mut *records {
            let is_history = matches!(Name::parse(name), Some(Name::History(_)));
            if let Some(flipped) = flip.bytes(name) {
                *name = flipped.into();
            }
            if let Some(flipped) = flip.bytes(value) {
                *value = flipped.into();
                is_in_history = is_history;
            }
        }
    });
    is_in_history
}

fn puts_from(state: &StateMachine, revision: u64) -> Vec<(u64, Vec<u8>)> {
    let puts = state.history().from(revision).filter(|change| change.kind() == EventKind::Put);
    puts.map(|change| (change.revision(), change.key().to_vec())).collect()
}

#[test]
fn a_bit_in_the_records_never_changes_a_key_and_in_the_history_never_stops_a_single_node() {
    let intact = busy(1).state;
    let oldest = intact.history().oldest();
    let records: Vec<Record> = intact.checkpoint_records().collect();
    let mut doubted = 0;
    for seed in 0..2 * FLIPS {
        println!("seed {seed}");
        let mut records = records.clone();
        let is_in_history = flip_in_records(&mut records, Random::new(seed).draw());
        let Ok(mut state) = load(Builder::new(), &records) else {
            assert!(!is_in_history);
            continue;
        };
        assert_eq!(read_all(&state, 0), read_all(&intact, 0));
        let has_ended = watched(&mut state, oldest, seed % 2 == 0).1;
        if state.history().was_doubted() {
            doubted += 1;
            assert!(has_ended);
            assert_eq!(code(&read_all(&state, oldest)), Some(ErrorCode::Compacted));
        } else if is_in_history {
            assert_eq!(puts_from(&state, oldest), puts_from(&intact, oldest));
        }
        assert_eq!(state.verify(), Ok(()));
    }
    assert!(doubted > FLIPS / 4, "{doubted}");
}

#[test]
fn a_history_that_cannot_be_decoded_is_refused_by_a_read_back_and_by_a_replica() {
    for members in [1, 3] {
        let mut records: Vec<Record> = busy(members).state.checkpoint_records().collect();
        assert!(load(Builder::verifying(), &records).is_ok());
        records.last_mut().unwrap().value.truncate(9);
        assert!(load(Builder::verifying(), &records).is_err());
        let loaded = load(Builder::new(), &records);
        assert_eq!(loaded.is_ok(), members == 1);
        assert!(load(Builder::new().for_backup(), &records).is_ok());
        if let Ok(state) = loaded {
            let mut replica = Replica { state };
            replica.write(put("0/new", "in the chunk of the gap")).unwrap();
            assert!(replica.reloaded().state.history().was_doubted());
        }
    }
}

/// A copy of a state whose history has a flipped bit in the name of a new key, stored unchecked.
fn with_misnamed_change(replica: &mut Replica) -> Replica {
    replica.write(put("0/unique", "new")).unwrap();
    let mut records: Vec<Record> = replica.state.checkpoint_records().collect();
    let last = &mut records.last_mut().unwrap().value;
    let mut flipped = last.to_vec();
    flipped[last.windows(6).position(|it| it == b"unique").unwrap()] ^= 1;
    *last = flipped.into();
    Replica { state: load(Builder::new(), &records).unwrap() }
}

#[test]
fn a_replica_with_a_doubted_history_gives_the_same_results_and_serves_all_later_changes() {
    let mut intact = busy(3);
    let mut damaged = with_misnamed_change(&mut intact);
    let loaded = damaged.revision();
    assert_eq!(damaged.state.history().lost_before(), Some(loaded));
    let mut random = Random::new(2);
    for _ in 0..150 {
        let revision = intact.state.history().oldest() + random.below(2) - 1;
        let steps = vec![Step::Require(revision)];
        let old_read =
            Transaction { compare: vec![], success: steps, failure: vec![], upfront: None };
        for write in [any_write(&mut random), WriteOp::Transaction(Box::new(old_read))] {
            assert_eq!(damaged.write(write.clone()), intact.write(write));
        }
        damaged.state.trim_history();
        let essence = |it: &Replica| (it.state.hash(), it.state.history().fingerprint());
        assert_eq!(essence(&damaged), essence(&intact));
        let first = loaded.max(intact.state.history().oldest());
        assert_eq!(read_all(&damaged.state, first), read_all(&intact.state, first));
        let events = |it: &Replica| watched(&mut it.state.clone(), first + 1, false);
        assert_eq!(events(&damaged), events(&intact));
    }
    assert_eq!(damaged.state.history().lost_before(), None);
    assert!(!damaged.reloaded().state.history().was_doubted());
}

#[test]
fn a_watch_skips_no_doubted_change_as_quiet() {
    let mut intact = busy(3);
    let damaged = with_misnamed_change(&mut intact);
    let (from, to) = (intact.state.history().oldest(), intact.revision());
    let is_quiet = |it: &Replica| it.state.quiet_within(b"z", None, from, to).is_some();
    assert_eq!([is_quiet(&intact), is_quiet(&damaged)], [true, false]);
}

#[test]
fn a_wrong_revision_at_the_end_of_a_stored_chunk_does_not_move_the_start_of_the_history() {
    let mut intact = Replica::after((0..300).map(|number| put(&format!("{number}"), "")));
    let mut damaged = intact.clone();
    // The first chunk ends with revision 257. Its own four numbers come before that of the change.
    damaged.state.flip_bit_in_history(&(257..=257), 4 * 64 + 40);
    let mut damaged = damaged.reloaded();
    assert!(damaged.state.history().was_doubted());
    let smaller = Command::KeepHistory { bytes: 20_000, stores_prefixes: true };
    assert_eq!(damaged.apply(&smaller), intact.apply(&smaller));
    assert_eq!([&damaged, &intact].map(|it| it.state.history().oldest()), [258; 2]);
}

#[test]
fn any_bit_in_a_snapshot_or_a_backup_is_refused() {
    let state = busy(3).state;
    let piece = state.chunk(&Bytes::new(), usize::MAX).bytes;
    let file = backup::Writer::base(state, "name", ClusterId(1), "1").collect::<Vec<_>>().concat();
    let read = |mut rest: &[u8]| {
        let from =
            |to: &mut [u8]| std::io::Read::read_exact(&mut rest, to).map_err(|it| it.to_string());
        backup::Reader::new(from)?.state(drop).map(drop)
    };
    assert_eq!((Builder::new().add_chunk(&piece), read(&file)), (Ok(()), Ok(())));
    for seed in 0..FLIPS / 4 {
        BitFlip::among(Random::new(seed).draw(), |flip| {
            assert!(flip.bytes(&piece).is_none_or(|it| Builder::new().add_chunk(&it).is_err()));
            assert!(flip.bytes(&file).is_none_or(|it| read(&it).is_err()), "seed {seed}");
        });
    }
}
