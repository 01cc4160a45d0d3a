//! Works out from an archive's file names which moments it covers, and which files each one needs.

use std::collections::BTreeSet;
use std::fmt;

use quorate_protocol::types::Index;

use super::names::{File, Kind, LineId, Moment};

/// Clocks may differ by this much without raising an alarm.
const TOLERANCE_MS: u64 = quorate_core::health::TOLERANCE_MS.cast_unsigned();

/// The files of an archive.
#[derive(Clone, Debug, Default)]
pub(super) struct Catalog {
    pub(super) files: BTreeSet<File>,
    /// The files that were found unreadable.
    pub(super) damaged: Vec<File>,
}

/// A period without a gap, in which every moment can be restored.
#[derive(Debug)]
pub(super) struct Span {
    /// The states to start from, in order. The first one begins the span.
    pub(super) bases: Vec<File>,
    /// The log files after the first base. They may overlap if two followers have written them.
    pub(super) logs: Vec<File>,
    pub(super) begin: Moment,
    pub(super) end: Moment,
    pub(super) last: Index,
    pub(super) line: LineId,
}

/// Why a span ends although its line goes on.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Break {
    /// The follower has recorded a gap.
    Gap,
    Damaged(String),
    /// No file has the entries after the file of this name, up to this index.
    Missing(String, Index),
}

impl fmt::Display for Break {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gap => {
                write!(f, "the cluster no longer had the entries that the follower missed")
            }
            Self::Damaged(name) => write!(f, "{name} is damaged"),
            Self::Missing(before, Index(last)) => {
                write!(f, "the files after {before} are missing, up to the one named {last:012}-*")
            }
        }
    }
}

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

impl Span {
    /// The newest base that is not after the goal.
    pub(super) fn base_for(&self, goal: Goal) -> Option<File> {
        self.bases.iter().rfind(|base| goal.compare(base.moment).is_ge()).copied()
    }

    /// The lowest and highest revision that the store can have had at a time, judging by the files
    /// before and after it. If a leader's clock was wrong, the first may exceed the second.
    pub(super) fn revisions_around(&self, time_ms: u64) -> (u64, u64) {
        let moments = self.bases.iter().chain(&self.logs).map(|file| file.moment);
        let before = moments.clone().filter(|it| it.time_ms + 2 * TOLERANCE_MS < time_ms);
        let after = moments.filter(|it| it.time_ms > time_ms.saturating_add(2 * TOLERANCE_MS));
        let revision = |moment: Moment| moment.revision;
        (before.map(revision).max().unwrap_or(0), after.map(revision).min().unwrap_or(u64::MAX))
    }

    /// The logs that continue a base.
    pub(super) fn logs_after(&self, base: File) -> impl Iterator<Item = File> {
        self.logs.iter().filter(move |log| continues(log, &base)).copied()
    }
}

/// Whether a file has entries or times after those of a base.
fn continues(file: &File, base: &File) -> bool {
    (file.last, file.moment.time_ms) > (base.last, base.moment.time_ms)
}

impl Catalog {
    pub(super) fn discard(&mut self, file: File) {
        self.files.remove(&file);
        self.damaged.push(file);
    }

    /// The lines, oldest first.
    pub(super) fn lines(&self) -> Vec<LineId> {
        let lines = self.files.iter().chain(&self.damaged).map(|file| file.line);
        lines.collect::<BTreeSet<_>>().into_iter().collect()
    }

    pub(super) fn of(&self, line: LineId, kind: Kind) -> impl Iterator<Item = &File> {
        self.files.iter().filter(move |file| file.line == line && file.kind == kind)
    }

    /// The newest moment that any file of a line names.
    pub(super) fn latest(&self, line: LineId) -> Moment {
        let files = self.files.iter().filter(|file| file.line == line);
        files.map(|file| file.moment).max().unwrap_or_default()
    }

    /// The oldest moment that a base or log of a line names.
    pub(super) fn earliest(&self, line: LineId) -> Moment {
        let files = self.files.iter().filter(|file| file.line == line && file.kind != Kind::Gap);
        files.map(|file| file.moment).min().unwrap_or_default()
    }

    /// A line's spans, in order.
    pub(super) fn spans(&self, line: LineId) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        let mut logs = self.of(line, Kind::Log).peekable();
        for base in self.of(line, Kind::Base) {
            if let Some(span) = spans.last_mut().filter(|span| base.last <= span.last) {
                span.end = span.end.max(base.moment);
                span.bases.push(*base);
                continue;
            }
            let (begin, last) = (base.moment, base.last);
            let mut span = Span { bases: vec![*base], logs: vec![], begin, end: begin, last, line };
            while let Some(log) = logs.next_if(|log| log.after <= span.last) {
                if log.last >= span.last {
                    (span.last, span.end) = (log.last, span.end.max(log.moment));
                    span.logs.push(*log);
                }
            }
            spans.push(span);
        }
        spans
    }

    /// The spans of all lines, in order.
    pub(super) fn all_spans(&self) -> Vec<Span> {
        self.lines().into_iter().flat_map(|line| self.spans(line)).collect()
    }

    pub(super) fn break_after(&self, span: &Span) -> Option<Break> {
        let has_next = |file: &&File| {
            file.line == span.line && file.after <= span.last && span.last < file.last
        };
        if let Some(file) = self.damaged.iter().find(has_next) {
            return Some(Break::Damaged(file.name()));
        }
        let others = self.of(span.line, Kind::Log).chain(self.of(span.line, Kind::Gap));
        let next = others.filter(|file| file.last > span.last).min()?;
        let before = span.logs.last().or(span.bases.last())?;
        Some(if has_next(&next) { Break::Gap } else { Break::Missing(before.name(), next.after) })
    }

    /// The span that contains the goal. The error says which moments are covered instead.
    pub(super) fn span_for(&self, goal: Goal) -> Result<Span, String> {
        let mut spans = self.all_spans();
        let covers = |span: &Span| match goal {
            Goal::Newest => self.ends_with(span),
            Goal::Revision(_) | Goal::Time(_) => {
                goal.compare(span.begin).is_ge() && goal.compare(span.end).is_le()
            }
        };
        match spans.iter().rposition(covers) {
            Some(place) => Ok(spans.swap_remove(place)),
            None => Err(self.nearest(&spans, goal)),
        }
    }

    /// Whether the archive ends with this span: no file has a later entry, or is of a later store.
    fn ends_with(&self, span: &Span) -> bool {
        let mut files = self.files.iter().chain(&self.damaged);
        files.all(|file| (file.line, file.last) <= (span.line, span.last))
    }

    fn nearest(&self, spans: &[Span], goal: Goal) -> String {
        let before = spans.iter().rfind(|span| goal.compare(span.end).is_gt());
        let after = spans.iter().find(|span| goal.compare(span.begin).is_lt());
        let moments = before.map(|span| span.end).into_iter().chain(after.map(|span| span.begin));
        let moments: Vec<String> = moments.map(|moment| moment.to_string()).collect();
        let why = match before.and_then(|span| self.break_after(span)) {
            Some(why) => format!("{why}. "),
            None if matches!(goal, Goal::Newest) => "its newest files have no base. ".to_owned(),
            None => String::new(),
        };
        match &moments[..] {
            [] => "it has no base, so nothing can be restored".to_owned(),
            [one] => format!("{why}The nearest moment that --to can name is {one}"),
            both => {
                format!("{why}The nearest moments that --to can name are {}", both.join(" and "))
            }
        }
    }

    /// The files that are not needed to restore any moment from `horizon_ms` on, in a safe order
    /// for removal. The files for the newest moment of the line `own` are always kept.
    pub(super) fn obsolete(&self, own: LineId, horizon_ms: u64) -> Vec<File> {
        let mut obsolete: Vec<File> = Vec::new();
        let has_base = self.of(own, Kind::Base).next().is_some();
        for line in self.lines() {
            let files = self.files.iter().filter(|file| file.line == line);
            if line != own && has_base && files.clone().all(|file| file.moment.time_ms < horizon_ms)
            {
                obsolete.extend(files);
                continue;
            }
            let old = self.of(line, Kind::Base).take_while(|it| it.moment.time_ms <= horizon_ms);
            let Some(kept) = old.last() else { continue };
            // Keep the last log, because a follower resumes after it.
            let last_log = self.of(line, Kind::Log).last();
            obsolete.extend(
                files.filter(|it| {
                    !continues(it, kept) && ![Some(kept), last_log].contains(&Some(it))
                }),
            );
        }
        // Bases go first, so that an interrupted removal leaves no base without its log.
        obsolete.sort_by_key(|file| (file.kind, *file));
        obsolete
    }
}
