//! Lists the changes of keys that an archive has. It replays the log, and takes each entry's changes
//! from the history, as a node would list them.

use std::time::{Duration, Instant};

use quorate_protocol::types::{Index, StoreId};
use quorate_protocol::wire::client::Grant;
use quorate_protocol::wire::client::rights::Rights;
use quorate_state::kv::{ChangeQuery, PastChange, StateMachine};

use super::catalog::Catalog;
use super::file_names::{File, Kind, Moment, TimelineId};
use super::is_archive;
use super::reader::{Reader, Unread, in_parallel};
use super::replay::{Replay, state_at};
use super::restore_point::Goal;
use crate::error::{Cause, Error};
use crate::input::BackupInput;
use crate::progress_callbacks::Observer;

/// After a replay of over this time, the files are listed again. The archive has grown meanwhile, and
/// the nodes' history may no longer reach back to its earlier end.
const BRIEF_REPLAY: Duration = Duration::from_secs(1);
/// How often that happens at most.
const CATCH_UPS: usize = 5;

/// An element of a list of changes.
#[derive(Debug, PartialEq, Eq)]
pub enum Listed {
    /// The next change.
    Change(PastChange),
    /// Changes may be missing here. The text says which.
    Gap(String),
}

/// How far a list has come.
#[derive(Clone, Copy, Debug)]
pub struct Reached {
    /// The last moment that was read. It may be after the query's last revision.
    pub end: Moment,
    /// Whether the archive knows the query's author.
    pub knows_author: bool,
}

/// One timeline of an archive.
pub struct ArchivedChanges<'a> {
    observer: &'a dyn Observer,
    reader: Reader,
    catalog: Catalog,
    timeline: TimelineId,
}

impl<'a> ArchivedChanges<'a> {
    /// Opens the timeline that `source` names, or that has its moment, or else the newest.
    ///
    /// # Errors
    /// If `source` is not an archive, cannot be read, or several timelines could be meant.
    pub fn open(observer: &'a dyn Observer, source: &BackupInput<'_>) -> Result<Self, Error> {
        let path = source.path.to_string_lossy();
        if !is_archive(source.path) {
            source.path.metadata().map_err(|error| Error::file(&path, &error))?;
            return Err(Error::usage(format!(
                "{path} is not an archive of `quorate backup follow`, so it has no changes"
            )));
        }
        let (reader, catalog) = Reader::open(source.path, (source.identities)()?)?;
        let goal = source.to.as_ref().map_or(Goal::Newest, |(goal, _)| *goal);
        let timeline = match catalog.timeline_for(goal, source.line) {
            Err(failed) if failed.cause == Cause::NotCovered => {
                catalog.timeline_for(Goal::Newest, source.line)
            }
            found => found,
        };
        let timeline = timeline.map_err(|failed| Error {
            message: format!("the archive {}: {}", reader.storage.place(), failed.message),
            ..failed
        })?;
        observer.note(&format!("reading timeline {} of the archive", timeline.number));
        Ok(Self { observer, reader, catalog, timeline })
    }

    /// The store whose changes these are.
    #[must_use]
    pub fn store(&self) -> StoreId {
        self.timeline.store()
    }

    /// The store's revision at a time, as a restore finds it. If the archive lacks that time, this is
    /// the last revision that it has from before, or 1. `None` if the time is after its end.
    ///
    /// # Errors
    /// If the archive cannot be read, or the leaders' clocks disagree about the time.
    pub fn revision_at(&self, time_ms: u64) -> Result<Option<u64>, Error> {
        let line = self.timeline.to_string();
        let goal = (Goal::Time(time_ms), Some(&line[..]));
        match state_at(&self.reader, self.catalog.clone(), goal, |text| self.observer.warn(text)) {
            Ok((_, state, _)) => Ok(Some(state.revision())),
            Err(failed) if failed.cause != Cause::NotCovered => Err(failed),
            Err(_) if time_ms > self.catalog.latest(self.timeline).time_ms => Ok(None),
            Err(_) => {
                let spans = self.catalog.spans(self.timeline);
                let before = spans.iter().rfind(|span| span.end.time_ms < time_ms);
                Ok(Some(before.map_or(1, |span| span.end.revision)))
            }
        }
    }

    /// Passes the changes to `each`, in order, and the gaps between them.
    ///
    /// # Errors
    /// If the archive cannot be read, its store kept no history, or `each` fails.
    pub fn list<E: From<Error>>(
        &mut self,
        query: &ChangeQuery,
        each: &mut dyn FnMut(Listed) -> Result<(), E>,
    ) -> Result<Reached, E> {
        let passed = query.since.saturating_sub(1).max(1);
        let rights = Rights::Grant(Grant::all());
        let mut walk = Walk { query, rights, each, passed, end: None, knows_author: false };
        let mut applied = Index(0);
        while let Some(base) = self.next_base(applied, walk.passed) {
            let state = match self.reader.base(base) {
                Ok((_, state)) => state,
                Err(unread) => {
                    skip(self.observer, &mut self.catalog, unread)?;
                    continue;
                }
            };
            walk.begin_at(&state, base.moment)?;
            let mut replay = Replay::new(state);
            self.follow(&mut replay, &mut walk)?;
            walk.look_for_author(replay.state());
            applied = replay.applied();
            if walk.is_done() {
                break;
            }
        }
        let text =
            format!("the archive {} has no full backup to read", self.reader.storage.place());
        let end = walk.end.ok_or_else(|| Error::new(Cause::Damaged, text))?;
        Ok(Reached { end, knows_author: walk.knows_author })
    }

    /// Of the bases after `applied`, the newest that skips no change after `revision`, or else the first.
    fn next_base(&self, applied: Index, revision: u64) -> Option<File> {
        let later = || self.catalog.of(self.timeline, Kind::Base).filter(|it| it.last > applied);
        later().filter(|it| it.moment.revision <= revision).last().or(later().next()).copied()
    }

    /// Applies the logs up to the next gap.
    fn follow<E: From<Error>>(
        &mut self,
        replay: &mut Replay,
        walk: &mut Walk<'_, E>,
    ) -> Result<(), E> {
        for _ in 0..CATCH_UPS {
            let began = Instant::now();
            self.apply_logs(replay, walk)?;
            if walk.is_done() || began.elapsed() < BRIEF_REPLAY {
                break;
            }
            let damaged = std::mem::replace(&mut self.catalog, self.reader.catalog()?).damaged;
            damaged.into_iter().for_each(|file| self.catalog.discard(file));
        }
        Ok(())
    }

    fn apply_logs<E: From<Error>>(
        &mut self,
        replay: &mut Replay,
        walk: &mut Walk<'_, E>,
    ) -> Result<(), E> {
        let Self { observer, reader, catalog, timeline } = self;
        let logs = catalog.of(*timeline, Kind::Log).filter(|log| log.last >= replay.applied());
        let logs: Vec<File> = logs.copied().collect();
        for (file, excerpt) in in_parallel(&logs, |file| reader.log(file)) {
            if file.after > replay.applied() || walk.is_done() {
                break;
            }
            let excerpt = match excerpt {
                Ok(excerpt) => excerpt,
                // A second archiver may have written the same entries.
                Err(unread) => {
                    skip(*observer, catalog, unread)?;
                    continue;
                }
            };
            let mut passed = Ok(());
            let advanced = replay.advance_and(&excerpt, Goal::Newest, &[], &mut |state| {
                if passed.is_ok() {
                    passed = walk.pass_changes(state);
                }
            });
            passed?;
            let damaged = |what| format!("{} is damaged: {what}", file.name());
            advanced.map_err(|what| Error::new(Cause::Damaged, damaged(what)))?;
            let reached = Moment { revision: replay.state().revision(), ..file.moment };
            walk.end = walk.end.max(Some(reached));
        }
        Ok(())
    }
}

/// Leaves out a damaged file. What only that file has becomes a gap.
fn skip(observer: &dyn Observer, catalog: &mut Catalog, unread: Unread) -> Result<(), Error> {
    match unread {
        Unread::Failed(failed) | Unread::Locked(_, failed) => Err(failed),
        Unread::Damaged(file, what) => {
            observer.warn(&format!("{} is damaged: {what}", file.name()));
            catalog.discard(file);
            Ok(())
        }
    }
}

/// A list that is under way.
struct Walk<'a, E> {
    query: &'a ChangeQuery,
    rights: Rights,
    each: &'a mut dyn FnMut(Listed) -> Result<(), E>,
    /// All changes up to this revision were passed on, were not asked for, or are in a gap.
    passed: u64,
    end: Option<Moment>,
    knows_author: bool,
}

impl<E: From<Error>> Walk<'_, E> {
    fn is_done(&self) -> bool {
        self.passed >= self.query.until
    }

    fn begin_at(&mut self, base: &StateMachine, moment: Moment) -> Result<(), E> {
        if base.revision() > self.passed && !self.is_done() {
            (self.each)(Listed::Gap(match self.end {
                None => format!("the archive begins at {moment}"),
                Some(end) => format!("the archive lacks the changes from {end} to {moment}"),
            }))?;
        }
        self.passed = self.passed.max(base.revision());
        self.end = Some(moment);
        self.look_for_author(base);
        Ok(())
    }

    fn look_for_author(&mut self, state: &StateMachine) {
        let lister = state.changes(self.query, &self.rights);
        self.knows_author =
            self.knows_author || self.query.author().is_some_and(|it| lister.knows_author(it));
    }

    /// Passes on the changes of the entry that was just applied.
    fn pass_changes(&mut self, state: &StateMachine) -> Result<(), E> {
        let history = state.history();
        self.knows_author |=
            self.query.author().is_some_and(|it| history.last_author() == Some(it));
        if state.revision() <= self.passed || self.is_done() {
            return Ok(());
        }
        let revision = state.revision();
        if !history.is_kept() {
            let text = format!(
                "the cluster kept no history at revision {revision}, so its archive cannot list \
                 changes"
            );
            return Err(Error::new(Cause::NotCovered, text).into());
        }
        let lost = |_| Error::new(Cause::Damaged, format!("revision {revision} has a lost value"));
        for change in state.changes(self.query, &self.rights).in_memory(self.passed + 1) {
            (self.each)(Listed::Change(change.map_err(lost)?))?;
        }
        self.passed = revision;
        Ok(())
    }
}
