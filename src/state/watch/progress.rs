//! Progress reports, which give a watch the current revision even if its keys do not change. The
//! client can then resume on another node from that revision, without needing older history.
//!
//! Idle watches may share one report, which then speaks for all watches of their connection.
//!
//! A connection can also ask for one report on all its watches. Kubernetes serves consistent lists
//! from its cache based on that report, so no event up to the reported revision may
//! follow it. The request therefore waits while any watch is behind.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::encode_progress;

use super::queues::NOTICE_BYTES;
use super::{Delivery, Notice, Notices, StreamNotice, Watch, WatchId, Watches};

/// The shortest interval between progress reports.
pub(super) const LEAST_PROGRESS: Duration = Duration::from_millis(100);

/// A waiting request for a progress report. Further requests on the connection share that report.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    /// The lowest revision to report.
    revision: u64,
    /// The watch that was behind at the last check. The next check starts with it, so a request
    /// that waits for long does not cost a scan of all watches for each write.
    behind: u64,
}

impl Watches {
    /// Sends the due progress reports to the watches that are up to date. Call this periodically,
    /// but only while the node is receiving commits: clients take silence to mean that the node is
    /// cut off.
    pub fn progress(&mut self, now: Moment, out: &mut Notices) {
        let mut encoded = None;
        let mut tried = BTreeSet::new();
        while let Some((at, name)) = self.due.first().copied()
            && at <= now
        {
            self.due.remove(&(at, name));
            let Some(watch) = self.watches.get_mut(&name) else { continue };
            watch.postpone_progress(name, now, &mut self.due);
            if watch.shares_progress && tried.insert(name.0) && self.have_all_reached(name.0) {
                self.send_shared_progress(name, now, out);
            } else {
                self.send_progress(name, &mut encoded, out);
            }
        }
    }

    /// Whether all watches of a connection have been sent all their events, and it has room for more.
    fn have_all_reached(&self, connection: u64) -> bool {
        let mut all = self.watches.range((connection, 0)..=(connection, u64::MAX));
        !self.is_full(connection) && all.all(|(_, watch)| has_reached(watch, self.published))
    }

    /// Sends one report for all watches of this watch's connection.
    fn send_shared_progress(&mut self, name: WatchId, now: Moment, out: &mut Notices) {
        for (other, watch) in self.watches.range_mut((name.0, 0)..=(name.0, u64::MAX)) {
            if watch.shares_progress {
                watch.postpone_progress(*other, now, &mut self.due);
            }
        }
        self.send(name, encode_progress(self.published, self.store, true), out);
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
        if self.is_full(name.0) {
            self.ask_for_report(name.0, out);
        } else if watch.delivery == Delivery::Live && is_reached {
            if self.is_stream(name.0) {
                let notice = Notice::Stream(StreamNotice::Progress(self.published));
                return self.queue_notice(name, notice, (0, NOTICE_BYTES), out);
            }
            let progress = || encode_progress(self.published, self.store, false);
            let event = encoded.get_or_insert_with(progress).clone();
            self.send(name, event, out);
        }
    }

    /// Reports progress as soon as all watches of the connection have reached `revision`.
    pub(super) fn ask_progress(&mut self, connection: u64, revision: u64, out: &mut Notices) {
        self.demands.insert(connection, Demand { revision, behind: 0 });
        self.answer_demands(out);
    }

    /// Answers the requests that no longer have to wait.
    pub(super) fn answer_demands(&mut self, out: &mut Notices) {
        let published = self.published;
        self.demands.retain(|&connection, demand| {
            if published < demand.revision {
                return true;
            }
            let first = (connection, demand.behind);
            let rest = self.watches.range((connection, 0)..first);
            let mut all = self.watches.range(first..=(connection, u64::MAX)).chain(rest);
            if let Some(((_, id), _)) = all.find(|(_, watch)| !has_reached(watch, published)) {
                demand.behind = *id;
                return true;
            }
            out.add(connection, 0, Notice::Stream(StreamNotice::AllProgress(published)));
            false
        });
    }
}

impl Watch {
    /// Makes the next report due a whole interval after `now`.
    fn postpone_progress(
        &mut self,
        name: WatchId,
        now: Moment,
        due: &mut BTreeSet<(Moment, WatchId)>,
    ) {
        if let Some((every, next)) = &mut self.progress {
            due.remove(&(*next, name));
            *next = now + *every;
            due.insert((*next, name));
        }
    }
}

/// A watch that starts at a future revision has not reached `revision`. Otherwise its client could
/// resume from the reported revision, and get events from before the watch's start.
fn has_reached(watch: &Watch, revision: u64) -> bool {
    let is_live = watch.delivery == Delivery::Live;
    is_live && watch.next <= revision + 1
}
