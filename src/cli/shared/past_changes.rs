//! Reads the changes of a period from the nodes' history, and finds the revisions of that period.

use std::time::Duration;

use bytes::Bytes;
use quorate_backup::archive::changes::{ArchivedChanges, Listed};
use quorate_client::{EventKind, KeyRange};
use quorate_net::retry::Rounds;
use quorate_state::kv::{ChangeCursor, ChangeQuery, PastChange, PastEntry, Stamp};
use quorate_tools::text::escape;
use serde::Deserialize;

use crate::cli::args::{Common, PastTime, Then};
use crate::cli::shared::connect::http::{HttpNodes, decode, percent};
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::revision_at_time::local;

/// The first revision that a change can have.
const FIRST_CHANGE: u64 = 2;

/// Takes the elements of a list.
pub(crate) type Each<'a> = &'a mut dyn FnMut(Listed) -> Result<(), Failed>;

/// The history of the cluster's nodes.
pub(crate) struct NodeChanges {
    nodes: HttpNodes,
    /// How long to wait for each page.
    patience: Duration,
}

/// A list whose first page has been read.
pub(crate) struct Listing<'a> {
    source: &'a mut NodeChanges,
    query: ChangeQuery,
    /// The first page.
    pub(crate) page: Page,
}

/// A page of `/v1/changes`.
#[derive(Deserialize)]
pub(crate) struct Page {
    /// The store's revision.
    pub(crate) revision: u64,
    pub(crate) oldest: u64,
    oldest_ms: Option<i64>,
    #[serde(default)]
    pub(crate) is_author_known: bool,
    #[serde(default)]
    pub(crate) is_limited: bool,
    changes: Vec<Row>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct Row {
    revision: u64,
    kind: String,
    key_base64: String,
    is_new: bool,
    time_ms: Option<u64>,
    by: Option<String>,
    lease: Option<String>,
    value_base64: Option<String>,
    previous: Option<PreviousRow>,
}

#[derive(Deserialize)]
struct PreviousRow {
    value_base64: String,
    lease: String,
    create_revision: u64,
}

impl NodeChanges {
    pub(crate) fn new(common: &Common, patience: Duration) -> Result<Self, Failed> {
        Ok(Self { nodes: HttpNodes::new(common)?, patience })
    }

    /// Reads the first page. The list ends at the store's present revision, or before it.
    pub(crate) fn begin(&mut self, query: ChangeQuery) -> Result<Listing<'_>, Failed> {
        let page = self.page(&path(&query))?;
        let query = ChangeQuery { until: query.until.min(page.revision), ..query };
        Ok(Listing { source: self, query, page })
    }

    fn page(&mut self, path: &str) -> Result<Page, Failed> {
        let mut rounds = Rounds::within(self.patience);
        loop {
            match self.nodes.retry(path) {
                Err(failed) if failed.exit == exit::UNREACHABLE && rounds.wait() => {}
                page => return page,
            }
        }
    }
}

impl Listing<'_> {
    /// Passes all changes to `each`, and the gaps where the history lacks some.
    pub(crate) fn read(self, each: Each<'_>) -> Result<(), Failed> {
        let Self { source, query, mut page } = self;
        let mut from = query.since.max(FIRST_CHANGE);
        loop {
            if page.oldest > from && from <= query.until {
                each(Listed::Gap(page.beginning()))?;
            }
            for row in page.changes {
                each(Listed::Change(row.into_change()?))?;
            }
            let Some(next) = page.next else { return Ok(()) };
            from = ChangeCursor::parse(&next).ok_or_else(unreadable)?.revision;
            page = source.page(&format!("{}&skip={next}", path(&query)))?;
        }
    }
}

impl Page {
    /// Says where the history begins.
    pub(crate) fn beginning(&self) -> String {
        let time = self.oldest_ms.map(|ms| format!(", at {}", local(ms))).unwrap_or_default();
        format!("the history begins with revision {}{time}", self.oldest)
    }
}

impl Row {
    fn into_change(self) -> Result<PastChange, Failed> {
        let bytes = |text: &str| decode(text).map(Bytes::from);
        let number = |text: &str| text.parse::<u64>().map_err(|_| unreadable());
        let previous = |it: PreviousRow| -> Result<PastEntry, Failed> {
            let (value, lease) = (bytes(&it.value_base64)?, number(&it.lease)?);
            Ok(PastEntry { value, lease, create_revision: it.create_revision })
        };
        let kind = EventKind::ALL.iter().find(|kind| kind.as_str() == self.kind);
        Ok(PastChange {
            revision: self.revision,
            key: bytes(&self.key_base64)?,
            kind: *kind.ok_or_else(unreadable)?,
            is_new: self.is_new,
            stamp: self.time_ms.zip(self.by).map(|(unix_ms, by)| Stamp { unix_ms, by: by.into() }),
            ended_lease: self.lease.as_deref().map(number).transpose()?,
            value: self.value_base64.as_deref().map(bytes).transpose()?,
            previous: self.previous.map(previous).transpose()?,
        })
    }
}

/// The request for a query about a prefix, or about [one key](only).
fn path(query: &ChangeQuery) -> String {
    let ChangeQuery { keys, since, until, by, with_values, previous_of } = query;
    let which = if matches!(keys, KeyRange::Prefix(_)) { "prefix" } else { "key" };
    let named = |name: &str, value: &Option<String>| {
        value.as_ref().map(|it| format!("&{name}={}", percent(it.as_bytes()))).unwrap_or_default()
    };
    format!(
        "/v1/changes?{which}={}&since={since}&until={until}&values={with_values}&limit=10000{}{}",
        percent(keys.start()),
        named("by", by),
        named("previous_of", previous_of)
    )
}

/// The range that has only this key.
pub(crate) fn only(key: &Bytes) -> KeyRange {
    KeyRange::between(key.clone(), [&key[..], &[0]].concat())
}

fn unreadable() -> Failed {
    Failed::new(exit::INTERNAL, "internal", "the node sent a list of changes that cannot be read")
}

/// The failure for a name that neither the tokens and users nor the changes have.
pub(crate) fn unknown_author(name: &str, searched: &str) -> Failed {
    let text = format!(
        "no token or user \"{}\" is known, and no change has that author ({searched}). Check the \
         name with `quorate token list`",
        escape(name.as_bytes())
    );
    Failed::new(exit::NO, "not_found", text)
}

/// Finds the revision at a time.
pub(crate) type RevisionAt<'a> = &'a dyn Fn(&PastTime) -> Result<u64, Failed>;

/// The first revision of `--since`. Changes in the same tenth of a second as a time are included.
pub(crate) fn first_revision(since: Option<&Then>, at: RevisionAt<'_>) -> Result<u64, Failed> {
    match since {
        None => Ok(1),
        Some(Then::Revision(revision)) => Ok(*revision),
        Some(Then::Time(time)) => Ok(at(&time.rounded_down())? + 1),
    }
}

/// The last revision of `--until`.
pub(crate) fn last_revision(until: Option<&Then>, at: RevisionAt<'_>) -> Result<u64, Failed> {
    match until {
        None => Ok(u64::MAX),
        Some(Then::Revision(revision)) => Ok(*revision),
        Some(Then::Time(time)) => at(time),
    }
}

/// Refuses a period that ends before it begins.
pub(crate) fn require_order(since: Option<&Then>, until: Option<&Then>) -> Result<(), Failed> {
    let is_reversed = match since.zip(until) {
        Some((Then::Revision(since), Then::Revision(until))) => since > until,
        Some((Then::Time(since), Then::Time(until))) => since.local > until.local,
        _ => false,
    };
    if is_reversed { Err(Failed::usage("the period ends before it begins")) } else { Ok(()) }
}

/// The revision at a time in an archive. `None` if the archive ends before that time.
pub(crate) fn archived_revision(
    archive: &ArchivedChanges<'_>,
    time: &PastTime,
) -> Result<Option<u64>, Failed> {
    Ok(archive.revision_at(time.local.timestamp().as_millisecond().try_into().unwrap_or(0))?)
}
