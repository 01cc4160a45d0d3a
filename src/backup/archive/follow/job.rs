//! The state that an archiver's tasks share while it writes one timeline of the archive.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_protocol::types::Index;
use quorate_sync::{Mutex, MutexGuard};

use super::super::file_names::{File, Kind, Moment, TimelineId};
use super::super::pruning::Ages;
use super::super::reader::failed;
use super::ownership_guard::Guarded;
use super::read_back::ReadBacks;
use super::restore_check::Finding;
use super::timeline::Start;
use super::{Archiver, Host};
use crate::encryption::Recipients;
use crate::error::Error;
use crate::old_formats::longest_step;

pub(super) struct Job {
    pub(super) storage: Guarded,
    pub(super) recipients: Recipients,
    pub(super) timeline: TimelineId,
    pub(super) within: Duration,
    pub(super) keep: Duration,
    pub(super) host: Arc<dyn Host>,
    pub(super) read_backs: ReadBacks,
    has_ended: AtomicBool,
    progress: Mutex<Progress>,
}

/// How far the timeline has got. Times are by [`Host::now`].
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    /// The archive's log reaches this index.
    pub(super) index: Index,
    /// When the last log was written, or else when the job began.
    pub(super) written: Duration,
    /// The highest index that any file of the timeline names.
    pub(super) highest: Index,
    /// How many gaps this process has recorded.
    pub(super) gaps: u64,
    /// How many bases it has written or read back.
    pub(super) bases: u64,
    /// What the last review has found, unless it failed.
    pub(super) finding: Option<Finding>,
    /// The newest revision that can be restored, and when the cluster had no later one.
    pub(super) restorable: Option<(u64, Duration)>,
    /// When a node was last asked whose log does not contradict this timeline.
    pub(super) compared: Option<Duration>,
    /// The nodes to ask: those known at the start, with the leader last, and then any new members.
    pub(super) addresses: Vec<String>,
    /// The node that answered last.
    pub(super) address: String,
    /// Why logs cannot be written now, why bases cannot, and why the review fails.
    pub(super) log_trouble: Option<String>,
    pub(super) base_trouble: Option<String>,
    pub(super) review_trouble: Option<String>,
}

impl Progress {
    /// Whether a recent review has found that the newest moment can be restored.
    pub(super) fn is_covered(&self, now: Duration) -> bool {
        self.finding.is_some_and(|it| it.base.is_some() && it.gaps == self.gaps && now < it.expires)
    }

    /// The last finding, unless a gap or a base has outdated it.
    pub(super) fn current_finding(&self) -> Option<Finding> {
        self.finding.filter(|it| (it.gaps, it.bases) == (self.gaps, self.bases))
    }
}

impl Job {
    pub(super) fn new(archiver: &Archiver, start: &Start) -> Self {
        let Archiver { storage, settings, host, .. } = archiver;
        let progress = Progress {
            index: start.index,
            written: host.now(),
            highest: start.newest_base,
            addresses: start.contact.addresses.clone(),
            address: start.contact.address.clone(),
            ..Progress::default()
        };
        Self {
            storage: Guarded { storage: Arc::clone(storage), manifest: start.manifest.clone() },
            recipients: settings.recipients.clone(),
            timeline: start.timeline,
            within: settings.within,
            keep: settings.keep_ms.map_or_else(|| start.manifest.keep(), Duration::from_millis),
            host: Arc::clone(host),
            read_backs: ReadBacks::new(archiver),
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

    /// The pause between two steps of a task.
    pub(super) fn pause(&self) -> Duration {
        (self.within / 10).min(Duration::from_secs(1))
    }

    pub(super) fn since(&self, then: Duration) -> Duration {
        self.host.now().saturating_sub(then)
    }

    pub(super) fn ages(&self, progress: &Progress) -> Ages {
        Ages { of_last: self.since(progress.written), longest_step: longest_step(self.within) }
    }

    pub(super) fn failed(&self, error: &io::Error) -> Error {
        failed(&self.storage, error)
    }

    /// A file of this timeline.
    pub(super) fn file(&self, kind: Kind, after: Index, last: Index, moment: Moment) -> File {
        let is_encrypted = matches!(kind, Kind::Base | Kind::Log) && !self.recipients.is_empty();
        File { is_encrypted, ..File::new(self.timeline, kind, after, last, moment) }
    }
}
