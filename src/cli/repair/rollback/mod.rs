//! `rollback`: brings a prefix back to an earlier state, by new writes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Map, Value, json};

use self::plan::{Action, Change, Earlier};
use crate::cli::args::{Common, RollbackArgs, Then};
use crate::cli::repair::backup::saved;
use crate::cli::shared::confirm::confirm;
use crate::cli::shared::connect::{builder, key, run};
use crate::cli::shared::output::{Failed, escape, exit, insert_bytes, print_line};
use crate::cli::shared::say::say;
use crate::cli::shared::times;

mod plan;
mod write;

/// How many keys of each kind are shown before the question.
const SHOWN: usize = 10;

/// A write is retried for at least this long, so that a failover does not interrupt the rollback.
const PATIENCE: Duration = Duration::from_secs(30);

/// Runs `quorate rollback`.
///
/// # Errors
/// If a request fails. Exit code 1 if the user declines, or keys that somebody else wrote were left.
pub fn rollback(common: &Common, args: &RollbackArgs) -> Result<(), Failed> {
    let prefix = key(&args.prefix, &args.escapes)?;
    let (revision, mut changes, limits) = compare(common, args, &prefix)?;
    if args.dry_run {
        return report(common, &changes, None);
    }
    preview(common, &changes)?;
    let removed = changes.iter().filter(|change| change.action == Action::Remove).count();
    let batches = write::batches(&mut changes, &limits)?;
    let keys: usize = batches.iter().map(Vec::len).sum();
    let again = revision.map(|revision| format!(" with --to {revision}")).unwrap_or_default();
    let again = format!("run the command again{again} to write the rest");
    if batches.len() > 1 && !common.json() {
        let count = batches.len();
        say(format_args!(
            "this takes {count} transactions, so readers may see it half done. If it is \
             interrupted, {again}"
        ));
    }
    let mut written = 0;
    if keys > 0 {
        let question = format!(
            "write {} under \"{}\", and remove {removed} of them?",
            counted(keys),
            escape(&prefix)
        );
        confirm(&question, args.yes)?;
        // A new connection, because the question may have waited for longer than a session lasts.
        written = run(async {
            let patience = PATIENCE.max(Duration::from_millis(common.timeout_ms));
            let client = builder(common)?.deadline(patience).connect().await?;
            let written = write::write(&client, batches).await.map_err(Failed::from);
            let _ = client.close().await;
            written.map_err(|it| Failed {
                message: format!("{}. The rollback is not complete: {again}", it.message),
                ..it
            })
        })?;
    }
    report(common, &changes, Some(written))
}

/// Returns the revision to go back to, the keys that differ, and the cluster's limits.
fn compare(
    common: &Common,
    args: &RollbackArgs,
    prefix: &Bytes,
) -> Result<(Option<u64>, Vec<Change>, quorate_client::Limits), Failed> {
    let revision = match &args.to {
        Some(Then::Revision(revision)) => Some(*revision),
        Some(Then::Time(time)) => Some(times::revision_at(common, time)?),
        None => None,
    };
    let mut earlier = Earlier::new();
    if let Some(file) = &args.from {
        saved::each_entry(common, file, prefix, |entry| {
            earlier.insert(entry.key.clone(), entry);
            Ok(())
        })?;
    }
    run(async {
        let client = builder(common)?.sessionless(true).connect().await?;
        if let Some(revision) = revision {
            earlier = plan::read_earlier(&client, prefix, revision).await?;
        }
        let was_empty = earlier.is_empty();
        let changes = plan::compare(&client, prefix, earlier, args).await?;
        if was_empty && !args.force && !args.dry_run && changes.iter().any(|it| it.action.writes())
        {
            return Err(Failed::usage(
                "the prefix had no keys then, so all its keys would be removed. Check the time or \
                 the backup, or add --force. Nothing was written",
            ));
        }
        Ok((revision, changes, client.connection().await?.limits))
    })
}

fn by_action(changes: &[Change]) -> BTreeMap<Action, Vec<&Bytes>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    changes.iter().for_each(|change| groups.entry(change.action).or_default().push(&change.key));
    groups
}

fn counted(keys: usize) -> String {
    if keys == 1 { "1 key".to_owned() } else { format!("{keys} keys") }
}

fn print_group(action: Action, keys: &[&Bytes], most: usize) -> Result<(), Failed> {
    print_line(format_args!("{} {}", counted(keys.len()), action.words().1))?;
    keys.iter().take(most).try_for_each(|key| print_line(format_args!("  {}", escape(key))))?;
    match keys.len().saturating_sub(most) {
        0 => Ok(()),
        more => print_line(format_args!("  and {more} more, which --dry-run lists")),
    }
}

fn preview(common: &Common, changes: &[Change]) -> Result<(), Failed> {
    let groups = by_action(changes).into_iter().filter(|_| !common.json());
    groups.into_iter().try_for_each(|(action, keys)| print_group(action, &keys, SHOWN))
}

/// Prints the plan of a dry run, or the result of a rollback that has `written` up to a revision.
fn report(common: &Common, changes: &[Change], written: Option<u64>) -> Result<(), Failed> {
    let groups = by_action(changes);
    let count =
        |is_counted: fn(Action) -> bool| changes.iter().filter(|it| is_counted(it.action)).count();
    let left = count(|action| matches!(action, Action::KeepRewritten | Action::KeepChanged));
    if common.json() {
        let keys: Vec<Value> = changes.iter().map(as_json).collect();
        let revision = written.filter(|revision| *revision != 0);
        print_line(json!({"dry_run": written.is_none(), "revision": revision, "keys": keys}))?;
    } else {
        let listed = groups
            .iter()
            .filter(|(action, _)| written.is_none() || **action == Action::KeepChanged);
        listed.into_iter().try_for_each(|(action, keys)| print_group(*action, keys, usize::MAX))?;
        match (count(Action::writes), written) {
            (0, _) => print_line("nothing to write")?,
            (keys, Some(revision)) => {
                print_line(format_args!("wrote {}, up to revision {revision}", counted(keys)))?;
            }
            (_, None) => {}
        }
    }
    if left == 0 || written.is_none() {
        return Ok(());
    }
    let text = format!(
        "left {} alone, because another client or an earlier rollback wrote there",
        counted(left)
    );
    Err(Failed::new(exit::NO, "condition_false", text))
}

fn as_json(change: &Change) -> Value {
    let mut row = Map::new();
    insert_bytes(&mut row, "key", &change.key);
    row.insert("action".into(), change.action.words().0.into());
    row.into()
}
