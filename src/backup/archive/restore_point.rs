//! Chooses the timeline, the span and the base for a moment. Where two histories could be meant, it
//! refuses.

use super::catalog::{Catalog, Span};
use super::file_names::{File, Kind, Moment, TimelineId};
use super::time_lookup::{self, Located, Window};
use crate::error::{Cause, Error};

/// The moment to restore.
#[derive(Clone, Copy, Debug)]
pub enum Goal {
    /// The archive's end.
    Newest,
    /// The last state with this revision.
    Revision(u64),
    /// A time in milliseconds since 1970.
    Time(u64),
}

impl Goal {
    fn compare(self, moment: Moment) -> std::cmp::Ordering {
        match self {
            Self::Newest => std::cmp::Ordering::Greater,
            Self::Revision(revision) => revision.cmp(&moment.revision),
            Self::Time(time_ms) => time_ms.cmp(&moment.time_ms),
        }
    }
}

/// The files from which a goal is restored.
#[derive(Debug)]
pub(super) struct Choice {
    pub(super) span: Span,
    pub(super) base: File,
    /// Where the goal lies, if it is a time.
    pub(super) window: Option<Window>,
}

impl Catalog {
    /// The timelines that could have the newest moment: the highest, and those that were still
    /// written after it began.
    pub(super) fn newest_timelines(&self) -> Vec<TimelineId> {
        let mut timelines = self.timelines();
        let Some(highest) = timelines.last().copied() else { return timelines };
        let began = self.earliest(highest);
        let is_noted = |timeline| {
            let mut fork_markers = self
                .notes
                .iter()
                .filter(|it| (it.timeline, it.kind) == (timeline, Kind::ForkMarker));
            fork_markers.any(|fork_marker| u64::from(fork_marker.fingerprint) == highest.number)
        };
        timelines.retain(|timeline| {
            timeline.number == highest.number
                || is_noted(*timeline)
                || self.latest(*timeline).time_ms > began.time_ms
        });
        timelines
    }

    /// The timeline to read. `named` is a timeline's number, or the name of its folder.
    pub(super) fn timeline_for(
        &self,
        goal: Goal,
        named: Option<&str>,
    ) -> Result<TimelineId, Error> {
        let mut timelines = self.timelines();
        match (named, goal) {
            (Some(name), _) => {
                timelines.retain(|it| name.parse() == Ok(it.number) || name == it.to_string());
            }
            (None, Goal::Newest) => timelines = self.newest_timelines(),
            (None, _) => timelines.retain(|timeline| self.reaches(*timeline, goal)),
        }
        match timelines[..] {
            [timeline] => Ok(timeline),
            [] if named.is_none() => Err(self.not_covered(&self.all_spans(), goal)),
            [] => {
                let text =
                    format!("it has no such timeline, only {}", self.list(&self.timelines()));
                Err(Error::new(Cause::NotCovered, text))
            }
            _ => Err(Error::new(Cause::SeveralLines, self.question(&timelines))),
        }
    }

    /// Asks for one of several timelines.
    pub(super) fn question(&self, timelines: &[TimelineId]) -> String {
        format!(
            "several timelines could be meant, so choose one with --line: {}",
            self.list(timelines)
        )
    }

    fn list(&self, timelines: &[TimelineId]) -> String {
        let describe = |timeline: &TimelineId| {
            // Two stores that begin at once get the same number.
            let is_unique = timelines.iter().filter(|it| it.number == timeline.number).count() == 1;
            let name = if is_unique {
                format!("timeline {}", timeline.number)
            } else {
                timeline.to_string()
            };
            format!("{name}, from {} to {}", self.earliest(*timeline), self.latest(*timeline))
        };
        timelines.iter().map(describe).collect::<Vec<_>>().join("; ")
    }

    /// Whether a timeline's store went through the goal, even if the timeline has a gap there.
    fn reaches(&self, timeline: TimelineId, goal: Goal) -> bool {
        let is_located = |time_ms| match time_lookup::locate(&self.spans(timeline), time_ms) {
            Located::At(..) | Located::Doubtful(..) => true,
            Located::Nowhere => false,
        };
        (goal.compare(self.earliest(timeline)).is_ge()
            && goal.compare(self.latest(timeline)).is_le())
            || matches!(goal, Goal::Time(time_ms) if is_located(time_ms))
    }

    /// The files for a goal. The error says which moments are covered instead.
    pub(super) fn choose(&self, timeline: TimelineId, goal: Goal) -> Result<Choice, Error> {
        let mut spans = self.spans(timeline);
        let has_goal = |it: &Span| goal.compare(it.begin).is_ge() && goal.compare(it.end).is_le();
        let (place, window) = match goal {
            Goal::Newest => (spans.iter().rposition(|span| self.ends_with(span)), None),
            Goal::Revision(_) => (spans.iter().rposition(has_goal), None),
            Goal::Time(time_ms) => match time_lookup::locate(&spans, time_ms) {
                Located::At(place, window) => (Some(place), Some(window)),
                Located::Doubtful(first, last) => {
                    return Err(time_lookup::disagreement(first, last));
                }
                Located::Nowhere => (None, None),
            },
        };
        let span = spans.swap_remove(place.ok_or_else(|| self.not_covered(&spans, goal))?);
        let is_before = |base: &&File| match window {
            Some(window) => window.follows(base.moment),
            None => goal.compare(base.moment).is_ge(),
        };
        let base = *span.bases.iter().rfind(is_before).unwrap_or(&span.bases[0]);
        Ok(Choice { span, base, window })
    }

    fn not_covered(&self, spans: &[Span], goal: Goal) -> Error {
        let before = spans.iter().rfind(|span| goal.compare(span.end).is_gt());
        let after = spans.iter().find(|span| goal.compare(span.begin).is_lt());
        let moments = before.map(|span| span.end).into_iter().chain(after.map(|span| span.begin));
        let moments: Vec<String> = moments.map(|moment| moment.to_string()).collect();
        let why = match before.and_then(|span| self.break_after(span)) {
            Some(why) => format!("{why}. "),
            None if matches!(goal, Goal::Newest) => {
                "its newest files have no full backup. ".to_owned()
            }
            None => String::new(),
        };
        let text = match &moments[..] {
            [] if self.all_spans().is_empty() => {
                "it has no full backup, so nothing can be restored".to_owned()
            }
            [] => {
                format!(
                    "that timeline has no full backup. --line can name {}",
                    self.list(&self.timelines())
                )
            }
            [one] => format!("{why}The nearest moment that --to can name is {one}"),
            both => {
                format!("{why}The nearest moments that --to can name are {}", both.join(" and "))
            }
        };
        Error::new(if self.damaged.is_empty() { Cause::NotCovered } else { Cause::Damaged }, text)
    }
}
