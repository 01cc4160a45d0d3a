//! Chooses the line, the span and the base for a moment. Where two histories could be meant, it refuses.

use super::catalog::{Catalog, Span};
use super::file_names::{File, Kind, LineId, Moment};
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
    /// The lines that could have the newest moment: the highest, and those that were still written
    /// after it began.
    pub(super) fn newest_lines(&self) -> Vec<LineId> {
        let mut lines = self.lines();
        let Some(highest) = lines.last().copied() else { return lines };
        let began = self.earliest(highest);
        let is_noted = |line| {
            let mut rivals =
                self.notes.iter().filter(|it| (it.line, it.kind) == (line, Kind::Rival));
            rivals.any(|rival| u64::from(rival.fingerprint) == highest.number)
        };
        lines.retain(|line| {
            line.number == highest.number
                || is_noted(*line)
                || self.latest(*line).time_ms > began.time_ms
        });
        lines
    }

    /// The line to read. `named` is a line's number, or the name of its folder.
    pub(super) fn line_for(&self, goal: Goal, named: Option<&str>) -> Result<LineId, Error> {
        let mut lines = self.lines();
        match (named, goal) {
            (Some(name), _) => {
                lines.retain(|it| name.parse() == Ok(it.number) || name == it.to_string());
            }
            (None, Goal::Newest) => lines = self.newest_lines(),
            (None, _) => lines.retain(|line| self.reaches(*line, goal)),
        }
        match lines[..] {
            [line] => Ok(line),
            [] if named.is_none() => Err(self.not_covered(&self.all_spans(), goal)),
            [] => {
                let text = format!("it has no such line, only {}", self.list(&self.lines()));
                Err(Error::new(Cause::NotCovered, text))
            }
            _ => Err(Error::new(Cause::SeveralLines, self.question(&lines))),
        }
    }

    /// Asks for one of several lines.
    pub(super) fn question(&self, lines: &[LineId]) -> String {
        format!("several histories could be meant, so choose one with --line: {}", self.list(lines))
    }

    fn list(&self, lines: &[LineId]) -> String {
        let describe = |line: &LineId| {
            // Two stores that begin at once get the same number.
            let is_unique = lines.iter().filter(|it| it.number == line.number).count() == 1;
            let name = if is_unique { format!("line {}", line.number) } else { line.to_string() };
            format!("{name}, from {} to {}", self.earliest(*line), self.latest(*line))
        };
        lines.iter().map(describe).collect::<Vec<_>>().join("; ")
    }

    /// Whether a line's store went through the goal, even if the line has a gap there.
    fn reaches(&self, line: LineId, goal: Goal) -> bool {
        let is_located = |time_ms| match time_lookup::locate(&self.spans(line), time_ms) {
            Located::At(..) | Located::Doubtful(..) => true,
            Located::Nowhere => false,
        };
        (goal.compare(self.earliest(line)).is_ge() && goal.compare(self.latest(line)).is_le())
            || matches!(goal, Goal::Time(time_ms) if is_located(time_ms))
    }

    /// The files for a goal. The error says which moments are covered instead.
    pub(super) fn choose(&self, line: LineId, goal: Goal) -> Result<Choice, Error> {
        let mut spans = self.spans(line);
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
            None if matches!(goal, Goal::Newest) => "its newest files have no base. ".to_owned(),
            None => String::new(),
        };
        let text = match &moments[..] {
            [] if self.all_spans().is_empty() => {
                "it has no base, so nothing can be restored".to_owned()
            }
            [] => format!("that line has no base. --line can name {}", self.list(&self.lines())),
            [one] => format!("{why}The nearest moment that --to can name is {one}"),
            both => {
                format!("{why}The nearest moments that --to can name are {}", both.join(" and "))
            }
        };
        Error::new(if self.damaged.is_empty() { Cause::NotCovered } else { Cause::Damaged }, text)
    }
}
