//! Moves replaced values out of memory. The newest stay, because watches are about to send them, and
//! a short history drops them before they would have to be written.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use super::files::{LargeValues, ValueStore, Writer};
use super::{Large, Value};
use crate::store::StoreError;

/// The large values that were replaced since they were last taken. Only the original of a state has
/// any, so a clone is empty.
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
        if let Some(large) = value.as_large() {
            self.values.push_back((Arc::downgrade(large), large.length));
            self.bytes += large.length;
        }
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
    /// At most `most_bytes` of replaced values stay in memory.
    #[must_use]
    pub fn new(store: Arc<dyn ValueStore>, most_bytes: usize) -> Self {
        Self { store, recent: Replaced::default(), most_bytes }
    }

    /// Takes the result of [`StateMachine::take_replaced`](crate::kv::StateMachine::take_replaced),
    /// and writes nothing yet.
    pub fn hold(&mut self, replaced: Replaced) {
        self.recent.values.extend(replaced.values);
        self.recent.bytes += replaced.bytes;
    }

    /// Like [`hold`](Self::hold). If too much is in memory then, the oldest values go to a file.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn add(&mut self, replaced: Replaced) -> Result<(), StoreError> {
        self.hold(replaced);
        let Replaced { values, bytes } = &mut self.recent;
        if *bytes <= self.most_bytes {
            return Ok(());
        }
        let mut oldest = LargeValues::default();
        while *bytes > self.most_bytes / 4 * 3
            && let Some((value, length)) = values.pop_front()
        {
            *bytes -= length;
            oldest.0.extend(value.upgrade());
        }
        oldest.write(&*self.store, Writer::State, |_| Ok(()))?;
        oldest.0.iter().for_each(|large| large.release(true));
        Ok(())
    }
}
