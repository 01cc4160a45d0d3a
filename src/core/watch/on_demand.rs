//! Progress on demand: one report for all watches of a connection.
//!
//! Kubernetes serves consistent lists from its cache on the strength of this report, so no event up
//! to the reported revision may follow it. A request therefore waits while any watch is behind.

use super::{Delivery, Notice, Notices, StreamNotice, Watch, Watches};

/// A request that waits. Further requests of the connection share its report.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    /// The lowest revision to report.
    revision: u64,
    /// The watch that was behind at the last check. The next check starts with it, so a request
    /// that waits for long does not cost a scan of all watches for each write.
    behind: u64,
}

impl Watches {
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

/// A watch that starts in the future has not reached `revision`: its client would resume from the
/// report, and get events from before the start.
fn has_reached(watch: &Watch, revision: u64) -> bool {
    let is_live = watch.delivery == Delivery::Live;
    is_live && watch.next <= revision + 1
}
