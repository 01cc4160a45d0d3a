//! Tracks when a node last answered, and when it last showed that writes go on.

use std::time::{Duration, Instant};

use quorate_actors::runtime::clock::millis;
use quorate_core::health::election_timeout;
use quorate_protocol::wire::client::Status;

/// A node is silent after two missed polls.
const SILENCE: Duration = Duration::from_millis(600);

/// The times of one node's answers.
#[derive(Clone, Copy)]
pub(super) struct LastSeen {
    /// The last answer, or the start of polling.
    answered: Instant,
    /// The last answer that showed a new write, or a leader with nothing left to commit.
    progressed: Option<Instant>,
}

impl Default for LastSeen {
    fn default() -> Self {
        Self { answered: Instant::now(), progressed: None }
    }
}

impl LastSeen {
    /// Records an answer. `before` is the node's previous one.
    pub(super) fn record(&mut self, before: Option<&Status>, status: &Status) {
        self.answered = Instant::now();
        let wrote = before.is_some_and(|it| status.revision > it.revision);
        let committed = before.is_none_or(|it| status.commit_index > it.commit_index);
        let is_idle = status.commit_index == status.last_index && has_contact(status);
        let accepts = status.role == "leader" && !status.lacks_space();
        if wrote || (accepts && (committed || is_idle)) {
            self.progressed = Some(self.answered);
        }
    }

    /// The age of the last answer.
    pub(super) fn age_ms(&self) -> u64 {
        millis(self.answered.elapsed())
    }

    /// How long the node has been silent, if that is more than its round trip explains.
    pub(super) fn silent_ms(&self, trip: Duration) -> Option<u64> {
        (self.answered.elapsed() >= SILENCE + trip).then(|| self.age_ms())
    }

    /// Whether the last answer showed progress.
    pub(super) fn is_progressing(&self) -> bool {
        self.progressed == Some(self.answered)
    }

    /// The time since an answer showed progress, if any did.
    pub(super) fn stalled_ms(&self) -> Option<u64> {
        self.progressed.map(|at| millis(at.elapsed()))
    }
}

/// Whether a follower hears its leader, or a leader its quorum.
pub(super) fn has_contact(status: &Status) -> bool {
    status.leader_contact_ms.is_none_or(|ms| ms < millis(election_timeout(status)))
}
