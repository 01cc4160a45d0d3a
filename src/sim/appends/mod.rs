//! Checks what small writes to large values cost, and that sharing their bytes changes nothing.
//!
//! One real state machine applies batches through the node's own loop. Its disk is sometimes full, readers
//! hold its values, and it restarts from checkpoints and snapshots. A plain replica gives the results to
//! expect, and a model has every old value. Raft and the network are tested in [`world`](crate::world).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::types::{Entry, Payload, Term};
use quorate_state::kv::{
    Builder, Change, Command, Executed, MemoryFiles, Record, Retention, Spill, StateMachine, Writer,
};

use crate::chance::Chance;
use model::{Model, value_at};
use workload::Write;

mod model;
mod workload;

/// The short name of the claim.
pub const ID: &str = "A1";

/// What [`run`] checks.
pub const CLAIM: &str = "a small write to a large value costs little work, memory, disk and history, \
                         and every old value that can be read is right";

const STEPS: u64 = 60;
const RECENT_VALUES_BYTES: usize = 20_000;
const HISTORY_BYTES: u64 = 60_000;
const RETENTION: Retention = Retention {
    recent_ms: u64::MAX,
    recent_bytes: 2_000_000,
    removal_bytes: 0,
    memory_bytes: 40_000,
    quota_bytes: 120_000,
};

type Checked = Result<(), String>;

/// Runs the simulation that a seed describes.
///
/// # Errors
/// A description of how [`CLAIM`] was violated.
pub fn run(seed: u64) -> Checked {
    let mut run = Run::new(Chance::stream(seed, "appends", 0, 0));
    // The earlier steps are a log from before an upgrade.
    let upgrade = run.chance.pick(&[0, 0, STEPS / 2, STEPS]);
    for step in 0..STEPS {
        if step == upgrade {
            run.set_up(true)?;
        }
        run.step().map_err(|what| format!("in step {step}, {what}"))?;
    }
    Ok(())
}

struct Run {
    chance: Chance,
    state: StateMachine,
    /// It applies one entry at a time, and keeps all values in memory.
    plain: StateMachine,
    model: Model,
    files: Arc<MemoryFiles>,
    spill: Spill,
    /// Whether the disk is full now, and whether it ever was.
    is_disk_full: bool,
    was_disk_full: bool,
    checkpoint: BTreeMap<Bytes, Bytes>,
    /// Whether the next checkpoint may be one of changes.
    takes_changes: bool,
    /// A value that a reader holds, and a copy of the state.
    held: Option<Bytes>,
    copy: Option<StateMachine>,
    /// How much more work the writes so far may take.
    allowed_work: u64,
}

impl Run {
    fn new(chance: Chance) -> Self {
        let files = Arc::<MemoryFiles>::default();
        let mut run = Self {
            chance,
            state: StateMachine::new(),
            plain: StateMachine::new(),
            model: Model::default(),
            spill: Spill::new(files.clone(), RECENT_VALUES_BYTES),
            files,
            is_disk_full: false,
            was_disk_full: false,
            checkpoint: BTreeMap::new(),
            takes_changes: false,
            held: None,
            copy: None,
            allowed_work: 0,
        };
        run.set_up(false).expect("an empty store takes its limits");
        run
    }

    fn set_up(&mut self, stores_prefixes: bool) -> Checked {
        let keep = Command::KeepHistory { bytes: HISTORY_BYTES, stores_prefixes };
        for command in [keep, Command::Retain(RETENTION)] {
            let entry = self.entry(&command);
            self.plain.apply(&entry);
            self.state.apply(&entry).transpose().map_err(|failure| failure.message)?;
        }
        Ok(())
    }

    fn entry(&self, command: &Command) -> Entry {
        let payload = Payload::Command(command.encode());
        Entry { term: Term(1), index: self.plain.applied().next(), payload }
    }

    fn step(&mut self) -> Checked {
        match self.chance.below(24) {
            0 => self.install_snapshot()?,
            1 => self.restart()?,
            2 | 3 => self.save_checkpoint()?,
            4 => self.hold_value(),
            5 => self.copy = Some(self.state.point_in_time()),
            6 => self.state.open_history(self.state.history().oldest()),
            7 | 8 => {
                self.is_disk_full ^= true;
                self.was_disk_full = true;
            }
            _ => self.apply_batch()?,
        }
        let essence = |it: &StateMachine| (it.hash(), it.history().fingerprint());
        if essence(&self.state) != essence(&self.plain) {
            return Err("the replicas have different states or histories".to_owned());
        }
        self.check_values()
    }

    fn apply_batch(&mut self) -> Checked {
        let mut entries = Vec::new();
        let mut expected = Vec::new();
        for _ in 0..=self.chance.below(16) {
            let write = Write::draw(&mut self.chance, &self.model);
            let entry = self.entry(&write.command());
            let work = write.work(&self.model);
            let weight = self.plain.history().bytes();
            let result = self.plain.apply(&entry);
            self.model.apply(&write, self.plain.revision());
            let history = self.plain.history().reach();
            if history.stores_prefixes && write.only_appends() && history.bytes > weight + 1_000 {
                return Err(format!("an append weighs {} bytes", history.bytes - weight));
            }
            entries.push(entry);
            expected.push((result, work));
        }
        let room = if self.is_disk_full { 0 } else { u64::MAX };
        let mut executed = Vec::new();
        let written =
            self.state.apply_all(&entries, &mut self.spill, room, |_, it| executed.push(it));
        written.expect("files in memory do not fail");
        self.state.trim_history();
        for (Executed { result, work }, (expected, bounds)) in executed.into_iter().zip(expected) {
            if result != expected {
                return Err(format!("one replica answers {result:?}, and the other {expected:?}"));
            }
            let left = (self.allowed_work + bounds.earned).checked_sub(work);
            self.allowed_work = left.ok_or(format!("{work} bytes of work are not paid for"))?;
            if !bounds.once.contains(&work) {
                return Err(format!("an entry has counted {work} bytes, not {:?}", bounds.once));
            }
        }
        self.check_memory()
    }

    /// Old values may fill the quota and the history's share, and a buffer may have a quarter to spare.
    fn check_memory(&self) -> Checked {
        let data = self.model.bytes();
        let old = match self.is_disk_full {
            true => RETENTION.quota_bytes.saturating_sub(data) + RETENTION.memory_bytes,
            false => 0,
        };
        let old =
            old.max(if self.is_disk_full { HISTORY_BYTES } else { RECENT_VALUES_BYTES as u64 });
        let (used, allowed) = (self.state.buffer_bytes(), (data + old) / 4 * 5 + 8);
        if used > allowed {
            return Err(format!("{data} bytes of values take {used} bytes of memory"));
        }
        Ok(())
    }

    /// Reads one key now, at an old revision, and in the copy.
    fn check_values(&mut self) -> Checked {
        let key = workload::key(&mut self.chance);
        let now = self.state.revision();
        let old = self.chance.between(self.state.history().oldest().min(now), now);
        let copies = self.copy.iter().map(|copy| (copy, copy.revision()));
        for (state, revision) in [(&self.state, now), (&self.state, old)].into_iter().chain(copies)
        {
            let may_be_lost = revision < state.revision() && self.was_disk_full;
            match value_at(state, key, revision) {
                Ok(found) if found.as_deref() == self.model.value_at(key, revision) => {}
                Err(_) if may_be_lost => {}
                Ok(_) => return Err(format!("{key} has a wrong value at revision {revision}")),
                Err(why) => {
                    return Err(format!("{key} cannot be read at revision {revision}: {why}"));
                }
            }
        }
        Ok(())
    }

    fn hold_value(&mut self) {
        let key = workload::key(&mut self.chance);
        self.held = value_at(&self.state, key, self.state.revision()).ok().flatten();
    }

    fn save_checkpoint(&mut self) -> Checked {
        let changes = self.state.take_changes();
        let changed =
            std::mem::replace(&mut self.takes_changes, true).then(|| changes.records(&self.state));
        let values =
            changed.as_ref().map_or_else(|| self.state.checkpoint_values(), |it| it.values());
        let (announced, before) = (values.unwritten_bytes(), MemoryFiles::bytes(&self.files).0);
        values.write(&*self.files, Writer::Checkpoint, |_| Ok(())).map_err(|it| it.to_string())?;
        drop(values);
        self.state.verify_for_checkpoint()?;
        match changed {
            Some(changed) => changed.into_iter().for_each(|change| match change {
                Change::Now(Record { name, value }) => drop(self.checkpoint.insert(name, value)),
                Change::Gone(name) => drop(self.checkpoint.remove(&name)),
            }),
            None => {
                let records = self.state.checkpoint_records();
                self.checkpoint = records.map(|Record { name, value }| (name, value)).collect();
            }
        }
        self.copy = None;
        let (all, used) = MemoryFiles::bytes(&self.files);
        let written = all - before;
        if written != announced || written > self.model.bytes() + self.spill.bytes() {
            return Err(format!("a checkpoint wrote {written} bytes, and announced {announced}"));
        }
        if used > self.model.bytes() + self.state.history().bytes() {
            return Err(format!("the files keep {used} bytes"));
        }
        Ok(())
    }

    fn restart(&mut self) -> Checked {
        self.save_checkpoint()?;
        let mut builder = Builder::of_checkpoint(self.files.clone());
        for (name, value) in &self.checkpoint {
            builder.add(name, value).map_err(|error| error.0)?;
        }
        self.replace(builder)
    }

    fn install_snapshot(&mut self) -> Checked {
        let mut builder = Builder::of_snapshot(self.files.clone());
        let sender = if self.chance.percent(50) { &self.state } else { &self.plain };
        sender.verify()?;
        for Record { name, value } in sender.records(&Bytes::new()) {
            builder.add(&name, &value).map_err(|error| error.0)?;
        }
        self.takes_changes = false;
        self.replace(builder)
    }

    fn replace(&mut self, builder: Builder) -> Checked {
        self.state = builder.finish().map_err(|error| error.0)?;
        self.state.current_values().load().map_err(|error| error.to_string())?;
        self.spill = Spill::new(self.files.clone(), RECENT_VALUES_BYTES);
        // The next append to each key hashes and copies its value.
        self.allowed_work += 3 * self.model.bytes();
        Ok(())
    }
}
