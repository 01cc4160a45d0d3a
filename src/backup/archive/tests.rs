//! Archives of random histories, written by two archivers, damaged and pruned.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::log_feed::{Excerpt, FORMAT, Head, StateStamp};
use quorate_protocol::random::Random;
use quorate_protocol::types::{ClusterId, Entry, Index, Payload, StoreId, Term};
use quorate_protocol::wire::client::{AccessOp, Grant, KeyRange, Token};
use quorate_state::kv::backup::Writer;
use quorate_state::kv::{ChangeQuery, Command, StateMachine, WriteOp};
use tempfile::TempDir;

use super::catalog::Catalog;
use super::changes::{ArchivedChanges, Listed};
use super::file_names::{File, Kind, Moment, TimelineId};
use super::inspect::faults;
use super::manifest::Manifest;
use super::pruning::Ages;
use super::reader::Reader;
use super::replay::{Later, state_at};
use super::restore_point::Goal;
use super::storage::{self, write_whole};
use super::verify::verify;
use crate::encryption::Identities;
use crate::{BackupInput, Error, Observer, Progress};

const STORE: StoreId = StoreId(7);
const SEEDS: u64 = 12;
const ENTRIES: u64 = 60;

/// An archive, and what its cluster has gone through.
struct Sample {
    dir: TempDir,
    reader: Reader,
    chance: Random,
    entries: Vec<Entry>,
    /// The state after each entry, and a time at which the cluster had it.
    states: Vec<(StateMachine, u64)>,
}

impl Sample {
    fn new(seed: u64, archivers: u64) -> Self {
        let dir = TempDir::new().unwrap();
        let storage = storage::open(dir.path()).unwrap();
        Manifest::create(&*storage, "test", None, None).unwrap();
        let reader = Reader { storage, identities: Identities::default() };
        let states = vec![(StateMachine::new(), 0)];
        let mut sample = Self { dir, reader, chance: Random::new(seed), entries: vec![], states };
        sample.add(&Command::NameStore { number: STORE, revision: 0 }, 0);
        sample.add(&Command::KeepHistory { bytes: 2_000, stores_prefixes: true }, 0);
        for index in 3..=ENTRIES {
            let time_ms = index / 3 * 1_000;
            let command = match index % 3 {
                0 => Command::Time { unix_ms: time_ms },
                _ => sample.random_command(),
            };
            sample.add(&command, time_ms + 100 + index % 3);
        }
        for index in [3, 10 + sample.chance.below(20), 30 + sample.chance.below(20)] {
            sample.write_base(index);
        }
        (0..archivers).for_each(|_| sample.write_logs());
        sample
    }

    fn random_command(&mut self) -> Command {
        let key = Bytes::from(format!("k{}", self.chance.below(5)));
        let value = Bytes::from(self.chance.below(1_000).to_string());
        let op = WriteOp::Put { key, value, return_previous: false, lease: 0 };
        match self.chance.below(4) {
            0 => Command::OpenSession { ttl_ms: 9, window: 9, max_sessions: 99, number: 0 },
            _ => Command::Write { session: 0, id: 0, acked: 0, value_bytes: 99, op },
        }
    }

    fn add(&mut self, command: &Command, time_ms: u64) {
        let mut state = self.states.last().unwrap().0.clone();
        let payload = Payload::Command(command.encode());
        let entry = Entry { index: state.applied().next(), term: Term(1), payload };
        state.apply(&entry);
        self.entries.push(entry);
        self.states.push((state, time_ms));
    }

    fn mark(&self, index: u64) -> StateStamp {
        let (state, time_ms) = &self.states[usize::try_from(index).unwrap()];
        StateStamp {
            index: Index(index),
            revision: state.revision(),
            hash: state.hash(),
            time_ms: *time_ms,
        }
    }

    fn write(&self, kind: Kind, after: u64, last: u64, bytes: &[u8]) {
        let (timeline, moment) = (TimelineId::new(1, STORE), Moment::from(self.mark(last)));
        let (after, last) = (Index(after), Index(last));
        let file = File::new(timeline, kind, after, last, moment);
        write_whole(&*self.reader.storage, &file.name(), bytes).unwrap();
    }

    fn write_base(&self, index: u64) {
        let state = self.states[usize::try_from(index).unwrap()].0.clone();
        let pieces: Vec<Bytes> = Writer::base(state, "test", ClusterId(1), "0").collect();
        self.write(Kind::Base, index, index, &pieces.concat());
    }

    fn excerpt(&self, after: u64, last: u64) -> Excerpt {
        let marks = vec![self.mark(last)];
        let head =
            Head { format: FORMAT, store: STORE, after: Index(after), after_fingerprint: 0, marks };
        let entries = self.entries.iter().filter(|it| (after + 1..=last).contains(&it.index.0));
        Excerpt { head, entries: entries.cloned().collect() }
    }

    fn write_logs(&mut self) {
        let mut after = 2;
        while after < ENTRIES {
            let last = ENTRIES.min(after + self.chance.below(12));
            self.write(Kind::Log, after, last, &self.excerpt(after, last).encode());
            after = last;
        }
    }

    fn catalog(&self) -> Catalog {
        self.reader.catalog().unwrap()
    }

    /// Each moment from the first base on, with the state that it must give.
    fn goals(&self) -> Vec<(Goal, StateStamp)> {
        let marks: Vec<StateStamp> = (3..=ENTRIES).map(|index| self.mark(index)).collect();
        let by_revision: BTreeMap<u64, StateStamp> =
            marks.iter().map(|it| (it.revision, *it)).collect();
        let revisions = by_revision.into_iter().map(|(at, mark)| (Goal::Revision(at), mark));
        let before_a_time = marks.iter().filter(|mark| mark.index.0 % 3 == 2);
        let times = before_a_time.map(|mark| (Goal::Time(mark.time_ms + 500), *mark));
        revisions.chain(times).chain([(Goal::Newest, self.mark(ENTRIES))]).collect()
    }

    /// Restores `goal`, and panics if the state is wrong. The error is the message of a refusal.
    fn restore(&self, goal: Goal, wanted: StateStamp) -> Result<(), String> {
        let found = state_at(&self.reader, self.catalog(), (goal, None), |_| {});
        let (_, state, _) = found.map_err(|failed| failed.message)?;
        assert_eq!(state.hash(), self.mark(state.applied().0).hash, "{goal:?}");
        assert_eq!(state.revision(), wanted.revision, "{goal:?}");
        assert!(state.applied() == wanted.index || self.is_broken(), "{goal:?}");
        Ok(())
    }

    fn faults(&self) -> Vec<String> {
        let mut catalog = self.catalog();
        verify(&self.reader, &mut catalog, |_| {}).unwrap();
        faults(&catalog, &catalog.all_spans())
    }

    fn is_broken(&self) -> bool {
        !self.faults().is_empty()
    }

    /// A random log file that has entries after the first base, and is not the last log.
    fn some_log(&mut self) -> File {
        let files = self.catalog().files;
        let inner = |it: &File| {
            it.kind == Kind::Log && it.after < it.last && it.after.0 >= 3 && it.last.0 < ENTRIES
        };
        let files: Vec<File> = files.into_iter().filter(inner).collect();
        files[usize::try_from(self.chance.below(files.len() as u64)).unwrap()]
    }

    fn damage(&mut self, file: File) {
        let path = self.dir.path().join(file.name());
        let mut bytes = std::fs::read(&path).unwrap();
        let place = usize::try_from(self.chance.below(file.bytes)).unwrap();
        match self.chance.below(2) {
            0 => bytes[place] ^= 1 << self.chance.below(8),
            _ => bytes.truncate(place),
        }
        std::fs::write(path, bytes).unwrap();
    }
}

#[test]
fn every_moment_is_restored_exactly_however_the_log_is_cut() {
    for seed in 0..SEEDS {
        let sample = Sample::new(seed, 1 + seed % 2);
        assert_eq!(sample.faults(), [""; 0], "seed {seed}");
        for (goal, wanted) in sample.goals() {
            assert_eq!(sample.restore(goal, wanted), Ok(()), "seed {seed}, {goal:?}");
        }
        for goal in [Goal::Time(1), Goal::Time(u64::MAX), Goal::Revision(999)] {
            assert!(
                sample.restore(goal, StateStamp::default()).unwrap_err().contains("nearest moment")
            );
        }
    }
}

#[test]
fn a_replay_that_reaches_another_state_than_the_cluster_is_refused() {
    let sample = Sample::new(0, 0);
    let mut excerpt = sample.excerpt(2, ENTRIES);
    excerpt.head.marks[0].hash = sample.mark(1).hash;
    sample.write(Kind::Log, 2, ENTRIES, &excerpt.encode());
    let refusal = sample.restore(Goal::Newest, sample.mark(ENTRIES)).unwrap_err();
    assert!(refusal.contains(".log is damaged"), "{refusal}");
    let faults = verify(&sample.reader, &mut sample.catalog(), |_| {}).unwrap().concat();
    assert!(faults.contains("the state after entry 60 differs from the cluster's"), "{faults}");
}

#[test]
fn a_damaged_or_missing_log_is_named_and_the_moments_before_it_restore() {
    for seed in 0..SEEDS {
        let mut sample = Sample::new(seed, 1);
        let file = sample.some_log();
        let named = if seed % 2 == 0 {
            sample.damage(file);
            file.name()
        } else {
            sample.reader.storage.remove(&file.name()).unwrap();
            format!("named {:012}-", file.last.0)
        };
        let faults = sample.faults();
        assert!(faults.iter().any(|fault| fault.contains(&named)), "seed {seed}: {faults:?}");
        for (goal, wanted) in sample.goals() {
            let restored = sample.restore(goal, wanted);
            assert!(restored.is_ok() || wanted.index >= file.after, "seed {seed}: {restored:?}");
        }
    }
}

#[test]
fn a_damaged_base_is_passed_over_for_an_older_one() {
    for seed in 0..SEEDS {
        let mut sample = Sample::new(seed, 1);
        let newest = *sample.catalog().files.iter().rfind(|it| it.kind == Kind::Base).unwrap();
        sample.damage(newest);
        assert_eq!(sample.faults(), [format!("{} is damaged", newest.name())]);
        assert_eq!(sample.restore(Goal::Newest, sample.mark(ENTRIES)), Ok(()));
    }
}

#[test]
fn a_log_that_leads_to_another_state_than_the_clusters_is_damaged() {
    let mut sample = Sample::new(1, 1);
    let file = sample.some_log();
    let mut excerpt = sample.excerpt(file.after.0, file.last.0);
    excerpt.entries[0].payload = Payload::Command(Command::LimitReplies { bytes: 5 }.encode());
    std::fs::write(sample.dir.path().join(file.name()), excerpt.encode()).unwrap();
    assert_eq!(sample.faults(), [format!("{} is damaged", file.name())]);
}

#[test]
fn pruning_keeps_every_moment_from_the_horizon_on_wherever_it_is_interrupted() {
    for seed in 0..SEEDS {
        let mut sample = Sample::new(seed, 1 + seed % 2);
        let (catalog, timeline) = (sample.catalog(), TimelineId::new(1, STORE));
        let keep_ms = sample.chance.below(6_000);
        let ages = Ages { of_last: Duration::ZERO, longest_step: Duration::from_secs(70) };
        let horizon = catalog.horizon(timeline, ages, Duration::from_millis(keep_ms)).unwrap();
        let kept =
            catalog.of(timeline, Kind::Base).filter(|it| horizon.has_passed(it)).last().unwrap();
        let obsolete = catalog.obsolete(*kept, horizon);
        let horizon_ms = sample.mark(ENTRIES).time_ms - keep_ms;
        assert_eq!(obsolete[0].last, Index(3), "the first base goes first");
        for file in obsolete {
            sample.reader.storage.remove(&file.name()).unwrap();
            assert_eq!(sample.faults(), [""; 0], "seed {seed}");
        }
        for (goal, wanted) in sample.goals().into_iter().filter(|it| it.1.time_ms >= horizon_ms) {
            assert_eq!(sample.restore(goal, wanted), Ok(()), "seed {seed}, {goal:?}");
        }
    }
}

#[test]
fn a_wrong_time_in_the_log_harms_only_the_times_near_it() {
    let mut sample = Sample::new(1, 0);
    let commands = [90_000, 0, 30_000, 0].map(|unix_ms| match unix_ms {
        0 => {
            let op = WriteOp::Put {
                key: "k".into(),
                value: "v".into(),
                return_previous: false,
                lease: 0,
            };
            Command::Write { session: 0, id: 0, acked: 0, value_bytes: 99, op }
        }
        _ => Command::Time { unix_ms },
    });
    commands.iter().for_each(|command| sample.add(command, 30_000));
    sample.add(&Command::Time { unix_ms: 60_000 }, 60_000);
    for (after, last) in [(2, ENTRIES + 4), (ENTRIES + 4, ENTRIES + 5)] {
        sample.write(Kind::Log, after, last, &sample.excerpt(after, last).encode());
    }
    assert!(
        sample.restore(Goal::Time(25_000), StateStamp::default()).unwrap_err().contains("clocks")
    );
    assert_eq!(sample.restore(Goal::Time(50_000), sample.mark(ENTRIES + 4)), Ok(()));
}

#[test]
fn a_damaged_end_keeps_the_revocations_before_it_and_causes_a_warning() {
    let mut sample = Sample::new(1, 0);
    let write = |op| Command::Write { session: 0, id: 0, acked: 0, value_bytes: 99, op };
    let access = |op| write(WriteOp::Access(Box::new(op)));
    for (name, secret) in [("a", 1), ("b", 2)] {
        let token = Token { name: name.to_owned(), grant: Grant::all(), ends_at: 0 };
        sample.add(&access(AccessOp::Create { token, hash: [secret; 32] }), 30_000);
    }
    let goal = Goal::Revision(sample.mark(ENTRIES).revision);
    let put = WriteOp::Put { key: "k".into(), value: "v".into(), return_previous: false, lease: 0 };
    sample.add(&write(put), 30_000);
    for name in ["a", "b"] {
        sample.add(&access(AccessOp::Revoke(name.to_owned())), 30_000);
    }
    for (after, last) in [(2, ENTRIES + 4), (ENTRIES + 4, ENTRIES + 5)] {
        sample.write(Kind::Log, after, last, &sample.excerpt(after, last).encode());
    }
    let restored = |sample: &Sample| {
        let (catalog, warned) = (sample.catalog(), RefCell::new(String::new()));
        let warn = |text: &str| warned.borrow_mut().push_str(text);
        let later = Later::read(&sample.reader, &catalog, (goal, None), warn).unwrap();
        let (_, state, _) = state_at(&sample.reader, catalog, (goal, None), |_| {}).unwrap();
        assert_eq!(state.access().tokens().count(), 2);
        (later.applied_to(&state).tokens().count(), warned.take())
    };
    assert_eq!(restored(&sample), (0, String::new()));
    let last = sample.catalog().files.into_iter().max_by_key(|file| file.last).unwrap();
    sample.damage(last);
    let (tokens, warned) = restored(&sample);
    assert!(tokens == 1 && warned.contains("are unknown"), "{tokens}: {warned}");
}

struct Silent;

impl Observer for Silent {
    fn warn(&self, _: &str) {}

    fn note(&self, _: &str) {}

    fn step(&self, _: &'static str, _: u64) -> Box<dyn Progress> {
        unreachable!("a list of changes reports no progress")
    }

    fn records(&self, total: u64) -> Box<dyn Progress> {
        self.step("", total)
    }
}

impl Sample {
    /// The revisions of the listed changes, whether a gap was named, and the revision at the end.
    fn changes(&self, since: u64, until: u64) -> (Vec<u64>, bool, u64) {
        let identities = Box::new(|| Ok(Identities::default()));
        let source = BackupInput { path: self.dir.path(), identities, to: None, line: None };
        let query = ChangeQuery { since, until, ..ChangeQuery::of(KeyRange::all()) };
        let (mut revisions, mut has_gap) = (Vec::new(), false);
        let mut archive = ArchivedChanges::open(&Silent, &source).unwrap();
        let reached = archive.list::<Error>(&query, &mut |listed| {
            match listed {
                Listed::Change(change) => revisions.extend(change.stamp.map(|_| change.revision)),
                Listed::Gap(_) => has_gap = true,
            }
            Ok(())
        });
        (revisions, has_gap, reached.unwrap().end.revision)
    }
}

#[test]
fn every_change_of_a_period_is_listed_once_with_its_time() {
    for seed in 0..SEEDS {
        let sample = Sample::new(seed, 1 + seed % 2);
        let last = sample.mark(ENTRIES).revision;
        for (since, until) in [(1, u64::MAX), (2 + seed, last), (9, 9 + seed)] {
            let (revisions, has_gap, _) = sample.changes(since, until);
            assert!(revisions.into_iter().eq(since.max(2)..=until.min(last)), "seed {seed}");
            assert!(!has_gap, "seed {seed}");
        }
    }
}

#[test]
fn a_damaged_log_leaves_out_no_change_without_a_gap_or_an_early_end() {
    let mut gaps = 0;
    for seed in 0..SEEDS {
        let mut sample = Sample::new(seed, 1);
        let file = sample.some_log();
        sample.damage(file);
        let (revisions, has_gap, end) = sample.changes(1, u64::MAX);
        assert!(revisions.is_sorted_by(|one, next| one < next), "seed {seed}");
        assert_eq!(revisions.into_iter().eq(2..=end), !has_gap, "seed {seed}");
        gaps += u64::from(has_gap);
    }
    assert!(gaps > 0);
}
