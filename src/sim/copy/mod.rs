//! Checks the copy of another store ([`quorate_state::kv::copy`]) against a model of that store.
//!
//! Two `quorate migrate` commands send steps, and are killed now and then. Their steps are lost,
//! late or repeated. The source is written and compacted until the end. Raft and the network are
//! left to [`world`](crate::world).

use std::collections::{BTreeMap, VecDeque};

use quorate_state::kv::copy::{CopyOp, Stage, is_copying};
use quorate_state::kv::{Command, WriteOp};

use crate::chance::Chance;
use replicas::Replicas;
use source::SourceModel;

mod checks;
mod passwords;
mod replicas;
mod sender;
mod source;

/// The short name of the claim.
pub const ID: &str = "M1";

/// What [`run`] checks.
pub const CLAIM: &str =
    "a copy has its source's keys and events at every revision, and ends no lease before it opens";

/// The source is written for this many rounds.
const BUSY_ROUNDS: u64 = 250;
const MOST_ROUNDS: u64 = 5_000;

struct Run {
    chance: Chance,
    source: SourceModel,
    replicas: Replicas,
    /// The steps that each command has yet to send.
    senders: [VecDeque<CopyOp>; 2],
    /// Delayed or repeated steps, by the round in which they will arrive.
    late: BTreeMap<u64, CopyOp>,
}

/// Runs the simulation that a seed describes.
///
/// # Errors
/// A description of how [`CLAIM`] was violated.
pub fn run(seed: u64) -> Result<(), String> {
    let mut run = Run {
        chance: Chance::stream(seed, "copy", 0, 0),
        source: SourceModel::new(),
        replicas: Replicas::default(),
        senders: Default::default(),
        late: BTreeMap::new(),
    };
    let bytes = run.chance.pick(&[2_000, 20_000, 1 << 20]);
    _ = run.replicas.apply(&Command::KeepHistory { bytes, stores_prefixes: true })?;
    (0..run.chance.below(40)).for_each(|_| run.source.act(&mut run.chance));
    for now in 0..MOST_ROUNDS {
        run.round(now).map_err(|what| format!("round {now}: {what}"))?;
        if run.stage() == Some(Stage::Done) {
            return run.after_the_switch();
        }
    }
    Err("the copy did not finish although its source stood still".to_owned())
}

impl Run {
    fn stage(&self) -> Option<Stage> {
        self.replicas.leader.copy().map(|copy| copy.stage)
    }

    fn round(&mut self, now: u64) -> Result<(), String> {
        match self.chance.below(10) {
            0..=2 if now < BUSY_ROUNDS => self.source.act(&mut self.chance),
            3 => self.disturb()?,
            _ => self.send(now)?,
        }
        if let Some(op) = self.late.remove(&now) {
            self.apply(op)?;
        }
        if self.chance.percent(15) {
            let saved = self.replicas.save().map_err(|error| format!("checkpoint: {error}"))?;
            if self.chance.percent(30) {
                self.replicas.follower = saved;
            }
            self.replicas.leader.trim_history();
        }
        let Replicas { leader, follower, .. } = &self.replicas;
        let state = if now.is_multiple_of(2) { leader } else { follower };
        let newest = state.revision();
        let revision = self.chance.between(state.history().oldest().min(newest), newest);
        checks::equals(state, &self.source, revision)
    }

    fn send(&mut self, now: u64) -> Result<(), String> {
        let turn = usize::from(self.chance.percent(20));
        let mut steps = self.senders.get_mut(turn).map(std::mem::take).unwrap_or_default();
        if steps.is_empty() || self.chance.percent(3) {
            let is_frozen = now >= BUSY_ROUNDS;
            steps = sender::plan(&self.source, &self.replicas.leader, is_frozen, &mut self.chance);
        }
        let Some(op) = steps.front().cloned() else { return Ok(()) };
        if self.chance.percent(25) {
            self.late.insert(now + self.chance.between(1, 30), op.clone());
        }
        let is_lost = self.chance.percent(10);
        if !is_lost {
            steps.drain(..if self.apply(op)? { 1 } else { steps.len() });
        }
        self.senders.get_mut(turn).into_iter().for_each(|sender| sender.append(&mut steps));
        Ok(())
    }

    /// Returns whether the step was accepted.
    fn apply(&mut self, op: CopyOp) -> Result<bool, String> {
        let op = WriteOp::Copy(Box::new(op));
        let before = self.replicas.leader.revision();
        let is_accepted = self.replicas.write(op)?.is_ok();
        if self.replicas.leader.revision() < before {
            return Err(format!("the revision fell from {before}"));
        }
        Ok(is_accepted)
    }

    /// Time passes, and a client tries to write.
    fn disturb(&mut self) -> Result<(), String> {
        let leases = self.leases();
        let advance_ms = self.chance.below(2_500);
        self.pass(advance_ms)?;
        if self.leases() != leases {
            return Err("a lease ended during the copy".to_owned());
        }
        let write = self.stage().map(|_| self.replicas.write(put())).transpose()?;
        match write {
            Some(result) if !result.as_ref().is_err_and(is_copying) => {
                Err(format!("a client's write during the copy ended with {result:?}"))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn pass(&mut self, advance_ms: u64) -> Result<(), String> {
        self.replicas.apply(&Command::Clock { advance_ms, renewed: Vec::new() }).map(drop)
    }

    fn leases(&self) -> BTreeMap<u64, u64> {
        self.replicas.leader.lease_times().collect()
    }

    /// Checks that late steps change nothing, that each lease lasts its whole time, and that
    /// clients can write.
    fn after_the_switch(mut self) -> Result<(), String> {
        for op in std::mem::take(&mut self.late).into_values() {
            self.apply(op)?;
        }
        checks::equals(&self.replicas.leader, &self.source, self.source.revision)?;
        for (advance_ms, passed_ms) in [(1, 0), (999, 999), (1_001, 2_000), (1_000, 3_000)] {
            self.pass(advance_ms)?;
            self.source.leases.retain(|_, ttl_ms| *ttl_ms > passed_ms);
            if self.leases() != self.source.leases {
                return Err(format!("{passed_ms} ms after the switch the leases are wrong"));
            }
        }
        let keys = checks::keys(&self.replicas.leader, 0).unwrap_or_default();
        if keys.iter().any(|key| key.lease != 0) {
            return Err("a key has outlived its lease".to_owned());
        }
        passwords::race(&mut self.replicas, &mut self.chance)?;
        self.replicas.write(put())?.map(drop).map_err(|failure| failure.message)
    }
}

fn put() -> WriteOp {
    WriteOp::Put { key: "new".into(), value: "1".into(), return_previous: false, lease: 0 }
}
