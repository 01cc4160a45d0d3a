//! The state that a follower's threads share while it writes one line of the archive.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_protocol::types::Index;
use quorate_sync::{Mutex, MutexGuard};

use super::super::names::{File, Kind, LineId, Moment};
use super::super::storage::Storage;
use super::line::Start;
use super::{Follower, Host};
use crate::encryption::Recipients;

/// In a restore, fetching one more file takes about as long as reading this many bytes.
const FILE_WEIGHT: u64 = 16 << 10;

pub(super) struct Job {
    pub(super) storage: Arc<dyn Storage>,
    pub(super) recipients: Recipients,
    pub(super) line: LineId,
    /// The number in the archive's label.
    pub(super) id: u64,
    pub(super) within: Duration,
    pub(super) keep: Duration,
    pub(super) host: Arc<dyn Host>,
    has_ended: AtomicBool,
    progress: Mutex<Progress>,
}

/// How far the line has got.
#[derive(Clone, Debug)]
pub(super) struct Progress {
    /// The archive's log reaches this index.
    pub(super) index: Index,
    /// The [`weight`] of all logs that this process has written.
    pub(super) weight: u64,
    /// How many gaps this process has recorded.
    pub(super) gaps: u64,
    /// The value of `gaps` when the keeper last found a base whose log is unbroken up to the newest
    /// entry.
    pub(super) based: Option<u64>,
    /// The newest moment that can be restored.
    pub(super) restorable: Option<Moment>,
    /// The leader's time as last reported, and when that report arrived.
    pub(super) clock: (u64, Instant),
    /// Whether a node's log has been compared with this line, and does not contradict it.
    pub(super) is_compared: bool,
    /// The nodes to ask: those known at the start, with the leader last, and then any new members.
    pub(super) addresses: Vec<String>,
    /// The node that answered last.
    pub(super) address: String,
    /// Why logs cannot be written now. The next field says the same for bases.
    pub(super) log_trouble: Option<String>,
    pub(super) base_trouble: Option<String>,
}

/// The cost of replaying a log in a restore, in bytes.
pub(super) fn weight(log: &File) -> u64 {
    log.bytes + FILE_WEIGHT
}

impl Progress {
    /// The leader's clock, in milliseconds since 1970.
    pub(super) fn now_ms(&self) -> u64 {
        let (time_ms, at) = self.clock;
        time_ms.saturating_add(at.elapsed().as_millis().try_into().unwrap_or(u64::MAX))
    }
}

impl Job {
    pub(super) fn new(follower: &Follower, start: &Start) -> Self {
        let progress = Progress {
            index: start.index,
            weight: 0,
            gaps: 0,
            based: None,
            restorable: start.restorable,
            clock: (start.mark.time_ms, Instant::now()),
            is_compared: false,
            addresses: start.addresses.clone(),
            address: start.address.clone(),
            log_trouble: None,
            base_trouble: None,
        };
        Self {
            storage: Arc::clone(&follower.storage),
            recipients: follower.settings.recipients.clone(),
            line: start.line,
            id: start.id,
            within: follower.settings.within,
            keep: follower.settings.keep,
            host: Arc::clone(&follower.host),
            has_ended: AtomicBool::new(false),
            progress: Mutex::new(progress),
        }
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock()
    }

    pub(super) fn end(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Relaxed)
    }

    /// The pause between two requests to the cluster.
    pub(super) fn pause(&self) -> Duration {
        (self.within / 10).min(Duration::from_secs(1))
    }

    /// A file of this line.
    pub(super) fn file(&self, kind: Kind, after: Index, last: Index, moment: Moment) -> File {
        let is_encrypted = kind != Kind::Gap && !self.recipients.is_empty();
        File { line: self.line, after, last, moment, kind, fingerprint: 0, is_encrypted, bytes: 0 }
    }
}
