//! Decides when a node [repacks](quorate_state::kv::Repack) its memory.
//!
//! *Waste* is the resident memory beyond the estimate for the data. It includes buffers and caches,
//! which no pass can free. So passes begin when the waste has *grown*, and go on only while they help.

use std::time::Duration;

use quorate_protocol::types::Moment;

/// A node has this much waste without any fragmentation, and an eighth of its data.
const USUAL_BYTES: u64 = 24 << 20;
/// A smaller change of the waste is ignored, and so is one below a 32nd of the data.
const NOISE_BYTES: u64 = 4 << 20;
/// After a pass, a node rests this many times as long as the pass has worked, within these bounds.
const RESTS: u32 = 20;
const SHORTEST_REST: Duration = Duration::from_secs(5);
const LONGEST_REST: Duration = Duration::from_secs(20);

/// A node's memory at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reading {
    /// The resident memory.
    pub used_bytes: u64,
    /// The estimated memory of the state and its history.
    pub data_bytes: u64,
    /// The most that the node may use.
    pub limit_bytes: u64,
    /// The store's revision.
    pub revision: u64,
}

impl Reading {
    /// Whether passes should hurry, because writes will soon be slowed.
    #[must_use]
    pub fn is_urgent(&self) -> bool {
        self.used_bytes > self.limit_bytes / 3 * 2
    }

    fn waste_bytes(&self) -> u64 {
        self.used_bytes.saturating_sub(self.data_bytes)
    }
}

/// When the next pass is due.
#[derive(Debug, Default)]
pub struct Schedule {
    /// The reading at the start of the latest pass, and the lowest waste since.
    last: Reading,
    lowest_bytes: u64,
    has_grown: bool,
    /// How many complete passes are still needed. Each growth gets two, because the trees keep old
    /// keys until the end of the first.
    owed: u8,
    ended: Moment,
    worked: Duration,
}

impl Schedule {
    /// Takes a reading, and returns whether a pass is due.
    pub fn is_due(&mut self, now: Moment, reading: Reading) -> bool {
        let Reading { data_bytes, revision, .. } = reading;
        let waste = reading.waste_bytes();
        let noise = NOISE_BYTES.max(data_bytes / 32);
        let has_changed = revision != self.last.revision || data_bytes != self.last.data_bytes;
        self.lowest_bytes = self.lowest_bytes.min(waste);
        self.has_grown |= has_changed && waste > self.lowest_bytes + noise;
        let has_helped = waste + noise < self.last.waste_bytes();
        let rest = match self.has_grown && reading.is_urgent() {
            true => self.worked * 2,
            false => (self.worked * RESTS).clamp(SHORTEST_REST, LONGEST_REST),
        };
        (self.has_grown || self.owed > 0 || has_helped)
            && waste > USUAL_BYTES + data_bytes / 8
            && now.since(self.ended) >= rest
    }

    /// Notes the end of a pass, given the reading at its start. An incomplete pass is repeated.
    pub fn passed(&mut self, now: Moment, start: Reading, worked: Duration, is_complete: bool) {
        let owed = if self.has_grown { 2 } else { self.owed.max(1) };
        *self = Self {
            last: start,
            lowest_bytes: start.waste_bytes(),
            has_grown: false,
            owed: owed - u8::from(is_complete),
            ended: now,
            worked,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of half a minute at which passes begin, with 64 MiB of data in 600 MiB. `at` gives
    /// the used MiB and the revision.
    fn passes(is_complete: bool, at: impl Fn(u64) -> (u64, u64)) -> Vec<u64> {
        let mut schedule = Schedule::default();
        let begins = |second: &u64| {
            let now = Moment(0) + Duration::from_secs(*second);
            let (used, revision) = at(*second);
            let reading = Reading {
                used_bytes: used << 20,
                data_bytes: 64 << 20,
                limit_bytes: 600 << 20,
                revision,
            };
            let is_due = schedule.is_due(now, reading);
            if is_due {
                schedule.passed(now, reading, Duration::from_millis(10), is_complete);
            }
            is_due
        };
        (1..30).filter(begins).collect()
    }

    #[test]
    fn passes_that_do_not_help_end_also_under_writes_and_near_the_limit() {
        assert_eq!(passes(true, |second| (96, second)), [0; 0]);
        assert_eq!(passes(true, |second| (97, second)), [5, 10]);
        assert_eq!(passes(true, |second| (590, second)), [1, 6]);
        assert_eq!(passes(true, |second| (100 + 5 * second, 1)), [5, 10], "only reads");
    }

    #[test]
    fn passes_go_on_while_they_help_or_a_copy_hinders_them() {
        assert_eq!(passes(true, |second| (200 - second.min(15), 1)), [5, 10, 15]);
        assert_eq!(passes(false, |_| (200, 1)), [5, 10, 15, 20, 25]);
    }

    #[test]
    fn growth_near_the_limit_gets_passes_without_the_long_rest() {
        assert_eq!(
            passes(true, |second| (270 + 5 * second, second)),
            [5, 10, 15, 20, 25, 27, 28, 29]
        );
    }
}
