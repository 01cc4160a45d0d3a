//! Delivers events: new ones to the live watches, and the history to those that are catching up.
//! Each connection's queue is bounded, and a watch pauses while that queue is full.

use bytes::Bytes;

use super::index::Index;
use super::notices::EventEncoder;
use super::refusals::{compacted, too_long};
use super::{Delivery, Notice, Notices, StreamNotice, Watch, WatchId, Watches, revision_of};
use crate::kv::{History, KeyChange};

/// A list of watch ids is deduplicated when it exceeds twice its distinct ids by this number.
const DEDUP_SLACK: usize = 1 << 14;

impl Watches {
    /// Records that `events` replies of `bytes` bytes in total were passed to the connection's
    /// socket. If the queue has room again, its watches resume; see [`catch_up`](Self::catch_up).
    pub fn taken(&mut self, connection: u64, events: usize, bytes: usize) {
        let bounds = self.bounds;
        let Some(waiting) = self.connections.get_mut(&connection) else { return };
        waiting.events = waiting.events.saturating_sub(events);
        waiting.bytes = waiting.bytes.saturating_sub(bytes);
        // Wait until the queue is half empty, or every reply would trigger a scan of the history.
        if waiting.events <= bounds.lag_events / 2 && waiting.bytes <= bounds.lag_bytes / 2 {
            for id in std::mem::take(&mut waiting.full) {
                self.resume((connection, id));
            }
        }
    }

    /// Sends the new events, up to `revision`, to the live watches.
    pub fn publish(&mut self, history: &History, revision: u64, out: &mut Notices) {
        let next = self.published + 1;
        let is_gap = history.oldest_here() > next;
        if is_gap && !self.live.is_empty() {
            self.end_live(history.oldest_here(), out);
        }
        if !self.live.is_empty() {
            each_revision(history.from(next), |changes| {
                self.deliver(changes, None, out);
                true
            });
        }
        self.published = revision;
    }

    /// Ends the live watches that missed events because a snapshot replaced the state.
    fn end_live(&mut self, oldest: u64, out: &mut Notices) {
        let is_lost = |watch: &Watch| watch.delivery == Delivery::Live && watch.next < oldest;
        let lost = self.watches.iter().filter(|(_, watch)| is_lost(watch));
        let lost: Vec<WatchId> = lost.map(|(name, _)| *name).collect();
        let next = self.published + 1;
        lost.into_iter().for_each(|name| self.end_compacted(name, next, oldest, out));
    }

    fn end_compacted(&mut self, name: WatchId, next: u64, oldest: u64, out: &mut Notices) {
        self.remove(name);
        out.add(name.0, name.1, Notice::End(compacted(next, oldest)));
    }

    /// Sends one part of the history to the watches that are catching up. Returns true if more
    /// remains; the caller should then do its other work and call this again.
    pub fn catch_up(&mut self, history: &History, out: &mut Notices) -> bool {
        while let Some((next, name)) = self.queue.first().copied()
            && next < history.oldest_here()
        {
            self.end_compacted(name, next, history.oldest_here(), out);
        }
        let ahead = self.queue.range((self.sweep, (0, 0))..).next();
        let Some((from, _)) = ahead.or(self.queue.first()).copied() else { return false };
        let last = self.published;
        let mut to = self.published;
        let mut count = 0;
        let known = history.from(from).take_while(|change| change.revision() <= last);
        each_revision(known, |changes| {
            if count >= self.bounds.part_events {
                to = revision_of(changes) - 1;
                return false;
            }
            count += changes.len();
            self.deliver(changes, Some(from), out);
            true
        });
        self.sweep = to + 1;
        let kept_up = self.queue.range((from, (0, 0))..=(to, (u64::MAX, u64::MAX)));
        let kept_up: Vec<WatchId> = kept_up.map(|(_, name)| *name).collect();
        for name in kept_up {
            self.pause(name);
            if let Some(watch) = self.watches.get_mut(&name) {
                watch.next = to + 1;
            }
            self.resume(name);
            if self.is_stream(name.0) && out.has_any_for(name.0) {
                out.add(name.0, name.1, Notice::Stream(StreamNotice::ReplayedTo(to)));
            }
        }
        !self.queue.is_empty()
    }

    /// Sends the changes of one revision. If `behind` is `None`, they go to the live watches.
    /// Otherwise they go to the watches that are catching up from that revision or a later one.
    fn deliver(&mut self, changes: &[&KeyChange], behind: Option<u64>, out: &mut Notices) {
        let index = if behind.is_some() { &self.behind } else { &self.live };
        let revision = revision_of(changes);
        let mut encoder = EventEncoder::of(changes);
        let mut places = Vec::new();
        for name in watching(index, changes) {
            let Some(watch) = self.watches.get(&name) else { continue };
            if watch.next > revision || behind.is_some_and(|from| watch.next < from) {
                continue;
            }
            places.clear();
            let wanted = changes.iter().enumerate().filter(|(_, change)| watch.wants(change));
            places.extend(wanted.map(|(place, _)| place));
            if places.is_empty() {
                continue;
            }
            if self.is_full(name.0) {
                self.pass_over(name, revision);
                continue;
            }
            if self.is_stream(name.0) {
                let events = encoder.shared(&places, watch.previous);
                self.send_shared(name, events, behind.is_some(), out);
                continue;
            }
            match encoder.event(&places, watch.previous) {
                Some(event) => self.send(name, event, out),
                None => {
                    self.remove(name);
                    out.add(name.0, name.1, Notice::End(too_long(revision)));
                }
            }
        }
    }

    pub(super) fn is_full(&self, connection: u64) -> bool {
        self.connections.get(&connection).is_none_or(|waiting| {
            waiting.events >= self.bounds.lag_events || waiting.bytes >= self.bounds.lag_bytes
        })
    }

    /// Pauses a watch whose connection's queue is full. It will resume at `revision`.
    fn pass_over(&mut self, name: WatchId, revision: u64) {
        self.pause(name);
        if let Some(watch) = self.watches.get_mut(&name) {
            watch.next = revision;
        }
    }

    pub(super) fn send(&mut self, name: WatchId, event: Bytes, out: &mut Notices) {
        let bytes = event.len();
        self.queue_notice(name, Notice::Event(event), bytes, out);
    }

    pub(super) fn queue_notice(
        &mut self,
        name: WatchId,
        notice: Notice,
        bytes: usize,
        out: &mut Notices,
    ) {
        if let Some(waiting) = self.connections.get_mut(&name.0) {
            waiting.events += 1;
            waiting.bytes += bytes;
        }
        out.add(name.0, name.1, notice);
    }
}

/// Finds the watches that cover any of the changed keys, without duplicates.
fn watching(index: &Index, changes: &[&KeyChange]) -> Vec<WatchId> {
    let mut names = Vec::new();
    let mut distinct = 0;
    for change in changes {
        index.watching(change.key(), |name| names.push(name));
        // Many keys with many watches each would make a huge list, so deduplicate early.
        if changes.len() > 1 && names.len() > 2 * distinct + DEDUP_SLACK {
            names.sort_unstable();
            names.dedup();
            distinct = names.len();
        }
    }
    if changes.len() > 1 {
        names.sort_unstable();
        names.dedup();
    }
    names
}

/// Calls `deliver` with the changes of each revision, until it returns false.
fn each_revision<'a>(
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
    if !same.is_empty() {
        deliver(&same);
    }
}
