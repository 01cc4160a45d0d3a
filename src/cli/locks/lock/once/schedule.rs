//! Decides when a job that runs once in a period is due. It reads no clock.
//!
//! Periods are not aligned with the calendar, because starts a few seconds apart could then fall
//! into two of them. They follow the job's own runs.

use serde::{Deserialize, Serialize};

/// Where the last successful run has left a job. Times are by the leader's clock, since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Schedule {
    pub(super) period_ms: u64,
    /// When the command that made the run was started, however long it then waited for the lock.
    pub(super) started_ms: u64,
    /// When that run would have been on time.
    planned_ms: u64,
}

impl Schedule {
    /// A schedule that begins with this run.
    pub(super) fn new(period_ms: u64, started_ms: u64) -> Self {
        Self { period_ms, started_ms, planned_ms: started_ms }
    }

    /// The schedule for a command with this period, which its owner may have changed.
    pub(super) fn with_period(self, period_ms: u64) -> Self {
        if period_ms == self.period_ms { self } else { Self::new(period_ms, self.started_ms) }
    }

    /// The earliest start that runs the job again.
    pub(super) fn due_ms(self) -> u64 {
        let tenth = self.period_ms / 10;
        // An early run lets the next one be as early, but not more and more so: a job that is
        // started every minute must not run ten times in nine periods.
        let last = self.started_ms.clamp(self.planned_ms.saturating_sub(tenth), self.planned_ms);
        last.saturating_add(self.period_ms - tenth)
    }

    /// The schedule after a further successful run.
    pub(super) fn after_run(self, started_ms: u64) -> Self {
        // A forced run is an extra one.
        if started_ms < self.due_ms() {
            return self;
        }
        let next_ms = self.planned_ms.saturating_add(self.period_ms);
        let planned_ms = match started_ms.checked_sub(next_ms).map(|late| late % self.period_ms) {
            None => next_ms,
            // A run that is made up in the morning must not cost the next night's.
            Some(late) if late <= self.period_ms / 10 * 4 => started_ms - late,
            // The next run would be due in less than half a period.
            Some(_) => started_ms,
        };
        Self { started_ms, planned_ms, ..self }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MINUTE: u64 = 60_000;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;

    /// The starts that run a daily job.
    fn runs(starts: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let mut schedule: Option<Schedule> = None;
        let mut runs = Vec::new();
        for start in starts {
            if schedule.is_none_or(|it| it.due_ms() <= start) {
                schedule =
                    Some(schedule.map_or(Schedule::new(DAY, start), |it| it.after_run(start)));
                runs.push(start);
            }
        }
        runs
    }

    proptest! {
        #[test]
        fn a_daily_job_runs_once_every_day_although_its_starts_differ_by_two_hours(
            by_hand in 0..DAY,
            delays in prop::collection::vec([0..2 * HOUR, 0..2 * HOUR, 0..2 * HOUR], 30),
        ) {
            let mut starts = vec![by_hand];
            for (day, mut machines) in (1..).zip(delays) {
                machines.sort_unstable();
                starts.extend(machines.map(|delay| day * DAY + delay));
            }
            // The run by hand may stand for the first night's.
            let days: Vec<_> = runs(starts).iter().map(|run| run / DAY).filter(|day| *day > 1).collect();
            prop_assert_eq!(days, Vec::from_iter(2..=30));
        }

        #[test]
        fn two_runs_are_never_less_than_half_a_period_apart(
            pauses in prop::collection::vec(0..DAY, 100),
        ) {
            let starts = pauses.iter().scan(0, |now, pause| {
                *now += pause;
                Some(*now)
            });
            prop_assert!(runs(starts).array_windows().all(|[one, next]| next - one >= DAY / 2));
        }
    }

    #[test]
    fn a_job_that_is_started_every_minute_runs_once_a_period() {
        let runs = runs((0..100 * DAY).step_by(60_000));
        assert_eq!(runs.len(), 101);
        assert!(runs[2..].array_windows().all(|[one, next]| next - one == DAY));
    }

    #[test]
    fn a_run_that_is_made_up_in_the_morning_does_not_cost_the_next_night() {
        let starts = [
            3 * HOUR,
            DAY + 12 * HOUR,
            2 * DAY + 3 * HOUR,
            9 * DAY + 12 * HOUR,
            10 * DAY + 3 * HOUR,
        ];
        assert_eq!(runs(starts), starts);
    }

    #[test]
    fn a_forced_run_leaves_the_schedule_alone() {
        let schedule = Schedule::new(DAY, 3 * HOUR);
        assert_eq!(schedule.after_run(20 * HOUR), schedule);
    }

    #[test]
    fn a_new_period_counts_from_the_last_run() {
        let early = Schedule::new(DAY, 0).after_run(22 * HOUR);
        assert_eq!(early.with_period(HOUR).due_ms(), 22 * HOUR + 54 * MINUTE);
    }

    #[test]
    fn the_longest_period_does_not_overflow() {
        let once = Schedule::new(u64::MAX, DAY);
        assert_eq!(once.after_run(2 * DAY), once);
    }
}
