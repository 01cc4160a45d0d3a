//! Shows a plan, and the result of applying it.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use quorate_tools::rollback::{Action, Head, Reader, Written};
use quorate_tools::text::escape;
use serde_json::{Map, Value, json};

use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, exit, insert_bytes, print_line};
use crate::cli::shared::stderr::say;

/// How many keys of each kind are shown before the question.
pub(super) const SHOWN: usize = 10;

/// The number of keys of each kind, and the first of them.
pub(super) struct PlanReport(BTreeMap<Action, (usize, Vec<Bytes>)>);

impl PlanReport {
    /// Keeps the names of up to `most` keys of each kind, and of all that are always named. A key that
    /// `written` lists as left alone counts as that, and not as planned.
    pub(super) fn of(plan: Reader<'_>, written: &Written, most: usize) -> Result<Self, Failed> {
        let mut groups: BTreeMap<_, (usize, Vec<Bytes>)> = BTreeMap::new();
        for change in plan {
            let change = change?;
            if change.action == Action::Guard {
                continue;
            }
            let action = written.left.get(&change.key).copied().unwrap_or(change.action);
            let (count, keys) = groups.entry(action).or_default();
            *count += 1;
            if keys.len() < most || action.is_always_named() {
                keys.push(change.key);
            }
        }
        Ok(Self(groups))
    }

    /// Keeps the names that [`result`] prints.
    pub(super) fn for_result(
        common: &Common,
        plan: Reader<'_>,
        written: &Written,
    ) -> Result<Self, Failed> {
        Self::of(plan, written, if common.json() { usize::MAX } else { 0 })
    }

    pub(super) fn count(&self, is_counted: impl Fn(Action) -> bool) -> usize {
        self.0.iter().filter(|(action, _)| is_counted(**action)).map(|(_, (count, _))| count).sum()
    }

    /// The number of keys that make the command fail. A rollback of one token's writes has failed
    /// if any of them stays, for whatever reason.
    pub(super) fn conflicts(&self, head: &Head) -> usize {
        let is_by_author = head.listed_until.is_some();
        self.count(|action| action.is_conflict() || (is_by_author && !action.writes()))
    }

    pub(super) fn print(&self, is_shown: impl Fn(Action) -> bool) -> Result<(), Failed> {
        for (action, (count, keys)) in self.0.iter().filter(|(action, _)| is_shown(**action)) {
            print_line(format_args!("{} {}", counted(*count), action.words().1))?;
            keys.iter().try_for_each(|key| print_line(format_args!("  {}", escape(key))))?;
            if let more @ 1.. = count - keys.len() {
                print_line(format_args!("  and {more} more, which --dry-run lists"))?;
            }
        }
        Ok(())
    }

    fn rows(&self) -> Vec<Value> {
        let all =
            self.0.iter().flat_map(|(action, (_, keys))| keys.iter().map(move |key| (key, action)));
        let row = |(key, action): (&Bytes, &Action)| {
            let mut row = Map::new();
            insert_bytes(&mut row, "key", key);
            row.insert("action".into(), action.words().0.into());
            row.into()
        };
        all.collect::<BTreeMap<_, _>>().into_iter().map(row).collect()
    }
}

pub(super) fn counted(keys: usize) -> String {
    if keys == 1 { "1 key".to_owned() } else { format!("{keys} keys") }
}

/// Prints all that a plan would do.
pub(super) fn dry_run(common: &Common, plan: Reader<'_>) -> Result<(), Failed> {
    let summary = PlanReport::of(plan, &Written::default(), usize::MAX)?;
    if common.json() {
        return print_line(json!({"dry_run": true, "revision": null, "keys": summary.rows()}));
    }
    summary.print(|_| true)?;
    if summary.count(Action::writes) == 0 { print_line("nothing to write") } else { Ok(()) }
}

/// Prints the result. It fails if there are [conflicts](PlanReport::conflicts).
pub(super) fn result(
    common: &Common,
    (head, summary): (&Head, &PlanReport),
    written: &Written,
    saved: Option<&Path>,
) -> Result<(), Failed> {
    let revision = Some(written.revision).filter(|revision| *revision != 0);
    if common.json() {
        let (keys, plan) = (summary.rows(), saved.map(Path::to_string_lossy));
        print_line(json!({"dry_run": false, "revision": revision, "keys": keys, "plan": plan}))?;
    } else {
        summary.print(|action| action == Action::KeepChanged)?;
        if written.already > 0 {
            print_line(format_args!("{} written before", counted(written.already)))?;
        }
        match (summary.count(Action::writes) - written.already, written.revision) {
            (0, _) => print_line("nothing to write")?,
            (keys, at) => print_line(format_args!("wrote {}, up to revision {at}", counted(keys)))?,
        }
        if let Some(saved) = saved.filter(|_| !common.quiet) {
            say(format_args!("to undo this: quorate rollback --undo {}", saved.display()));
        }
    }
    match summary.conflicts(head) {
        0 => Ok(()),
        left => {
            let text = format!("left {} alone, for the reasons in the list", counted(left));
            Err(Failed::new(exit::NO, "condition_false", text))
        }
    }
}
