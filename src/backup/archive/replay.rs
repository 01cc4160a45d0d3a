//! Computes the state of a moment: it loads a base, and applies the log as a node would.

use quorate_core::log_feed::{Excerpt, Mark};
use quorate_protocol::types::{Entry, Index, Payload};
use quorate_state::kv::backup::Head;
use quorate_state::kv::{Command, StateMachine};

use super::catalog::{Catalog, Goal, Span};
use super::names::File;
use super::reader::{Reader, Unread};
use crate::error::{Cause, Error};
use crate::input::Source;
use crate::observer::Observer;

/// The state that an archive has for the moment that `source` names, as a backup would hold it.
pub(crate) fn read(
    observer: &dyn Observer,
    source: &Source<'_>,
) -> Result<(Head, StateMachine), Error> {
    let (reader, catalog) = Reader::open(source.path, (source.identities)()?)?;
    let (goal, words) = source.to.clone().unwrap_or((Goal::Newest, "its newest moment".to_owned()));
    let (base, state, span) = state_at(&reader, catalog, goal, |text| observer.warn(text))
        .map_err(|failed| match failed.cause {
            Cause::NotCovered | Cause::Damaged => {
                let place = reader.storage.place();
                Error {
                    message: format!("the archive {place} cannot give {words}: {}", failed.message),
                    ..failed
                }
            }
            _ => failed,
        })?;
    let (revision, line) = (state.revision(), span.line.number);
    observer
        .note(&format!("taking revision {revision} from line {line}, which reaches {}", span.end));
    let state = state.nameless();
    Ok((Head::of(&state, &base.cluster, base.cluster_id, &base.version), state))
}

/// Skips damaged files where it can, and warns of each.
pub(super) fn state_at(
    reader: &Reader,
    mut catalog: Catalog,
    goal: Goal,
    warn: impl Fn(&str),
) -> Result<(Head, StateMachine, Span), Error> {
    loop {
        let span = catalog.span_for(goal).map_err(|text| match catalog.damaged[..] {
            [] => Error::new(Cause::NotCovered, text),
            _ => Error::new(Cause::Damaged, text),
        })?;
        match replay(reader, &span, goal) {
            Ok((head, state)) => {
                doubts(&catalog, &span, goal, &state).iter().for_each(|text| warn(text));
                return Ok((head, state, span));
            }
            Err(Unread::Failed(failed)) => return Err(failed),
            Err(Unread::Damaged(file, what)) => {
                warn(&format!("{} is damaged: {what}", file.name()));
                catalog.discard(file);
            }
        }
    }
}

fn doubts(catalog: &Catalog, span: &Span, goal: Goal, state: &StateMachine) -> Vec<String> {
    let mut doubts = Vec::new();
    let mut others = catalog.lines().into_iter().filter(|line| *line != span.line);
    let began = catalog.earliest(span.line);
    if let Some(line) = others.find(|line| catalog.latest(*line).time_ms > began.time_ms)
        && matches!(goal, Goal::Newest)
    {
        doubts.push(format!(
            "line {} belongs to an earlier store, but was written until {}, after the newest store \
             began. If the newest store is only a test, pass that revision to --to",
            line.number,
            catalog.latest(line)
        ));
    }
    if matches!(goal, Goal::Time(_)) && state.history().time_ms().is_none() {
        let text = "this store records no times (storage.start_times), so this is the last state \
                    that the follower saw before that time";
        doubts.push(text.to_owned());
    }
    doubts
}

fn replay(reader: &Reader, span: &Span, goal: Goal) -> Result<(Head, StateMachine), Unread> {
    let base = span.base_for(goal).expect("a span that covers a moment has a base before it");
    let (head, state) = reader.base(base)?;
    let mut replay = Replay::new(state, &head);
    let logs: Vec<File> = span.logs_after(base).collect();
    for (file, excerpt) in reader.logs(&logs) {
        if !replay.advance(&excerpt?, goal, &[]).map_err(|what| Unread::Damaged(file, what))? {
            break;
        }
    }
    let state = replay.state;
    if let Goal::Time(time_ms) = goal
        && let (least, most) = span.revisions_around(time_ms)
        && !(least..=most).contains(&state.revision())
    {
        let [first, last] = [most.min(state.revision()), least.max(state.revision())];
        let text = format!(
            "the leaders' clocks disagree about that time: it could mean any revision from {first} \
             to {last}, so name a revision"
        );
        return Err(Unread::Failed(Error::new(Cause::ClocksDiffer, text)));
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
        return Err(Unread::Failed(Error::new(Cause::NotCovered, text)));
    }
    Ok((head, state))
}

/// A state to which the archive's log is being applied.
pub(super) struct Replay {
    state: StateMachine,
    revision_before: u64,
}

impl Replay {
    pub(super) fn new(state: StateMachine, head: &Head) -> Self {
        Self { state, revision_before: head.revision }
    }

    /// Applies an excerpt's new entries, and compares the state with its marks and with `more`.
    /// Returns whether the goal is still ahead.
    pub(super) fn advance(
        &mut self,
        excerpt: &Excerpt,
        goal: Goal,
        more: &[Mark],
    ) -> Result<bool, String> {
        let mut marks: Vec<&Mark> = excerpt.head.marks.iter().chain(more).collect();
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
            if lacks_times && end.is_some_and(|end| self.state.applied() >= end) {
                return Ok(false);
            }
            let Some(entry) = entries.next() else { break };
            if !self.apply(entry, goal)? {
                return Ok(false);
            }
        }
        // Only a node needs these, for its checkpoints and its files of values.
        drop((self.state.take_changes(), self.state.take_replaced()));
        Ok(true)
    }

    /// Returns whether the goal is still ahead.
    fn apply(&mut self, entry: &Entry, goal: Goal) -> Result<bool, String> {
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
        // Tokens and leases may change within a revision, so the goal is the last state before the
        // next revision. Save the state, in case this entry goes past the goal.
        let before = match (goal, command) {
            (Goal::Time(time_ms), Some(Command::Time { unix_ms })) if unix_ms >= time_ms => {
                return Ok(false);
            }
            (Goal::Revision(revision), _) if revision == self.state.revision() => {
                Some(self.state.point_in_time())
            }
            _ => None,
        };
        self.revision_before = self.state.revision();
        self.state.apply(entry);
        self.state.trim_history();
        if !matches!(goal, Goal::Revision(revision) if self.state.revision() > revision) {
            return Ok(true);
        }
        if let Some(before) = before {
            self.state = before;
        }
        Ok(false)
    }
}

/// For a store that records no times: the last index that the follower saw before the goal's time.
/// `None` unless the excerpt reaches beyond that time.
fn end_without_times(excerpt: &Excerpt, goal: Goal) -> Option<Index> {
    let Goal::Time(time_ms) = goal else { return None };
    let marks = &excerpt.head.marks;
    let later = marks.iter().position(|mark| mark.time_ms > time_ms)?;
    Some(marks[..later].last().map_or(excerpt.head.after, |mark| mark.index))
}
