//! Holds a write that the leader would refuse, until it knows whether the write is a retry, and
//! what it would add.
//!
//! A retry gets its first reply, whatever [`check_proposal`](super::check_proposal) says now. But the
//! first attempt may still be in the log, or a newer leader may have executed it. So the leader works
//! in rounds:
//!
//! 1. It holds the write, and proposes an advance of the cluster's clock.
//! 2. Once that entry is applied, every attempt that reached any leader's log before the write
//!    arrived has either been applied or never will be. The state machine then [looks the write
//!    up](quorate_state::kv::StateMachine::first_reply).
//! 3. A write that its session does not know is checked again, by [its growth](quorate_state::kv::Growth),
//!    and is proposed or refused.
//!
//! Writes that arrive close together share a round, so refused writes cannot fill the log. Later
//! commands of a held write's websocket are held too, which keeps their
//! [order](crate::write_order).

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::types::{Moment, Ticket};

/// The shortest time between two clock advances for held writes. Each advance costs a sync on a
/// disk that may be nearly full.
const PAUSE: Duration = Duration::from_millis(20);

/// The writes that a leader holds, in the order of their arrival.
#[derive(Debug)]
pub struct DuplicateChecks<W> {
    held: Vec<W>,
    bytes: usize,
    most_bytes: usize,
    /// The websockets that have a held write.
    connections: BTreeSet<u64>,
    /// The ticket of the clock advance that began the current round, and how many writes were held
    /// before it.
    round: Option<(Ticket, usize)>,
    /// The earliest time to ask for another advance.
    next_round: Moment,
}

impl<W> DuplicateChecks<W> {
    /// Creates an empty list, which is full once its commands have `most_bytes`.
    #[must_use]
    pub fn new(most_bytes: usize) -> Self {
        Self {
            held: Vec::new(),
            bytes: 0,
            most_bytes,
            connections: BTreeSet::new(),
            round: None,
            next_round: Moment(0),
        }
    }

    /// How many commands are held.
    #[must_use]
    pub fn len(&self) -> usize {
        self.held.len()
    }

    /// Whether no command is held.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Whether a command that should be held must be refused as overload.
    #[must_use]
    pub fn is_full(&self) -> bool {
        !self.is_empty() && self.bytes >= self.most_bytes
    }

    /// Whether the commands of this connection must be held.
    #[must_use]
    pub fn blocks(&self, connection: u64) -> bool {
        self.connections.contains(&connection)
    }

    /// Holds a command of this size. `ordered` is the command's connection, if that connection's
    /// writes must stay in order.
    pub fn hold(&mut self, write: W, bytes: usize, ordered: Option<u64>) {
        self.held.push(write);
        self.bytes += bytes;
        self.connections.extend(ordered);
    }

    /// Whether commands are held, and no round is under way.
    #[must_use]
    pub fn needs_round(&self) -> bool {
        self.round.is_none() && !self.is_empty()
    }

    /// Whether to advance the clock now, to start a round.
    pub fn asks_for_round(&mut self, now: Moment) -> bool {
        let is_due = self.needs_round() && now >= self.next_round;
        if is_due {
            self.next_round = now + PAUSE;
        }
        is_due
    }

    /// Notes an advance of the clock, before it is proposed. It starts a round if one is needed.
    pub fn advance_proposed(&mut self, ticket: Ticket) {
        if self.needs_round() {
            self.round = Some((ticket, self.held.len()));
        }
    }

    /// Notes an advance that was refused, or whose outcome is unknown.
    pub fn advance_failed(&mut self, ticket: Ticket) {
        self.round.take_if(|(advance, _)| *advance == ticket);
    }

    /// The commands to look up once this advance is applied; `None` unless it began the current
    /// round.
    #[must_use]
    pub fn covered_by(&self, ticket: Ticket) -> Option<&[W]> {
        let (_, count) = self.round.filter(|(advance, _)| *advance == ticket)?;
        self.held.get(..count)
    }

    /// Ends the round, and returns all commands. Those that were looked up come first. The others
    /// are treated as if they arrived now.
    pub fn release(&mut self) -> Vec<W> {
        let empty = Self { next_round: self.next_round, ..Self::new(self.most_bytes) };
        std::mem::replace(self, empty).held
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_repeats_a_refused_write_causes_few_rounds() {
        let mut checks = DuplicateChecks::new(10);
        let starts_round = |ms: &u64| {
            checks.hold((), 1, None);
            let starts = checks.asks_for_round(Moment(ms * 1_000));
            checks.release();
            starts
        };
        assert_eq!((0..1_000).filter(starts_round).count(), 50);
    }

    #[test]
    fn a_write_is_looked_up_only_after_an_advance_that_was_proposed_after_it() {
        let mut checks = DuplicateChecks::new(10);
        checks.advance_proposed(Ticket(1));
        checks.hold("first", 5, Some(7));
        assert_eq!(checks.covered_by(Ticket(1)), None);
        checks.advance_proposed(Ticket(2));
        checks.advance_failed(Ticket(2));
        checks.advance_proposed(Ticket(3));
        assert!(checks.blocks(7) && !checks.blocks(8) && !checks.is_full());
        checks.hold("second", 5, None);
        checks.advance_proposed(Ticket(4));
        checks.advance_failed(Ticket(1));
        assert_eq!(checks.covered_by(Ticket(3)), Some(&["first"][..]));
        assert_eq!(checks.covered_by(Ticket(4)), None);
        assert!(checks.is_full());
        assert_eq!(checks.release(), ["first", "second"]);
        assert!(!checks.blocks(7) && !checks.needs_round());
    }
}
