//! A range at one revision and its later changes, without any need for old revisions.
//!
//! The watch starts first, then each page is read at the newest revision. Once the watch has
//! reached the revision of the newest page, each key either has events, of which the last wins, or
//! has not changed since before the first page.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::wire::client::{
    Event, EventKind, Events, KeyRange, KeyValue, Range, Watch, Watched,
};

use crate::pages::not_before;
use crate::range_mirror::Entries;
use crate::runtime::timeout;
use crate::{Client, Error, Watching};

/// The default interval of the watch's progress reports, in milliseconds.
const PROGRESS_MS: u64 = 250;

/// The most attempts to list a range when the watch cannot keep up with the changes.
const ATTEMPTS: usize = 5;

/// How long the watch may be silent: long enough to leave a node that is cut off.
const SILENCE: Duration = Duration::from_secs(15);

/// What a range held at one revision, and all later changes; see [`Client::list_and_watch`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Present {
    /// The entries, by key.
    pub entries: BTreeMap<Bytes, KeyValue>,
    /// The revision at which the range held exactly these entries.
    pub revision: u64,
    /// The changes after that revision, and reports of progress, which have no events.
    pub changes: Watching,
}

impl Client {
    /// Reads the keys of a watch at one revision, and watches them from the next. This works
    /// however short the nodes' history is. Previous entries that are too long to send are left
    /// out.
    ///
    /// # Errors
    /// See [`Client::watch`]; `bad_request` for a watch with `from_revision` or `filters`;
    /// [`Error::Compacted`] if the keys keep changing faster than this client receives the changes.
    pub async fn list_and_watch(&self, watch: Watch) -> Result<Present, Error> {
        if watch.from_revision != 0 || !watch.filters.is_empty() {
            let text =
                "list_and_watch needs all changes from now on: do not set from_revision or filters";
            return Err(Error::refused(crate::ErrorCode::BadRequest, text));
        }
        self.present(&Range::of(range_of(&watch.keys)), watch).await
    }

    /// Like `list_and_watch`, with the options of `range`, which must cover the watch's keys.
    pub(crate) async fn present(&self, range: &Range, mut watch: Watch) -> Result<Present, Error> {
        if watch.progress_ms == 0 {
            watch.progress_ms = PROGRESS_MS;
        }
        for _ in 1..ATTEMPTS {
            match self.merge(range, &watch).await {
                Err(error @ Error::Compacted { .. }) => {
                    log::warn!("restarting a list: {error}");
                }
                merged => return merged,
            }
        }
        self.merge(range, &watch).await
    }

    async fn merge(&self, range: &Range, watch: &Watch) -> Result<Present, Error> {
        let mut changes = self.watch_bursts(watch.clone()).await?;
        let mut changed = Changed { revision: changes.revision(), keys: BTreeMap::new() };
        let mut reading = pin!(self.newest_pages(not_before(range.clone(), changed.revision)));
        let (mut entries, newest) = loop {
            tokio::select! {
                read = &mut reading => break read?,
                events = changes.next() => changed.add(events?),
            }
        };
        let silence = SILENCE.saturating_add(Duration::from_millis(watch.progress_ms));
        while changed.revision < newest {
            let Ok(events) = timeout(silence, changes.next()).await else {
                let reason = format!("no node sent the changes up to revision {newest} in time");
                return Err(Error::Unreachable { reason });
            };
            changed.add(events?);
        }
        for (key, entry) in changed.keys {
            match entry {
                Some(entry) => entries.insert(key, entry),
                None => entries.remove(&key),
            };
        }
        Ok(Present { entries, revision: changed.revision, changes })
    }

    /// All pages, each at its own revision, and the highest of these revisions.
    async fn newest_pages(&self, mut range: Range) -> Result<(Entries, u64), Error> {
        let mut entries = Entries::new();
        let mut newest = 0;
        loop {
            let page = self.page(range.clone()).await?;
            newest = newest.max(page.revision);
            let next =
                page.entries.last().filter(|_| page.more).map(|last| range.beyond(&last.key));
            entries.extend(page.entries.into_iter().map(|entry| (entry.key.clone(), entry)));
            let Some(next) = next else { return Ok((entries, newest)) };
            range = next;
        }
    }
}

/// The newest state of each key that changed up to a revision; `None` if it was removed.
struct Changed {
    revision: u64,
    keys: BTreeMap<Bytes, Option<KeyValue>>,
}

impl Changed {
    fn add(&mut self, events: Events) {
        self.revision = self.revision.max(events.revision);
        for Event { kind, entry, .. } in events.events {
            self.keys.insert(entry.key.clone(), (kind == EventKind::Put).then_some(entry));
        }
    }
}

fn range_of(keys: &Watched) -> KeyRange {
    match keys {
        Watched::Key(key) => KeyRange::between(key.clone(), [key, &[0][..]].concat()),
        Watched::Prefix(prefix) => KeyRange::prefix(prefix.clone()),
        Watched::Range { start, end } => KeyRange::between(start.clone(), end.clone()),
    }
}
