//! Finds a time in a timeline, although a leader's clock may have been wrong.
//!
//! In the order of their revisions, the files' times normally cross a given time once. A clock that
//! jumps and comes back adds a step forward and an equal step back. Such a pair is left out, so it harms
//! only the times during the jump, and those that the wrong clock showed.

use std::ops::RangeInclusive;

use super::catalog::Span;
use super::file_names::Moment;
use crate::error::{Cause, Error};

/// Two clocks may differ by this much without raising an alarm.
const TOLERANCE_MS: u64 = 2 * quorate_core::health::TOLERANCE_MS.cast_unsigned();
/// The two steps of a jump may differ by this much, or by a hundredth, because time passes during each.
const SLACK_MS: u64 = 180_000;

/// A short jump casts doubt on the equally long steps within this many files.
const NEAR_FILES: usize = 32;

/// Where a time is in a timeline.
#[derive(Debug)]
pub(super) enum Located {
    /// In the span at this position.
    At(usize, Window),
    /// Anywhere between these revisions.
    Doubtful(u64, u64),
    Nowhere,
}

/// A time, and the nearest files that are clearly before and after it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) time_ms: u64,
    pub(super) before: Moment,
    pub(super) after: Option<Moment>,
}

impl Window {
    /// Whether the time is at or after a base's moment.
    pub(super) fn follows(&self, base: Moment) -> bool {
        base.revision < self.before.revision
            || (base.revision <= self.last_revision()
                && (self.before.time_ms..=self.time_ms).contains(&base.time_ms))
    }

    /// The highest revision that the store can have had at that time.
    pub(super) fn last_revision(&self) -> u64 {
        self.after.map_or(u64::MAX, |it| it.revision)
    }

    /// The times that a right clock can give to the changes in this window.
    pub(super) fn plausible_ms(&self) -> RangeInclusive<u64> {
        let last = self.after.map_or(u64::MAX, |it| it.time_ms.max(self.time_ms) + TOLERANCE_MS);
        self.before.time_ms.min(self.time_ms).saturating_sub(TOLERANCE_MS)..=last
    }
}

/// A moment, with the position of its span.
type Point = (usize, Moment);

pub(super) fn locate(spans: &[Span], time_ms: u64) -> Located {
    let points = points(spans);
    let time = |at: usize| points[at].1.time_ms;
    let steps_back = (1..points.len()).map(|at| time(at - 1).saturating_sub(time(at)));
    let steps_back: Vec<u64> = steps_back.filter(|step| *step > 2 * SLACK_MS).collect();
    let is_jump = |at: &usize| {
        let step = time(*at) - time(at - 1);
        steps_back.iter().any(|back| step.abs_diff(*back) <= SLACK_MS.max(back / 100))
    };
    let is_gap = |at: usize| points[at - 1].0 != points[at].0;
    let crosses = |at: &usize| {
        let margin = u64::from(is_gap(*at));
        time(at - 1) + margin <= time_ms && time_ms.saturating_add(margin) <= time(*at)
    };
    let (jumps, crossings): (Vec<_>, Vec<_>) = (1..points.len()).filter(crosses).partition(is_jump);
    let is_far = |(_, moment): &&Point| moment.time_ms.abs_diff(time_ms) > TOLERANCE_MS;
    let Some((&first, &last)) = crossings.first().zip(crossings.last()) else {
        return if jumps.is_empty() { Located::Nowhere } else { during_jump(&points, time_ms) };
    };
    if points[first..last].iter().any(|point| is_far(&point)) {
        return Located::Doubtful(points[first - 1].1.revision, points[last].1.revision);
    }
    let is_short_jump = |at: &usize| {
        let back = time(at - 1).saturating_sub(time(*at));
        back > TOLERANCE_MS && back <= time(last) - time(last - 1)
    };
    let mut near = last.saturating_sub(NEAR_FILES).max(1)..points.len().min(last + NEAR_FILES);
    if let Some(at) = near.find(is_short_jump) {
        return Located::Doubtful(
            points[at.min(last) - 1].1.revision,
            points[at.max(last)].1.revision,
        );
    }
    if is_gap(last) {
        return Located::Nowhere;
    }
    let span = points[last].0;
    let own = |point: Option<&Point>| point.filter(|it| it.0 == span).map(|it| it.1);
    let before = own(points[..first].iter().rfind(is_far)).unwrap_or(spans[span].begin);
    Located::At(span, Window { time_ms, before, after: own(points[last..].iter().find(is_far)) })
}

/// The revisions between the nearest times that files have, if those are in order.
fn during_jump(points: &[Point], time_ms: u64) -> Located {
    let moments = points.iter().map(|(_, moment)| (moment.time_ms, moment.revision));
    let before = moments.clone().filter(|(time, _)| *time <= time_ms).max();
    match before.zip(moments.filter(|(time, _)| *time >= time_ms).min()) {
        Some(((_, first), (_, last))) if first <= last => Located::Doubtful(first, last),
        _ => Located::Nowhere,
    }
}

/// The moments of all spans, in order. Later bases are left out, because their times are taken late.
fn points(spans: &[Span]) -> Vec<Point> {
    let mut points = Vec::new();
    for (place, span) in spans.iter().enumerate() {
        let logs = span
            .logs
            .iter()
            .map(|log| log.moment)
            .filter(|moment| (span.begin..span.end).contains(moment));
        points.extend(logs.chain([span.begin, span.end]).map(|moment| (place, moment)));
    }
    points.sort_unstable();
    points
}

/// The newest of these moments. Within one revision only their times order them, so a clock that was
/// briefly ahead would seem to be the end. Moments after a long step count once they cover some time.
pub(super) fn newest(moments: impl Iterator<Item = Moment>) -> Moment {
    let mut moments: Vec<Moment> = moments.collect();
    moments.sort_unstable();
    let Some((&first, &(mut end))) = moments.first().zip(moments.last()) else {
        return Moment::default();
    };
    for pair in moments.windows(2).rev() {
        let (before, after) = (pair[0], pair[1]);
        if before.revision < end.revision
            || before.time_ms < first.time_ms
            || end.time_ms - after.time_ms > SLACK_MS
        {
            break;
        }
        if after.time_ms - before.time_ms > 2 * SLACK_MS {
            end = before;
        }
    }
    end
}

pub(super) fn disagreement(first: u64, last: u64) -> Error {
    let text = format!(
        "the leaders' clocks disagree about that time: it could mean any revision from {first} to \
         {last}, so name a revision"
    );
    Error::new(Cause::ClocksDiffer, text)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_protocol::types::{Index, StoreId};

    use super::super::catalog::Catalog;
    use super::super::file_names::{File, Kind, TimelineId};
    use super::*;

    /// Locates a second in a timeline that has a base at second 1,000, and logs as (revision,
    /// second).
    fn locate_in(logs: &[(u64, u64)], second: u64) -> Located {
        let timeline = TimelineId::new(1, StoreId(1));
        let file = |kind, (revision, second): (u64, u64)| {
            File::new(
                timeline,
                kind,
                Index(1),
                Index(revision),
                Moment { revision, time_ms: second * 1_000 },
            )
        };
        let logs = logs.iter().map(|log| file(Kind::Log, *log));
        let catalog: Catalog = logs.chain([file(Kind::Base, (1, 1_000))]).collect();
        locate(&catalog.spans(timeline), second * 1_000)
    }

    #[test]
    fn a_clock_that_was_briefly_ahead_on_an_idle_store_covers_no_later_time() {
        let logs = [(2, 1_010), (2, 1_030), (2, 90_000), (2, 90_200)];
        assert_matches!(locate_in(&logs[..3], 1_020), Located::At(..));
        assert_matches!(locate_in(&logs[..3], 1_040), Located::Nowhere);
        assert_matches!(locate_in(&logs, 1_040), Located::At(..), "the archiver was away");
    }

    #[test]
    fn a_time_during_a_short_jump_is_doubtful() {
        for wrong in [900, 1_140] {
            let logs = [(2, 1_010), (3, wrong), (4, 1_030)];
            assert_matches!(locate_in(&logs, 1_015), Located::Doubtful(..), "{wrong}");
        }
    }
}
