//! The state of one watch: its request, its next revision, and the nodes that refused it.
//!
//! A quiet watch must not resume from its last event, because nodes may have discarded that
//! revision. So every watch requests progress reports and resumes from the latest. The caller sees
//! these reports only as often as it asked for them.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::types::Moment;
use crate::wire::client::{Begin, ErrorCode, Events, Watch};

/// The longest interval between progress reports. When a node crashes, the watch resumes from that
/// node's last report, which must be recent because the other nodes may have restarted.
const PROGRESS_MS: u64 = 1_000;

#[derive(Debug)]
pub(super) struct WatchState {
    /// The caller's request, with `from_revision` advanced to the next revision.
    begin: Begin,
    /// Whether the caller has been notified that the watch began.
    pub(super) began: bool,
    /// The watch's request id on this connection.
    pub(super) id: Option<u64>,
    /// Whether the node has answered that request.
    pub(super) is_answered: bool,
    pub(super) paused: bool,
    pub(super) refusals: Refusals,
    /// Progress is not reported to the caller before this time.
    quiet_until: Moment,
}

/// The nodes that have answered `compacted` since the watch last made progress.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    pub(super) by: BTreeSet<String>,
    /// Refusals from before the current node accepted the watch. They count again if the client
    /// gives up on that node; otherwise the client would return to that node forever.
    pub(super) before: BTreeSet<String>,
    /// The reason for the latest temporary refusal, such as a limit.
    pub(super) reason: Option<String>,
}

impl WatchState {
    pub(super) fn new(begin: Begin) -> Self {
        let began = false;
        let id = None;
        let paused = false;
        let refusals = Refusals::default();
        Self { begin, began, id, is_answered: false, paused, refusals, quiet_until: Moment(0) }
    }

    pub(super) fn awaits_answer(&self) -> bool {
        self.id.is_some() && !self.is_answered
    }

    /// Records that the watch is requested under this id. It shares the progress reports of its
    /// connection, unless the caller wants them more often.
    pub(super) fn request(&mut self, id: u64) {
        self.id = Some(id);
        self.is_answered = false;
        let is_hurried = (1..PROGRESS_MS).contains(&self.begin.watch.progress_ms);
        self.begin.shared_progress = !is_hurried;
    }

    /// Whether a shared report that arrives now holds for this watch. One that arrives before the
    /// node's answer does not: the watch may still have to catch up.
    pub(super) fn takes_shared_reports(&self) -> bool {
        self.begin.shared_progress && self.id.is_some() && self.is_answered
    }

    /// The request to send to a node.
    pub(super) fn wanted(&self) -> Begin {
        let watch = self.begin.watch.clone();
        let progress_ms = match watch.progress_ms {
            0 => PROGRESS_MS,
            asked => asked.min(PROGRESS_MS),
        };
        Begin { watch: Watch { progress_ms, ..watch }, ..self.begin }
    }

    /// Records that the watch began on a node at `revision`.
    pub(super) fn begun_at(&mut self, revision: u64) {
        let next = &mut self.begin.watch.from_revision;
        if *next == 0 {
            *next = revision + 1;
        }
    }

    /// Rewinds the watch, because the caller had no room for these events.
    pub(super) fn give_back(&mut self, delivered: &Events) {
        // A progress report needs no rewind: all events up to its revision were delivered.
        if !delivered.events.is_empty() {
            self.begin.watch.from_revision = delivered.revision;
        }
    }

    /// Advances past these events, and returns whether to deliver them to the caller.
    pub(super) fn accept_events(&mut self, now: Moment, delivered: &Events) -> bool {
        let Watch { from_revision: next, progress_ms: asked, .. } = &mut self.begin.watch;
        let is_progress = delivered.events.is_empty();
        // Skip duplicates. A paused watch requests its events again when it resumes.
        if self.paused || (!is_progress && delivered.revision < *next) {
            return false;
        }
        *next = (*next).max(delivered.revision + 1);
        if !is_progress {
            return true;
        }
        let is_due = *asked > 0 && self.quiet_until <= now;
        if is_due && *asked > PROGRESS_MS {
            self.quiet_until = now + Duration::from_millis(*asked);
        }
        is_due
    }
}

/// Whether retrying is pointless, on this node or any other.
pub(super) fn is_final(code: ErrorCode) -> bool {
    match code {
        ErrorCode::BadRequest
        | ErrorCode::TooLarge
        | ErrorCode::Unauthenticated
        | ErrorCode::PermissionDenied
        | ErrorCode::Compacted
        | ErrorCode::Unsupported => true,
        ErrorCode::NotLeader
        | ErrorCode::NoLeader
        | ErrorCode::Overloaded
        | ErrorCode::UnknownOutcome
        | ErrorCode::Timeout
        | ErrorCode::SessionExpired
        | ErrorCode::StaleRequest
        | ErrorCode::NotFound
        | ErrorCode::Internal => false,
    }
}
