//! Computes the state of a moment: it loads a base, and applies the log as a node would.

use quorate_core::log_feed::{Excerpt, StateStamp};
use quorate_protocol::types::{Entry, Index, Payload};
use quorate_state::kv::backup::{Head, KnownArchive};
use quorate_state::kv::{self, Access, Command, StateMachine, TICK_MS};

use super::catalog::{Catalog, Span};
use super::file_names::{File, Kind, TimelineId};
use super::manifest::Manifest;
use super::reader::{Reader, Unread, in_parallel};
use super::restore_point::{Choice, Goal};
use super::revocations::Period;
use super::time_lookup::{Window, disagreement};
use crate::error::{Cause, Error};
use crate::input::BackupInput;
use crate::progress_callbacks::Observer;

/// The lag that raises the alarm with the default of `--within`.
const USUAL_ALARM_LAG_MS: u64 = 60_000;

/// The state that an archive has for the moment that `source` names, as a backup would hold it.
pub(crate) fn read(
    observer: &dyn Observer,
    source: &BackupInput<'_>,
) -> Result<(Head, StateMachine), Error> {
    let (reader, catalog) = Reader::open(source.path, (source.identities)()?)?;
    read_from(observer, source, &reader, catalog)
}

/// Like [`read`], and also returns that state's tokens and users with all later revocations.
pub(crate) fn read_with_revocations(
    observer: &dyn Observer,
    source: &BackupInput<'_>,
) -> Result<(Head, StateMachine, Access), Error> {
    let (reader, catalog) = Reader::open(source.path, (source.identities)()?)?;
    let goal = source.to.as_ref().map_or(Goal::Newest, |(goal, _)| *goal);
    // This comes first, so that only one state is in memory at a time.
    let later = Later::read(&reader, &catalog, (goal, source.line), |text| observer.warn(text))?;
    let (head, state) = read_from(observer, source, &reader, catalog)?;
    let access = later.applied_to(&state);
    Ok((head, state, access))
}

fn read_from(
    observer: &dyn Observer,
    source: &BackupInput<'_>,
    reader: &Reader,
    catalog: Catalog,
) -> Result<(Head, StateMachine), Error> {
    let (goal, words) = source.to.clone().unwrap_or((Goal::Newest, "its newest moment".to_owned()));
    let (base, state, span) =
        state_at(reader, catalog, (goal, source.line), |text| observer.warn(text)).map_err(
            |failed| match failed.cause {
                Cause::NotCovered | Cause::Damaged | Cause::SeveralLines => {
                    let place = reader.storage.place();
                    Error {
                        message: format!(
                            "the archive {place} cannot give {words}: {}",
                            failed.message
                        ),
                        ..failed
                    }
                }
                _ => failed,
            },
        )?;
    let (revision, timeline) = (state.revision(), span.timeline.number);
    observer.note(&format!(
        "taking revision {revision} from timeline {timeline}, which reaches {}",
        span.end
    ));
    let state = state.nameless();
    let head = state.backup_head(&base.cluster, base.cluster_id, &base.version);
    Ok((Head { archives: with_own(base.archives, reader), ..head }, state))
}

/// Adds the archive itself to those that a base lists: its first base may be older than its first
/// report to the nodes.
fn with_own(mut listed: Vec<KnownArchive>, reader: &Reader) -> Vec<KnownArchive> {
    let own = Manifest::read(&*reader.storage).ok().flatten().map(|manifest| manifest.id);
    if let Some(id) = own.filter(|id| listed.iter().all(|it| it.id != *id)) {
        let name = reader.storage.place().to_owned();
        listed.push(KnownArchive { id, name, patience_ms: USUAL_ALARM_LAG_MS });
    }
    listed
}

/// Skips the files that are damaged or need another key, where it can.
pub(super) fn state_at(
    reader: &Reader,
    mut catalog: Catalog,
    (goal, timeline): (Goal, Option<&str>),
    warn: impl Fn(&str),
) -> Result<(Head, StateMachine, Span), Error> {
    let timeline = catalog.timeline_for(goal, timeline)?;
    let mut locked = None;
    loop {
        let choice =
            catalog.choose(timeline, goal).map_err(|failed| locked.take().unwrap_or(failed))?;
        let attempt = attempt(reader, &mut catalog, (&choice, goal), &mut locked, &warn)?;
        let Some((head, replay)) = attempt else { continue };
        let state = checked(replay, goal, &choice.span)?;
        if matches!(goal, Goal::Time(_)) && state.history().time_ms().is_none() {
            warn(
                "this store records no times, so this is the last state that the archiver saw \
                 before that time",
            );
        }
        return Ok((head, state, choice.span));
    }
}

/// Replays a choice, or discards at least one of its files from the catalog. `locked` gets the error
/// for the first file that needs another key.
fn attempt(
    reader: &Reader,
    catalog: &mut Catalog,
    (choice, goal): (&Choice, Goal),
    locked: &mut Option<Error>,
    warn: impl Fn(&str),
) -> Result<Option<(Head, Replay)>, Error> {
    let discarded = catalog.damaged.len();
    let skip = |unread| {
        let file = match unread {
            Unread::Failed(failed) => return Err(failed),
            Unread::Locked(file, failed) => {
                locked.get_or_insert(failed);
                file
            }
            Unread::Damaged(file, what) => {
                warn(&format!("{} is damaged: {what}", file.name()));
                file
            }
        };
        catalog.discard(file);
        Ok(())
    };
    let replayed = replay(reader, choice, goal, skip)?;
    // Each attempt must discard a file, or the next one would fail in the same way.
    if replayed.is_none() && catalog.damaged.len() == discarded {
        warn(&format!("{} is damaged: no log continues it", choice.base.name()));
        catalog.discard(choice.base);
    }
    Ok(replayed)
}

/// What an archive knows of the tokens and users after a moment.
#[derive(Default)]
pub(super) struct Later {
    /// The last entry of the moment's own timeline that can be replayed, and the table after it.
    own_end: Option<(Index, Access)>,
    /// The first and the last table of each newer timeline.
    newer: Vec<[Access; 2]>,
}

impl Later {
    /// Finds nothing for a goal that the archive does not cover: [`state_at`] explains that.
    pub(super) fn read(
        reader: &Reader,
        catalog: &Catalog,
        (goal, timeline): (Goal, Option<&str>),
        warn: impl Fn(&str),
    ) -> Result<Self, Error> {
        let mut later = Self::default();
        let own = catalog.timeline_for(goal, timeline).ok();
        let Some(own) = own.filter(|own| catalog.choose(*own, goal).is_ok()) else {
            return Ok(later);
        };
        if !matches!(goal, Goal::Newest) {
            later.own_end = last_access(reader, catalog.clone(), own, &warn)?;
        }
        for newer in catalog.timelines().into_iter().filter(|it| it.number > own.number) {
            if let Some((_, end)) = last_access(reader, catalog.clone(), newer, &warn)? {
                later.newer.extend(first_access(reader, catalog, newer)?.map(|start| [start, end]));
            }
        }
        Ok(later)
    }

    /// The table of the moment's `state`, with the later revocations.
    pub(super) fn applied_to(&self, state: &StateMachine) -> Access {
        let own_end = self.own_end.as_ref().filter(|(index, _)| *index > state.applied());
        let own = own_end.map(|(_, end)| Period { start: state.access(), end });
        let newer = self.newer.iter().map(|[start, end]| Period { start, end });
        let periods = own.into_iter().chain(newer);
        periods.fold(Access::clone(state.access()), |access, period| period.applied_to(&access))
    }
}

/// The tokens and users in a timeline's oldest base that can be read.
fn first_access(
    reader: &Reader,
    catalog: &Catalog,
    timeline: TimelineId,
) -> Result<Option<Access>, Error> {
    for base in catalog.of(timeline, Kind::Base) {
        match reader.base(*base) {
            Ok((_, state)) => return Ok(Some(Access::clone(state.access()))),
            Err(Unread::Failed(failed)) => return Err(failed),
            Err(Unread::Damaged(..) | Unread::Locked(..)) => {}
        }
    }
    Ok(None)
}

/// The tokens and users after a timeline's last entry that can be replayed. A damaged end only
/// causes a warning, because an earlier moment is then all that can be restored.
fn last_access(
    reader: &Reader,
    mut catalog: Catalog,
    timeline: TimelineId,
    warn: impl Fn(&str),
) -> Result<Option<(Index, Access)>, Error> {
    let mut locked = None;
    let (found, unread) = loop {
        let Some(span) = catalog.spans(timeline).pop() else { break (None, Some(String::new())) };
        let base = *span.bases.last().expect("a span begins with a full backup");
        let choice = Choice { span, base, window: None };
        let attempt = attempt(reader, &mut catalog, (&choice, Goal::Newest), &mut locked, |_| {})?;
        if let Some((_, Replay { state, .. })) = attempt {
            let after = format!(" after revision {}", state.revision());
            let unread = (!catalog.ends_with(&choice.span)).then_some(after);
            break (Some((state.applied(), Access::clone(state.access()))), unread);
        }
    };
    if let Some(after) = unread {
        let why = if locked.is_some() { "need another key" } else { "are damaged or missing" };
        warn(&format!(
            "files of timeline {} {why}, so its revocations{after} are unknown: check the tokens \
             and users that come back",
            timeline.number
        ));
    }
    Ok(found)
}

/// Returns `None` if it needs a file that it has had to `skip`.
fn replay(
    reader: &Reader,
    Choice { span, base, window }: &Choice,
    goal: Goal,
    mut skip: impl FnMut(Unread) -> Result<(), Error>,
) -> Result<Option<(Head, Replay)>, Error> {
    let (head, state) = match reader.base(*base) {
        Ok(read) => read,
        Err(unread) => return skip(unread).map(|()| None),
    };
    let mut replay = Replay { window: *window, ..Replay::new(state) };
    let logs: Vec<File> = span.logs_after(*base).collect();
    for (file, excerpt) in in_parallel(&logs, |file| reader.log(file)) {
        if file.after > replay.applied() {
            break;
        }
        match excerpt.map(|excerpt| replay.advance(&excerpt, goal, &[])) {
            Ok(Ok(true)) => {}
            Ok(Ok(false)) => return Ok(Some((head, replay))),
            Ok(Err(what)) => return skip(Unread::Damaged(file, what)).map(|()| None),
            // A second archiver may have written the same entries.
            Err(unread) => skip(unread)?,
        }
    }
    Ok((replay.applied() >= span.last).then_some((head, replay)))
}

/// The state at which a replay has stopped, if that is the goal.
fn checked(replay: Replay, goal: Goal, span: &Span) -> Result<StateMachine, Error> {
    let state = replay.state;
    if let Some(window) = replay.window
        && (replay.has_wrong_time || state.revision() > window.last_revision())
    {
        let last = window.last_revision().min(span.end.revision);
        return Err(disagreement(window.before.revision, last));
    }
    if let Goal::Revision(revision) = goal
        && state.revision() != revision
    {
        let text = format!(
            "one log entry made several revisions, including that one. The nearest moments that \
             --to can name are revisions {} and {}",
            replay.revision_before,
            state.revision()
        );
        return Err(Error::new(Cause::NotCovered, text));
    }
    Ok(state)
}

/// A state to which the archive's log is being applied.
pub(super) struct Replay {
    state: StateMachine,
    replay: kv::Replay,
    revision_before: u64,
    window: Option<Window>,
    /// Whether a change in the window has a time that does not fit there.
    has_wrong_time: bool,
}

impl Replay {
    pub(super) fn new(state: StateMachine) -> Self {
        Self {
            revision_before: state.revision(),
            state,
            replay: kv::Replay::default(),
            window: None,
            has_wrong_time: false,
        }
    }

    pub(super) fn applied(&self) -> Index {
        self.state.applied()
    }

    pub(super) fn state(&self) -> &StateMachine {
        &self.state
    }

    /// The goal's window, once the state has reached it. Earlier times do not matter.
    fn reached_window(&self) -> Option<Window> {
        self.window.filter(|window| self.state.revision() >= window.before.revision)
    }

    /// Applies an excerpt's new entries, and compares the state with its marks and with `more`.
    /// Returns whether the goal is still ahead.
    pub(super) fn advance(
        &mut self,
        excerpt: &Excerpt,
        goal: Goal,
        more: &[StateStamp],
    ) -> Result<bool, String> {
        self.advance_and(excerpt, goal, more, &mut |_| ())
    }

    /// Like [`Self::advance`], and calls `inspect` after each entry.
    pub(super) fn advance_and(
        &mut self,
        excerpt: &Excerpt,
        goal: Goal,
        more: &[StateStamp],
        inspect: &mut dyn FnMut(&StateMachine),
    ) -> Result<bool, String> {
        let mut marks: Vec<&StateStamp> = excerpt.head.marks.iter().chain(more).collect();
        marks.sort_by_key(|mark| mark.index);
        let applied = self.state.applied();
        let mut marks = marks.into_iter().filter(|mark| mark.index >= applied).peekable();
        let mut entries = excerpt.entries.iter().filter(|entry| entry.index > applied);
        let end = end_without_times(excerpt, goal);
        loop {
            while let Some(mark) = marks.next_if(|mark| mark.index == self.state.applied()) {
                if mark.hash != self.state.hash() {
                    return Err(format!(
                        "the state after entry {} differs from the cluster's",
                        mark.index
                    ));
                }
            }
            let lacks_times = self.state.history().time_ms().is_none();
            if lacks_times
                && self.reached_window().is_some()
                && end.is_some_and(|end| self.state.applied() >= end)
            {
                return Ok(false);
            }
            let Some(entry) = entries.next() else { break };
            if !self.apply(entry, goal, inspect)? {
                return Ok(false);
            }
        }
        // Only a node needs these, for its checkpoints.
        drop(self.state.take_changes());
        Ok(true)
    }

    /// Returns whether the goal is still ahead.
    fn apply(
        &mut self,
        entry: &Entry,
        goal: Goal,
        inspect: &mut dyn FnMut(&StateMachine),
    ) -> Result<bool, String> {
        let index = entry.index;
        if index != self.state.applied().next() || entry.term < self.state.position().term {
            return Err(format!("entry {index} is out of order"));
        }
        let command = match &entry.payload {
            Payload::Command(bytes) => Some(Command::decode(bytes).map_err(|error| {
                format!("entry {index} cannot be read, perhaps because a newer version wrote it: {error}")
            })?),
            Payload::Noop | Payload::Membership(_) => None,
        };
        let time_ms = match command {
            Some(Command::Time { unix_ms }) => Some(unix_ms),
            _ => self.state.history().time_ms(),
        };
        self.revision_before = self.state.revision();
        let timed = self.reached_window().zip(time_ms);
        let is_wrong = timed.is_some_and(|(window, time_ms)| {
            self.revision_before < window.last_revision()
                && !window.plausible_ms().contains(&time_ms)
        });
        // Times are rounded down, so a change may be up to a tick later than its time.
        if !is_wrong
            && timed
                .is_some_and(|(window, time_ms)| time_ms.saturating_add(TICK_MS) > window.time_ms)
        {
            return Ok(false);
        }
        // Tokens and leases may change within a revision, so the goal is the last state before the
        // next revision. Save the state, in case this entry goes past the goal.
        let is_at_goal =
            matches!(goal, Goal::Revision(revision) if revision == self.revision_before);
        let before = is_at_goal.then(|| self.state.point_in_time());
        self.replay.apply_and(&mut self.state, entry, inspect);
        self.has_wrong_time |= is_wrong && self.state.revision() > self.revision_before;
        if !matches!(goal, Goal::Revision(revision) if self.state.revision() > revision) {
            return Ok(true);
        }
        if let Some(before) = before {
            self.state = before;
        }
        Ok(false)
    }
}

/// For a store that records no times: the last index that the archiver saw before the goal's time.
/// `None` unless the excerpt reaches beyond that time.
fn end_without_times(excerpt: &Excerpt, goal: Goal) -> Option<Index> {
    let Goal::Time(time_ms) = goal else { return None };
    let marks = &excerpt.head.marks;
    let later = marks.iter().position(|mark| mark.time_ms > time_ms)?;
    Some(marks[..later].last().map_or(excerpt.head.after, |mark| mark.index))
}
