//! Lets a watch skip revisions that the history no longer has, if none of its keys changed there.
//!
//! etcd's clients expect that a watch from before a compaction ends, and some rely on that to list
//! again. So a stream never skips compacted revisions.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::index::Keys;
use super::interval_tree::{End, Range};
use super::{Delivery, WatchId, Watches};
use crate::kv::StateMachine;

/// The most ranges whose result is remembered.
const REMEMBERED: usize = 256;

/// A cache of the revisions in which some key ranges did not change. Checking a range visits all
/// its keys, and after a restart many watches of the same keys resume together.
#[derive(Debug, Default)]
pub(super) struct Quiet(BTreeMap<Range, RangeInclusive<u64>>);

impl Quiet {
    /// The revision at which a watch resumes if its next revision is `from`. This is the oldest
    /// retained revision if skipping to it loses no event, and otherwise `from`.
    pub(super) fn resume_at(
        &mut self,
        state: &StateMachine,
        keys: &Keys,
        from: u64,
        is_stream: bool,
    ) -> u64 {
        let history = state.history();
        let oldest = history.oldest();
        let is_compacted = is_stream && Some(from) < history.compacted();
        if !(1..oldest).contains(&from) || is_compacted || !history.is_kept() {
            return from;
        }
        if self.is_quiet(state, keys.range(), from) { oldest } else { from }
    }

    fn is_quiet(&mut self, state: &StateMachine, range: Range, from: u64) -> bool {
        let last_lost = state.history().oldest() - 1;
        if self.0.get(&range).is_some_and(|it| it.contains(&from) && it.contains(&last_lost)) {
            return true;
        }
        let end = if let End::Before(end) = &range.1 { Some(&end[..]) } else { None };
        let up_to = |to| Some(state.quiet_within(&range.0, end, from, to)?..=to);
        // Try up to the current revision first: that result stays useful as the history is trimmed.
        let Some(quiet) = up_to(state.revision()).or_else(|| up_to(last_lost)) else {
            return false;
        };
        if self.0.len() >= REMEMBERED {
            self.0.clear();
        }
        self.0.insert(range, quiet);
        true
    }
}

impl Watches {
    /// Advances the watches whose next revision is no longer in memory, if their keys did not
    /// change. They would otherwise have to end.
    pub(super) fn skip_quiet(&mut self, state: &StateMachine, quiet: &mut Quiet) {
        let here = state.history().oldest_here();
        let mut lost: Vec<(u64, WatchId)> = self.queue.range(..(here, (0, 0))).copied().collect();
        if here > self.published + 1 {
            let live = self.watches.iter().filter(|(_, watch)| watch.delivery == Delivery::Live);
            lost.extend(live.map(|(name, watch)| (watch.next.max(self.published + 1), *name)));
        }
        for (from, name) in lost {
            let is_stream = self.is_stream(name.0);
            let Some(watch) = self.watches.get(&name) else { continue };
            let next = quiet.resume_at(state, &watch.keys, from, is_stream);
            if next > from {
                self.advance(name, next);
            }
        }
    }
}
