//! I56: flips bits in a node's memory, damages its checkpoint, and does what its scrub's thread would do.
//!
//! A flipped bit shows only in the copies of the state that are checked, so all answers stay right.

use std::sync::Arc;

use bytes::Bytes;
use quorate_core::log_feed::{self, Found};
use quorate_core::state_rebuild::{Next, Rebuild};
use quorate_protocol::types::NodeId;
use quorate_raft::Trust;
use quorate_state::kv::{Mismatch, Record, Scrub, Spill, StateMachine};

use super::Cluster;
use super::machine::{Machine, fingerprint};
use crate::coverage::Sometimes;
use crate::random::Chance;

/// The pause after a rebuild has failed.
const RETRY_US: u64 = 3_000_000;

/// A flipped bit in one version of a key.
#[derive(Clone)]
pub(crate) struct Flip {
    record: Record,
    key: Bytes,
    bit: usize,
}

impl Flip {
    /// A copy of the state with the flipped bit; `None` if the key was overwritten.
    pub(super) fn applied_to(&self, state: &StateMachine) -> Option<StateMachine> {
        let mut copy = state.point_in_time();
        let is_there = state.record(&self.record.name).is_some_and(|it| it == self.record);
        (is_there && copy.flip_bit(&self.key, self.bit)).then_some(copy)
    }
}

/// The damage of a running node, and how far its cure has got.
#[derive(Default)]
pub(crate) struct Damage {
    pub(super) flip: Option<Flip>,
    /// When the scrub gets to the flipped bit, and to the damage in the checkpoint.
    scrubs_memory_at: u64,
    scrubs_checkpoint_at: u64,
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
        process.damage.flip = Some(Flip { record, key: entry.key, bit: draw(1 << 16) });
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

    /// Call it at a node's tick.
    pub(super) fn scrub(&mut self, id: NodeId) {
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
                    rebuild.apply(&entries, true).expect("files in memory do not fail");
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

    /// What a node still has to mend, if anything.
    pub(crate) fn unmended(&self, id: NodeId) -> Option<&'static str> {
        let machine = self.machine(id);
        let process = machine.process.as_ref()?;
        if process.shared.comparison.trust() != Trust::Full || process.damage.flip.is_some() {
            return Some("state");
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
