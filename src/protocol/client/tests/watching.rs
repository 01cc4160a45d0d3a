//! Tests of a client's watches against scripted nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use crate::client::{Config, Watcher, WatcherAction};
use crate::types::{Moment, NodeId, StoreId};
use crate::wire::client::{
    Begin, Decoded, ErrorCode, Event, EventKind, Events, Failure, KeyValue, Limits, Op, OpResult,
    Requests, Success, Watch, WatchOp, Watched, Welcome, encode_event, encode_progress,
    encode_reply, encode_watch_answer,
};

/// A watcher, and the node that it is connected to.
struct Rig {
    watcher: Watcher,
    now: Moment,
    /// The addresses connected to so far.
    addresses: Vec<String>,
    /// The start revision of each watch requested on this connection, by id.
    asked: BTreeMap<u64, u64>,
    /// The caller's watches. Only the first is expected to get events.
    tokens: Vec<u64>,
    told: Vec<u64>,
    ended: Vec<Failure>,
    /// Whether nodes answer `watch` with `compacted`.
    compacted: bool,
    /// The address of a node that knows no leader and still has all events, even with `compacted`.
    cut_off: &'static str,
    /// The store id, or 0 if the nodes know none yet.
    store: u64,
}

impl Rig {
    fn new() -> Self {
        Self::with(Watch::of(Watched::Prefix("p".into())))
    }

    fn with(watch: Watch) -> Self {
        let endpoints = vec!["a:1".to_owned(), "b:1".to_owned(), "c:1".to_owned()];
        let now = Moment(0);
        let mut watcher = Watcher::new(Config { endpoints, ..Config::default() }, now);
        watcher.follow(now, 7, watch.into());
        let mut rig = Self {
            watcher,
            now,
            addresses: Vec::new(),
            asked: BTreeMap::new(),
            tokens: vec![7],
            told: Vec::new(),
            ended: Vec::new(),
            compacted: false,
            cut_off: "",
            store: 0,
        };
        rig.carry_out();
        rig
    }

    fn carry_out(&mut self) {
        while let Some(action) = self.watcher.poll() {
            match action {
                WatcherAction::Connect { address } => {
                    self.addresses.push(address);
                    self.asked.clear();
                    self.watcher.connected(self.now);
                }
                WatcherAction::Disconnect => self.asked.clear(),
                WatcherAction::Send(message) => self.serve(&message),
                WatcherAction::Began { token, revision } => {
                    assert!(self.tokens.contains(&token) && revision == 10);
                }
                WatcherAction::Deliver { token, events } => {
                    assert_eq!(token, 7);
                    self.told.push(events.revision);
                }
                WatcherAction::Ended { token, failure } => {
                    assert_eq!(token, 7);
                    self.ended.push(failure);
                }
            }
        }
    }

    fn serve(&mut self, message: &Bytes) {
        for request in Requests::new(message, &Limits::default()) {
            let Ok(Decoded::Request(request)) = request else { panic!("{request:?}") };
            let answer: OpResult = match request.op {
                Op::Hello(_) => Ok(Success::Hello(Welcome {
                    session: 0,
                    node: NodeId(1),
                    leader: None,
                    cluster: String::new(),
                    version: String::new(),
                    limits: Limits::default(),
                    store: self.store,
                    next_id: 0,
                })),
                Op::Members => Ok(Success::Members(Vec::new())),
                Op::Status => Ok(Success::Status(Box::default())),
                Op::Watch(WatchOp::Begin(_)) if self.compacted && !self.is_at(self.cut_off) => {
                    let failure = Failure::new(ErrorCode::Compacted, "gone");
                    Err(Failure { revision: Some(99), ..failure })
                }
                Op::Watch(WatchOp::Begin(Begin { watch, .. })) => {
                    self.asked.insert(request.id, watch.from_revision);
                    Ok(Success::Watch { watch: request.id, revision: 10 })
                }
                Op::Watch(WatchOp::End(watch)) => {
                    self.asked.remove(&watch).expect("a watch that is there");
                    Ok(Success::Empty)
                }
                other => panic!("{other:?}"),
            };
            let mut out = BytesMut::new();
            encode_watch_answer(&mut out, request.id, &answer, StoreId(self.store));
            self.watcher.frame(self.now, &out.freeze());
        }
    }

    fn is_at(&self, address: &str) -> bool {
        self.addresses.last().is_some_and(|last| last == address)
    }

    fn reply(&mut self, id: u64, result: &[u8]) {
        let mut out = BytesMut::new();
        encode_reply(&mut out, id, result);
        self.watcher.frame(self.now, &out.freeze());
    }

    /// Sends these revisions to the node's only watch, one per reply.
    fn tell(&mut self, revisions: std::ops::Range<u64>) {
        let (id, _) = self.asked.first_key_value().expect("a watch");
        let id = *id;
        for revision in revisions {
            self.reply(id, &encode_event(&Events { revision, events: vec![event(revision)] }));
        }
        self.carry_out();
    }

    /// Sends a progress report for this revision.
    fn tell_progress(&mut self, revision: u64) {
        let (id, _) = self.asked.first_key_value().expect("a watch");
        self.reply(*id, &encode_event(&Events { revision, events: Vec::new() }));
        self.carry_out();
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now + time;
        self.watcher.tick(self.now);
        self.carry_out();
    }

    fn asked_from(&self) -> Vec<u64> {
        self.asked.values().copied().collect()
    }
}

fn event(revision: u64) -> Event {
    let key = Bytes::from("p");
    let value = Bytes::new();
    let create_revision = revision;
    let mod_revision = revision;
    let version = 1;
    let lease = 0;
    let entry = KeyValue { key, value, create_revision, mod_revision, version, lease };
    Event { kind: EventKind::Put, entry, previous: None }
}

#[test]
fn it_goes_on_elsewhere_from_the_next_revision() {
    let mut rig = Rig::new();
    assert_eq!(rig.asked_from(), [0]);
    rig.tell(11..14);
    rig.watcher.disconnected(rig.now);
    rig.pass(Duration::from_secs(1));
    assert_eq!((rig.addresses.len(), rig.asked_from()), (2, vec![14]));
    // A repeated event is not delivered again.
    rig.tell(13..16);
    assert_eq!(rig.told, [11, 12, 13, 14, 15]);
    assert!(rig.addresses[0] != rig.addresses[1] && rig.ended.is_empty());
}

#[test]
fn a_watch_without_an_event_yet_goes_on_from_where_it_began() {
    let mut rig = Rig::new();
    rig.watcher.disconnected(rig.now);
    rig.pass(Duration::from_secs(1));
    assert_eq!(rig.asked_from(), [11]);
}

#[test]
fn a_quiet_watch_resumes_from_its_last_progress_report() {
    let mut rig = Rig::new();
    rig.tell(11..12);
    rig.tell_progress(500);
    rig.watcher.disconnected(rig.now);
    rig.pass(Duration::from_secs(1));
    assert_eq!(rig.asked_from(), [501]);
    // A caller that did not ask for progress gets only events.
    assert_eq!(rig.told, [11]);
}

#[test]
fn a_shared_report_advances_the_watches_that_the_node_has_answered() {
    let mut rig = Rig::new();
    rig.tokens.extend([8, 9]);
    let from = |from_revision| Watch { from_revision, ..Watch::of(Watched::Prefix("q".into())) };
    rig.watcher.follow(rig.now, 8, from(5).into());
    rig.carry_out();
    rig.watcher.follow(rig.now, 9, from(6).into());
    assert!(matches!(rig.watcher.poll(), Some(WatcherAction::Send(_))), "never answered");
    let first = *rig.asked.keys().next().expect("a watch");
    rig.reply(first, &encode_progress(500, StoreId(0), true));
    rig.carry_out();
    rig.watcher.disconnected(rig.now);
    rig.pass(Duration::from_secs(1));
    assert_eq!(rig.asked_from(), [501, 501, 6]);
}

#[test]
fn callers_hear_of_progress_as_often_as_they_asked_for() {
    for (progress_ms, told) in [(0, 0), (200, 40), (1_000, 40), (5_000, 8)] {
        let watch = Watch { progress_ms, ..Watch::of(Watched::Prefix("p".into())) };
        let mut rig = Rig::with(watch);
        for second in 0..40 {
            rig.tell_progress(11 + second);
            rig.pass(Duration::from_secs(1));
        }
        assert_eq!(rig.told.len(), told, "{progress_ms}: {:?}", rig.told);
    }
}

#[test]
fn only_when_no_node_keeps_the_events_does_it_end() {
    let mut rig = Rig::new();
    rig.tell(11..12);
    rig.compacted = true;
    rig.watcher.disconnected(rig.now);
    for _ in 0..10 {
        rig.pass(Duration::from_secs(1));
    }
    assert_eq!(rig.ended.iter().map(|failure| failure.revision).collect::<Vec<_>>(), [Some(99)]);
    assert_eq!(rig.addresses.len(), 4, "one connection, then each of three nodes");
}

#[test]
fn a_node_that_is_cut_off_and_keeps_the_events_does_not_hold_it_for_ever() {
    let mut rig = Rig::new();
    rig.tell(11..12);
    rig.compacted = true;
    rig.cut_off = "c:1";
    rig.watcher.disconnected(rig.now);
    for _ in 0..60 {
        rig.pass(Duration::from_secs(1));
    }
    assert_eq!(rig.ended.len(), 1, "{:?}", rig.addresses);
}

#[test]
fn the_only_node_that_keeps_the_events_is_found_again_however_often_it_is_lost() {
    let mut rig = Rig::new();
    rig.tell(11..12);
    rig.compacted = true;
    rig.cut_off = "a:1";
    for _ in 0..100 {
        if !rig.asked.is_empty() {
            rig.watcher.disconnected(rig.now);
        }
        rig.pass(Duration::from_millis(500));
    }
    assert!(rig.ended.is_empty() && rig.addresses.len() > 20, "{:?}", rig.addresses);
}

#[test]
fn a_paused_watch_redelivers_its_events() {
    let mut rig = Rig::new();
    rig.tell(11..13);
    // The watch resumes at an undelivered event, or after an undelivered progress report.
    for (events, from) in [(vec![event(12)], 12), (Vec::new(), 13)] {
        rig.watcher.pause(7, &Events { revision: 12, events });
        rig.carry_out();
        assert!(rig.asked.is_empty(), "the node is asked to stop");
        rig.watcher.resume(7);
        rig.carry_out();
        assert_eq!(rig.asked_from(), [from]);
        rig.tell(12..13);
    }
    assert_eq!(rig.told, [11, 12, 12]);
}

#[test]
fn a_node_that_is_silent_or_knows_no_leader_is_left() {
    let mut rig = Rig::new();
    // The node's status names no leader.
    for _ in 0..4 {
        rig.pass(Duration::from_secs(2));
    }
    assert!(rig.addresses.len() > 1, "{:?}", rig.addresses);
}

#[test]
fn a_watch_ends_by_name_where_the_nodes_have_another_store() {
    let mut rig = Rig::new();
    rig.watcher.disconnected(rig.now);
    rig.store = 5;
    rig.pass(Duration::from_secs(1));
    rig.tell(11..14);
    // The watch resumes on another node of the same store, although that node lags.
    rig.watcher.disconnected(rig.now);
    rig.pass(Duration::from_secs(1));
    assert_eq!((rig.asked_from(), rig.ended.len()), (vec![14], 0));
    rig.watcher.disconnected(rig.now);
    rig.store = 6;
    rig.pass(Duration::from_secs(1));
    let [failure] = &rig.ended[..] else { panic!("{:?}", rig.ended) };
    assert_eq!((failure.code, failure.revision), (ErrorCode::Compacted, Some(2)));
    assert!(failure.message.contains("another store"), "{failure:?}");
    assert!(rig.asked.is_empty(), "the node is told that it has ended");
}

#[test]
fn a_node_that_has_no_number_is_left_while_that_of_the_store_is_known() {
    let mut rig = Rig::new();
    rig.watcher.disconnected(rig.now);
    rig.store = 5;
    rig.pass(Duration::from_secs(1));
    rig.tell(11..12);
    rig.store = 0;
    rig.watcher.disconnected(rig.now);
    (0..5).for_each(|_| rig.pass(Duration::from_secs(1)));
    assert!(rig.asked.is_empty() && rig.addresses.len() > 4, "{:?}", rig.addresses);
    rig.store = 5;
    rig.pass(Duration::from_secs(1));
    assert_eq!((rig.asked_from(), rig.ended.len()), (vec![12], 0));
}

#[test]
fn a_watch_whose_node_was_wrong_is_not_resumed_on_another() {
    let mut rig = Rig::new();
    let failure = Failure { revision: Some(1), ..Failure::new(ErrorCode::Compacted, "wrong") };
    let mut out = BytesMut::new();
    let id = *rig.asked.keys().next().unwrap();
    encode_watch_answer(&mut out, id, &Err(failure.clone()), StoreId::UNKNOWN);
    rig.watcher.frame(rig.now, &out.freeze());
    rig.carry_out();
    assert_eq!((rig.ended, rig.addresses.len()), (vec![failure], 1));
}
