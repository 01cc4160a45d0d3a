//! Single cases that the model does not reach.

use super::*;

#[test]
fn an_event_for_many_watches_is_encoded_once() {
    let mut history = History::of_test(1 << 20);
    let mut watches = Watches::new(Bounds { watches_per_session: 5_000, ..Bounds::default() }, 1);
    let mut out = Notices::default();
    for id in 1..=5_000 {
        let watch = WatchOp::Begin(Wanted::of(Watched::Prefix("a".into())).into());
        watches.request(id % 40, id, &watch, Moment(0), &history, &mut out);
    }
    history.happened(2, b"ab", Some(&[7; 100]));
    let mut out = Notices::default();
    watches.publish(&history, 2, &mut || true, &mut out);
    let received: Vec<_> = out.into_iter().flat_map(|(_, notices)| notices).collect();
    let place = |(_, notice): &(u64, Notice)| match notice {
        Notice::Event(event) => event.as_ptr(),
        other => panic!("{other:?}"),
    };
    let places: BTreeSet<_> = received.iter().map(place).collect();
    assert_eq!((received.len(), places.len()), (5_000, 1));
}

#[test]
fn a_long_catch_up_runs_in_parts_and_does_not_delay_a_short_one() {
    let mut history = History::of_test(64 << 20);
    let part = Bounds::default().part_events;
    let last = 10 * part as u64;
    (2..=last).for_each(|revision| history.happened(revision, b"a", Some(b"1")));
    let mut watches = Watches::new(Bounds { lag_events: usize::MAX, ..Bounds::default() }, last);
    let mut begin = |connection, from_revision| {
        let mut out = Notices::default();
        let watch = Wanted { from_revision, ..Wanted::of(Watched::Key("a".into())) };
        watches.request(
            connection,
            1,
            &WatchOp::Begin(watch.into()),
            Moment(0),
            &history,
            &mut out,
        );
    };
    begin(1, 2);
    begin(2, last);
    let mut parts = 0;
    let mut near = None;
    loop {
        let mut out = Notices::default();
        watches.catch_up(&history, &mut || true, &mut out);
        parts += 1;
        let received: usize = out
            .into_iter()
            .map(|(connection, notices)| {
                near = near.or((connection == 2).then_some(parts));
                notices.len()
            })
            .sum();
        assert!(received <= part + 1);
        if !watches.has_work() {
            break;
        }
    }
    assert_eq!((parts, near), (10, Some(10)));
}

#[test]
fn a_watch_that_asked_for_progress_gets_it_when_the_node_stops() {
    let mut history = History::of_test(1 << 20);
    let mut watches = Watches::new(Bounds::default(), 1);
    for (id, progress_ms) in [(1, 0), (2, 60_000)] {
        let quiet = Wanted { progress_ms, ..Wanted::of(Watched::Key("quiet".into())) };
        let op = WatchOp::Begin(quiet.into());
        watches.request(1, id, &op, Moment(0), &history, &mut Notices::default());
    }
    history.happened(2, b"other", Some(b""));
    watches.publish(&history, 2, &mut || true, &mut Notices::default());
    let mut out = Notices::default();
    watches.leave(&mut out);
    let received = encode_event(&Events { revision: 2, events: Vec::new() });
    let notices: Vec<_> = out.into_iter().flat_map(|(_, notices)| notices).collect();
    assert_eq!(notices, [(2, Notice::Event(received))]);
}

#[test]
fn the_watches_of_a_connection_share_one_report_unless_one_has_not_reached_it() {
    let history = History::of_test(1 << 20);
    let mut watches = Watches::new(Bounds::default(), 1);
    let begin = |watches: &mut Watches, id: u64, from_revision| {
        let quiet = Wanted::of(Watched::Key("quiet".into()));
        let wanted = Wanted { progress_ms: 1_000, from_revision, ..quiet };
        let op = WatchOp::Begin(Begin { shared_progress: true, ..wanted.into() });
        watches.request(1, id, &op, Moment(id * 5_000), &history, &mut Notices::default());
    };
    let reports = |watches: &mut Watches, tenths: std::ops::Range<u64>| {
        let mut out = Notices::default();
        tenths.for_each(|tenth| watches.progress(Moment(tenth * 100_000), &mut out));
        out.into_iter().flat_map(|(_, all)| all).map(|(_, notice)| notice).collect::<Vec<_>>()
    };
    let report = |is_for_all| {
        let store = StoreId::UNKNOWN;
        Notice::Event(quorate_protocol::wire::client::encode_progress(1, store, is_for_all))
    };
    (1..=100).for_each(|id| begin(&mut watches, id, 0));
    assert_eq!(reports(&mut watches, 0..30), [report(true), report(true), report(true)]);
    begin(&mut watches, 101, 50);
    let own = reports(&mut watches, 30..40);
    assert!(own.len() == 100 && own.iter().all(|notice| *notice == report(false)));
}

#[test]
fn omit_long_previous_drops_previous_entries_that_do_not_fit() {
    let mut history = History::of_test(1 << 30);
    let mut watches = Watches::new(
        Bounds { total_bytes: usize::MAX, lag_bytes: usize::MAX, ..Bounds::default() },
        1,
    );
    for (id, omit_long_previous) in [(1, false), (2, true)] {
        let watch = Wanted { return_previous: true, ..Wanted::of(Watched::Key("a".into())) };
        let op = WatchOp::Begin(Begin { omit_long_previous, ..watch.into() });
        watches.request(1, id, &op, Moment(0), &history, &mut Notices::default());
    }
    // The previous value has the same length.
    history.happened(2, b"a", Some(&vec![0; 9 << 20]));
    history.happened(3, b"a", Some(b"short"));
    let mut out = Notices::default();
    watches.publish(&history, 3, &mut || true, &mut out);
    let mut received = Vec::new();
    for (id, notice) in out.into_iter().flat_map(|(_, notices)| notices) {
        let Notice::Event(event) = notice else {
            received.push((id, 0, false));
            continue;
        };
        let mut message = BytesMut::new();
        encode_reply(&mut message, id, &event);
        let reply = Replies::new(&message.freeze()).next().unwrap().unwrap();
        let events = decode_event(&reply.result.unwrap()).unwrap();
        received.push((id, events.revision, events.events[0].previous.is_some()));
    }
    assert_eq!(received, [(1, 0, false), (2, 2, false), (2, 3, true)]);
}

#[test]
fn an_oversized_event_ends_a_watch_with_the_revision_to_resume_from() {
    let mut history = History::of_test(1 << 30);
    let mut watches = Watches::new(Bounds::default(), 1);
    let op = WatchOp::Begin(Wanted::of(Watched::Prefix(Bytes::new())).into());
    watches.request(1, 1, &op, Moment(0), &history, &mut Notices::default());
    let long = vec![0; 9 << 20];
    for key in [b"a", b"b"] {
        history.happened(2, key, Some(&long));
    }
    let mut out = Notices::default();
    watches.publish(&history, 2, &mut || true, &mut out);
    let notices: Vec<_> = out.into_iter().flat_map(|(_, notices)| notices).collect();
    let [(1, Notice::End(failure))] = &notices[..] else { panic!("{} notices", notices.len()) };
    assert_eq!((failure.code, failure.revision), (ErrorCode::Compacted, Some(3)));
    assert!(watches.is_empty());
}

/// Applies one put of the same key for each value.
fn apply(state: &mut StateMachine, values: std::ops::Range<u64>) {
    let put = |value: u64| {
        let key = Bytes::from("a");
        let value = Bytes::from(value.to_string());
        let op = WriteOp::Put { key, value, return_previous: false, lease: 0 };
        Command::Write { session: 0, id: 0, acked: 0, value_bytes: 100, op }
    };
    for command in values.map(put) {
        let index = state.applied().next();
        let payload = Payload::Command(command.encode());
        state.apply(&Entry { term: Term(1), index, payload });
    }
}

#[test]
fn a_slow_watch_goes_on_where_it_was_when_a_snapshot_comes() {
    let mut state = StateMachine::new();
    let keep =
        Payload::Command(Command::KeepHistory { bytes: 1 << 20, stores_prefixes: true }.encode());
    state.apply(&Entry { term: Term(1), index: quorate_protocol::types::Index(1), payload: keep });
    let mut ahead = state.point_in_time();
    let bounds = Bounds { lag_events: 1, ..Bounds::default() };
    let mut publisher = Publisher::of(&mut state, bounds, 0);
    let op = WatchOp::Begin(Wanted::of(Watched::Key("a".into())).into());
    let count =
        |notices: Notices| notices.into_iter().map(|(_, notices)| notices.len()).sum::<usize>();
    assert_eq!(count(publisher.request(1, 1, &op, Moment(0), &mut state)), 1);
    apply(&mut state, 0..3);
    assert_eq!(count(publisher.publish(&state, || true)), 1, "there is no room for more");
    apply(&mut ahead, 0..5);
    let mut builder = Builder::new();
    builder.add_chunk(&ahead.chunk(&Bytes::new(), usize::MAX).bytes).unwrap();
    let mut state = builder.finish().unwrap();
    publisher.replaced(&mut state);
    let mut received = count(publisher.publish(&state, || true));
    for _ in 0..6 {
        publisher.taken(1, 1, 1_000);
        received += count(publisher.catch_up(&state, || true));
    }
    assert_eq!(
        received, 4,
        "the two that it had no room for, and the two that the snapshot brought"
    );
}
