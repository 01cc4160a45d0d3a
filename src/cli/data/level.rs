//! `ls --delimiter`: one level of keys. Those below it are listed once, as their folder.
//!
//! Nodes know no folders, so the command skips past each one. That takes at most one request for
//! each folder, however many keys it holds.

use bytes::Bytes;
use quorate_client::{Client, Consistency, Error, ErrorCode, KeyRange, KeyValue, Range};
use serde_json::{Map, Value, json};

use super::range::{entry_value, print_lines, require_clear};
use crate::cli::args::{Common, Format, RangeArgs};
use crate::cli::data::pattern_hints;
use crate::cli::shared::connect::{key, short_lived};
use crate::cli::shared::output::{Failed, hint, insert_bytes, print_line, print_table};

/// The keys to ask for after a page that lay within one folder. Its neighbours tend to be large too.
const SHORT_PAGE: u64 = 16;

/// The keys and folders directly below a prefix.
#[derive(Clone)]
struct Level {
    prefix: Bytes,
    delimiter: Bytes,
    limit: usize,
    /// A folder's `key` is its name, which ends with the delimiter.
    rows: Vec<KeyValue>,
    revision: u64,
}

/// Runs `quorate ls --delimiter`. `args` is the same listing without a delimiter.
pub(super) async fn list(common: &Common, args: &RangeArgs, delimiter: &str) -> Result<(), Failed> {
    let empty = Level {
        prefix: key(args.prefix.as_deref().unwrap_or_default(), &args.escapes)?,
        delimiter: key(delimiter, &args.escapes)?,
        limit: args.limit.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX),
        rows: Vec::new(),
        revision: 0,
    };
    let client = short_lived::reader(common, Consistency::Linearizable).await?;
    let level = match empty.clone().read_by_skipping(&client).await {
        Err(Error::Compacted { .. } | Error::NotExecuted { code: ErrorCode::Unsupported, .. }) => {
            empty.read_every_key(&client).await?
        }
        level => level?,
    };
    level.print(common)?;
    hint(common, pattern_hints::for_range(args, level.rows.is_empty()));
    Ok(())
}

impl Level {
    async fn read_by_skipping(mut self, client: &Client) -> Result<Self, Error> {
        let all = KeyRange::Prefix(self.prefix.clone());
        let mut range = Range { keys_only: true, limit: SHORT_PAGE, ..Range::of(all.clone()) };
        loop {
            let page = client.page(range.clone()).await?;
            if range.revision == 0 {
                self.revision = page.revision;
                range.revision = page.revision;
            }
            let known = self.rows.len();
            self.add(page.entries);
            let rest = self.rest_of(&all).filter(|_| page.more && !self.has_more());
            let Some(rest) = rest else { return Ok(self) };
            range.keys = rest;
            range.limit = SHORT_PAGE * (self.rows.len() - known) as u64;
        }
    }

    /// For a store that has not kept the first page's revision. [`Client::pages`] can do without it.
    async fn read_every_key(mut self, client: &Client) -> Result<Self, Error> {
        let all = Range { keys_only: true, ..Range::of(KeyRange::Prefix(self.prefix.clone())) };
        let mut pages = client.pages(all).await?;
        while !self.has_more()
            && let Some(entries) = pages.next().await?
        {
            self.add(entries);
        }
        Ok(Self { revision: pages.revision(), ..self })
    }

    fn add(&mut self, entries: Vec<KeyValue>) {
        for mut entry in entries {
            if let Some(length) = self.folder_length(&entry.key) {
                entry.key.truncate(length);
            }
            if self.rows.last().is_none_or(|last| last.key != entry.key) {
                self.rows.push(entry);
            }
        }
    }

    /// The length of the name of the key's folder, if it is in one.
    fn folder_length(&self, key: &[u8]) -> Option<usize> {
        let mut windows = key.get(self.prefix.len()..)?.windows(self.delimiter.len());
        let at = windows.position(|window| window == self.delimiter)?;
        Some(self.prefix.len() + at + self.delimiter.len())
    }

    /// The part of `all` after the last row, unless no key can be there.
    fn rest_of(&self, all: &KeyRange) -> Option<KeyRange> {
        let last = &self.rows.last()?.key;
        if self.folder_length(last).is_none() {
            return Some(all.behind(last));
        }
        let start = KeyRange::Prefix(last.clone()).end()?;
        let end = all.end();
        let is_within = end.as_ref().is_none_or(|end| start < *end);
        is_within.then(|| KeyRange::Between { start, end: end.unwrap_or_default() })
    }

    fn has_more(&self) -> bool {
        self.rows.len() > self.limit
    }

    fn print(&self, common: &Common) -> Result<(), Failed> {
        let rows = self.rows.get(..self.limit).unwrap_or(&self.rows);
        let mut values = rows.iter().map(|row| self.as_json(row));
        if common.output == Format::Jsonl {
            return values.try_for_each(print_line);
        }
        if common.json() {
            let entries: Value = values.collect();
            let more = self.has_more();
            return print_line(
                json!({"entries": entries, "more": more, "revision": self.revision}),
            );
        }
        if common.output == Format::Table {
            return print_table(&values.collect::<Vec<_>>());
        }
        require_clear(rows, true)?;
        print_lines(rows, true, common.output == Format::Raw)
    }

    fn as_json(&self, row: &KeyValue) -> Value {
        if self.folder_length(&row.key).is_none() {
            return entry_value(row, true);
        }
        let mut folder = Map::new();
        insert_bytes(&mut folder, "key", &row.key);
        folder.insert("folder".into(), true.into());
        folder.into()
    }
}
