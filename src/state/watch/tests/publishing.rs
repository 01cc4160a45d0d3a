//! The publisher with a real state: its lists, its rest, its queues, and values that are on disk.

use std::sync::Arc;

use super::*;
use crate::kv::{MemoryFiles, Retention, Spill, Value};

struct Node {
    state: StateMachine,
    publisher: Publisher,
}

impl Node {
    fn new(bounds: Bounds) -> Self {
        let mut state = StateMachine::new();
        let mut node = Self { publisher: Publisher::of(&mut state, bounds, 1 << 30), state };
        node.apply(&Command::KeepHistory { bytes: 1 << 30, stores_prefixes: true });
        node.apply(&Command::Retain(Retention { memory_bytes: u64::MAX, ..Retention::default() }));
        node
    }

    fn apply(&mut self, command: &Command) {
        let payload = Payload::Command(command.encode());
        let entry = Entry { term: Term(1), index: self.state.applied().next(), payload };
        self.state.apply(&entry).unwrap().unwrap();
    }

    /// Writes the key `a`, and publishes that.
    fn put(&mut self, times: usize, length: usize) -> String {
        let op = WriteOp::Put {
            key: "a".into(),
            value: vec![7; length].into(),
            lease: 0,
            return_previous: false,
        };
        let write = Command::Write { session: 0, id: 0, acked: 0, value_bytes: u64::MAX, op };
        (0..times).for_each(|_| self.apply(&write));
        shown(self.publisher.publish(&self.state, || true))
    }

    fn begin(&mut self, connection: u64, is_stream: bool, watch: Wanted) {
        let Self { state, publisher } = self;
        let answer = if is_stream {
            publisher.stream_request(connection, StreamOp::Begin(1, watch), Moment(0), state)
        } else {
            publisher.request(connection, 1, &WatchOp::Begin(watch.into()), Moment(0), state)
        };
        assert!(!answer.is_empty());
    }

    fn catch_up(&mut self) -> String {
        shown(self.publisher.catch_up(&self.state, || true))
    }

    fn spill(&mut self) -> Arc<MemoryFiles> {
        let files = Arc::new(MemoryFiles::default());
        Spill::new(files.clone(), 0).add(self.state.take_replaced(), u64::MAX).unwrap();
        files
    }

    /// Reads the values that the watches wait for, and sends their events.
    fn load(&mut self) -> String {
        let values = self.publisher.wanted_values().expect("values are wanted");
        assert!(!self.publisher.has_work());
        self.publisher.loaded(values.lend());
        assert!(self.publisher.has_work());
        self.catch_up()
    }
}

/// A word for each notice. An event is shown as its revision.
fn shown(notices: Notices) -> String {
    let word = |(id, notice)| match notice {
        Notice::Event(event) => {
            let mut message = BytesMut::new();
            encode_reply(&mut message, id, &event);
            let reply = Replies::new(&message.freeze()).next().unwrap().unwrap();
            decode_event(&reply.result.unwrap()).unwrap().revision.to_string()
        }
        Notice::End(failure) => format!("End({})", failure.revision.unwrap()),
        Notice::Stream(StreamNotice::Live(it) | StreamNotice::Replayed(it)) => {
            it.revision.to_string()
        }
        Notice::Stream(other) => format!("{other:?}"),
        other => format!("{other:?}"),
    };
    notices.into_iter().flat_map(|(_, all)| all).map(word).collect::<Vec<_>>().join(" ")
}

fn from(from_revision: u64) -> Wanted {
    Wanted { from_revision, ..Wanted::of(Watched::Key("a".into())) }
}

#[test]
fn watches_are_listed_in_words_and_the_publisher_rests_long_after_the_last() {
    let mut node = Node::new(Bounds::default());
    let range = Watched::Range { start: "a".into(), end: "c".into() };
    node.begin(2, false, Wanted::of(Watched::Prefix("p/".into())));
    node.begin(3, false, Wanted::of(range));
    let [(2, prefix), (3, range)] = &node.publisher.listed(9)[..] else { panic!("not two") };
    assert!(prefix.starts_with("all that begin with") && prefix.contains("p/"), "{prefix}");
    assert!(!range.contains("begin") && range.contains('c'), "{range}");
    assert_eq!((node.publisher.count(), node.publisher.listed(1).len()), (2, 1));
    let rests = [2, 3].map(|connection| {
        node.publisher.end(connection);
        (1..1_000).find(|_| {
            node.publisher.rest(&mut node.state);
            node.publisher.is_at_rest()
        })
    });
    assert_eq!(rests, [None, Some(600)]);
}

#[test]
fn a_full_connection_goes_on_when_half_of_its_queue_is_taken() {
    let mut node = Node::new(Bounds { lag_events: 4, ..Bounds::default() });
    node.begin(1, false, from(0));
    assert_eq!((node.put(9, 1).as_str(), node.publisher.lag()), ("2 3 4 5", 5));
    let sent = [(); 2].map(|()| {
        node.publisher.taken(1, 1, 0);
        node.catch_up()
    });
    assert_eq!(sent, ["", "6 7"]);

    let mut node = Node::new(Bounds { lag_bytes: 40_000, ..Bounds::default() });
    node.begin(1, false, from(0));
    assert_eq!(node.put(9, 10_000), "2 3 4 5");
    let sent = [20_000, 1_000].map(|bytes| {
        node.publisher.taken(1, 1, bytes);
        node.catch_up()
    });
    assert!(sent[0].is_empty() && sent[1].starts_with("6 7"), "{sent:?}");
}

#[test]
fn a_connection_gets_an_eighth_of_the_free_memory_and_is_asked_to_report_at_half_of_that() {
    // A stream's notice counts as 128 bytes.
    for (total_bytes, asked_after, most) in [(0, 8, 16), (180 * 128, 11, 20)] {
        let mut node = Node::new(Bounds { total_bytes, ..Bounds::default() });
        node.begin(1, true, from(0));
        let sent = node.put(30, 1);
        assert_eq!(sent.split(' ').position(|it| it == "Report"), Some(asked_after));
        assert_eq!(sent.split(' ').count(), most + 1);
        node.publisher.taken(1, 3, 0);
        assert_eq!(node.publisher.watches.queued_memory, (most - 3) * 128);
        node.publisher.end(1);
        assert_eq!(node.publisher.watches.queued_memory, 0);
    }
}

#[test]
fn progress_is_sent_at_its_interval_on_request_and_when_the_node_leaves() {
    let mut node = Node::new(Bounds::default());
    node.begin(1, true, Wanted { progress_ms: 300, ..from(0) });
    node.begin(2, true, Wanted { progress_ms: 300, ..from(3) });
    let sent = [299, 300, 599, 600].map(|ms| shown(node.publisher.progress(Moment(ms * 1_000))));
    assert_eq!(sent, ["", "Progress(1)", "", "Progress(1)"]);
    assert_eq!(shown(node.publisher.leave(&node.state)), "Progress(1)");
    assert_eq!(shown(node.publisher.ask_progress(1)), "AllProgress(1)");
    assert!(node.publisher.ask_progress(2).is_empty());
    assert_eq!(node.put(1, 1), "2 AllProgress(2)");
}

#[test]
fn values_on_disk_are_read_ahead_in_parts_and_only_if_they_are_watched() {
    for (length, part_events) in [(2 << 20, 100), (300, 2)] {
        let mut node = Node::new(Bounds {
            part_events,
            lag_bytes: usize::MAX,
            total_bytes: usize::MAX,
            ..Bounds::default()
        });
        node.put(4, length);
        node.spill();
        node.begin(2, false, Wanted { keys: Watched::Key("b".into()), ..from(2) });
        (0..2).for_each(|_| assert_eq!(node.catch_up(), ""));
        assert!(node.publisher.wanted_values().is_none());
        node.begin(1, false, from(2));
        for part in ["2 3", "4 5"] {
            assert_eq!([node.catch_up(), node.load()], ["", part]);
        }
        assert!(!node.publisher.has_work());
    }
}

#[test]
fn a_damaged_value_ends_a_watch_with_the_first_revision_that_it_could_have() {
    for (return_previous, end) in [(false, "End(4)"), (true, "End(5)")] {
        for is_stream in [false, true] {
            let mut node = Node::new(Bounds::default());
            node.put(3, 300);
            node.spill().spoil();
            node.begin(1, is_stream, Wanted { return_previous, ..from(2) });
            assert_eq!([node.catch_up(), node.load()], ["", end]);
        }
    }
}

#[test]
fn shared_events_give_their_values_in_pieces_of_a_size() {
    let mut node = Node::new(Bounds::default());
    node.begin(1, true, from(0));
    [10, 20, 30].into_iter().for_each(|length| drop(node.put(1, length)));
    let changes: Vec<_> = node.state.history().from(0).collect();
    let events = SharedEvents::of(&changes, false);
    let lengths =
        |skipped, bytes| events.values(skipped, bytes).map(Value::len).collect::<Vec<_>>();
    assert_eq!(
        [lengths(0, 31), lengths(0, 32), lengths(1, 0)],
        [&[10, 20][..], &[10, 20, 30], &[20]]
    );
    assert_eq!((events.events(1).count(), events.read_events(2).count()), (2, 1));
    assert!(
        events == SharedEvents::of(&changes, false) && events != SharedEvents::of(&changes, true)
    );
}

#[test]
fn a_wrong_state_ends_all_watches_so_that_none_is_resumed() {
    for (is_stream, end) in [(false, "End(1)"), (true, "End(3)")] {
        let mut node = Node::new(Bounds::default());
        node.begin(1, is_stream, from(0));
        node.put(1, 1);
        assert_eq!([shown(node.publisher.end_all()), node.put(1, 1)], [end, ""]);
    }
}

#[test]
fn a_stream_gets_a_revision_that_is_too_large_to_verify_at_once() {
    let [small, large] = [1, (16 << 20) + 1].map(|length| {
        let mut node = Node::new(Bounds::default());
        node.begin(1, true, from(0));
        node.put(1, length)
    });
    assert!(large.starts_with(&small) && !large.contains("End"), "{small}, {large}");
}
