//! Reads the state again, a little at a time. Items cache their hashes, so the state hash does not
//! show a bit that has flipped in memory or in a file.

use std::ops::Bound;

use bytes::Bytes;

use super::state_machine::StateMachine;
use super::value::files::LargeValues;
use super::verifier::Mismatch;

/// How many keys one step checks.
const STEP_KEYS: usize = 128;

/// How far one pass has got. The state may change between its steps.
#[derive(Debug, Default)]
pub struct Scrub {
    last_key: Option<Bytes>,
    /// The next chunk of the history and the end of the pass, once all keys are checked.
    chunks: Option<(u64, u64)>,
}

impl Scrub {
    /// Checks the next few keys or changes, briefly. Returns their large values, which the caller
    /// [verifies](LargeValues::verify_next) without the state, or `None` at the end of the pass.
    ///
    /// # Errors
    /// If memory is damaged.
    pub fn step(&mut self, state: &StateMachine) -> Result<Option<LargeValues>, Mismatch> {
        let Some((next, end)) = self.chunks else { return self.check_keys(state).map(Some) };
        let next = next.max(state.history().chunk_numbers().0);
        self.chunks = Some((next + 1, end));
        let chunk = state.history().chunk(next).filter(|_| next < end);
        chunk.map(|chunk| chunk.verify(None).map(|()| chunk.values().collect())).transpose()
    }

    fn check_keys(&mut self, state: &StateMachine) -> Result<LargeValues, Mismatch> {
        let from = self.last_key.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let items: Vec<_> = state.data().from(from).take(STEP_KEYS).collect();
        items.iter().try_for_each(|(key, item)| item.verify(key, None))?;
        self.last_key = items.last().map(|(key, _)| key.bytes());
        if items.len() < STEP_KEYS {
            state.history().verify_totals()?;
            self.chunks = Some(state.history().chunk_numbers());
        }
        Ok(items.iter().map(|(_, item)| &item.value).collect())
    }
}
