//! Checks streams of etcd's API on a history that is much shorter than their clients need.
//!
//! One real state machine with a retention applies writes, and is often replaced by a snapshot.
//! Watches begin at old revisions, and must get the events of that revision even if it was evicted.
//! Their connections report what they have sent only when they are asked. In some runs the value
//! files are damaged, and the state must still equal that of a replica without files. Raft and the
//! network are tested in [`world`](crate::world).

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::types::{Entry, Index, Moment, Payload, Term};
use quorate_protocol::wire::client::{KeyRange, Watch, Watched};
use quorate_state::kv::{
    Builder, Command, MemoryFiles, Repack, Retention, Spill, StateMachine, WriteOp,
};
use quorate_state::watch::{Bounds, Notice, Notices, Publisher, StreamNotice, StreamOp};

use crate::chance::Chance;
use crate::coverage::{Coverage, Sometimes};
use crate::watch_slices::catch_up;
use model::{Model, Name};

mod model;

/// The short name of the claim.
pub const ID: &str = "E3";

/// What [`run`] checks.
pub const CLAIM: &str = "a stream skips evicted revisions exactly if its keys did not change there \
                         and no client compacted them, and it never stays paused";

const STEPS: u64 = 600;
const CONNECTIONS: u64 = 3;
const MOST_WATCHES: usize = 20;

type Checked = Result<(), String>;

/// Runs the simulation that a seed describes.
///
/// # Errors
/// A description of how [`CLAIM`] was violated.
pub fn run(seed: u64, coverage: &mut Coverage) -> Checked {
    run_with(seed, None, coverage)?;
    let mut chance = Chance::stream(seed, "damage", 0, 0);
    if !chance.percent(25) {
        return Ok(());
    }
    let every = 20 + chance.below(100);
    run_with(seed, Some(every), coverage).map_err(|what| format!("with damaged files, {what}"))
}

fn run_with(seed: u64, damage_every: Option<u64>, coverage: &mut Coverage) -> Checked {
    let mut node = Node::new(Chance::stream(seed, "streams", 0, 0), coverage);
    node.sound = damage_every.map(|_| node.state.point_in_time());
    for step in 1..=STEPS {
        if damage_every.is_some_and(|every| step.is_multiple_of(every)) {
            node.files.spoil();
        }
        node.step(step).map_err(|what| format!("in step {step}, {what}"))?;
    }
    while node.publisher.has_work() || !node.asked.is_empty() {
        node.report();
        node.catch_up()?;
    }
    node.model.at_end()
}

struct Node<'a> {
    chance: Chance,
    coverage: &'a mut Coverage,
    state: StateMachine,
    /// In a run with damage, a replica that keeps its values in memory.
    sound: Option<StateMachine>,
    files: Arc<MemoryFiles>,
    spill: Spill,
    repack: Repack,
    publisher: Publisher,
    model: Model,
    /// The connection and the size of each event that was not reported as sent.
    unreported: Vec<(u64, usize)>,
    /// The connections that were asked for a report.
    asked: BTreeSet<u64>,
}

impl<'a> Node<'a> {
    fn new(mut chance: Chance, coverage: &'a mut Coverage) -> Self {
        let mut state = StateMachine::new();
        let bytes = chance.pick(&[2_000, 6_000, 20_000]);
        let retention = Retention {
            recent_ms: chance.pick(&[0, 2_000]),
            recent_bytes: 12_000,
            removal_bytes: chance.pick(&[0, 5_000]),
            memory_bytes: chance.pick(&[2_000, 10_000]),
            quota_bytes: 1 << 20,
        };
        apply(&mut state, &Command::KeepHistory { bytes, stores_prefixes: true });
        apply(&mut state, &Command::Retain(retention));
        let total_bytes = chance.pick(&[0, 30_000]);
        let bounds =
            Bounds { total_bytes, part_events: chance.pick(&[2, 100]), ..Bounds::default() };
        let files = Arc::<MemoryFiles>::default();
        Self {
            publisher: Publisher::of(&mut state, bounds, 1),
            spill: Spill::new(files.clone(), 1_000),
            repack: Repack::default(),
            chance,
            coverage,
            state,
            sound: None,
            files,
            model: Model::default(),
            unreported: Vec::new(),
            asked: BTreeSet::new(),
        }
    }

    fn step(&mut self, step: u64) -> Checked {
        match self.chance.below(50) {
            0 => self.install_snapshot(),
            1..4 => self.report(),
            4..14 => self.watch(step)?,
            _ => self.write(),
        }
        let essence = |it: &StateMachine| (it.hash(), it.history().fingerprint());
        if self.sound.as_ref().is_some_and(|sound| essence(sound) != essence(&self.state)) {
            return Err("the state differs from that of a replica without damage".to_owned());
        }
        self.catch_up()
    }

    fn apply(&mut self, command: &Command) {
        apply(&mut self.state, command);
        self.sound.iter_mut().for_each(|sound| apply(sound, command));
    }

    /// A group of keys. The lower its number, the more often it is drawn.
    fn group(&mut self) -> String {
        self.chance.below(8).min(self.chance.below(8)).to_string()
    }

    fn key(&mut self) -> Bytes {
        format!("{}{}", self.group(), self.chance.below(3)).into()
    }

    fn write(&mut self) {
        let return_previous = false;
        let op = match self.chance.below(100) {
            0 => WriteOp::Compact { revision: self.old_revision() },
            1..10 => {
                let clock = Command::Clock { advance_ms: 400, renewed: Vec::new() };
                return self.apply(&clock);
            }
            10..20 => WriteOp::Delete { key: self.key(), return_previous },
            20..30 => WriteOp::DeleteRange {
                keys: KeyRange::Prefix(self.group().into()),
                return_previous,
            },
            _ => {
                let value = vec![b'x'; self.chance.pick(&[1, 1, 300])].into();
                WriteOp::Put { key: self.key(), value, return_previous, lease: 0 }
            }
        };
        self.model.write(&op);
        self.apply(&Command::Write { session: 0, id: 0, acked: 0, value_bytes: 0, op });
    }

    fn old_revision(&mut self) -> u64 {
        let most = self.chance.pick(&[10, 40, 100]);
        self.state.revision().saturating_sub(self.chance.below(most)).max(1)
    }

    /// Replaces the state with a later one, whose latest changes were never published here.
    fn install_snapshot(&mut self) {
        (0..self.chance.below(40)).for_each(|_| self.write());
        let mut builder = Builder::of_snapshot(self.files.clone());
        for record in self.state.records(&Bytes::new()) {
            builder.add(&record.name, &record.value).expect("a state's own records are valid");
        }
        self.state = builder.finish().expect("a state's own records are complete");
        self.state.current_values().load().expect("files in memory do not fail");
        self.publisher.replaced(&mut self.state);
    }

    /// Begins a watch, and ends another if there are many.
    fn watch(&mut self, id: u64) -> Checked {
        if let Some(name) = self.model.take_surplus(MOST_WATCHES) {
            self.request(name, StreamOp::End(name.1))?;
        }
        let name = (self.chance.below(CONNECTIONS), id);
        let is_one_key = self.chance.percent(50);
        let prefix = if is_one_key { self.key() } else { self.group().into() };
        let from_revision = self.old_revision();
        // With damaged files, a value of that revision may be lost.
        let is_rebuilt = from_revision < self.state.history().oldest() && self.sound.is_none();
        self.model.begin(name, prefix.clone(), from_revision, is_rebuilt);
        let keys = if is_one_key { Watched::Key(prefix) } else { Watched::Prefix(prefix) };
        let watch = Watch {
            keys,
            from_revision,
            filters: Vec::new(),
            return_previous: true,
            progress_ms: 0,
        };
        self.request(name, StreamOp::Begin(id, watch))?;
        if self.model.began(name)? && from_revision < self.state.history().oldest() {
            self.coverage.hit(Sometimes::StreamSkippedQuietRevisions);
        }
        Ok(())
    }

    fn request(&mut self, name: Name, op: StreamOp) -> Checked {
        let notices = self.publisher.stream_request(name.0, op, Moment(0), &mut self.state);
        self.receive(notices, name.1)
    }

    fn catch_up(&mut self) -> Checked {
        let notices = catch_up(&mut self.publisher, &self.state, || true);
        self.state.trim_history();
        self.spill.add(self.state.take_replaced(), u64::MAX).expect("files in memory do not fail");
        self.repack_some();
        self.receive(notices, 0)
    }

    /// The model knows nothing of this, so it must change no event.
    fn repack_some(&mut self) {
        (0..7).for_each(|_| self.repack.step(&mut self.state));
        if self.repack.is_done() {
            self.repack = Repack::default();
        }
    }

    /// Passes notices to the model. `asked` is the id of the watch that any answer among them is
    /// for.
    fn receive(&mut self, notices: Notices, asked: u64) -> Checked {
        let history = self.state.history();
        let lost = if self.sound.is_some() { history.verify_from(0) } else { 0 };
        let oldest = history.oldest().max(lost + 1);
        for (connection, notices) in notices {
            for (id, notice) in notices {
                match notice {
                    Notice::Stream(StreamNotice::Live(it) | StreamNotice::Replayed(it)) => {
                        self.unreported.push((connection, it.bytes));
                        let keys =
                            it.changes.iter().map(|it| Bytes::copy_from_slice(it.key())).collect();
                        self.model.delivered((connection, id), it.revision, &keys)?;
                    }
                    Notice::Stream(StreamNotice::Answer { refusal: Some(_), .. }) => {
                        self.model.ended((connection, asked), oldest)?;
                    }
                    Notice::End(_) => self.model.ended((connection, id), oldest)?,
                    Notice::Report => drop(self.asked.insert(connection)),
                    Notice::Stream(_) | Notice::Answer(_) | Notice::Event(_) | Notice::Wait(_) => {}
                }
            }
        }
        Ok(())
    }

    fn report(&mut self) {
        for connection in std::mem::take(&mut self.asked) {
            let sent = self.unreported.extract_if(.., |(of, _)| *of == connection);
            let sent: Vec<usize> = sent.map(|(_, bytes)| bytes).collect();
            self.publisher.taken(connection, sent.len(), sent.iter().sum());
        }
    }
}

fn apply(state: &mut StateMachine, command: &Command) {
    let index = Index(state.applied().0 + 1);
    let entry = Entry { term: Term(1), index, payload: Payload::Command(command.encode()) };
    let result = state.apply(&entry);
    assert!(matches!(result, Some(Ok(_))), "{command:?} gives {result:?}");
}
