//! Moves replaced values out of memory. The newest stay, because watches are about to send them, and
//! a short history drops them before they would have to be written.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use quorate_protocol::store::StoreError;

use super::files::{LargeValues, ValueStore, Writer};
use super::in_memory_store::MemoryFiles;
use super::{Large, Value};

/// The large values that were replaced since they were last taken. Only the original state tracks
/// them, so a clone of this list is empty.
#[derive(Debug, Default)]
pub struct Replaced {
    values: VecDeque<(Weak<Large>, usize)>,
    bytes: usize,
}

impl Clone for Replaced {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl Replaced {
    pub(in crate::kv) fn add(&mut self, value: &Value) {
        // A prefix has no bytes of its own.
        value.as_large().into_iter().filter(|it| !it.is_prefix()).for_each(|it| self.push(it));
    }

    fn push(&mut self, large: &Arc<Large>) {
        self.values.push_back((Arc::downgrade(large), large.length));
        self.bytes += large.length;
    }

    /// The total length of the values.
    pub(in crate::kv) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// The replaced values that are still in memory.
#[derive(Debug)]
pub struct Spill {
    store: Arc<dyn ValueStore>,
    recent: Replaced,
    most_bytes: usize,
}

impl Spill {
    /// How many calls of [`shed`](Self::shed) empty a full list.
    pub(in crate::kv) const PARTS: usize = 16;

    /// At most `most_bytes` of replaced values stay in memory.
    #[must_use]
    pub fn new(store: Arc<dyn ValueStore>, most_bytes: usize) -> Self {
        Self { store, recent: Replaced::default(), most_bytes }
    }

    /// For a replay that must not write. Give it no room.
    pub(in crate::kv) fn without_files() -> Self {
        Self::new(Arc::<MemoryFiles>::default(), 0)
    }

    /// The size of the replaced values that are still in memory.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.recent.bytes as u64
    }

    /// Whether values are in memory only because the disk has no room for them.
    pub(in crate::kv) fn is_stuck(&self) -> bool {
        self.recent.bytes > self.most_bytes
    }

    /// Call it once the history has given these values up.
    pub(in crate::kv) fn clear(&mut self) {
        self.recent = Replaced::default();
    }

    /// Takes the result of [`StateMachine::take_replaced`](crate::kv::StateMachine::take_replaced).
    /// If too much is in memory then, the oldest values go to a file, as far as they fit in `room`
    /// bytes. Returns the bytes written.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn add(&mut self, replaced: Replaced, room: u64) -> Result<usize, StoreError> {
        let kept_bytes = self.most_bytes / 4 * 3;
        let excess = (self.recent.bytes + replaced.bytes).saturating_sub(kept_bytes);
        if excess as u64 > room {
            self.add_unwritten(replaced);
        } else {
            self.recent.values.extend(replaced.values);
            self.recent.bytes += replaced.bytes;
        }
        if self.recent.bytes <= self.most_bytes {
            return Ok(0);
        }
        self.shorten(kept_bytes, room)
    }

    /// Values that are already in a file leave memory at once, so that they do not wait behind those
    /// that have no room.
    fn add_unwritten(&mut self, replaced: Replaced) {
        for large in replaced.values.into_iter().filter_map(|(value, _)| value.upgrade()) {
            if large.has_lasting_place() {
                large.release(true);
            } else {
                self.recent.push(&large);
            }
        }
    }

    pub(in crate::kv) fn is_empty(&self) -> bool {
        self.recent.values.is_empty()
    }

    /// Moves a few of the oldest values to a file early, as far as they fit in `room` bytes. Returns
    /// the bytes written.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn shed(&mut self, room: u64) -> Result<usize, StoreError> {
        self.recent.values.shrink_to(2 * self.recent.values.len());
        self.shorten(self.recent.bytes.saturating_sub(self.most_bytes / Self::PARTS), room)
    }

    fn shorten(&mut self, kept_bytes: usize, mut room: u64) -> Result<usize, StoreError> {
        let Replaced { values, bytes } = &mut self.recent;
        let mut oldest = LargeValues::default();
        while *bytes > kept_bytes
            && let Some((value, length)) = values.front()
        {
            let large = value.upgrade();
            let needed = large.as_deref().map_or(0, Large::unwritten_bytes);
            let Some(left) = room.checked_sub(needed) else { break };
            room = left;
            *bytes -= length;
            values.pop_front();
            oldest.values.extend(large);
        }
        let mut written = 0;
        let result = oldest.write(&*self.store, Writer::State, |batch| {
            written += batch;
            Ok(())
        });
        if let Err(error) = result {
            oldest.values.iter().for_each(|large| self.recent.push(large));
            return Err(error);
        }
        oldest.values.iter().for_each(|large| large.release(true));
        Ok(written)
    }
}
