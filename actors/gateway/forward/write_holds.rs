//! Decides when writes are held for a moment, so that they share a commit.
//!
//! At a few thousand writes a second, nearly each gets a commit of its own, which costs far more than
//! the write. At higher rates they [share commits](quorate_core::gateway::Batching) anyway, and at
//! lower ones a short hold gathers nothing.
//!
//! A hold slows clients that wait for their answers. It is too short to show that by itself, as those
//! of [renewals](crate::gateway::pace) do. So the writes are counted in periods with and without holds,
//! and holds are suspended if they lower the rate.

use std::ops::Range;
use std::time::Duration;

use quorate_protocol::types::Moment;

const PERIOD: Duration = Duration::from_millis(100);
/// Holds pay at this many writes in a period.
const WRITES: Range<usize> = 100..800;
/// After this many periods with holds, one without them measures the rate again.
const HELD_PERIODS: usize = 15;
/// The fewest and the most periods without holds, after holds have lowered the rate.
const SHORTEST_RESPITE: u32 = 2;
const LONGEST_RESPITE: u32 = 64;

/// The writes of one thread's clients.
#[derive(Debug, Default)]
pub(super) struct WriteHolds {
    period_end: Moment,
    writes: usize,
    /// How many of them came while another call was unanswered.
    overlaps: usize,
    trial: Option<Trial>,
    /// The periods without holds after the last trial, if it has failed.
    respite: u32,
    next_trial: Moment,
}

/// Consecutive periods with holds.
#[derive(Clone, Copy, Debug)]
struct Trial {
    /// The writes in the period before them.
    unheld: usize,
    periods: usize,
    writes: usize,
}

impl WriteHolds {
    /// Counts new writes, and returns whether to hold them.
    pub(super) fn arrived(&mut self, now: Moment, writes: usize, is_alone: bool) -> bool {
        if now >= self.period_end {
            let is_recent = now < self.period_end + PERIOD;
            self.trial = if is_recent { self.next_period(now) } else { None };
            (self.period_end, self.writes, self.overlaps) = (now + PERIOD, 0, 0);
        }
        self.writes += writes;
        self.overlaps += if is_alone { 0 } else { writes };
        self.trial.is_some()
    }

    fn next_period(&mut self, now: Moment) -> Option<Trial> {
        let Some(Trial { unheld, periods, writes }) = self.trial else {
            let may_pay = WRITES.contains(&self.writes) && self.overlaps >= self.writes / 8;
            let trial = Trial { unheld: self.writes, periods: 0, writes: 0 };
            return (may_pay && now >= self.next_trial).then_some(trial);
        };
        let trial = Trial { unheld, periods: periods + 1, writes: writes + self.writes };
        if trial.writes < trial.periods * unheld * 7 / 8 {
            self.respite = (self.respite * 2).clamp(SHORTEST_RESPITE, LONGEST_RESPITE);
            self.next_trial = now + PERIOD * self.respite;
            return None;
        }
        if trial.periods == HELD_PERIODS {
            self.respite = 0;
            return None;
        }
        Some(trial)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For how many percent of a minute writes are held, if they are this many microseconds apart
    /// without holds and with them.
    fn held_percent(unheld_us: u64, held_us: u64, is_alone: bool) -> u64 {
        let mut holds = WriteHolds::default();
        let (mut now, mut held) = (0, 0);
        while now < 60_000_000 {
            let is_held = holds.arrived(Moment(now), 1, is_alone);
            now += if is_held { held_us } else { unheld_us };
            held += if is_held { held_us } else { 0 };
        }
        held * 100 / now
    }

    #[test]
    fn writes_are_held_only_at_middle_rates_that_the_holds_do_not_lower() {
        assert!(held_percent(500, 500, false) >= 90);
        assert!(held_percent(500, 700, false) <= 3, "the clients wait for their answers");
        assert_eq!(held_percent(500, 500, true), 0, "one at a time");
        assert_eq!(held_percent(3_000, 3_000, false), 0, "too few to gather");
        assert_eq!(held_percent(100, 100, false), 0, "they share commits anyway");
    }
}
