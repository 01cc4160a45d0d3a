//! One watch of a client: what it wants, how far it has been told, and which nodes refused it.
//!
//! A quiet watch must not ask for events from when something last happened to its keys: nodes forget
//! those, at the latest when they start again. So each watch asks nodes for progress, whether or not
//! its caller does, and goes on from there. Callers hear of it as often as they asked for.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::types::Moment;
use crate::wire::client::{Begin, Events, Watch};

/// Nodes are asked for progress at least so often. What a node told last is what counts once it is
/// gone, and until then the others may have started again. Nodes of version 0.1.0 say nothing when
/// they stop.
const PROGRESS_MS: u64 = 1_000;

#[derive(Debug)]
pub(super) struct Followed {
    /// As the caller wants it, but from the revision that is next.
    begin: Begin,
    /// Whether its caller knows that it has begun.
    pub(super) began: bool,
    /// Its number on this connection.
    pub(super) id: Option<u64>,
    pub(super) paused: bool,
    pub(super) refusals: Refusals,
    /// Its caller is not told of progress before.
    quiet_until: Moment,
}

/// The nodes that did not keep a watch's events any more, since something new was heard of it.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    pub(super) by: BTreeSet<String>,
    /// Those from before it began at the node where it is. They count again if that one turns out to hear
    /// nothing new: or it would be returned to for ever.
    pub(super) before: BTreeSet<String>,
    /// Why a node last refused it for now, such as a limit.
    pub(super) reason: Option<String>,
}

impl Followed {
    pub(super) fn new(begin: Begin) -> Self {
        let began = false;
        let id = None;
        let paused = false;
        let refusals = Refusals::default();
        Self { begin, began, id, paused, refusals, quiet_until: Moment(0) }
    }

    /// What a node is asked.
    pub(super) fn wanted(&self) -> Begin {
        let Begin { watch, omit_long_previous } = self.begin.clone();
        let progress_ms = match watch.progress_ms {
            0 => PROGRESS_MS,
            asked => asked.min(PROGRESS_MS),
        };
        Begin { watch: Watch { progress_ms, ..watch }, omit_long_previous }
    }

    /// It has begun at a node of that revision.
    pub(super) fn begun_at(&mut self, revision: u64) {
        let next = &mut self.begin.watch.from_revision;
        if *next == 0 {
            *next = revision + 1;
        }
    }

    /// Its caller has no room for what it was told last.
    pub(super) fn give_back(&mut self, told: &Events) {
        // Progress told that all up to its revision had been told before.
        if !told.events.is_empty() {
            self.begin.watch.from_revision = told.revision;
        }
    }

    /// Whether its caller is to be told this, which then counts as told.
    pub(super) fn takes(&mut self, now: Moment, told: &Events) -> bool {
        let Watch { from_revision: next, progress_ms: asked, .. } = &mut self.begin.watch;
        let is_progress = told.events.is_empty();
        // What follows what there was no room for waits for another time.
        if self.paused || (!is_progress && told.revision < *next) {
            return false;
        }
        *next = (*next).max(told.revision + 1);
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
