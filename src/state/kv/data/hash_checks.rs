//! Checks the keys that a write depends on against their hashes.
//!
//! With a flipped bit, a write could have another outcome here than on the other replicas. All later
//! revisions could then differ too, and a rebuild would undo acknowledged writes of other keys. So the
//! first mismatch is [kept](crate::kv::StateMachine::damage). From then on every write fails with an
//! unknown outcome, and changes no key, since the map may be out of order.

use std::sync::OnceLock;

use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::{ErrorCode, Expect, Failure, KeyRange};

use crate::kv::command::write::WriteOp;
use crate::kv::item::Item;
use crate::kv::key_map::KeyMap;
use crate::kv::value::encoding::Form;
use crate::kv::verifier::Mismatch;
use crate::kv::work::Work;

/// Checks keys, and keeps the first mismatch in `damage`.
pub(in crate::kv) struct HashChecks<'a> {
    map: &'a KeyMap<Item>,
    damage: &'a OnceLock<Mismatch>,
    work: &'a Work,
}

impl<'a> HashChecks<'a> {
    pub(in crate::kv) fn new(
        map: &'a KeyMap<Item>,
        damage: &'a OnceLock<Mismatch>,
        work: &'a Work,
    ) -> Self {
        Self { map, damage, work }
    }

    /// Fails once damage was found. The client retries, and the rebuilt state gives the true result.
    pub(in crate::kv) fn require_intact(&self) -> Result<(), Failure> {
        self.damage.get().map_or(Ok(()), |_| Err(found_damage()))
    }

    /// Checks the key of a write, if it has one. An append checks the bytes that it hashes by itself.
    pub(in crate::kv) fn check_write(&self, op: &WriteOp) -> Result<(), Failure> {
        if let WriteOp::Expiring { op, .. } = op {
            return self.check_write(op);
        }
        let reads_value = matches!(
            op,
            WriteOp::Increment { .. }
                | WriteOp::Update { value: None, return_previous: true, .. }
                | WriteOp::CompareAndSwap { expect: Expect::Value(_), .. }
        );
        if let Some(key) = op.key() {
            self.checked(key, reads_value);
        }
        self.require_intact()
    }

    /// Looks up a key. The bytes of a large value are checked only with `reads_value`.
    pub(in crate::kv) fn checked(&self, key: &[u8], reads_value: bool) -> Option<&'a Item> {
        let found = self.map.get(key);
        match found {
            Some(item) => self.check(key, item, reads_value),
            None => self.check_around(key),
        }
        found
    }

    /// Checks the first keys of a range, and those that decide where it begins and ends. It leaves out
    /// the bytes of large values.
    pub(in crate::kv) fn check_range(&self, keys: &KeyRange, most: usize) {
        let end = keys.end();
        self.check_around(keys.start());
        if let Some(end) = &end {
            self.check_around(end);
        }
        let slots = self.map.slots_between(keys.start(), end.as_deref()).take(most);
        let items = slots.filter_map(|slot| self.map.at(slot));
        let checked = items.map(|(key, item)| self.check(key, item, false));
        self.work.visit(checked.fold(0, |count, ()| count + 1));
    }

    /// Checks a key that a lease lists. The list has its own copy of the name.
    pub(in crate::kv) fn check_leased(&self, key: &[u8], lease: LeaseId) -> Result<(), Failure> {
        if self.checked(key, false).is_none_or(|item| item.lease != Some(lease)) {
            _ = self.damage.set("a lease in memory lists a key that it does not have");
        }
        self.require_intact()
    }

    /// Checks the place where a rollback puts a key back. Beside a misnamed key it could land out of
    /// order, and hide that key from later checks.
    pub(in crate::kv) fn can_restore(&self, key: &[u8]) -> bool {
        let mut near = self.map.around(key).chain(self.map.get_with_key(key));
        let verified = near.try_for_each(|(key, item)| item.verify(key, None));
        if let Err(cause) = verified {
            _ = self.damage.set(cause);
        }
        verified.is_ok()
    }

    /// A search for a key whose name has a flipped bit ends beside that key.
    fn check_around(&self, key: &[u8]) {
        self.map.around(key).for_each(|(key, item)| self.check(key, item, false));
    }

    pub(in crate::kv) fn check(&self, key: &[u8], item: &Item, reads_value: bool) {
        if reads_value && item.value.as_large().is_some() {
            self.work.touch(item.value.len());
        }
        if let Err(cause) = item.verify(key, reads_value.then_some(Form::Whole)) {
            _ = self.damage.set(cause);
        }
    }
}

/// The failure of every write once damage was found.
pub(in crate::kv) fn found_damage() -> Failure {
    let text = "the node has found its memory damaged: retry with the same session and id";
    Failure::new(ErrorCode::UnknownOutcome, text)
}
