//! Delivery of watch events: I23 and I36.

use super::*;
use quorate_protocol::wire::client::{
    ErrorCode, Event, EventKind, Events, Failure, KeyValue, Watch, Watched, encode_event,
};
use quorate_state::watch::{Notice, StreamNotice};

/// Key `k` is written three times, at revisions 2 to 4.
fn written() -> Feed {
    let mut feed = Feed::of("I23");
    feed.apply(1, &first()[0], None, None, 1).unwrap();
    for (index, value) in (2..).zip(["one", "two", "three"]) {
        feed.apply(1, &write(index, 1, &put(0, 0, value)), None, None, index).unwrap();
    }
    feed
}

fn watch(feed: &mut Feed, watch: &Watch, revision: u64) {
    feed.tell(&Fact::Watched { client: 1, token: 1, watch }).unwrap();
    feed.tell(&Fact::WatchBegan { client: 1, token: 1, revision }).unwrap();
}

fn from(from_revision: u64) -> Watch {
    Watch { from_revision, progress_ms: 100, ..Watch::of(Watched::Prefix(Bytes::new())) }
}

fn event(revision: u64, value: &'static str) -> Event {
    let entry = KeyValue {
        key: Bytes::from_static(b"k"),
        value: Bytes::from_static(value.as_bytes()),
        create_revision: 2,
        mod_revision: revision,
        version: revision - 1,
        lease: 0,
    };
    Event { kind: EventKind::Put, entry, previous: None }
}

fn deliver(feed: &mut Feed, revision: u64, events: Vec<Event>) -> Result<(), String> {
    feed.tell(&Fact::WatchDelivered { client: 1, token: 1, events: &Events { revision, events } })
}

#[test]
fn i23_an_event_that_is_missing_doubled_or_another_is_noticed() {
    for revisions in [vec![4], vec![3, 3], vec![3, 4, 3], vec![2]] {
        let mut feed = written();
        watch(&mut feed, &from(3), 4);
        let values = ["", "", "one", "two", "three"];
        let tell = |revision: &u64| {
            let value = values[usize::try_from(*revision).unwrap()];
            deliver(&mut feed, *revision, vec![event(*revision, value)])
        };
        revisions.iter().try_for_each(tell).expect_err(&format!("{revisions:?}"));
    }
    let mut feed = written();
    watch(&mut feed, &from(3), 4);
    deliver(&mut feed, 3, vec![event(3, "three")]).unwrap_err();
}

#[test]
fn i23_progress_past_an_event_or_backwards_is_noticed() {
    let mut feed = written();
    watch(&mut feed, &from(3), 4);
    deliver(&mut feed, 3, vec![]).unwrap_err();
    let mut feed = written();
    watch(&mut feed, &from(0), 4);
    deliver(&mut feed, 3, vec![]).unwrap_err();
}

#[test]
fn i23_progress_that_nobody_asked_for_is_noticed() {
    let mut feed = written();
    watch(&mut feed, &Watch { progress_ms: 0, ..from(5) }, 4);
    deliver(&mut feed, 5, vec![]).unwrap_err();
}

#[test]
fn i23_only_what_is_not_kept_any_more_ends_a_watch() {
    let ends = [
        (ErrorCode::Compacted, Some(4), true),
        // The watch has already received everything before that revision.
        (ErrorCode::Compacted, Some(2), false),
        (ErrorCode::Internal, Some(4), false),
    ];
    for (code, revision, is_fine) in ends {
        let mut feed = written();
        watch(&mut feed, &from(3), 4);
        let failure = Failure { revision, ..Failure::new(code, "") };
        let ended = feed.tell(&Fact::WatchEnded { client: 1, token: 1, failure: &failure });
        assert_eq!(ended.is_ok(), is_fine);
        deliver(&mut feed, 3, vec![event(3, "two")]).unwrap_err();
    }
}

#[test]
fn i36_only_later_events_may_follow_a_requested_progress_report() {
    let events = |revision| {
        Notice::Event(encode_event(&Events { revision, events: vec![event(revision, "v")] }))
    };
    let progress = |revision| Notice::Stream(StreamNotice::AllProgress(revision));
    for (last, is_fine) in [(events(5), true), (events(4), false), (progress(3), false)] {
        let mut feed = Feed::of("I36");
        let mut send = |notice: &Notice| {
            feed.tell(&Fact::Noticed { node: NodeId(1), connection: 1, id: 1, notice })
        };
        send(&events(2)).unwrap();
        send(&progress(4)).unwrap();
        assert_eq!(send(&last).is_ok(), is_fine, "{last:?}");
    }
}
