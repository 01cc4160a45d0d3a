//! Delivers events: new ones to the live watches, and the history to those that are catching up.
//! Each connection's queue is bounded, and a watch pauses while that queue is full.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use quorate_protocol::wire::client::{EventKind, NO_RESUMING};

use super::index::Index;
use super::notifications::{EventEncoder, LargeEvents, Selected};
use super::queues::NOTICE_BYTES;
use super::refusals::{compacted, too_long, wrong_state};
use super::{
    Delivery, Group, Notice, Notices, Previous, StreamNotice, Watch, WatchId, Watches, revision_of,
};
use crate::kv::{History, KeyChange};

impl Watches {
    /// Resumes paused watches in turns, at most one for each event that the queue can hold. Any
    /// more would only be paused again.
    pub(super) fn resume_some(&mut self, connection: u64) {
        self.resuming.remove(&connection);
        let Some(waiting) = self.connections.get_mut(&connection) else { return };
        let last = waiting.last_resumed;
        let later = waiting.full.range((Bound::Excluded(last), Bound::Unbounded));
        let turn = later.chain(waiting.full.range(..=last)).take(self.bounds.lag_events);
        let ids: Vec<u64> = turn.copied().collect();
        waiting.last_resumed = ids.last().copied().unwrap_or(last);
        if ids.len() < waiting.full.len() {
            self.resuming.insert(connection);
        }
        ids.into_iter().for_each(|id| self.resume((connection, id)));
    }

    /// Sends the new events, up to `revision`, to the live watches. It stops early once `has_time`
    /// is false, but always sends the changes that the history has already evicted.
    pub fn publish(
        &mut self,
        history: &History,
        revision: u64,
        has_time: &mut dyn FnMut() -> bool,
        out: &mut Notices,
    ) {
        self.applied = revision;
        let next = self.published + 1;
        let is_gap = history.oldest_here() > next;
        if is_gap && !self.live.is_empty() {
            self.end_live(history.oldest_here(), out);
        }
        let mut reached = revision;
        if !self.live.is_empty() {
            each_revision(history, history.from(next), |changes| {
                self.deliver(history, changes, None, out);
                let sent = revision_of(changes);
                let goes_on = sent + 1 < history.oldest() || has_time();
                if !goes_on {
                    reached = sent;
                }
                goes_on
            });
        }
        self.published = reached;
        self.end_all_if_damaged(history, out);
    }

    /// Ends the live watches that missed events because a snapshot replaced the state.
    fn end_live(&mut self, oldest: u64, out: &mut Notices) {
        let is_lost = |watch: &Watch| watch.delivery == Delivery::Live && watch.next < oldest;
        let lost = self.watches.iter().filter(|(_, watch)| is_lost(watch));
        let lost: Vec<WatchId> = lost.map(|(name, _)| *name).collect();
        let next = self.published + 1;
        lost.into_iter().for_each(|name| self.end_compacted(name, next, oldest, out));
    }

    /// Ends every watch as compacted.
    pub(super) fn end_all(&mut self, out: &mut Notices) {
        let all: Vec<WatchId> = self.watches.keys().copied().collect();
        for name in all {
            let revision = if self.is_stream(name.0) { self.applied + 1 } else { NO_RESUMING };
            self.remove(name);
            if self.connections.contains_key(&name.0) {
                out.add(name.0, name.1, Notice::End(wrong_state(revision)));
            }
        }
        self.large_events = LargeEvents::default();
    }

    /// Any watch may have missed a damaged change. It must end before it gets a report of progress.
    fn end_all_if_damaged(&mut self, history: &History, out: &mut Notices) {
        if history.damage().is_some() {
            self.end_all(out);
        }
    }

    fn end_compacted(&mut self, name: WatchId, next: u64, oldest: u64, out: &mut Notices) {
        self.remove(name);
        if self.connections.contains_key(&name.0) {
            out.add(name.0, name.1, Notice::End(compacted(next, oldest)));
        }
    }

    /// Ends a watch whose event of `revision` has a lost value.
    fn end_damaged(&mut self, name: WatchId, revision: u64, history: &History, out: &mut Notices) {
        // The change that replaced the lost value matters only to a watch that wants previous
        // entries.
        let needs_previous =
            self.watches.get(&name).is_some_and(|it| it.previous != Previous::Never);
        let oldest =
            history.note_loss(revision + u64::from(!needs_previous)) + u64::from(needs_previous);
        self.end_compacted(name, revision, oldest.max(revision + 1), out);
    }

    /// Whether [`publish`](Self::publish) or [`catch_up`](Self::catch_up) has anything left to do.
    #[must_use]
    pub fn has_work(&self) -> bool {
        self.published < self.applied
            || (!self.queue.is_empty() && !self.read_ahead.is_awaited())
            || self.read_ahead.holds_values()
            || !self.resuming.is_empty()
            || !self.ending.is_empty()
            || self.waits.has_work()
    }

    /// Sends one part of the history to the watches that are catching up. The part ends early once
    /// `has_time` is false.
    pub fn catch_up(
        &mut self,
        history: &History,
        has_time: &mut dyn FnMut() -> bool,
        out: &mut Notices,
    ) {
        self.remove_ended();
        if !self.read_ahead.is_awaited() {
            self.replay(history, has_time, out);
        }
        self.end_all_if_damaged(history, out);
        if self.queue.is_empty() {
            self.read_ahead.release();
        }
        // Check for room only after the replay: watches resumed earlier may have filled the queue.
        match self.resuming.pop_first() {
            Some(connection) if self.is_full(connection) => self.ask_for_report(connection, out),
            Some(connection) => self.resume_some(connection),
            None => {}
        }
    }

    fn replay(&mut self, history: &History, has_time: &mut dyn FnMut() -> bool, out: &mut Notices) {
        while let Some((next, name)) = self.queue.first().copied()
            && next < history.oldest_here()
        {
            self.end_compacted(name, next, history.oldest_here(), out);
        }
        let ahead = self.queue.range((self.sweep, (0, 0))..).next();
        let ahead = ahead.filter(|(next, _)| *next <= self.sweep_end);
        if ahead.is_none() {
            self.sweep_end = self.published;
        }
        let Some((from, _)) = ahead.or(self.queue.first()).copied() else { return };
        let last = self.published;
        let mut to = self.published;
        let mut count = 0;
        let known = history.from(from).take_while(|change| change.revision() <= last);
        each_revision(history, known, |changes| {
            let is_over = count >= self.bounds.part_events || self.queue.is_empty();
            if is_over || (count > 0 && !has_time()) || self.awaits_values(history, changes) {
                to = revision_of(changes) - 1;
                return false;
            }
            count += changes.len();
            self.deliver(history, changes, Some(from), out);
            true
        });
        self.sweep = to + 1;
        if to < from || history.damage().is_some() {
            return;
        }
        let kept_up = self.queue.range((from, (0, 0))..=(to, (u64::MAX, u64::MAX)));
        let kept_up: Vec<WatchId> = kept_up.map(|(_, name)| *name).collect();
        for name in kept_up {
            self.advance(name, to + 1);
            if self.is_stream(name.0) && out.has_any_for(name.0) {
                out.add(name.0, name.1, Notice::Stream(StreamNotice::ReplayedTo(to)));
            }
        }
    }

    /// Moves a watch that is catching up to its next revision, where it may be live.
    pub(super) fn advance(&mut self, name: WatchId, next: u64) {
        let is_live = next > self.published;
        if is_live {
            self.pause(name);
        }
        let Some(watch) = self.watches.get_mut(&name) else { return };
        let before = std::mem::replace(&mut watch.next, next);
        if is_live {
            self.resume(name);
        } else {
            self.queue.remove(&(before, name));
            self.queue.insert((next, name));
        }
    }

    /// Sends the changes of one revision. If `behind` is `None`, they go to the live watches.
    /// Otherwise they go to the watches that are catching up and whose next revision is at least
    /// `behind`.
    ///
    /// At the revision of a compaction, etcd has no previous entries, and Kubernetes expects none.
    fn deliver(
        &mut self,
        history: &History,
        changes: &[&KeyChange],
        behind: Option<u64>,
        out: &mut Notices,
    ) {
        let groups = watching(if behind.is_some() { &self.behind } else { &self.live }, changes);
        if groups.is_empty() {
            return;
        }
        let revision = revision_of(changes);
        let is_compaction_edge = behind.is_some() && history.compacted() == Some(revision);
        let mut encoder = EventEncoder::of(changes);
        // Changes that no watch wants may not be opened.
        let are_intact = LazyCell::new(|| history.check_events(changes, behind.is_some()));
        for group in groups {
            // The watches of a group have the same keys, so only their filters and listings can differ.
            let mut last: Option<(Vec<EventKind>, _, Option<Selected>)> = None;
            for name in group {
                let Some(watch) = self.watches.get(&name) else { continue };
                if watch.next > revision || behind.is_some_and(|from| watch.next < from) {
                    continue;
                }
                last.take_if(|(filters, listing, _)| {
                    *filters != watch.filters || *listing != watch.listing
                });
                let select = || (watch.filters.clone(), watch.listing, encoder.select(watch));
                let &mut (.., Some(selected)) = last.get_or_insert_with(select) else { continue };
                if self.is_full(name.0) {
                    self.pass_over(name, revision, out);
                } else if !*are_intact {
                    return;
                } else if self.is_stream(name.0) {
                    let previous =
                        if is_compaction_edge { Previous::Never } else { watch.previous };
                    if encoder.is_readable(selected, previous) {
                        let events = encoder.shared(selected, previous, &mut self.large_events);
                        self.send_shared(name, events, behind.is_some(), out);
                    } else {
                        self.end_damaged(name, revision, history, out);
                    }
                } else if let Some(event) = encoder.event(selected, watch.previous) {
                    self.send(name, event, out);
                } else if encoder.is_readable(selected, watch.previous) {
                    self.remove(name);
                    out.add(name.0, name.1, Notice::End(too_long(revision)));
                } else {
                    self.end_damaged(name, revision, history, out);
                }
            }
        }
    }

    /// Pauses a watch whose connection's queue is full. It will resume at `revision`.
    pub(super) fn pass_over(&mut self, name: WatchId, revision: u64, out: &mut Notices) {
        self.ask_for_report(name.0, out);
        self.pause(name);
        if let Some(watch) = self.watches.get_mut(&name) {
            watch.next = revision;
        }
    }

    pub(super) fn send(&mut self, name: WatchId, event: Bytes, out: &mut Notices) {
        let bytes = event.len();
        self.queue_notice(name, Notice::Event(event), (bytes, NOTICE_BYTES + bytes), out);
    }
}

/// Finds the groups of watches that cover any of the changed keys.
fn watching(index: &Index, changes: &[&KeyChange]) -> Vec<Vec<WatchId>> {
    let mut groups: BTreeMap<Option<&WatchId>, &Group> = BTreeMap::new();
    for change in changes {
        index.watching(change.key(), |group| _ = groups.insert(group.first(), group));
    }
    groups.into_values().map(|group| group.iter().copied().collect()).collect()
}

/// Calls `deliver` with the changes of each revision, until it returns false. Damage ends the changes
/// early, perhaps within a revision, which is then left out.
fn each_revision<'a>(
    history: &History,
    changes: impl Iterator<Item = &'a KeyChange>,
    mut deliver: impl FnMut(&[&'a KeyChange]) -> bool,
) {
    let mut same: Vec<&KeyChange> = Vec::new();
    for change in changes {
        if same.first().is_some_and(|first| first.revision() != change.revision()) {
            if !deliver(&same) {
                return;
            }
            same.clear();
        }
        same.push(change);
    }
    if !same.is_empty() && history.damage().is_none() {
        deliver(&same);
    }
}
