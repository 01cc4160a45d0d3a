//! The history's part of a [`BitFlip`].

use std::ops::RangeInclusive;
use std::sync::Arc;

use quorate_protocol::wire::client::EventKind;

use super::{Chunk, History, KeyChange};
use crate::kv::bit_flip::BitFlip;
use crate::kv::key_map::small_bytes::SmallBytes;

impl History {
    pub(in crate::kv) fn flip_bit(&mut self, revisions: &RangeInclusive<u64>, flip: &mut BitFlip) {
        // The clones do not have this bit.
        self.findings = Arc::default();
        let is_hit = |change: &KeyChange| self.is_shared && revisions.contains(&change.revision);
        for chunk in self.chunks.range_mut(self.evicted..) {
            if chunk.changes.iter().any(is_hit) {
                let chunk = Arc::make_mut(chunk);
                chunk.flip_bit(flip);
                chunk.changes.iter_mut().filter(|it| is_hit(it)).for_each(|it| it.flip_bit(flip));
            }
        }
    }
}

impl Chunk {
    fn flip_bit(&mut self, flip: &mut BitFlip) {
        let Self { stamps, stamps_hash, weight, last_revision, has_removals: _, changes: _ } = self;
        for number in [stamps_hash, &mut weight.bytes, &mut weight.memory, last_revision] {
            flip.number(number);
        }
        for stamp in stamps {
            flip.number(&mut stamp.unix_ms);
            if let Some(by) = flip.bytes(stamp.by.as_bytes()) {
                stamp.by = String::from_utf8_lossy(&by).into();
            }
        }
    }
}

impl KeyChange {
    fn flip_bit(&mut self, flip: &mut BitFlip) {
        let Self {
            revision,
            kind,
            second,
            stamp,
            ended,
            key,
            before,
            now,
            is_append,
            is_doubted,
            checksum,
        } = self;
        flip.number(revision);
        flip.lease(ended);
        for number in [second, checksum] {
            *number ^= flip.pass(32).map_or(0, |bit| 1 << bit);
        }
        if let Some(stamp) = stamp {
            *stamp ^= flip.pass(8).map_or(0, |bit| 1 << bit);
        }
        // These two have only one valid flip, which stands for their whole byte.
        if flip.pass(8).is_some() {
            *kind = if *kind == EventKind::Put { EventKind::Delete } else { EventKind::Put };
        }
        *is_doubted ^= flip.pass(8).is_some();
        if let Some(name) = flip.bytes(key) {
            *key = SmallBytes::copied(&name);
        }
        if let Some(item) = before {
            flip.item(item, !*is_append);
            *is_append ^= item.value.as_large().is_some() && flip.pass(8).is_some();
        }
        if let Some(item) = now {
            flip.item(item, false);
        }
    }
}
