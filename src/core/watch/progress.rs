//! How far watches have been told, where nothing happens to their keys: whoever knows goes on from
//! there elsewhere, and needs no older events.

use std::time::Duration;

use bytes::Bytes;

use super::{Delivery, Notices, WatchId, Watches};
use crate::types::Moment;
use crate::wire::client::encode_progress;

/// Progress is not told more often than this.
pub(super) const LEAST_PROGRESS: Duration = Duration::from_millis(100);

impl Watches {
    /// Tells the newest revision to those that asked for it and have heard of everything up to it.
    /// To be called now and then, and only while the node hears of what is committed: whoever hears
    /// nothing then knows that this node has nothing to say.
    pub fn progress(&mut self, now: Moment, out: &mut Notices) {
        let mut encoded = None;
        while let Some((at, name)) = self.due.first().copied()
            && at <= now
        {
            self.due.remove(&(at, name));
            let Some(watch) = self.watches.get_mut(&name) else { continue };
            let Some((every, next)) = &mut watch.progress else { continue };
            *next = now + *every;
            self.due.insert((*next, name));
            self.send_progress(name, &mut encoded, out);
        }
    }

    /// The node stops: whoever asked for progress is told how far it got here, so that it can go on
    /// elsewhere from there, though other nodes have stopped before and forgotten older events.
    pub fn leave(&mut self, out: &mut Notices) {
        let mut encoded = None;
        let asked: Vec<WatchId> = self.due.iter().map(|(_, name)| *name).collect();
        asked.into_iter().for_each(|name| self.send_progress(name, &mut encoded, out));
    }

    /// Tells the newest revision, if everything up to it has been told.
    fn send_progress(&mut self, name: WatchId, encoded: &mut Option<Bytes>, out: &mut Notices) {
        let Some(watch) = self.watches.get(&name) else { return };
        // One that asks for a revision to come, as whoever was at another node does, would take
        // it for a step back.
        let is_reached = watch.next <= self.published + 1;
        if watch.delivery == Delivery::Live && is_reached && !self.is_full(name.0) {
            let progress = || encode_progress(self.published, self.store);
            let event = encoded.get_or_insert_with(progress).clone();
            self.send(name, event, out);
        }
    }
}
