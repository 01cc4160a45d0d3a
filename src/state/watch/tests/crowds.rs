//! Many connections together, and watches that the history has moved past.

use std::assert_matches;

use quorate_protocol::wire::client::{Delete, Op, Put, Transaction};

use super::*;
use crate::kv::Retention;

fn apply(state: &mut StateMachine, command: &Command) {
    let payload = Payload::Command(command.encode());
    state.apply(&Entry { term: Term(1), index: state.applied().next(), payload });
}

fn write(state: &mut StateMachine, op: WriteOp) {
    apply(state, &Command::Write { session: 0, id: 0, acked: 0, value_bytes: 100, op });
}

fn put(state: &mut StateMachine, key: &'static str, times: usize) {
    let op = WriteOp::Put { key: key.into(), value: "v".into(), return_previous: false, lease: 0 };
    (0..times).for_each(|_| write(state, op.clone()));
}

fn keeping(bytes: u64) -> StateMachine {
    let mut state = StateMachine::new();
    apply(&mut state, &Command::KeepHistory { bytes, stores_prefixes: true });
    state
}

fn begin(prefix: &'static str, from_revision: u64) -> StreamOp {
    StreamOp::Begin(1, Wanted { from_revision, ..Wanted::of(Watched::Prefix(prefix.into())) })
}

/// The connections whose watch has ended or was refused.
fn ended(notices: Notices) -> Vec<u64> {
    let is_end = |(_, notice): &(u64, Notice)| {
        matches!(
            notice,
            Notice::End(_) | Notice::Stream(StreamNotice::Answer { refusal: Some(_), .. })
        )
    };
    notices.into_iter().filter(|(_, all)| all.iter().any(is_end)).map(|(at, _)| at).collect()
}

#[test]
fn a_stream_of_quiet_keys_starts_before_the_history_but_not_before_a_compaction() {
    let mut state = keeping(2_000);
    let mut publisher = Publisher::of(&mut state, Bounds::default(), 0);
    ["quiet/a", "written/a", "deleted/a"].into_iter().for_each(|key| put(&mut state, key, 1));
    let from = state.revision() + 1;
    put(&mut state, "written/b", 2);
    write(&mut state, WriteOp::Delete { key: "deleted/a".into(), return_previous: false });
    put(&mut state, "busy", 100);
    let mut connections = 1..;
    let mut starts = |state: &mut StateMachine, prefix| {
        let connection = connections.next().unwrap();
        ended(publisher.stream_request(connection, begin(prefix, from), Moment(0), state))
            .is_empty()
    };
    let prefixes = ["quiet/", "absent/", "written/", "deleted/"];
    assert_eq!(prefixes.map(|prefix| starts(&mut state, prefix)), [true, true, false, false]);
    write(&mut state, WriteOp::Compact { revision: from + 1 });
    assert!(!starts(&mut state, "quiet/"));
}

/// The events that a stream of `a/` gets if it begins at the revision of `last`, which is evicted by
/// then. `None` if the watch ends.
fn resumed_at(last: Vec<Op>, filters: Vec<EventKind>) -> Option<Vec<(EventKind, Bytes, u64)>> {
    let mut state = keeping(2_000);
    let mut publisher = Publisher::of(&mut state, Bounds::default(), 0);
    ["a/1", "a/2", "b"].into_iter().for_each(|key| put(&mut state, key, 1));
    let all = Op::Transaction(Transaction { success: last, ..Transaction::default() });
    write(&mut state, WriteOp::from_op(&all).unwrap());
    let from_revision = state.revision();
    put(&mut state, "busy", 100);
    put(&mut state, "a/1", 1);
    drop(publisher.publish(&state, || true));
    state.trim_history();
    assert!(state.history().oldest_here() > from_revision);
    let keys = Watched::Prefix("a/".into());
    let wanted = Wanted { from_revision, filters, return_previous: true, ..Wanted::of(keys) };
    let mut all =
        vec![publisher.stream_request(1, StreamOp::Begin(1, wanted), Moment(0), &mut state)];
    while publisher.has_work() {
        all.push(publisher.catch_up(&state, || true));
    }
    let notices = all.into_iter().flatten().flat_map(|(_, notices)| notices);
    let events = notices.flat_map(|(_, notice)| match notice {
        Notice::Stream(StreamNotice::Replayed(events)) => events.events(0).collect(),
        _ => Vec::new(),
    });
    let facts = events.map(|event| (event.kind, event.entry.key, event.entry.version)).collect();
    (publisher.count() == 1).then_some(facts)
}

#[test]
fn a_stream_gets_the_events_of_its_first_revision_although_that_was_evicted() {
    let set = |key: &'static str| Op::Put(Put { key: key.into(), ..Put::default() });
    let remove = |key: &'static str| Op::Delete(Delete { key: key.into(), ..Delete::default() });
    let written = |key: &'static str, version| (EventKind::Put, Bytes::from(key), version);
    let removed = |key: &'static str| (EventKind::Delete, Bytes::from(key), 0);
    assert_eq!(
        resumed_at(vec![set("a/1")], vec![]),
        Some(vec![written("a/1", 2), written("a/1", 3)])
    );
    assert_eq!(
        resumed_at(vec![remove("a/1")], vec![]),
        Some(vec![removed("a/1"), written("a/1", 1)])
    );
    let several = || vec![set("a/3"), remove("a/2"), remove("b"), set("c")];
    assert_eq!(
        resumed_at(several(), vec![]),
        Some(vec![removed("a/2"), written("a/3", 1), written("a/1", 2)])
    );
    assert_eq!(resumed_at(several(), vec![EventKind::Delete]), Some(vec![removed("a/2")]));
}

#[test]
fn a_snapshot_from_beyond_the_history_ends_only_the_watches_whose_keys_changed() {
    let mut state = keeping(2_000);
    apply(
        &mut state,
        &Command::Retain(Retention { memory_bytes: 1 << 20, ..Retention::default() }),
    );
    let mut ahead = state.point_in_time();
    let mut publisher = Publisher::of(&mut state, Bounds::default(), 0);
    for (connection, prefix) in [(1, "quiet/"), (2, "written/")] {
        drop(publisher.stream_request(connection, begin(prefix, 0), Moment(0), &mut state));
    }
    put(&mut ahead, "written/a", 1);
    put(&mut ahead, "busy", 100);
    put(&mut ahead, "quiet/a", 1);
    let mut builder = Builder::new();
    builder.add_chunk(&ahead.chunk(&Bytes::new(), usize::MAX).bytes).unwrap();
    let mut state = builder.finish().unwrap();
    publisher.replaced(&mut state);
    let notices: BTreeMap<_, _> = publisher.publish(&state, || true).into_iter().collect();
    let is_last = |events: &SharedEvents| events.revision == state.revision();
    assert_matches!(&notices[&1][..], [(1, Notice::Stream(StreamNotice::Live(it)))] if is_last(it));
    assert_matches!(&notices[&2][..], [(1, Notice::End(_))]);
}

/// The streams report only when they are asked to, and every tenth never does.
#[test]
fn all_queues_together_are_bounded_and_streams_that_read_get_everything() {
    let mut state = keeping(1 << 30);
    let bounds = Bounds { total_bytes: 400_000, ..Bounds::default() };
    let mut publisher = Publisher::of(&mut state, bounds, 0);
    put(&mut state, "a", 300);
    for connection in 0..100 {
        drop(publisher.stream_request(connection, begin("a", 1), Moment(0), &mut state));
    }
    let mut received = [0; 100];
    let mut unreported = [0; 100];
    for _ in 0..2_000 {
        let mut reports = Vec::new();
        for (connection, notices) in publisher.catch_up(&state, || true) {
            let at = usize::try_from(connection).unwrap();
            for (_, notice) in notices {
                let is_event = matches!(
                    notice,
                    Notice::Stream(StreamNotice::Replayed(_) | StreamNotice::Live(_))
                );
                received[at] += usize::from(is_event);
                unreported[at] += usize::from(is_event);
                if notice == Notice::Report && at % 10 != 0 {
                    reports.push((connection, std::mem::take(&mut unreported[at])));
                }
            }
        }
        assert!(publisher.watches.queued_memory <= 400_000 + 100 * 3_000);
        reports.into_iter().for_each(|(to, events)| publisher.taken(to, events, usize::MAX));
    }
    assert!(
        received.iter().enumerate().all(|(at, count)| (*count == 300) == (at % 10 != 0)),
        "{received:?}"
    );
}

#[test]
fn streams_that_replay_a_large_delete_at_different_times_share_its_events() {
    let mut state = keeping(1 << 30);
    let mut publisher = Publisher::of(&mut state, Bounds::default(), 0);
    for key in 0..2_000 {
        let key = format!("a{key}").into();
        write(
            &mut state,
            WriteOp::Put { key, value: "v".into(), return_previous: false, lease: 0 },
        );
    }
    let keys = quorate_protocol::wire::client::KeyRange::prefix("a");
    write(&mut state, WriteOp::DeleteRange { keys, return_previous: false });
    drop(publisher.publish(&state, || true));
    let [one, other] = [1, 2].map(|connection| {
        let op = begin("a", state.revision());
        drop(publisher.stream_request(connection, op, Moment(0), &mut state));
        match publisher.catch_up(&state, || true).into_iter().next().unwrap().1.swap_remove(0) {
            (_, Notice::Stream(StreamNotice::Replayed(events))) => events,
            other => panic!("{other:?}"),
        }
    });
    assert!(std::sync::Arc::ptr_eq(&one, &other) && one.changes.len() == 2_000);
}
