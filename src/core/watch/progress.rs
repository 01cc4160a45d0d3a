//! Progress reports, which give a watch the current revision even if its keys do not change. The
//! client can then resume on another node from that revision, without needing older history.

use std::time::Duration;

use bytes::Bytes;

use super::{Delivery, Notice, Notices, StreamNotice, WatchId, Watches};
use crate::types::Moment;
use crate::wire::client::encode_progress;

/// The shortest interval between progress reports.
pub(super) const LEAST_PROGRESS: Duration = Duration::from_millis(100);

impl Watches {
    /// Sends the due progress reports to the watches that are up to date. Call this periodically,
    /// but only while the node is receiving commits: clients take silence to mean that the node is
    /// cut off.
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

    /// Sends a final progress report before the node stops. Clients can then resume on other nodes,
    /// even if those have restarted and lost older events.
    pub fn leave(&mut self, out: &mut Notices) {
        let mut encoded = None;
        let asked: Vec<WatchId> = self.due.iter().map(|(_, name)| *name).collect();
        asked.into_iter().for_each(|name| self.send_progress(name, &mut encoded, out));
    }

    /// Reports the current revision to a watch, if it has been sent all events up to that revision.
    fn send_progress(&mut self, name: WatchId, encoded: &mut Option<Bytes>, out: &mut Notices) {
        let Some(watch) = self.watches.get(&name) else { return };
        // A watch that moved here from another node may start at a future revision. A report would
        // then look like a step backwards.
        let is_reached = watch.next <= self.published + 1;
        if watch.delivery == Delivery::Live && is_reached && !self.is_full(name.0) {
            if self.is_stream(name.0) {
                let notice = Notice::Stream(StreamNotice::Progress(self.published));
                return self.queue_notice(name, notice, 0, out);
            }
            let progress = || encode_progress(self.published, self.store);
            let event = encoded.get_or_insert_with(progress).clone();
            self.send(name, event, out);
        }
    }
}
