//! I56: flips bits in a node's memory, damages its checkpoint, and does what its scrub's thread would do.
//!
//! A flipped bit shows only in the copies of the state that are checked, so all answers stay right.

use std::sync::Arc;

use bytes::Bytes;
use quorate_core::log_feed::{self, Found};
use quorate_core::state_rebuild::{Next, Rebuild};
use quorate_core::wal::{self, ScrubStep};
use quorate_protocol::store::StoreError;
use quorate_protocol::types::NodeId;
use quorate_raft::{LogFindings, LogStore, Trust};
use quorate_state::kv::{Mismatch, Record, Scrub, Spill, StateMachine};

use super::Cluster;
use super::machine::{Machine, fingerprint};
use crate::chance::Chance;
use crate::coverage::Sometimes;

/// The pause after a rebuild has failed.
const RETRY_US: u64 = 3_000_000;

/// A flipped bit.
#[derive(Clone)]
pub(crate) enum Flip {
    /// In the value of one version of a key.
    Value { record: Record, key: Bytes, bit: usize },
    /// In the history's changes at one revision.
    History { revision: u64, bit: u64 },
}

impl Flip {
    /// A copy of the state with the flipped bit; `None` if it was overwritten or evicted.
    pub(super) fn applied_to(&self, state: &StateMachine) -> Option<StateMachine> {
        let mut copy = state.point_in_time();
        let is_flipped = match self {
            Self::Value { record, key, bit } => {
                state.record(&record.name).as_ref() == Some(record) && copy.flip_bit(key, *bit)
            }
            Self::History { revision, bit } => {
                copy.flip_bit_in_history(&(*revision..=*revision), *bit)
            }
        };
        is_flipped.then_some(copy)
    }
}

/// The damage of a running node, and how far its cure has got.
#[derive(Default)]
pub(crate) struct Damage {
    pub(super) flip: Option<Flip>,
    /// When the scrub gets to the flipped bit, and to the damage in the checkpoint.
    scrubs_memory_at: u64,
    scrubs_checkpoint_at: u64,
    /// Whether the log has damage beyond correction.
    pub(super) has_hole: bool,
    /// Whether the next checkpoint must be a full one.
    pub(super) needs_full: bool,
    /// A rebuild, and the error of its checkpoint.
    rebuild: Option<(Rebuild, u64)>,
    retries_at: u64,
}

impl Cluster {
    pub(crate) fn flip_bit(&mut self, id: NodeId, scrub_ms: u64, chance: &mut Chance) {
        let scrubs_at = self.now + scrub_ms * 1_000;
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let mut draw = |below: u64| usize::try_from(chance.below(below.max(1))).unwrap_or(0);
        let record = process.state.key_records().nth(draw(process.state.summary().keys));
        let Some((entry, record)) = record.and_then(|it| Some((it.entry()?, it))) else { return };
        let bit = draw(1 << 16);
        process.damage.flip = Some(if bit.is_multiple_of(3) {
            Flip::History { revision: entry.mod_revision, bit: chance.below(1 << 16) }
        } else {
            Flip::Value { record, key: entry.key, bit }
        });
        process.damage.scrubs_memory_at = scrubs_at;
    }

    pub(crate) fn damage_checkpoint(&mut self, id: NodeId, scrub_ms: u64) {
        let scrubs_at = self.now + scrub_ms * 1_000;
        if let Machine { process: Some(process), checkpoint: Some(checkpoint), .. } =
            self.machine_mut(id)
        {
            checkpoint.is_damaged = true;
            process.damage.scrubs_checkpoint_at = scrubs_at;
        }
    }

    /// Whether a node's damaged checkpoint cannot be read now. If the cluster could not go on without
    /// it, the damage was only in the disk's cache.
    pub(super) fn is_checkpoint_unreadable(&mut self, id: NodeId) -> bool {
        let is_damaged = self.machine(id).checkpoint.as_ref().is_some_and(|it| it.is_damaged);
        is_damaged && !self.calm && self.may_lose(id)
    }

    /// Takes a node's state out of service.
    pub(super) fn note_damage(&mut self, id: NodeId, cause: Mismatch) {
        let Some(process) = &self.machine(id).process else { return };
        process.shared.comparison.note_damage(cause);
        if process.shared.require_state().is_ok() || process.shared.admits_watches() {
            self.observer.violated("I56", format!("node {id} serves from its damaged state"));
        }
        self.wellness.note_change(id);
    }

    /// Until the hole is trimmed, a start may be refused.
    pub(crate) fn note_hole_in_log(&mut self, id: NodeId) {
        let machine = self.machine_mut(id);
        let Some(process) = &mut machine.process else { return };
        process.damage.has_hole = true;
        machine.rotten = true;
    }

    /// Makes a pass over a log with a hole, and reports how far a trim must reach.
    fn scrub_log(&mut self, id: NodeId) -> Result<(), StoreError> {
        let identity = self.machine(id).log_options(&self.plan.knobs).identity;
        let Machine { process: Some(process), fs, rotten, .. } = self.machine_mut(id) else {
            return Ok(());
        };
        if !process.damage.has_hole {
            return Ok(());
        }
        let mut scrub = wal::Scrub::new(fs, identity);
        loop {
            match scrub.step(fs) {
                ScrubStep::Doubt(place) => process.wal.repair(place)?,
                ScrubStep::Part | ScrubStep::Opened(_) => {}
                ScrubStep::End => break,
            }
        }
        process.damage.has_hole = process.wal.findings() != LogFindings::default();
        *rotten = process.damage.has_hole;
        process.replica.host().conditions.log_damaged_through = process.wal.seal_off_damage()?;
        Ok(())
    }

    /// Call it at a node's tick.
    pub(super) fn scrub(&mut self, id: NodeId) {
        if let Err(error) = self.scrub_log(id) {
            return self.disk_failed(id, &error);
        }
        let now = if self.calm { u64::MAX } else { self.now };
        let Machine { process: Some(process), checkpoint, .. } = self.machine_mut(id) else {
            return;
        };
        if process.shared.comparison.wants_rebuild() {
            return self.rebuild(id);
        }
        let damage = &mut process.damage;
        damage.rebuild = None;
        if checkpoint.as_ref().is_some_and(|it| it.is_damaged) && now >= damage.scrubs_checkpoint_at
        {
            damage.needs_full = true;
            process.replica.host().conditions.is_checkpoint_damaged = true;
        }
        let is_due = now >= damage.scrubs_memory_at && process.shared.require_state().is_ok();
        let Some(flip) = damage.flip.as_ref().filter(|_| is_due) else { return };
        match flip.applied_to(&process.state).map(|damaged| pass(&damaged)) {
            None => damage.flip = None,
            Some(Err(cause)) => self.note_damage(id, cause),
            Some(Ok(())) => {
                self.observer.violated("I56", format!("the scrub of node {id} misses a bit"));
            }
        }
    }

    /// Takes one step.
    fn rebuild(&mut self, id: NodeId) {
        let is_frozen = self.is_frozen(id);
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let Some((mut rebuild, error)) = process.damage.rebuild.take() else {
            return self.begin_rebuild(id);
        };
        let damaged = process.state.position();
        match rebuild.next(&process.shared.comparison, damaged) {
            Next::Drop => return,
            Next::Replace if is_frozen => {}
            Next::Replace => return self.finish_rebuild(id, rebuild.finish(), error),
            Next::Read(after) => match log_feed::read(&mut process.wal, after, damaged) {
                Ok(Found::Entries(_, entries)) => {
                    rebuild.apply(&entries, u64::MAX).expect("files in memory do not fail");
                }
                Err(_) if process.damage.has_hole => {
                    return process.shared.comparison.note_failed_rebuild();
                }
                _ => {
                    let what = format!(
                        "node {id} cannot rebuild its state: its log lacks {}",
                        after.next()
                    );
                    return self.observer.violated("I56", what);
                }
            },
        }
        process.damage.rebuild = Some((rebuild, error));
    }

    fn begin_rebuild(&mut self, id: NodeId) {
        let Self { now, calm, .. } = *self;
        let is_unreadable = self.is_checkpoint_unreadable(id);
        let Machine { process: Some(process), checkpoint, files, .. } = self.machine_mut(id) else {
            return;
        };
        if !process.storing.is_empty() || now < process.damage.retries_at && !calm {
            return;
        }
        if is_unreadable {
            process.shared.comparison.note_failed_rebuild();
            process.damage.retries_at = now + RETRY_US;
            self.observer.sometimes(Sometimes::RebuildNeededASnapshot);
        } else {
            let loaded = checkpoint.as_ref().map(|it| it.load(Arc::clone(files)));
            let state = loaded.transpose().expect("the checkpoint can be read").unwrap_or_default();
            let rebuild = Rebuild::new(state, Spill::new(files.clone(), 0));
            process.damage.rebuild = Some((rebuild, checkpoint.as_ref().map_or(0, |it| it.error)));
        }
        self.server().close_connections(id, true);
    }

    fn finish_rebuild(&mut self, id: NodeId, mut state: StateMachine, error: u64) {
        let Some(process) = &mut self.machine_mut(id).process else { return };
        process.publisher.replaced(&mut state);
        state.current_values().load().expect("a checkpoint's values are in their files");
        // As between replicas, the records may differ in their summary of evicted removals.
        let is_same = fingerprint(&state) == fingerprint(&process.state)
            && state.summary() == process.state.summary();
        let is_alone = process.status.membership.members.len() == 1;
        process.state = state;
        process.error = error;
        process.damage.flip = None;
        process.shared.comparison.note_replaced(process.state.applied(), process.hash());
        if !is_same {
            self.observer.violated("I56", format!("the rebuilt state of node {id} differs"));
        }
        self.observer.sometimes(if is_alone {
            Sometimes::RebuiltAlone
        } else {
            Sometimes::Rebuilt
        });
        self.set_applied_summary(id);
        self.server().answer_reads(id);
        self.server().publish(id);
    }

    /// What a node still has to repair, if anything.
    pub(crate) fn unrepaired(&self, id: NodeId) -> Option<&'static str> {
        let machine = self.machine(id);
        let process = machine.process.as_ref()?;
        if process.shared.comparison.trust() != Trust::Full || process.damage.flip.is_some() {
            return Some("state");
        }
        if process.damage.has_hole {
            return Some("log");
        }
        machine.checkpoint.as_ref().filter(|it| it.is_damaged).map(|_| "checkpoint")
    }
}

fn pass(state: &StateMachine) -> Result<(), Mismatch> {
    let mut scrub = Scrub::default();
    while let Some(mut values) = scrub.step(state)? {
        while values.verify_next()? {}
    }
    Ok(())
}
