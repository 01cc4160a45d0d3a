//! The state that a follower's threads share while it writes one line of the archive.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_actors::runtime::logging::Repeated;
use quorate_protocol::types::Index;
use serde_json::json;

use super::super::names::{File, Kind, LineId, Moment};
use super::super::storage::Storage;
use super::line::Start;
use crate::cli::args::{Common, FollowArgs};
use crate::cli::repair::backup::encryption::Recipients;
use crate::cli::shared::output::warn;
use crate::cli::shared::say::say;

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
    pub(super) json: bool,
    is_quiet: bool,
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
    pub(super) fn new(
        common: &Common,
        args: &FollowArgs,
        start: &Start,
        storage: Arc<dyn Storage>,
        recipients: Recipients,
    ) -> Self {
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
            storage,
            recipients,
            line: start.line,
            id: start.id,
            within: Duration::from_millis(args.within),
            keep: Duration::from_millis(args.keep),
            json: common.json(),
            is_quiet: common.quiet,
            has_ended: AtomicBool::new(false),
            progress: Mutex::new(progress),
        }
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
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

    /// Prints a step to standard error.
    pub(super) fn tell(&self, text: &str) {
        if self.json {
            say(json!({"follow": {"message": text}}));
        } else if !self.is_quiet {
            say(text);
        }
    }
}

/// Warns of each cause of a lasting failure once a minute.
pub(super) struct Complaints {
    json: bool,
    /// The warnings since the last success.
    said: Option<Repeated>,
}

impl Complaints {
    pub(super) fn new(json: bool) -> Self {
        Self { json, said: None }
    }

    pub(super) fn complain(&mut self, text: &str) {
        if self.is_due(text) {
            warn(self.json, &format!("{text}. The follower keeps trying"));
        }
    }

    fn is_due(&mut self, text: &str) -> bool {
        // The errors of `tempfile` end with a random name (`PathError` in its error.rs).
        let text = text.split_once(" at path ").map_or(text, |(start, _)| start);
        // Revisions, times and the checksums in files' names change from one attempt to the next.
        let cause = text.replace(|letter: char| letter.is_ascii_hexdigit(), "");
        self.said.get_or_insert_default().is_due(&cause)
    }

    /// Records a success. Returns whether a failure had been reported before it.
    pub(super) fn end(&mut self) -> bool {
        self.said.take().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_gets_one_warning_until_a_success() {
        let mut complaints = Complaints::new(false);
        let texts = ["no space for 9-0a1f.log", "the token is wrong", "no space for 10-be07.log"];
        assert_eq!(texts.map(|text| complaints.is_due(text)), [true, true, false]);
        assert!(complaints.end());
        assert!(complaints.is_due(texts[0]));
    }

    #[test]
    fn the_random_name_of_a_temporary_file_is_not_a_new_cause() {
        let folder = tempfile::tempdir().unwrap();
        let error = || tempfile::NamedTempFile::new_in(folder.path().join("gone")).unwrap_err();
        let mut complaints = Complaints::new(false);
        assert!(complaints.is_due(&error().to_string()));
        assert!(!complaints.is_due(&error().to_string()));
    }
}
