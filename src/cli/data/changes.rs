//! `history`: lists the changes of a key or a prefix, from the nodes' history or from an archive.

use std::io::IsTerminal;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use quorate_backup::Observer;
use quorate_backup::archive::changes::{ArchivedChanges, Listed};
use quorate_client::KeyRange;
use quorate_state::kv::{ChangeQuery, PastChange};
use quorate_tools::text::escape;
use serde_json::{Map, Value, json};

use crate::cli::args::past_time::shown;
use crate::cli::args::{Common, Format, HistoryArgs, PastTime, Then};
use crate::cli::repair::backup;
use crate::cli::shared::connect::{self, short_lived};
use crate::cli::shared::output::{
    Failed, exit, insert_bytes, is_read, print_line, print_part, print_table, warn, warn_if_limited,
};
use crate::cli::shared::past_changes::{
    NodeChanges, archived_revision, first_revision, last_revision, only, require_order,
    unknown_author,
};
use crate::cli::shared::revision_at_time::{Purpose, local, revision_at};

/// After this many lines, the command checks that its output still has a reader.
const LINES_PER_CHECK: usize = 1_000;

struct HistoryCommand<'a> {
    common: &'a Common,
    args: &'a HistoryArgs,
    key: Option<Bytes>,
    until: Option<Then>,
    /// It lacks its period.
    query: ChangeQuery,
    printer: Printer<'a>,
}

/// Runs `quorate history`.
///
/// # Errors
/// If a request fails, or the archive cannot be read. Exit code 1 if the author is unknown, or a
/// single key does not exist and has no changes in the history.
pub fn history(common: &Common, args: &HistoryArgs) -> Result<(), Failed> {
    let bytes = |text: &Option<String>| {
        text.as_ref().map(|text| connect::key(text, &args.escapes)).transpose()
    };
    let key = bytes(&args.key)?;
    let prefix = KeyRange::Prefix(bytes(&args.prefix)?.unwrap_or_default());
    let keys = key.as_ref().map_or(prefix, only);
    let query = ChangeQuery { by: args.by.clone(), with_values: true, ..ChangeQuery::of(keys) };
    let until = args.until.clone().or(args.at.clone().map(Then::Time));
    require_order(args.since.as_ref(), until.as_ref())?;
    let is_narrowed = args.by.is_some() || args.since.is_some() || until.is_some();
    let is_plain = key.is_some() && !is_narrowed && args.from.is_none();
    let printer = Printer::new(common, args.times, is_plain);
    let mut command = HistoryCommand { common, args, key, until, query, printer };
    match &args.from {
        Some(archive) => command.list_archive(archive)?,
        None => command.list_history()?,
    }
    command.printer.finish()
}

impl HistoryCommand<'_> {
    fn list_history(&mut self) -> Result<(), Failed> {
        let Self { common, args, .. } = *self;
        let at = |time: &PastTime| revision_at(common, time, Purpose::Read);
        let since = match first_revision(args.since.as_ref(), &at) {
            // The list itself says where the history begins.
            Err(failed) if failed.code == "compacted" => 1,
            since => since?,
        };
        let until = last_revision(self.until.as_ref(), &at)?;
        let mut nodes = NodeChanges::new(common, Duration::ZERO)?;
        let listing = nodes.begin(ChangeQuery { since, until, ..self.query.clone() })?;
        let first = &listing.page;
        if let Some(name) = args.by.as_ref().filter(|_| !first.is_author_known) {
            let searched = format!("{}; --from ARCHIVE reads earlier ones", first.beginning());
            return Err(unknown_author(name, &searched));
        }
        self.printer.is_complete =
            !warn_if_limited(common, &json!({"is_limited": first.is_limited}));
        let since = since.max(first.oldest);
        // The revision at which the key is looked up; 0 is the current one.
        let last = if until < first.revision { until } else { 0 };
        listing.read(&mut |listed| match listed {
            Listed::Change(change) => self.printer.add(&change),
            Listed::Gap(what) => {
                self.printer.lacks(&format!("{what}. For earlier changes, add --from ARCHIVE"));
                Ok(())
            }
        })?;
        match &self.key {
            Some(key) if self.printer.count == 0 && args.by.is_none() && since <= until => {
                self.explain_no_change(key, (since, last))
            }
            _ => Ok(()),
        }
    }

    /// Tells a key that has not changed from one that does not exist.
    fn explain_no_change(&self, key: &Bytes, (since, last): (u64, u64)) -> Result<(), Failed> {
        let read = connect::run(async {
            Ok(short_lived::sessionless(self.common).await?.get_at(key.clone(), last).await?)
        })?;
        if read.entry.is_some() {
            self.common.note(&format!("the key has not changed since revision {since}"));
            return Ok(());
        }
        let hint = if key.ends_with(b"/") { ". For a prefix, write --prefix" } else { "" };
        let text =
            format!("that key does not exist and has no changes since revision {since}{hint}");
        Err(Failed::new(exit::NO, "not_found", text))
    }

    fn list_archive(&mut self, path: &Path) -> Result<(), Failed> {
        let Self { common, args, .. } = *self;
        let moment = args.since.clone().or(self.until.clone());
        let source = backup::source(path, &args.identity, moment, args.line.as_deref());
        let mut archive = ArchivedChanges::open(common, &source)?;
        let since = first_revision(args.since.as_ref(), &|time| {
            let text = format!("the archive ends before {}", shown(&time.local));
            archived_revision(&archive, time)?.ok_or(Failed::new(exit::NO, "not_covered", text))
        })?;
        let until = last_revision(self.until.as_ref(), &|time| {
            Ok(archived_revision(&archive, time)?.unwrap_or(u64::MAX))
        })?;
        let query = ChangeQuery { since, until, ..self.query.clone() };
        let reached = archive.list(&query, &mut |listed| match listed {
            Listed::Change(change) => self.printer.add(&change),
            Listed::Gap(what) => {
                self.printer.lacks(&what);
                Ok(())
            }
        })?;
        let end = format!("the archive ends at {}", reached.end);
        if let Some(name) = args.by.as_ref().filter(|_| !reached.knows_author) {
            return Err(unknown_author(name, "in this part of the archive"));
        }
        match self.until {
            None if since <= reached.end.revision => common.note(&end),
            _ if reached.end.revision < until => self.printer.lacks(&end),
            _ => {}
        }
        Ok(())
    }
}

/// Prints the changes as they arrive. Only a table has to wait for the last one.
struct Printer<'a> {
    common: &'a Common,
    /// Whether this is `history KEY` alone, whose columns and fields scripts rely on.
    is_plain: bool,
    shows_times: bool,
    is_complete: bool,
    count: usize,
    table: Vec<Value>,
}

impl<'a> Printer<'a> {
    fn new(common: &'a Common, asks_for_times: bool, is_plain: bool) -> Self {
        let shows_times = asks_for_times || !is_plain || std::io::stdout().is_terminal();
        Self { common, is_plain, shows_times, is_complete: true, count: 0, table: Vec::new() }
    }

    /// Warns that the list lacks changes.
    fn lacks(&mut self, why: &str) {
        self.is_complete = false;
        warn(self.common.json(), why);
    }

    fn add(&mut self, change: &PastChange) -> Result<(), Failed> {
        self.count += 1;
        if self.count.is_multiple_of(LINES_PER_CHECK) && !is_read() {
            return Err(Failed::silent(exit::OK));
        }
        match (self.common.json(), self.common.output) {
            (true, Format::Jsonl) => print_line(as_json(change)),
            (true, _) => {
                let before = if self.count == 1 { "{\"changes\":[" } else { "," };
                print_part(&format!("{before}{}", as_json(change)))
            }
            (false, Format::Table) => {
                self.table.push(as_json(change));
                Ok(())
            }
            (false, _) if self.shows_times => {
                print_line(format_args!("{}\t{}", stamp_in_words(change), in_words(change)))
            }
            (false, _) => print_line(in_words(change)),
        }
    }

    fn finish(self) -> Result<(), Failed> {
        if !self.common.json() || self.common.output == Format::Jsonl {
            return print_table(&self.table);
        }
        let start = if self.count == 0 { "{\"changes\":[" } else { "" };
        match self.is_plain {
            true => print_line(format_args!("{start}]}}")),
            false => print_line(format_args!("{start}],\"is_complete\":{}}}", self.is_complete)),
        }
    }
}

/// The revision, the kind, the key and a put's value, as `watch` prints them.
fn in_words(PastChange { revision, kind, key, value, .. }: &PastChange) -> String {
    let value = value.as_ref().map(|value| format!("\t{}", escape(value))).unwrap_or_default();
    format!("{revision}\t{}\t{}{value}", kind.as_str(), escape(key))
}

fn stamp_in_words(PastChange { stamp, ended_lease, .. }: &PastChange) -> String {
    let by = match (stamp.as_ref().map(|stamp| &*stamp.by), ended_lease) {
        (Some("") | None, Some(lease)) => format!("(end of lease {lease})"),
        (Some(""), None) => "(no token)".to_owned(),
        (Some(name), _) => escape(name.as_bytes()),
        (None, None) => "-".to_owned(),
    };
    let time = stamp.as_ref().map_or("-".to_owned(), |it| local(it.unix_ms.cast_signed()));
    format!("{time}\t{by}")
}

fn as_json(change: &PastChange) -> Value {
    let mut map = Map::new();
    map.insert("revision".into(), change.revision.into());
    map.insert("kind".into(), change.kind.as_str().into());
    insert_bytes(&mut map, "key", &change.key);
    if let Some(value) = &change.value {
        insert_bytes(&mut map, "value", value);
    }
    if let Some(stamp) = &change.stamp {
        let time = jiff::Timestamp::from_millisecond(stamp.unix_ms.cast_signed());
        map.insert("time".into(), time.unwrap_or_default().to_string().into());
        map.insert("by".into(), (*stamp.by).into());
    }
    if let Some(lease) = change.ended_lease {
        map.insert("ended_lease".into(), lease.into());
    }
    map.into()
}
