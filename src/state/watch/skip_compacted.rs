//! Lets a watch skip revisions that the history no longer has, if none of its keys changed there.
//!
//! etcd's clients expect that a watch from before a compaction ends, and some rely on that to list
//! again. So a stream never skips compacted revisions.
//!
//! A watch of etcd's Go client that has had no event resumes *at* the revision of its creation, which
//! may have changed its keys. A node cannot tell that from a client that needs these events. So a
//! stream gets the events of its first revision rebuilt from the state, in the order of their keys.
//! They lack the previous entries, as etcd's events do at the revision of a compaction.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use bytes::Bytes;

use super::index::Keys;
use super::interval_tree::{End, Range};
use super::notifications::{EventEncoder, LargeEvents};
use super::{Delivery, Notice, Notices, Previous, StreamNotice, WatchId, Watches};
use crate::kv::{KeyChange, StateMachine};

/// The most ranges whose result is remembered.
const REMEMBERED: usize = 256;

/// A cache of the revisions in which some key ranges did not change. Checking a range visits all
/// its keys, and after a restart many watches of the same keys resume together.
#[derive(Debug, Default)]
pub(super) struct Quiet {
    revisions: BTreeMap<Range, RangeInclusive<u64>>,
    /// The range and the revision that were rebuilt last, with the keys that changed.
    rebuilt: Option<((Range, u64), BTreeSet<Bytes>)>,
}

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

    /// The changes of the evicted revision `from`, if they are all that a stream loses by skipping to
    /// the oldest retained revision.
    pub(super) fn rebuild(
        &mut self,
        state: &StateMachine,
        keys: &Keys,
        from: u64,
    ) -> Option<Vec<KeyChange>> {
        let history = state.history();
        let oldest = history.oldest();
        let is_evicted = (1..oldest).contains(&from) && Some(from) >= history.compacted();
        if !is_evicted || !history.is_kept() || self.resume_at(state, keys, from + 1, true) < oldest
        {
            return None;
        }
        let asked = (keys.range(), from);
        if self.rebuilt.as_ref().is_none_or(|(known, _)| *known != asked) {
            let (start, end) = bounds(&asked.0);
            let changed = state.keys_changed_at(start, end, from)?;
            self.rebuilt = Some((asked, changed));
        }
        let (_, changed) = self.rebuilt.as_ref()?;
        changed.iter().map(|key| state.rebuild_change(key, from)).collect()
    }

    fn is_quiet(&mut self, state: &StateMachine, range: Range, from: u64) -> bool {
        let last_lost = state.history().oldest() - 1;
        if let Some(quiet) = self.revisions.get(&range)
            && quiet.contains(&last_lost)
        {
            return quiet.contains(&from);
        }
        let (start, end) = bounds(&range);
        let up_to = |to| Some(state.quiet_within(start, end, from, to)?..=to);
        // Try up to the current revision first: that result stays useful as the history is trimmed.
        let Some(quiet) = up_to(state.revision()).or_else(|| up_to(last_lost)) else {
            return false;
        };
        if self.revisions.len() >= REMEMBERED {
            self.revisions.clear();
        }
        self.revisions.insert(range, quiet);
        true
    }
}

impl Watches {
    /// Advances the watches whose next revision is no longer in memory, if their keys did not
    /// change. They would otherwise have to end.
    pub(super) fn skip_quiet(
        &mut self,
        state: &StateMachine,
        quiet: &mut Quiet,
        out: &mut Notices,
    ) {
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
            } else if is_stream
                && watch.delivery == Delivery::Behind
                && let Some(changes) = quiet.rebuild(state, &watch.keys, from)
            {
                self.send_rebuilt(name, &changes, state.history().oldest(), out);
            }
        }
    }

    /// Sends a watch the changes of its next revision, and moves it on to `oldest`. If a value is
    /// lost, the watch stays behind the history, and so it ends.
    fn send_rebuilt(
        &mut self,
        name: WatchId,
        changes: &[KeyChange],
        oldest: u64,
        out: &mut Notices,
    ) {
        let Some(watch) = self.watches.get(&name) else { return };
        let revision = watch.next;
        let changes: Vec<&KeyChange> = changes.iter().collect();
        let mut encoder = EventEncoder::of(&changes);
        if let Some(selected) = encoder.select(watch) {
            if self.is_full(name.0) {
                return self.pass_over(name, revision, out);
            }
            if !encoder.is_readable(selected, Previous::Never) {
                return;
            }
            // These are not all changes of the revision, so other watches cannot share them.
            let events = encoder.shared(selected, Previous::Never, &mut LargeEvents::default());
            self.send_shared(name, events, true, out);
            out.add(name.0, name.1, Notice::Stream(StreamNotice::ReplayedTo(oldest - 1)));
        }
        self.advance(name, oldest);
    }

    /// Moves a new watch back to a revision that [`Watches::skip_quiet`] can rebuild.
    pub(super) fn rewind(&mut self, name: WatchId, next: u64) {
        self.pause(name);
        if let Some(watch) = self.watches.get_mut(&name) {
            watch.next = next;
        }
        self.resume(name);
    }
}

fn bounds((start, end): &Range) -> (&[u8], Option<&[u8]>) {
    (start, if let End::Before(end) = end { Some(end) } else { None })
}
