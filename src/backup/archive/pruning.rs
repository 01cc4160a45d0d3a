//! Decides which files `--keep` no longer needs.
//!
//! A file's age is the sum of the short steps between the logs after it. So a clock that jumps ages
//! nothing, and neither does a time without an archiver.

use std::time::Duration;

use super::catalog::{Catalog, continues};
use super::file_names::{File, Kind, TimelineId};

/// Measures ages in one timeline.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ages {
    /// The age of the last log, by the archiver's monotonic clock.
    pub(super) of_last: Duration,
    /// A longer step between two logs does not count.
    pub(super) longest_step: Duration,
}

/// The newest log that has a given age.
#[derive(Clone, Copy, Debug)]
pub(super) struct Horizon {
    pub(super) log: File,
    /// The earliest time that it or a later log has.
    time_ms: u64,
}

impl Horizon {
    /// Whether a base is at least that old.
    pub(super) fn has_passed(&self, base: &File) -> bool {
        base.moment <= self.log.moment && base.last <= self.log.last
    }
}

impl Catalog {
    /// `None` if the timeline is younger than `age`.
    pub(super) fn horizon(
        &self,
        timeline: TimelineId,
        ages: Ages,
        age: Duration,
    ) -> Option<Horizon> {
        let mut logs: Vec<&File> = self.of(timeline, Kind::Log).collect();
        logs.sort_by_key(|log| log.moment);
        let mut rest_ms = age.saturating_sub(ages.of_last).as_millis().cast_signed();
        let mut horizon =
            logs.pop().map(|log| Horizon { log: *log, time_ms: log.moment.time_ms })?;
        while rest_ms > 0 {
            let log = *logs.pop()?;
            let step = i128::from(horizon.log.moment.time_ms) - i128::from(log.moment.time_ms);
            if step.unsigned_abs() <= ages.longest_step.as_millis() {
                rest_ms -= step;
            }
            horizon = Horizon { log, time_ms: horizon.time_ms.min(log.moment.time_ms) };
        }
        Some(horizon)
    }

    /// The files that are not needed beside the base `kept`, in a safe order for removal. Another
    /// timeline goes as a whole, once all its files are older than the horizon.
    pub(super) fn obsolete(&self, kept: File, horizon: Horizon) -> Vec<File> {
        let recent = self.files.iter().filter(|file| file.moment.time_ms >= horizon.time_ms);
        let mut lasting: Vec<TimelineId> = recent.map(|file| file.timeline).collect();
        lasting.dedup();
        // Keep the last log, because an archiver resumes after it.
        let last_log = self.of(kept.timeline, Kind::Log).last();
        let is_obsolete = |file: &&File| match file.kind {
            _ if file.timeline != kept.timeline => !lasting.contains(&file.timeline),
            Kind::ForkMarker => {
                lasting.iter().all(|timeline| timeline.number != u64::from(file.fingerprint))
            }
            Kind::Base | Kind::Sum => continues(&kept, file),
            Kind::Log | Kind::Gap => !continues(file, &kept) && last_log != Some(file),
        };
        let all = self.files.iter().chain(&self.notes);
        let mut obsolete: Vec<File> = all.filter(is_obsolete).copied().collect();
        // Bases go first, so that an interrupted removal leaves no base without its log.
        obsolete.sort_by_key(|file| (file.kind, *file));
        obsolete
    }
}
