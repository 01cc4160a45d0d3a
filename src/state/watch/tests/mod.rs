//! Tests watches against a naive model: a list of all events, filtered for each watch.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use quorate_protocol::types::{Entry, Payload, Term};
use quorate_protocol::wire::client::{
    Events, Replies, Watch as Wanted, Watched, decode_event, encode_event, encode_reply,
};

use super::*;
use crate::kv::{Builder, Command, StateMachine, WriteOp};

mod cases;
mod crowds;
mod publishing;
mod slices;
mod waits;

/// Revision, key, kind.
type Fact = (u64, Bytes, EventKind);

/// A watch's request, and the events that it has received.
#[derive(Clone, Debug)]
struct Asked {
    keys: Watched,
    filters: Vec<EventKind>,
    from: u64,
    received: Vec<Fact>,
    /// The revision of the latest progress report.
    progress: u64,
    ended: bool,
}

impl Asked {
    fn wants(&self, (revision, key, kind): &Fact) -> bool {
        let has_key = match &self.keys {
            Watched::Key(only) => key == only,
            Watched::Prefix(prefix) => key.starts_with(prefix),
            Watched::Range { start, end } => key >= start && (end.is_empty() || key < end),
        };
        has_key
            && *revision >= self.from
            && (self.filters.is_empty() || self.filters.contains(kind))
    }
}

struct Rig {
    history: History,
    watches: Watches,
    facts: Vec<Fact>,
    revision: u64,
    asked: BTreeMap<WatchId, Asked>,
    /// The events and bytes queued for each connection.
    waiting: BTreeMap<u64, (usize, usize)>,
    now: Moment,
}

const BOUNDS: Bounds = Bounds {
    watches: 12,
    watches_per_session: 5,
    lag_events: 4,
    lag_bytes: 2_000,
    total_bytes: usize::MAX,
    part_events: 10,
};

impl Rig {
    fn new(bound: usize) -> Self {
        Self {
            history: History::of_test(bound),
            watches: Watches::new(BOUNDS, 1),
            facts: Vec::new(),
            revision: 1,
            asked: BTreeMap::new(),
            waiting: BTreeMap::new(),
            now: Moment(0),
        }
    }

    /// Writes each list of keys at one revision, and publishes all of them as one batch.
    fn write(&mut self, revisions: &[Vec<u8>]) {
        for keys in revisions {
            self.revision += 1;
            for key in keys {
                let name = Bytes::from(vec![b'a' + key / 4, b'a' + key % 4]);
                let is_gone = key % 3 == 0;
                let value = (!is_gone).then_some(&[7; 50][..]);
                self.history.happened(self.revision, &name, value);
                let kind = if is_gone { EventKind::Delete } else { EventKind::Put };
                self.facts.push((self.revision, name, kind));
            }
        }
        let mut out = Notices::default();
        // Every third batch runs out of time after its first revision.
        let has_time = !self.revision.is_multiple_of(3);
        self.watches.publish(&self.history, self.revision, &mut || has_time, &mut out);
        self.hear(out);
        self.history.trim();
    }

    fn begin(&mut self, name: WatchId, watch: &Wanted) {
        let mut out = Notices::default();
        let op = WatchOp::Begin(watch.clone().into());
        self.watches.request(name.0, name.1, &op, self.now, &self.history, &mut out);
        let from = if watch.from_revision == 0 { self.revision + 1 } else { watch.from_revision };
        let keys = watch.keys.clone();
        let filters = watch.filters.clone();
        let asked = Asked { keys, filters, from, received: Vec::new(), progress: 0, ended: false };
        let all = self.watches.len();
        let here = self.asked.iter().filter(|(of, asked)| of.0 == name.0 && !asked.ended);
        let is_new = self.asked.get(&name).is_none_or(|asked| asked.ended);
        let here = here.count();
        let notices: Vec<_> = out.into_iter().flat_map(|(_, notices)| notices).collect();
        let [(id, Notice::Answer(answer))] = &notices[..] else { panic!("{notices:?}") };
        assert_eq!(*id, name.1);
        match answer {
            Ok(success) => {
                assert_eq!(*success, Success::Watch { watch: name.1, revision: self.revision });
                assert!(from >= self.history.oldest() && here < BOUNDS.watches_per_session);
                assert!(is_new && all <= BOUNDS.watches);
                self.asked.insert(name, asked);
            }
            Err(failure) if failure.code == ErrorCode::Compacted => {
                assert!(from < self.history.oldest());
                assert_eq!(failure.revision, Some(self.history.oldest()));
            }
            Err(_) => {
                assert!(!is_new || here >= BOUNDS.watches_per_session || all >= BOUNDS.watches);
            }
        }
    }

    fn hear(&mut self, out: Notices) {
        for (connection, notices) in out {
            for (id, notice) in notices {
                let asked = self.asked.get_mut(&(connection, id)).expect("a watch that began");
                assert!(!asked.ended, "told after its end");
                match notice {
                    Notice::Answer(_) | Notice::Stream(_) | Notice::Report | Notice::Wait(_) => {
                        panic!("{notice:?}")
                    }
                    Notice::Event(event) => {
                        let (events, bytes) = self.waiting.entry(connection).or_default();
                        assert!(*events < BOUNDS.lag_events && *bytes < BOUNDS.lag_bytes);
                        *events += 1;
                        *bytes += event.len();
                        heard(asked, id, &event);
                    }
                    Notice::End(failure) => {
                        // An ended watch has missed earlier events, and can restart at the reported
                        // revision.
                        assert_eq!(failure.code, ErrorCode::Compacted);
                        assert_eq!(failure.revision, Some(self.history.oldest()));
                        asked.ended = true;
                    }
                }
            }
        }
    }

    fn take(&mut self, connection: u64) {
        let (events, bytes) = self.waiting.remove(&connection).unwrap_or_default();
        self.watches.taken(connection, events, bytes);
    }

    fn catch_up(&mut self) -> bool {
        let mut out = Notices::default();
        self.watches.publish(&self.history, self.revision, &mut || false, &mut out);
        let has_time = !self.revision.is_multiple_of(2);
        self.watches.catch_up(&self.history, &mut || has_time, &mut out);
        self.hear(out);
        self.watches.has_work()
    }

    /// Checks that no watch has skipped an event or received one twice.
    fn check(&self, is_complete: bool) {
        for (name, asked) in &self.asked {
            let expected: Vec<_> =
                self.facts.iter().filter(|fact| asked.wants(fact)).cloned().collect();
            let received = expected.get(..asked.received.len());
            assert_eq!(received, Some(&asked.received[..]), "{name:?} {asked:?}");
            let rest = &expected[asked.received.len()..];
            assert!(
                !is_complete || asked.ended || rest.is_empty(),
                "{name:?}: {rest:?} is missing"
            );
            let is_after = |fact: &Fact| fact.0 <= asked.progress;
            assert!(!rest.iter().any(is_after), "{name:?}: progress before {rest:?}");
        }
    }
}

fn heard(asked: &mut Asked, id: u64, event: &[u8]) {
    let mut message = BytesMut::new();
    encode_reply(&mut message, id, event);
    let reply = Replies::new(&message.freeze()).next().expect("one").expect("well formed");
    assert!(reply.event && reply.id == id);
    let received = decode_event(&reply.result.expect("an event")).expect("well formed");
    if received.events.is_empty() {
        assert!(
            received.revision + 1 >= asked.from,
            "progress before what is wanted: {received:?}"
        );
        asked.progress = received.revision;
    }
    // All events of a revision arrive together.
    assert!(
        asked.received.last().is_none_or(|last| last.0 < received.revision)
            || received.events.is_empty()
    );
    for event in received.events {
        assert_eq!(event.entry.mod_revision, received.revision);
        asked.received.push((received.revision, event.entry.key, event.kind));
    }
}

fn watched() -> impl Strategy<Value = Watched> {
    let key = || prop::collection::vec(b'a'..b'e', 0..3).prop_map(Bytes::from);
    prop_oneof![
        prop::collection::vec(b'a'..b'e', 2).prop_map(|key| Watched::Key(key.into())),
        key().prop_map(Watched::Prefix),
        (key(), key()).prop_map(|(start, end)| Watched::Range { start, end }),
    ]
}

#[derive(Clone, Debug)]
enum Step {
    Write(Vec<Vec<u8>>),
    Begin(WatchId, Wanted),
    Unwatch(WatchId),
    Take(u64),
    CatchUp,
    Progress,
    Close(u64),
    /// Replaces the state with a snapshot that is this many revisions ahead.
    Install(u64),
}

fn step() -> impl Strategy<Value = Step> {
    let name = || (0..4u64, 1..20u64);
    let kinds = prop::sample::subsequence(EventKind::ALL.to_vec(), 0..=2);
    let watch = (watched(), 0..60u64, kinds, 0..2u64);
    prop_oneof![
        8 => prop::collection::vec(prop::collection::vec(0..16u8, 1..4), 1..5).prop_map(Step::Write),
        4 => (name(), watch).prop_map(|(name, (keys, from_revision, filters, progress_ms))| {
            Step::Begin(name, Wanted { from_revision, filters, progress_ms, ..Wanted::of(keys) })
        }),
        1 => name().prop_map(Step::Unwatch),
        4 => (0..4u64).prop_map(Step::Take),
        4 => Just(Step::CatchUp),
        2 => Just(Step::Progress),
        1 => (0..4u64).prop_map(Step::Close),
        1 => (1..4u64).prop_map(Step::Install),
    ]
}

fn run(rig: &mut Rig, step: Step) {
    match step {
        Step::Write(revisions) => rig.write(&revisions),
        Step::Begin(name, watch) => rig.begin(name, &watch),
        Step::Take(connection) => rig.take(connection),
        Step::CatchUp => drop(rig.catch_up()),
        Step::Unwatch((connection, id)) => {
            let mut out = Notices::default();
            let op = WatchOp::End(id);
            rig.watches.request(connection, 99, &op, rig.now, &rig.history, &mut out);
            let was_there = rig.asked.remove(&(connection, id)).is_some_and(|asked| !asked.ended);
            let [(_, answers)] = &out.into_iter().collect::<Vec<_>>()[..] else { panic!() };
            assert_matches!(&answers[..], [(99, Notice::Answer(answer))] if answer.is_ok() == was_there);
        }
        Step::Progress => {
            rig.now = rig.now + LEAST_PROGRESS;
            let mut out = Notices::default();
            rig.watches.progress(rig.now, &mut out);
            rig.hear(out);
        }
        Step::Close(connection) => {
            rig.watches.end(connection);
            rig.waiting.remove(&connection);
            rig.asked.retain(|name, _| name.0 != connection);
        }
        Step::Install(later) => {
            // The events in between are lost, so the watches that needed them must end.
            for _ in 0..later {
                rig.revision += 1;
                (b'a'..b'e').for_each(|key| {
                    rig.facts.push((rig.revision, vec![key; 2].into(), EventKind::Put));
                });
            }
            rig.history = History::begun_after(rig.revision, 4_000);
            rig.write(&[]);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]
    #[test]
    fn each_watch_gets_all_of_its_events_in_order_and_once_or_ends(
        bound in prop::sample::select(vec![4_000, 20_000, 1 << 20]),
        steps in prop::collection::vec(step(), 1..60),
    ) {
        let mut rig = Rig::new(bound);
        for step in steps {
            run(&mut rig, step);
            rig.check(false);
        }
        // Once all connections drain their queues, every event must have arrived.
        for _ in 0..1_000 {
            (0..4).for_each(|connection| rig.take(connection));
            if !rig.catch_up() && rig.waiting.values().all(|waiting| waiting.0 == 0) {
                break;
            }
        }
        rig.check(true);
    }
}
