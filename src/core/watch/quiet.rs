//! Lets a watch skip revisions that the history no longer has, if none of its keys changed there.
//!
//! etcd's clients expect that a watch from before a compaction ends, and some rely on that to list
//! again. So a stream never skips compacted revisions.

use std::collections::BTreeMap;

use super::index::Keys;
use super::ranges::{End, Range};
use super::{Delivery, WatchId, Watches};
use crate::kv::StateMachine;

/// The most ranges whose result is remembered.
const REMEMBERED: usize = 256;

/// The results of [`StateMachine::quiet_from`] for one oldest revision. Many watches have the same
/// keys, and they all resume together after a restart.
#[derive(Debug, Default)]
pub(super) struct Quiet {
    oldest: u64,
    known: BTreeMap<Range, u64>,
}

impl Quiet {
    /// The revision at which a watch that needs `from` goes on: the oldest retained one if it loses
    /// no event by that, and otherwise `from`.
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
        if std::mem::replace(&mut self.oldest, oldest) != oldest || self.known.len() >= REMEMBERED {
            self.known.clear();
        }
        let quiet_from = self.known.entry(keys.range()).or_insert_with_key(|(start, end)| {
            state.quiet_from(start, if let End::Before(end) = end { Some(end) } else { None })
        });
        if from >= *quiet_from { oldest } else { from }
    }
}

impl Watches {
    /// Moves the quiet watches that would end because their next revision is no longer in memory.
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
