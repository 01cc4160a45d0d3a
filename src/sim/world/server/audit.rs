//! Checks what a connection does against what its host has told it: its limits (I57), and the end
//! (I29) or the reduction (I33) of its caller's rights.

use quorate_core::connection::Connection;
use quorate_protocol::wire::client::{OpResult, Success};

/// What happens to a caller's rights, apart from the revocation of its token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RightsChange {
    /// They no longer cover what the caller has asked for so far.
    Shrinks,
    /// Its token expires.
    Expires,
}

/// A broken claim, and how it broke.
pub(crate) type Checked = Result<(), (&'static str, String)>;

/// What the host has seen of one connection. `hello` is left out.
#[derive(Default)]
pub(crate) struct Audit {
    /// A change of the rights, and when it happens.
    pub(super) change: Option<(u64, RightsChange)>,
    /// The requests that were decoded, less the answers.
    owed: i64,
    /// The requests whose results the connection awaits from the host.
    running: u64,
    /// The unanswered reads that began before the rights shrank.
    early_reads: Vec<u64>,
    /// Whether a watch began before the rights shrank.
    pub(super) has_early_watch: bool,
    /// Whether the node has confirmed that the token counts.
    pub(super) has_settled: bool,
}

impl Audit {
    /// The change of the rights, once it has happened.
    pub(super) fn changed(&self, now: u64) -> Option<RightsChange> {
        self.change.filter(|(at, _)| *at <= now).map(|(_, change)| change)
    }

    pub(super) fn decoded(&mut self) {
        self.owed += 1;
    }

    pub(super) fn started(&mut self, window: u64, has_room: bool) -> Checked {
        self.running += 1;
        let running = self.running;
        require(running <= window, "I57", || format!("has {running} requests unanswered"))?;
        require(has_room, "I57", || "starts a request without room".to_owned())
    }

    pub(super) fn note_read(&mut self, now: u64, id: u64) {
        if self.change.is_some_and(|(at, _)| now < at) {
            self.early_reads.push(id);
        }
    }

    /// The connection gets the result of a request that has started.
    pub(super) fn finished(&mut self) {
        self.running -= 1;
    }

    /// The client gets an answer. `is_valid` says whether the node still accepts its token.
    pub(super) fn answered(
        &mut self,
        now: u64,
        id: u64,
        result: &OpResult,
        is_valid: bool,
    ) -> Checked {
        self.owed -= 1;
        let is_early = self.early_reads.extract_if(.., |it| *it == id).count() > 0;
        if !matches!(
            result,
            Ok(Success::Get { .. } | Success::Range { .. } | Success::QueueItems { .. })
        ) {
            return Ok(());
        }
        require(is_valid, "I29", || format!("answers read {id} of a revoked token"))?;
        let is_covered = !is_early || self.changed(now).is_none();
        require(is_covered, "I33", || format!("answers read {id} after its rights have shrunk"))
    }

    pub(super) fn sends_event(&self, now: u64) -> Checked {
        match self.changed(now) {
            Some(RightsChange::Expires) => {
                Err(("I29", "sends an event to an expired token".into()))
            }
            Some(RightsChange::Shrinks) if self.has_early_watch => {
                Err(("I33", "sends an event after its rights have shrunk".into()))
            }
            Some(RightsChange::Shrinks) | None => Ok(()),
        }
    }

    pub(super) fn closes(&self) -> Checked {
        require(self.running == 0, "I57", || "closes before its requests are answered".to_owned())
    }

    /// Checks a connection that has just had the chance to take requests.
    pub(super) fn rests(&self, connection: &Connection<()>, has_room: bool) -> Checked {
        if connection.session().is_none() {
            return Ok(());
        }
        let Self { owed, running, .. } = *self;
        let is_right = connection.has_unanswered() == (running > 0);
        require(is_right, "I57", || format!("miscounts its {running} unanswered requests"))?;
        if running > 0 || connection.awaits_room() {
            return Ok(());
        }
        require(owed <= 0, "I57", || format!("has dropped {owed} requests"))?;
        let is_stalled = has_room && connection.has_frames();
        require(!is_stalled, "I57", || "has room, and takes no request".to_owned())
    }
}

pub(crate) fn require(holds: bool, claim: &'static str, what: impl FnOnce() -> String) -> Checked {
    if holds { Ok(()) } else { Err((claim, what())) }
}
