//! `del --prefix` and `del --all`. The node counts and deletes the keys, as it does for the web UI.

use std::io::IsTerminal;
use std::time::Duration;

use bytes::Bytes;
use quorate_tools::text::{escape, shell_word};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::cli::args::{Common, DelArgs};
use crate::cli::data::pattern_hints;
use crate::cli::shared::confirm::confirm;
use crate::cli::shared::connect::http::{HttpNodes, percent};
use crate::cli::shared::connect::key;
use crate::cli::shared::output::{Failed, exit, hint, insert_bytes, print_line, warn};

/// From this many keys on, a script's log gets the command that undoes the delete.
const LARGE: u64 = 100;
/// How much longer than `--timeout-ms` the delete may take for each key.
const MICROS_PER_KEY: u64 = 50;

/// The history must also keep the revision before a delete, to which a rollback goes back.
const AFTER_DELETE: &str = "The keys of the delete directly before it count too, so this one may \
                            fit after any other write";

/// The answer to `GET /v1/folder`.
#[derive(Deserialize)]
struct Count {
    revision: u64,
    keys: u64,
    no_undo: Option<String>,
    needs_force: bool,
}

/// The answer to `DELETE /v1/folder`.
#[derive(Deserialize)]
struct Deleted {
    revision: u64,
    deleted: u64,
    left: u64,
    no_undo: Option<String>,
}

/// Runs `quorate del --prefix`, or with an empty prefix `quorate del --all`.
///
/// # Errors
/// If a request fails. Exit code 1 if no key matched, or the user declined.
pub(crate) fn delete_folder(common: &Common, args: &DelArgs, prefix: &str) -> Result<(), Failed> {
    let prefix = key(prefix, &args.escapes)?;
    let mut query = match args.all {
        true => "/v1/folder?all=true".to_owned(),
        false => format!("/v1/folder?prefix={}", percent(&prefix)),
    };
    let mut nodes = HttpNodes::new(common)?;
    let mut count: Count = nodes.retry(&query)?;
    if count.needs_force && is_delete_of_several(&mut nodes, count.revision) {
        count.no_undo = count.no_undo.map(|why| format!("{why}. {AFTER_DELETE}"));
    }
    if args.yes {
        check_unasked(common, args, &count)?;
    } else {
        confirm(&question(&prefix, &count), false)?;
        query += &format!("&revision={}", count.revision);
    }
    if args.force || count.no_undo.is_some() {
        query += "&force=true";
    }
    let further = Duration::from_micros(count.keys.saturating_mul(MICROS_PER_KEY));
    let deleted = nodes.delete_once(&query, further, || match count.no_undo {
        Some(_) => "see whether the keys still exist".to_owned(),
        None => format!("to undo it in any case: {}", undo_command(&prefix, count.revision)),
    })?;
    report(common, &prefix, &deleted)
}

/// Whether a revision has deleted several keys. It only adds to a message, so a failure means no.
fn is_delete_of_several(nodes: &mut HttpNodes, revision: u64) -> bool {
    let query = format!("/v1/changes?prefix=&since={revision}&until={revision}&limit=2");
    let page = nodes.try_each::<Value>(&query);
    page.is_ok_and(|page| (0..2).all(|index| page["changes"][index]["kind"] == "delete"))
}

fn question(prefix: &[u8], Count { keys, no_undo, .. }: &Count) -> String {
    let warning = no_undo.as_ref().map(|why| format!("This cannot be undone: {why}. Really "));
    let warning = warning.unwrap_or_default();
    match prefix {
        [] => format!("{warning}remove all {keys} keys?"),
        _ => format!("{warning}remove {keys} keys that begin with \"{}\"?", escape(prefix)),
    }
}

/// `--yes` was written before anybody knew that the delete could not be undone.
fn check_unasked(common: &Common, args: &DelArgs, count: &Count) -> Result<(), Failed> {
    let Some(why) = &count.no_undo else { return Ok(()) };
    let warning = format!("the delete of {} keys cannot be undone: {why}", count.keys);
    if count.needs_force && !args.force {
        let advice =
            "Nothing was deleted. Save a backup first if you may need the keys, and add --force";
        return Err(Failed::new(exit::USAGE, "no_undo", format!("{warning}. {advice}")));
    }
    warn(common.json(), &warning);
    Ok(())
}

/// The command that brings back the keys of this revision.
fn undo_command(prefix: &[u8], revision: u64) -> String {
    if prefix.is_empty() {
        return format!("quorate rollback --missing-only --to {revision} --pattern='**'");
    }
    let escaped = escape(prefix);
    let word = shell_word(&escaped);
    let flag = if escaped.as_bytes() == prefix { "" } else { " --escaped" };
    format!("quorate rollback --missing-only --to {revision} --prefix={word}{flag}")
}

fn report(common: &Common, prefix: &Bytes, result: &Deleted) -> Result<(), Failed> {
    let Deleted { revision, deleted, left, ref no_undo } = *result;
    let undo = (deleted > 0 && no_undo.is_none()).then(|| undo_command(prefix, revision - 1));
    if common.json() {
        let mut map = Map::new();
        insert_bytes(&mut map, "prefix", prefix);
        map.insert("deleted".into(), deleted.into());
        map.insert("revision".into(), revision.into());
        map.insert("undo".into(), undo.into());
        print_line(Value::from(map))?;
    } else {
        print_line(deleted)?;
        let is_wanted = deleted >= LARGE || std::io::stderr().is_terminal();
        hint(common, undo.filter(|_| is_wanted).map(|command| format!("to undo this: {command}")));
    }
    if left > 0 {
        warn(common.json(), &format!("keys left: {left}, added or changed after the count"));
    } else if deleted == 0 {
        hint(common, pattern_hints::for_star("del", &escape(prefix)));
    }
    if deleted == 0 { Err(Failed::silent(exit::NO)) } else { Ok(()) }
}
