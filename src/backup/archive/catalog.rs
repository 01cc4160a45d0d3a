//! Works out from an archive's file names which moments it covers, and which files each one needs.
//!
//! [`Catalog::spans`] is the one answer to what can be restored. Its callers first leave out the files
//! that they cannot read.

use std::collections::BTreeSet;
use std::fmt;

use quorate_protocol::types::Index;

use super::file_names::{File, Kind, LOST, Moment, TimelineId};
use super::time_lookup;

/// The files of an archive.
#[derive(Clone, Debug, Default)]
pub(super) struct Catalog {
    /// The bases, logs and gaps.
    pub(super) files: BTreeSet<File>,
    /// The sums and fork markers.
    pub(super) notes: BTreeSet<File>,
    /// The files that were found unreadable.
    pub(super) damaged: Vec<File>,
}

/// A period without a gap, in which every moment can be restored.
#[derive(Debug)]
pub(super) struct Span {
    /// The states to start from, in order. The first one begins the span.
    pub(super) bases: Vec<File>,
    /// The log files after the first base. They may overlap if two archivers have written them.
    pub(super) logs: Vec<File>,
    pub(super) begin: Moment,
    pub(super) end: Moment,
    pub(super) last: Index,
    pub(super) timeline: TimelineId,
}

/// Why a span ends although its timeline goes on.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Break {
    /// The archiver has recorded a gap.
    Gap,
    /// The archiver has recorded that files were lost.
    Lost,
    Damaged(String),
    /// No file has the entries after the file of this name, up to this index.
    Missing(String, Index),
}

impl fmt::Display for Break {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gap => {
                write!(f, "the cluster no longer had the entries that the archiver missed")
            }
            Self::Lost => write!(f, "its files were lost"),
            Self::Damaged(name) => write!(f, "{name} is damaged"),
            Self::Missing(before, Index(last)) => {
                write!(f, "the files after {before} are missing, up to the one named {last:012}-*")
            }
        }
    }
}

impl Span {
    /// The logs that continue a base.
    pub(super) fn logs_after(&self, base: File) -> impl Iterator<Item = File> {
        self.logs.iter().filter(move |log| continues(log, &base)).copied()
    }
}

/// Whether a file has entries or times after those of a base.
pub(super) fn continues(file: &File, base: &File) -> bool {
    (file.last, file.moment.time_ms) > (base.last, base.moment.time_ms)
}

impl FromIterator<File> for Catalog {
    fn from_iter<I: IntoIterator<Item = File>>(all: I) -> Self {
        let (notes, files) =
            all.into_iter().partition(|it| matches!(it.kind, Kind::Sum | Kind::ForkMarker));
        Self { files, notes, damaged: Vec::new() }
    }
}

impl Catalog {
    pub(super) fn discard(&mut self, file: File) {
        self.files.remove(&file);
        self.damaged.push(file);
    }

    /// The timelines, oldest first.
    pub(super) fn timelines(&self) -> Vec<TimelineId> {
        let timelines = self.files.iter().chain(&self.damaged).map(|file| file.timeline);
        timelines.collect::<BTreeSet<_>>().into_iter().collect()
    }

    pub(super) fn of(&self, timeline: TimelineId, kind: Kind) -> impl Iterator<Item = &File> {
        self.files.iter().filter(move |file| file.timeline == timeline && file.kind == kind)
    }

    /// The newest moment that any file of a timeline names.
    pub(super) fn latest(&self, timeline: TimelineId) -> Moment {
        let files = self.files.iter().filter(|file| file.timeline == timeline);
        time_lookup::newest(files.map(|file| file.moment))
    }

    /// The oldest moment that a base or log of a timeline names.
    pub(super) fn earliest(&self, timeline: TimelineId) -> Moment {
        let files =
            self.files.iter().filter(|file| file.timeline == timeline && file.kind != Kind::Gap);
        files.map(|file| file.moment).min().unwrap_or_default()
    }

    /// A timeline's spans, in order.
    pub(super) fn spans(&self, timeline: TimelineId) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        let mut logs = self.of(timeline, Kind::Log).peekable();
        for base in self.of(timeline, Kind::Base) {
            if let Some(span) = spans.last_mut().filter(|span| base.last <= span.last) {
                span.bases.push(*base);
                continue;
            }
            let (begin, last) = (base.moment, base.last);
            let mut span =
                Span { bases: vec![*base], logs: vec![], begin, end: begin, last, timeline };
            while let Some(log) = logs.next_if(|log| log.after <= span.last) {
                if log.last >= base.last {
                    span.last = log.last.max(span.last);
                    span.logs.push(*log);
                }
            }
            spans.push(span);
        }
        for span in &mut spans {
            let moments = span.bases.iter().chain(&span.logs).map(|file| file.moment);
            span.end = time_lookup::newest(moments).max(span.begin);
        }
        spans
    }

    /// The spans of all timelines, in order.
    pub(super) fn all_spans(&self) -> Vec<Span> {
        self.timelines().into_iter().flat_map(|timeline| self.spans(timeline)).collect()
    }

    pub(super) fn break_after(&self, span: &Span) -> Option<Break> {
        let has_next = |file: &&File| {
            file.timeline == span.timeline && file.after <= span.last && span.last < file.last
        };
        if let Some(file) = self.damaged.iter().find(has_next) {
            return Some(Break::Damaged(file.name()));
        }
        let others = self.of(span.timeline, Kind::Log).chain(self.of(span.timeline, Kind::Gap));
        let next = others.filter(|file| file.last > span.last).min()?;
        let before = span.logs.last().or(span.bases.last())?;
        let gap = if next.fingerprint == LOST { Break::Lost } else { Break::Gap };
        Some(if has_next(&next) { gap } else { Break::Missing(before.name(), next.after) })
    }

    /// Whether a timeline ends with this span: none of its files has a later entry.
    pub(super) fn ends_with(&self, span: &Span) -> bool {
        let mut files = self.files.iter().chain(&self.damaged);
        files.all(|file| file.timeline != span.timeline || file.last <= span.last)
    }

    /// The checksums that are recorded for a base. Two archivers may each have tried to write it.
    pub(super) fn sums_of(&self, base: File) -> Vec<u32> {
        self.notes.range(base.sum(0)..=base.sum(u32::MAX)).map(|sum| sum.fingerprint).collect()
    }
}
