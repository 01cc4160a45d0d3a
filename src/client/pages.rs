//! Reading a long range page by page, at one revision.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_protocol::types::StoreId;
use quorate_protocol::wire::client::{Consistency, ErrorCode, KeyValue, Range, Watch};

use crate::results::memory_of;
use crate::watching::watched;
use crate::{Client, Error, Found};

/// How many bytes [`Client::pages`] reads before it hands out the first page.
const READ_AHEAD_BYTES: usize = 128 << 20;

/// The most entries returned at once from the read-ahead buffer.
const PAGE_ENTRIES: usize = 100;

/// The lowest revision at which a store can have a change.
const FIRST_REVISION: u64 = 2;

/// The pages of a range; see [`Client::pages`].
#[derive(Debug)]
pub struct Pages {
    client: Client,
    /// The next request, with the remainder of the caller's limit.
    next: Option<Range>,
    ahead: VecDeque<KeyValue>,
    /// Whether the caller named the revision, so that no other will do.
    is_fixed: bool,
    revision: u64,
    /// The store that the revision belongs to.
    store: StoreId,
    more: bool,
}

impl Client {
    /// Reads a range of any length at one revision; its `limit` counts for all pages together.
    ///
    /// Up to 128 MiB are read before this returns. If the first page's revision is compacted in
    /// that time, the whole range is read into memory and merged with a watch, which needs no
    /// history.
    ///
    /// # Errors
    /// See [`Client::call`]. [`Error::Compacted`], here or from [`Pages::next`], if the range
    /// cannot be read at one revision, or names a revision that is not kept.
    pub async fn pages(&self, range: Range) -> Result<Pages, Error> {
        Pages::read_ahead(self, range, READ_AHEAD_BYTES).await
    }

    /// Reads a whole range like [`pages`](Self::pages), and returns the entries and their revision.
    pub(crate) async fn read_whole_range(
        &self,
        range: Range,
    ) -> Result<(Vec<KeyValue>, u64), Error> {
        let mut pages = Pages::read_ahead(self, range, usize::MAX).await?;
        let mut all = Vec::new();
        while let Some(entries) = pages.next().await? {
            all.extend(entries);
        }
        Ok((all, pages.revision))
    }
}

impl Pages {
    /// Pages that are read only when they are asked for.
    pub(crate) fn new(client: Client, range: Range) -> Self {
        Self {
            client,
            is_fixed: range.revision != 0,
            revision: range.revision,
            store: StoreId::UNKNOWN,
            next: Some(range),
            ahead: VecDeque::new(),
            more: false,
        }
    }

    /// The next entries; `None` after the last ones.
    ///
    /// # Errors
    /// See [`Client::pages`].
    pub async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Error> {
        if self.ahead.is_empty() {
            return self.read().await;
        }
        Ok(Some(self.ahead.drain(..self.ahead.len().min(PAGE_ENTRIES)).collect()))
    }

    /// The revision of the entries. A watch from the next one misses no change.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether the range has entries after those handed out, as when its limit is reached.
    #[must_use]
    pub fn more(&self) -> bool {
        self.more || !self.ahead.is_empty()
    }

    async fn read_ahead(client: &Client, range: Range, most_bytes: usize) -> Result<Self, Error> {
        let mut pages = Self::new(client.clone(), range.clone());
        match pages.fill(most_bytes).await {
            Err(compacted @ Error::Compacted { .. }) if !pages.is_fixed => {
                let merged = Self::beside_a_watch(client, range).await;
                merged.map_err(|error| if keeps_no_history(&error) { compacted } else { error })
            }
            filled => filled.map(|()| pages),
        }
    }

    async fn fill(&mut self, most_bytes: usize) -> Result<(), Error> {
        let mut bytes = 0;
        while bytes < most_bytes
            && let Some(entries) = self.read().await?
        {
            bytes += entries.iter().map(memory_of).sum::<usize>();
            self.ahead.extend(entries);
        }
        Ok(())
    }

    async fn beside_a_watch(client: &Client, range: Range) -> Result<Self, Error> {
        // Which keys are within the limit is known only after the changes are merged.
        let unlimited = Range { limit: 0, ..range.clone() };
        let present = client.present(&unlimited, Watch::of(watched(range.keys.clone()))).await?;
        let mut entries: Vec<KeyValue> = present.entries.into_values().collect();
        if range.reverse {
            entries.reverse();
        }
        if range.keys_only {
            entries.iter_mut().for_each(|entry| entry.value = Bytes::new());
        }
        let count = entries.len();
        if range.limit != 0 {
            entries.truncate(usize::try_from(range.limit).unwrap_or(usize::MAX));
        }
        Ok(Self {
            next: None,
            revision: present.revision,
            more: entries.len() < count,
            ahead: entries.into(),
            ..Self::new(client.clone(), range)
        })
    }

    async fn read(&mut self) -> Result<Option<Vec<KeyValue>>, Error> {
        let Some(mut range) = self.next.clone() else { return Ok(None) };
        let Found { entries, more, revision, .. } =
            match self.page_of_own_store(range.clone()).await {
                Err(error) if keeps_no_history(&error) && !self.is_fixed && self.revision != 0 => {
                    self.page_if_unchanged(range.clone()).await?
                }
                page => page?,
            };
        if self.revision == 0 {
            self.revision = revision;
            range = not_before(Range { revision, ..range }, revision);
        }
        self.more = more;
        let limit = range.limit.saturating_sub(entries.len() as u64);
        let last = entries.last().filter(|_| more && (range.limit == 0 || limit > 0));
        self.next = last.map(|last| Range { limit, ..range.beyond(&last.key) });
        Ok(Some(entries))
    }

    /// Without a history, a range has one revision only while nothing is written.
    async fn page_if_unchanged(&mut self, range: Range) -> Result<Found, Error> {
        let page = self.page_of_own_store(Range { revision: 0, ..range }).await?;
        if page.revision == self.revision {
            return Ok(page);
        }
        let message = format!(
            "the store changed while a range was read at revision {}, and the node keeps no \
             history: set storage.history_bytes above 0",
            self.revision
        );
        Err(Error::Compacted { revision: page.revision, message })
    }

    /// Reads a page. Its revision counts as compacted if the store was replaced after the first
    /// page, because the number then means something else.
    async fn page_of_own_store(&mut self, range: Range) -> Result<Found, Error> {
        let revision = self.revision;
        let page = self.client.page(range).await?;
        if !page.more && !self.store.is_known() {
            return Ok(page);
        }
        let (_, store) = self.client.describe().await?;
        if !self.store.is_known() {
            self.store = store;
        } else if store.is_known() && store != self.store {
            let message = format!("revision {revision} belongs to a store that was replaced");
            return Err(Error::Compacted { revision: FIRST_REVISION, message });
        }
        Ok(page)
    }
}

/// Prevents a stale read from being served by a node that has not reached `revision`.
pub(crate) fn not_before(mut range: Range, revision: u64) -> Range {
    if range.consistency == Consistency::Stale {
        range.min_revision = range.min_revision.max(revision);
    }
    range
}

fn keeps_no_history(error: &Error) -> bool {
    matches!(error, Error::NotExecuted { code: ErrorCode::Unsupported, .. })
}
