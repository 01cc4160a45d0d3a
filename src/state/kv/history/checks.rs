//! Finds flipped bits in the history's memory.
//!
//! Each change has a checksum, and its items have their hashes. Whoever uses a change checks it first:
//! a watch, a read of an old revision, an eviction, a checkpoint. The first finding is kept, and the
//! history gives out no change from then on. The node then rebuilds its state. It cannot just drop the
//! change, because all replicas must evict alike.
//!
//! A binary search that a flipped bit misleads ends next to that bit. So a search checks the changes on
//! both sides of its result.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;

use quorate_protocol::wire::client::EventKind;

use super::retention::Weight;
use super::timestamps::Stamp;
use super::{Chunk, History, KeyChange};
use crate::kv::Mismatch;
use crate::kv::item::Item;
use crate::kv::value::encoding::Form;

const DAMAGED: Mismatch = "a change in the history does not match its checksum";

/// What the readers of a history have found. Its clones share this.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The newest change whose replaced value is lost; see `lost_values.rs`.
    pub(super) lost: AtomicU64,
    damage: OnceLock<Mismatch>,
}

impl KeyChange {
    /// Checks the change and its items; see [`Item::verify`]. The bytes of a large new value are left
    /// out: they belong to the key, or to its next change.
    fn verify(&self, form: Option<Form>) -> Result<(), Mismatch> {
        let form = form.map(|form| self.form(form));
        let is_intact = self.is_intact()
            && self.before().is_none_or(|item| item.verify(&self.key, form).is_ok())
            && self.after().is_none_or(|item| item.verify(&self.key, None).is_ok());
        is_intact.then_some(()).ok_or(DAMAGED)
    }
}

impl Chunk {
    /// Checks all of the chunk.
    pub(super) fn verify(&self, form: Option<Form>) -> Result<(), Mismatch> {
        self.changes.iter().try_for_each(|change| change.verify(form))?;
        let stamps = self.stamps.iter().map(Stamp::hash).fold(0, u64::wrapping_add);
        (stamps == self.stamps_hash && self.matches_changes()).then_some(()).ok_or(DAMAGED)
    }

    /// Whether all is intact that decides which revisions remain when this chunk is evicted.
    pub(super) fn can_be_evicted(&self) -> bool {
        self.changes.iter().all(KeyChange::is_intact) && self.matches_changes()
    }

    fn matches_changes(&self) -> bool {
        let weight: Weight = self.changes.iter().map(KeyChange::weight).sum();
        let has_removals = self.changes.iter().any(|change| change.kind == EventKind::Delete);
        weight == self.weight && has_removals == self.has_removals && self.matches_last_change()
    }

    pub(super) fn matches_last_change(&self) -> bool {
        let matches = |last: &KeyChange| last.is_doubted || last.revision == self.last_revision;
        self.changes.last().is_none_or(|last| last.is_intact() && matches(last))
    }
}

impl History {
    /// The flipped bit that a user of the history has found. Discard what was read from it since the
    /// last call, because changes may be missing.
    #[must_use]
    pub fn damage(&self) -> Option<Mismatch> {
        self.findings.damage.get().copied()
    }

    /// Notes damage unless `is_intact`. Returns whether the history is still usable.
    pub(super) fn require(&self, is_intact: bool) -> bool {
        if !is_intact {
            _ = self.findings.damage.set(DAMAGED);
        }
        self.damage().is_none()
    }

    /// Checks a change without its items. Returns whether the history is still usable.
    pub(super) fn check(&self, change: &KeyChange) -> bool {
        self.require(change.is_intact())
    }

    /// The item that a change has replaced, for a read at `revision`. `None` also stands for damage.
    pub(super) fn checked_before<'a>(
        &self,
        change: &'a KeyChange,
        revision: u64,
    ) -> Option<&'a Item> {
        let item = change.before()?;
        let form = (item.mod_revision <= revision).then_some(Form::Whole);
        self.require(item.verify(&change.key, form).is_ok()).then_some(item)
    }

    /// Checks that these changes can become events. The items of new changes are not hashed again.
    pub(crate) fn check_events(&self, changes: &[&KeyChange], are_old: bool) -> bool {
        let is_intact = |change: &&KeyChange| {
            let written = change.after().map(|item| item.mod_revision);
            let mut items = change.before().into_iter().chain(change.after());
            written == (change.kind == EventKind::Put).then_some(change.revision)
                && (!are_old || items.all(|it| it.verify(&change.key, Some(Form::Whole)).is_ok()))
        };
        self.require(changes.iter().all(is_intact))
    }

    /// Checks what is not in the chunks: their total weight, and the summary of evicted removals.
    pub(in crate::kv) fn verify_totals(&self) -> Result<(), Mismatch> {
        let weight: Weight = self.chunks.range(self.evicted..).map(|chunk| chunk.weight).sum();
        let is_intact = weight == self.weight && self.forgotten.is_intact();
        is_intact.then_some(()).ok_or("the totals of the history in memory do not add up")
    }
}
