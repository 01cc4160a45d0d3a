//! I43: a session lasts at least its time to live after its last command was proposed.
//!
//! The cluster's clock gives each session half an interval more. A leader advances the clock before
//! a command if the last advance is older than half an interval. If the leader changes before the
//! next advance, its successor may count up to two intervals from before the command.

use std::collections::BTreeMap;

use quorate_protocol::types::{Entry, NodeId, Position, Term};
use quorate_state::kv::Command;

use super::Invariant;
use super::renewals::{Expiring, command_of, renewed_by};
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// The allowance for rounding errors.
const ROUNDED_US: u64 = 2_000;

/// A session's last command.
#[derive(Clone, Copy, Debug)]
struct Touched {
    /// The command was not proposed before this true time.
    at: u64,
    ttl_ms: u64,
    /// The command's term. It is cleared at the next advance of the clock.
    term: Option<Term>,
    has_failed_over: bool,
}

/// Sessions last as long as promised.
#[derive(Debug, Default)]
pub(super) struct NoSessionEndsEarly {
    /// The fastest clock's rate, in parts per million.
    fastest: u64,
    /// When a clock last jumped.
    jumped: u64,
    interval_ms: u64,
    /// For each node, the arrival time of the first proposal that it has not staged yet.
    asked: BTreeMap<NodeId, u64>,
    proposed: BTreeMap<Position, u64>,
    sessions: BTreeMap<u64, Touched>,
}

impl NoSessionEndsEarly {
    fn executed(&mut self, known: &GlobalState, entry: &Entry) -> Result<(), String> {
        let proposed = self.proposed.remove(&entry.position());
        for what in renewed_by(entry, &known.oracle) {
            if let (Expiring::Session(session), Some(ttl_ms)) = (what, what.ttl_ms(&known.oracle)) {
                let at = proposed.unwrap_or(0);
                let touched =
                    Touched { at, ttl_ms, term: Some(entry.term), has_failed_over: false };
                self.sessions.insert(session, touched);
            }
        }
        match command_of(entry) {
            Some(Command::CloseSession { session }) => drop(self.sessions.remove(&session)),
            Some(Command::Clock { .. }) => return self.advanced(known, entry.term),
            _ => {}
        }
        Ok(())
    }

    fn advanced(&mut self, known: &GlobalState, term: Term) -> Result<(), String> {
        for touched in self.sessions.values_mut() {
            touched.has_failed_over |= touched.term.take().is_some_and(|of| of != term);
        }
        let is_gone = |session: &u64| known.oracle.session_ttl_ms(*session).is_none();
        let ended: Vec<u64> = self.sessions.keys().copied().filter(is_gone).collect();
        for session in ended {
            let Some(touched) = self.sessions.remove(&session) else { continue };
            let counted_ms =
                if touched.has_failed_over { 2 * self.interval_ms } else { self.interval_ms / 2 };
            let least_ms = touched.ttl_ms.saturating_sub(counted_ms);
            let least = least_ms * 1_000 * 1_000_000 / self.fastest.max(1_000_000);
            let lasted = known.now - touched.at;
            if lasted + ROUNDED_US < least && self.jumped < touched.at {
                return Err(format!(
                    "session {session} ends after {lasted} us instead of {least_ms} ms"
                ));
            }
        }
        Ok(())
    }
}

impl Invariant for NoSessionEndsEarly {
    fn id(&self) -> &'static str {
        "I43"
    }

    fn claim(&self) -> &'static str {
        "a session lasts at least its time to live after its last command, unless the leader \
         changes right after that"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Clock { rate, .. } => {
                self.fastest = self.fastest.max(*rate);
                self.jumped = known.now;
            }
            Fact::Ticked { interval_ms, .. } => self.interval_ms = *interval_ms,
            Fact::Asked { node, command: Some(_), .. } => {
                self.asked.entry(*node).or_insert(known.now);
            }
            Fact::Staged { node, persist } if !persist.entries.is_empty() => {
                let asked = self.asked.remove(node).unwrap_or(0);
                for entry in &persist.entries {
                    let is_new = known.oracle.at(entry.index.0).is_none();
                    if is_new {
                        self.proposed.entry(entry.position()).or_insert(asked);
                    }
                }
            }
            Fact::Applied { entry, .. } if known.newly_executed.is_some() => {
                return self.executed(known, entry);
            }
            _ => {}
        }
        Ok(())
    }
}
