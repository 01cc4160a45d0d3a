//! Checks that no call does work in proportion to the number of watches times the number of
//! changes.

use quorate_protocol::wire::client::KeyRange;

use super::*;

const STREAM: u64 = 1;

fn stream_of(count: u64, keys: impl Fn(u64) -> Watched, history: &History) -> Watches {
    let mut watches = Watches::new(Bounds { watches: usize::MAX, ..Bounds::default() }, 1);
    for id in 1..=count {
        let op = StreamOp::Begin(id, Wanted::of(keys(id)));
        watches.stream_request(STREAM, op, Moment(0), history, &mut Notices::default());
    }
    watches
}

fn everything(_: u64) -> Watched {
    Watched::Prefix(KeyRange::all().start().clone())
}

/// The watch, revision and number of events of each notice with events.
fn events(out: Notices) -> Vec<(u64, u64, usize)> {
    let events = out.into_iter().flat_map(|(_, notices)| notices).filter_map(|(id, notice)| {
        let Notice::Stream(StreamNotice::Live(it) | StreamNotice::Replayed(it)) = notice else {
            return None;
        };
        Some((id, it.revision, it.changes.len()))
    });
    events.collect()
}

#[test]
fn publishing_stops_when_the_time_is_up_and_a_new_watch_starts_after_the_state() {
    let mut history = History::of_test(1 << 20);
    let mut watches = stream_of(1, everything, &history);
    (2..=4).for_each(|revision| history.happened(revision, b"a", Some(b"1")));
    let mut out = Notices::default();
    watches.publish(&history, 4, &mut || false, &mut out);
    assert_eq!((events(out), watches.has_work()), (vec![(1, 2, 1)], true));
    let op = StreamOp::Begin(2, Wanted::of(everything(2)));
    watches.stream_request(STREAM, op, Moment(0), &history, &mut Notices::default());
    history.happened(5, b"a", Some(b"1"));
    let mut out = Notices::default();
    watches.publish(&history, 5, &mut || true, &mut out);
    assert_eq!(events(out), [(1, 3, 1), (1, 4, 1), (1, 5, 1), (2, 5, 1)]);
    assert!(!watches.has_work());
}

#[test]
fn evicted_changes_are_published_even_without_time() {
    let mut history = History::of_test(4_000);
    let mut watches = stream_of(1, everything, &history);
    (2..=100).for_each(|revision| history.happened(revision, b"a", Some(b"1")));
    let mut out = Notices::default();
    watches.publish(&history, 100, &mut || false, &mut out);
    let sent: Vec<u64> = events(out).iter().map(|(_, revision, _)| *revision).collect();
    assert!(history.oldest() > 50);
    assert_eq!(sent, Vec::from_iter(2..history.oldest()));
}

#[test]
fn the_watches_of_a_closed_connection_end_at_once_and_are_removed_in_parts() {
    let mut history = History::of_test(1 << 20);
    let mut watches = stream_of(10 * REMOVED_AT_ONCE as u64, everything, &history);
    watches.end(STREAM);
    assert_eq!((watches.len(), watches.watches.len()), (0, 9 * REMOVED_AT_ONCE));
    history.happened(2, b"a", Some(b"1"));
    let mut out = Notices::default();
    watches.publish(&history, 2, &mut || true, &mut out);
    while watches.has_work() {
        watches.catch_up(&history, &mut || true, &mut out);
    }
    assert!(out.is_empty() && watches.watches.is_empty() && watches.live.is_empty());
}

#[test]
fn more_watches_than_a_queue_holds_take_turns() {
    let mut history = History::of_test(1 << 20);
    let count = 5 * Bounds::default().lag_events as u64;
    let mut watches = stream_of(count, everything, &history);
    let mut served = BTreeSet::new();
    // The writes never pause, so the first watches always have more to get.
    for revision in 2..40 {
        history.happened(revision, b"a", Some(b"1"));
        let mut out = Notices::default();
        watches.catch_up(&history, &mut || false, &mut out);
        watches.publish(&history, revision, &mut || true, &mut out);
        served.extend(events(out).iter().map(|(id, ..)| *id));
        watches.taken(STREAM, usize::MAX, usize::MAX);
    }
    assert_eq!(served.len() as u64, count);
}

#[test]
fn each_watch_gets_its_own_part_of_a_large_revision() {
    let key = |number: u64| Bytes::from(format!("{number:06}"));
    let mut history = History::of_test(64 << 20);
    let mut watches = stream_of(500, |id| Watched::Prefix(key(id * 100).slice(..4)), &history);
    (0..100_000).rev().for_each(|number| history.happened(2, &key(number), None));
    let mut out = Notices::default();
    watches.bounds.lag_bytes = usize::MAX;
    watches.publish(&history, 2, &mut || true, &mut out);
    assert_eq!(events(out), Vec::from_iter((1..=500).map(|id| (id, 2, 100))));
}
