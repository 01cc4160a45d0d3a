//! Decides when a checkpoint is made, so that the log can stay short (Raft §7, dissertation §5.1).
//!
//! ```text
//!   enough applied ─► capture ─► Captured (durable) ─► trim: the log keeps its newest entries
//!         └── after a rest, if the last one took long
//! ```

use std::time::Duration;

use crate::config::Config;
use crate::log::applying::Applying;
use crate::random::Random;
use crate::state::RaftState;
use crate::types::{Index, Moment};

/// The rest (a pause) after a checkpoint ends early when the new entries or bytes reach a
/// percentage of their threshold. The percentage is drawn from this range each time. All nodes
/// apply the same entries, so with a fixed value they would always make checkpoints together and
/// slow down a whole quorum.
const REST_ENDS_AT: std::ops::RangeInclusive<u64> = 300..=500;

/// The progress of this node's checkpoints.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoints {
    /// The newest durable checkpoint holds everything up to here.
    newest: Index,
    /// A checkpoint is being made.
    is_capturing: bool,
    request: Option<Request>,
    /// The end of the rest (a pause) between two checkpoints. Until then a checkpoint is due only
    /// at `rest_ends_at`.
    rests_until: Moment,
    /// The rest ends early at this percentage of the checkpoint thresholds.
    rest_ends_at: u64,
    /// The state's size at the newest checkpoint that this process made.
    state_bytes: Option<u64>,
    /// Bytes of entries handed out since the last capture.
    new_bytes: usize,
}

/// Why a checkpoint is due below the thresholds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    /// An operator asked for one, or the last attempt failed.
    Current,
    /// The checkpoint is damaged, so it is replaced even without new entries.
    Replacement,
}

impl Checkpoints {
    /// For a node that starts from the checkpoint of this index.
    pub(crate) fn at(newest: Index) -> Self {
        Self { newest, ..Self::default() }
    }

    pub(crate) fn newest(&self) -> Index {
        self.newest
    }

    pub(crate) fn is_capturing(&self) -> bool {
        self.is_capturing
    }

    pub(crate) fn state_bytes(&self) -> Option<u64> {
        self.state_bytes
    }

    /// Counts entries that were handed to the state machine.
    pub(crate) fn count(&mut self, bytes: usize) {
        self.new_bytes += bytes;
    }

    /// Schedules a checkpoint for the next drain, or for when the current checkpoint is done.
    pub(crate) fn request(&mut self) {
        self.request.get_or_insert(Request::Current);
    }

    pub(crate) fn replace_damaged(&mut self) {
        self.request = Some(Request::Replacement);
    }

    /// The log keeps its entries, and the next checkpoint begins as soon as the state may be used.
    pub(crate) fn capture_failed(&mut self) {
        self.is_capturing = false;
        self.request();
    }

    /// The percentage of a threshold at which a checkpoint is due now; `None` while none may begin.
    /// None begins while entries from before the start are read, because it would pin in memory
    /// every value that they replace.
    pub(crate) fn due_at(
        &self,
        now: Moment,
        state: &RaftState,
        applying: &Applying,
    ) -> Option<u64> {
        let percent = if now < self.rests_until { self.rest_ends_at } else { 100 };
        (!self.is_capturing && !applying.is_loading(state.commit())).then_some(percent)
    }

    /// Begins a checkpoint if one is due, and returns whether it did. It holds the entries of this
    /// drain.
    pub(crate) fn begin_if_due(
        &mut self,
        now: Moment,
        config: &Config,
        state: &RaftState,
        applying: &Applying,
    ) -> bool {
        let reaches = |percent| self.reaches_threshold(config, applying.handed(), percent);
        let is_due =
            self.request.is_some() || self.due_at(now, state, applying).is_some_and(reaches);
        if self.is_capturing || applying.awaits_state(state.log()) || !is_due {
            return false;
        }
        let is_damaged = self.request.take() == Some(Request::Replacement);
        self.new_bytes = 0;
        // Without new entries, the previous checkpoint is still current.
        self.is_capturing = applying.handed() > self.newest || is_damaged;
        self.is_capturing
    }

    /// Whether a checkpoint is due, or will be due when the pause after the last checkpoint ends.
    pub(crate) fn is_wanted(&self, config: &Config, applying: &Applying) -> bool {
        self.request.is_some() || self.reaches_threshold(config, applying.handed(), 100)
    }

    /// Whether the new entries or bytes have reached `percent` of their checkpoint threshold.
    fn reaches_threshold(&self, config: &Config, handed: Index, percent: u64) -> bool {
        let of = |limit: u64| limit.saturating_mul(percent) / 100;
        let entries = handed.0.saturating_sub(self.newest.0);
        entries >= of(config.snapshot_entries)
            || self.new_bytes as u64 >= of(config.snapshot_bytes as u64)
    }

    /// Records a durable checkpoint of this node's own state.
    pub(crate) fn captured(&mut self, last: Index, state_bytes: u64) {
        self.is_capturing = false;
        self.newest = self.newest.max(last);
        self.state_bytes = Some(state_bytes);
    }

    /// Records an installed snapshot, which is now this node's checkpoint.
    pub(crate) fn installed(&mut self, last: Index) {
        self.newest = self.newest.max(last);
        self.new_bytes = 0;
        // The new state may differ in size from the old one.
        self.state_bytes = None;
    }

    /// Starts the pause after the checkpoint of `last`; see [`REST_ENDS_AT`].
    pub(crate) fn rest(&mut self, now: Moment, config: &Config, last: Index, length: Duration) {
        let mut chance = Random::new(config.seed ^ last.0);
        let (least, most) = REST_ENDS_AT.into_inner();
        self.rests_until = now + length;
        self.rest_ends_at = least + chance.below(most - least + 1);
    }
}
